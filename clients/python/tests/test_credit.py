"""The book's credit example works as written, from training through the browser to the audit."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import driver
import pytest

from palisade.process import find_binary
from support import EXAMPLES, REPOSITORY, Net

BOOK_NODE = "http://127.0.0.1:8645"
EXIT_FAILED = 8
EXIT_ONLY_ERASED = 11
PROOF = "application-2027-114.json"
# What a browser leaves of the screen of a common phone, in CSS pixels.
PHONE = {"width": 390, "height": 664, "deviceScaleFactor": 1, "mobile": True}
LOWER_EDGE = "return arguments[0].getBoundingClientRect().bottom"
UPPER_EDGE = "return arguments[0].getBoundingClientRect().top"


@pytest.fixture
def net(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Iterator[Net]:
    """A network of its own, because the audit would find the jobs of other tests."""
    with Net(tmp_path_factory.mktemp("credit")) as net:
        (net.directory / "examples").symlink_to(EXAMPLES)
        monkeypatch.chdir(net.directory)
        yield net


def blocks(language: str) -> list[str]:
    page = (REPOSITORY / "docs/examples/credit.md").read_text()
    return re.findall(rf"```{language}\n(.*?)```", page, re.DOTALL)


def as_new_user(script: str, folder: Path, home: Path, exit_code: int = 0) -> str:
    """Runs commands as a user who has imported nothing, and returns what a terminal shows."""
    environment = {"HOME": str(home), "PATH": f"{Path(find_binary()).parent}:{os.defpath}"}
    command = ["sh", "-ec", script]
    done = subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == exit_code, done.stdout + done.stderr
    return done.stderr + done.stdout


def test_the_applicant_and_an_auditor_can_check_the_decision(
    net: Net, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    train, add_policy, decide, decide_more = blocks("python")
    commands = [block.replace(BOOK_NODE, net.url) for block in blocks("sh")]
    publish, appeal, find, *erase, export, audit, withhold = commands
    names: dict[str, Any] = {}
    exec(train + add_policy, names)
    printed = as_new_user(publish, net.directory, tmp_path)
    exec(decide, names)
    printed += capsys.readouterr().out
    result = names["result"]
    assert result.labels["good"] > result.labels["bad"]

    with driver.chromium() as browser:
        page = driver.Page(browser)
        page.command("Emulation.setDeviceMetricsOverride", **PHONE)
        page.open(f"{net.url}/verify")
        assert page.choose(net.directory / PROOF) == "proven", page.text()
        assert "listed by audit.example" in page.text(".banner.green")
        assert "application 2027-114" in page.text("#case")
        assert page.text("#band") == "declined"
        assert "the limit is 30 %" in page.text("#grounds")
        for shown, reason in zip(page.texts("#reasons li"), result.reasons, strict=True):
            assert re.match(rf"{reason.column}\W.*compared with", shown)
        assert page.run(UPPER_EDGE, page.find("#case")) >= 0
        assert page.run(LOWER_EDGE, page.find("#reasons")) <= PHONE["height"]
        for column, value in names["application"].items():
            assert re.search(rf"{column}\W+{value}\b", page.text("#question"))

    for file in (PROOF, "credit.onnx"):
        shutil.copy(file, tmp_path)
    printed += as_new_user(appeal, tmp_path, tmp_path)
    printed += as_new_user(find, net.directory, tmp_path)
    assert b"application 2027-114" in net.database_bytes()
    as_new_user("".join(erase), net.directory, tmp_path)
    assert b"application 2027-114" not in net.database_bytes()
    assert not (net.directory / PROOF).exists()

    exec(decide_more, names)
    names["client"].close()
    as_new_user(export, net.directory, tmp_path)
    shutil.copy("export.jsonl", tmp_path)
    printed += as_new_user(audit, tmp_path, tmp_path, EXIT_ONLY_ERASED)
    printed += as_new_user(withhold, tmp_path, tmp_path, EXIT_FAILED)

    for line in "".join(blocks("text")).splitlines():
        pattern = ".*".join(map(re.escape, line.split("…")))
        assert re.search(f"(?m)^{pattern}$", printed), f"{line!r} is not in:\n{printed}"
