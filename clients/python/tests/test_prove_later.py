"""The book's recipe for deciding in one's own process works as written, and finds a mismatch."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

import palisade
from support import EXAMPLES, REPOSITORY, Net, snippets

PAGE = REPOSITORY / "docs/run/prove-later.md"
LISTING = "audit.example/credit"


@pytest.fixture
def net(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Net]:
    """A network of its own, because the audit would find the jobs of other tests."""
    with Net(tmp_path) as net:
        (net.directory / "examples").symlink_to(EXAMPLES)
        monkeypatch.chdir(net.directory)
        yield net


def test_the_comparison_finds_a_mismatch_that_the_audit_cannot(
    net: Net, capsys: pytest.CaptureFixture[str]
) -> None:
    train, add_policy, *_ = snippets(REPOSITORY / "docs/examples/credit.md")
    names: dict[str, Any] = {}
    exec(train + add_policy, names)
    net.run("--key=client-1", "model", "publish", "credit.onnx", "credit", "--yes")
    capsys.readouterr()
    exec("".join(snippets(PAGE)), names)
    assert f"```text\n{capsys.readouterr().out}```" in PAGE.read_text()

    with closing(names["log"]) as log, net.client() as client:
        # Nothing is left to prove.
        names["prove"](client)
        # As after a crash before the update, this case is asked for a second time.
        log.execute("UPDATE decided SET proven_band = NULL WHERE rowid = 1")
        # A row of pandas has NumPy's values, and the model does not know this further column.
        names["decide"]("from pandas", dict(names["loans"].iloc[3]) | {"branch": "north"})
        # The pipeline takes a number as a text, and the listed model does not.
        for reference in ("text 1", "text 2"):
            names["decide"](reference, dict(names["loans"].iloc[3]) | {"amount": "3000"})
        # The service now declines everybody.
        names["LIMITS"]["declined"] = 0
        application = client.model(LISTING).baseline
        assert names["decide"]("wrong limit", application) == "declined"
        with pytest.warns(palisade.PalisadeWarning, match="skipped"):
            names["prove"](client)
        found = names["mismatches"]()[["reference", "band", "proven_band"]]
        assert found.to_numpy().tolist() == [["wrong limit", "declined", "approved"]]
        errors = dict(log.execute("SELECT reference, error FROM decided WHERE proven_band IS NULL"))
        assert sorted(errors) == ["text 1", "text 2"]
        assert all("amount" in error for error in errors.values())
        proven = dict(log.execute("SELECT reference, proven_band FROM decided WHERE error IS NULL"))

    net.run("decisions", "export", "--file=export.jsonl")
    rows = palisade.audit(
        "export.jsonl",
        member="bank.example",
        models=LISTING,
        start="2025-01-01",
        checkpoint=net.url,
    )
    assert rows.attrs["verdict"] == "clean"
    assert len(rows) == len(proven)
    assert dict(zip(rows["reference"], rows["decision"], strict=True)) == proven
