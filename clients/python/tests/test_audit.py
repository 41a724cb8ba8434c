"""Audits of a real chain, whose node has pruned the period: an honest lender, and its tricks.

Each trick changes one thing about an audit that is clean, and must give exactly its own finding.
"""

from __future__ import annotations

import json
import subprocess
import threading
from base64 import b64decode
from collections.abc import Iterable, Iterator
from datetime import date, datetime, timedelta
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

import palisade
from audited_chain import (
    BANK,
    BATCH_ROWS,
    CREDIT,
    DAY_AFTER,
    DAY_BEFORE,
    END,
    FIRST_DAY,
    HOSTILE_REFERENCE,
    LAST_DAY,
    START,
    AuditedChain,
    audited_chain,
)
from palisade import Client, PalisadeError
from palisade.process import find_binary
from proxy import Liar
from support import DIGITS, PACKAGE, snippets

PERIOD = (f"--from={FIRST_DAY}", f"--to={LAST_DAY}")
BATCH_CASES = [f"loan-{number}" for number in range(BATCH_ROWS)]
SINGLE_CASES = ["first", "by root", "branch", HOSTILE_REFERENCE, "retried", "new wallet", "last"]
EXIT_CODES = {"clean": 0, "failed": 8, "undecided": 10, "only_erased": 11}
# In a page of statements, these follow the id of a block that has no header.
NO_STATEMENTS = b"\0"
STATEMENTS = b"\2"

pytestmark = pytest.mark.filterwarnings("ignore:(Failed|Incomplete) on a test chain")


@pytest.fixture(scope="module")
def chain(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AuditedChain]:
    with audited_chain(tmp_path_factory.mktemp("audited")) as chain:
        yield chain


@pytest.fixture(scope="module")
def honest(chain: AuditedChain) -> list[str]:
    """The lines of the exports of both databases."""
    return chain.export(*PERIOD) + chain.export(*PERIOD, f"--database={chain.branch_database}")


class Auditor:
    """Has a checkpoint and the address of a node, and neither a home nor the testnet's folder."""

    def __init__(self, chain: AuditedChain, folder: Path) -> None:
        self.folder = folder
        self.scope: dict[str, Any] = {
            "member": BANK,
            "models": CREDIT,
            "ignore_models": ["embedder", DIGITS],
            "start": FIRST_DAY,
            "end": LAST_DAY,
            "checkpoint": chain.url,
        }

    def receive(self, lines: Iterable[str], name: str = "export.jsonl") -> Path:
        (self.folder / name).write_text("".join(line + "\n" for line in lines))
        return self.folder / name

    def audit(self, lines: Iterable[str], **changes: Any) -> Any:
        return palisade.audit(self.receive(lines), **self.scope | changes)


@pytest.fixture
def auditor(chain: AuditedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Auditor:
    monkeypatch.chdir(tmp_path)
    return Auditor(chain, tmp_path)


def statement_of(line: str) -> bytes:
    return b64decode(json.loads(line)["statement"])


def lines_of(job: str, lines: list[str]) -> list[str]:
    found = [line for line in lines if bytes.fromhex(job) in statement_of(line)]
    assert found
    return found


def without(withheld: list[str], lines: list[str]) -> list[str]:
    return [line for line in lines if line not in withheld]


def gaps(rows: Any) -> dict[str, str]:
    """Returns the status of each request or job that is not accounted for, by its id."""
    found = rows[~rows["status"].isin(["shown", "no_output"])]
    return dict(zip(found["id"], found["status"], strict=True))


def assert_fails(rows: Any, expected: dict[str, str], *, rejected_lines: int = 0) -> None:
    assert rows.attrs["verdict"] == "failed"
    assert gaps(rows) == expected
    assert rows.attrs["rejected_lines"]["count"] == rejected_lines
    assert rows.attrs["differing_cases"]["count"] == 0


def erased_export(chain: AuditedChain, folder: Path, case: str, *options: str) -> list[str]:
    """Exports a copy of the main database, in which a case is erased."""
    copy = folder / "copy.db"
    chain.run("database", "backup", copy)
    chain.run(f"--database={copy}", "decisions", "erase", case, "--yes")
    return chain.export(f"--database={copy}", *options)


def test_an_honest_period_is_clean(chain: AuditedChain, auditor: Auditor) -> None:
    exports = [
        auditor.receive(chain.export(*PERIOD), "main.jsonl"),
        auditor.receive(chain.export(*PERIOD, f"--database={chain.branch_database}")),
    ]
    rows = palisade.audit(exports, **auditor.scope, report="report.html")
    assert (rows.attrs["verdict"], gaps(rows)) == ("clean", {})

    decided = rows.dropna(subset="decision").set_index("reference")
    assert sorted(decided.index) == sorted(BATCH_CASES + SINGLE_CASES)
    for result in chain.batch:
        assert result.decision
        row = decided.loc[result.reference]
        assert (row["id"], row["decision"]) == (result.proof.id, result.decision.band)
        assert row["score"] == pytest.approx(result.decision.score)
    assert set(decided["model"]) == {CREDIT}
    wallets = ("client-0", "client-2", "client-3", "faucet")
    assert set(decided["account"]) == {chain.addresses[name] for name in wallets}
    assert START <= decided["time"]["first"] < START + timedelta(hours=1)
    assert END - timedelta(hours=1) <= decided["time"]["last"] < END

    undecided = rows[rows["decision"].isna()]
    details = dict(zip(undecided["id"].str[:64], undecided["detail"], strict=True))
    assert details == {chain.failed: "fuel_exhausted", chain.refunded: "expired"}
    assert rows.attrs["totals"]["ignored_jobs"] >= 3, "an embedding, and the attempts at digits"
    assert len(pd.read_csv("report.csv")) == len(rows)
    assert "Clean on a test chain" in Path("report.html").read_text()


def test_a_model_whose_fuel_limit_was_raised_is_clean(
    chain: AuditedChain, auditor: Auditor, honest: list[str]
) -> None:
    rows = auditor.audit(honest, models=DIGITS, ignore_models=[CREDIT, "embedder"], sample=0)
    assert rows.attrs["verdict"] == "clean"
    *failed_attempts, last_attempt = rows["detail"].fillna("answered")
    assert (set(failed_attempts), last_attempt) == ({"fuel_exhausted"}, "answered")
    assert rows["id"][0].startswith(chain.first_attempt)


def test_records_of_other_days_and_overlapping_exports_are_no_finding(
    chain: AuditedChain, auditor: Auditor, honest: list[str]
) -> None:
    rows = auditor.audit(honest + chain.export())
    assert rows.attrs["verdict"] == "clean"
    assert rows.attrs["lines"]["duplicates"] > BATCH_ROWS
    assert rows["id"].is_unique


def test_the_auditors_own_file_reproduces_a_sample(auditor: Auditor, honest: list[str]) -> None:
    rows = auditor.audit(honest, models="credit", sample=3)
    assert rows.attrs["verdict"] == "clean"
    assert rows.attrs["sample"]["reproduced"] == 3


def test_withheld_requests(chain: AuditedChain, auditor: Auditor, honest: list[str]) -> None:
    withheld = lines_of(chain.batch[0].proof.job, honest)[30:]
    with pytest.warns(UserWarning, match="10 requests missing"):
        rows = auditor.audit(without(withheld, honest))
    assert_fails(rows, {result.proof.id: "missing" for result in chain.batch[30:]})


@pytest.mark.parametrize(
    "which", ["first_job", "last_job", "by_root", "by_old_wallet", "by_new_wallet"]
)
def test_a_hidden_job(chain: AuditedChain, auditor: Auditor, honest: list[str], which: str) -> None:
    job = getattr(chain, which)
    assert_fails(auditor.audit(without(lines_of(job, honest), honest)), {job: "missing"})


def test_an_empty_export_lacks_every_job(auditor: Auditor, honest: list[str]) -> None:
    shown = auditor.audit(honest).query("status == 'shown'")
    assert_fails(auditor.audit([]), dict.fromkeys(shown["id"].str[:64], "missing"))


@pytest.mark.parametrize(
    ("which", "other"), [("renamed_copy", "lenient"), ("other_cut_off", "renamed")]
)
def test_a_copy_of_the_model_is_a_gap_whether_it_is_shown_or_not(
    chain: AuditedChain, auditor: Auditor, honest: list[str], which: str, other: str
) -> None:
    job = getattr(chain, which)
    scope = {"start": DAY_BEFORE, "ignore_models": ["embedder", DIGITS, other]}
    assert_fails(auditor.audit(honest, **scope), {job: "unapproved_model"})
    rows = auditor.audit(honest + lines_of(job, chain.export()), **scope)
    assert_fails(rows, {f"{job}-0": "unapproved_model"})


def test_a_model_is_ignored_only_if_the_auditor_says_so(
    chain: AuditedChain, auditor: Auditor, honest: list[str]
) -> None:
    rows = auditor.audit(honest, ignore_models=DIGITS)
    assert_fails(rows, {f"{chain.embedding}-0": "unapproved_model"})


def test_a_model_is_approved_from_and_until_a_day(
    chain: AuditedChain, auditor: Auditor, honest: list[str]
) -> None:
    rows = auditor.audit(honest, approved_days=[(CREDIT, FIRST_DAY, LAST_DAY)])
    assert rows.attrs["verdict"] == "clean"
    around = [(CREDIT, None, DAY_BEFORE), (CREDIT, DAY_AFTER, None)]
    rows = auditor.audit(honest, approved_days=around)
    assert rows.attrs["verdict"] == "failed"
    assert set(rows.dropna(subset="decision")["status"]) == {"unapproved_model"}
    assert gaps(rows)[f"{chain.last_job}-0"] == "unapproved_model"


def test_what_the_auditor_declares_is_in_the_result(auditor: Auditor, honest: list[str]) -> None:
    rows = auditor.audit(honest, questions={"loan": CREDIT}, accept={"sampled": [CREDIT]})
    (model,) = rows.attrs["approved"]
    assert (model["questions"], model["accepted_warnings"][0]["code"]) == (["loan"], "sampled")


def test_a_case_that_was_decided_twice(chain: AuditedChain, auditor: Auditor) -> None:
    declined, approved = chain.export(f"--from={DAY_AFTER}")
    period: dict[str, Any] = {"start": DAY_AFTER, "end": None}
    rows = auditor.audit([declined, approved], **period)
    assert (rows.attrs["verdict"], gaps(rows)) == ("failed", {})
    (case,) = rows.attrs["differing_cases"]["first"]
    assert (case["reference"], case["references_differ"]) == ("twice", True)
    assert list(rows["reference"]) == ["twice", "twice "], "as the register finds them"
    assert [attempt["decision"] for attempt in case["attempts"]] == ["declined", "approved"]
    assert "amount" in [value["name"] for value in case["differences"]]
    assert_fails(auditor.audit([approved], **period), {case["attempts"][0]["job"]: "missing"})


@pytest.mark.parametrize("half", ["request", "response"])
def test_a_redacted_proof(
    chain: AuditedChain, auditor: Auditor, honest: list[str], half: str
) -> None:
    (line,) = lines_of(chain.first_job, honest)
    copy = auditor.folder / "redacted.json"
    chain.run("proof", "redact", auditor.receive([line]), f"--to={copy}", f"--withhold={half}")
    redacted = json.dumps(json.loads(copy.read_text()))
    rows = auditor.audit([*without([line], honest), redacted])
    assert_fails(rows, {f"{chain.first_job}-0": "redacted"})


def test_an_erased_record_is_never_clean(
    chain: AuditedChain, auditor: Auditor, honest: list[str]
) -> None:
    branch = without(chain.export(), honest)
    lines = erased_export(chain, auditor.folder, "loan-7", *PERIOD) + branch
    with pytest.warns(UserWarning, match="1 record erased according to the sender"):
        rows = auditor.audit(lines)
    assert (rows.attrs["verdict"], gaps(rows)) == (
        "only_erased",
        {chain.batch[7].proof.id: "erased"},
    )

    # The one erased record excuses no other.
    (erased,) = without(honest, lines)
    withheld = lines_of(chain.batch[0].proof.job, honest)[8]
    rows = auditor.audit([erased if line == withheld else line for line in lines])
    assert_fails(rows, {chain.batch[7].proof.id: "erased", chain.batch[8].proof.id: "missing"})


@pytest.mark.parametrize(
    ("removed", "rejected_lines"),
    [({"request", "response"}, 1), ({"request", "response", "leaf"}, 0)],
)
def test_a_record_that_is_passed_off_as_erased(
    chain: AuditedChain, auditor: Auditor, honest: list[str], removed: set[str], rejected_lines: int
) -> None:
    line = lines_of(chain.batch[0].proof.job, honest)[7]
    emptied = {name: value for name, value in json.loads(line).items() if name not in removed}
    rows = auditor.audit([*without([line], honest), json.dumps(emptied)])
    assert_fails(rows, {chain.batch[7].proof.id: "missing"}, rejected_lines=rejected_lines)


def test_a_proof_that_is_given_twice_fills_no_gap(
    chain: AuditedChain, auditor: Auditor, honest: list[str]
) -> None:
    first, second, *_ = lines_of(chain.batch[0].proof.job, honest)
    rows = auditor.audit([first if line == second else line for line in honest])
    assert_fails(rows, {chain.batch[1].proof.id: "missing"})
    assert rows.attrs["lines"]["duplicates"] == 1


def test_an_altered_proof(chain: AuditedChain, auditor: Auditor, honest: list[str]) -> None:
    rows = auditor.audit(line.replace("loan-39", "loan-99") for line in honest)
    assert_fails(rows, {chain.batch[39].proof.id: "missing"}, rejected_lines=1)
    assert "loan-99" not in set(rows["reference"])


@pytest.mark.parametrize("lie", ["omits", "invents", "renames"])
def test_a_node_that_lies_is_found_out_and_passed_over(
    chain: AuditedChain, auditor: Auditor, honest: list[str], lie: str
) -> None:
    job = chain.by_root
    (line,) = lines_of(job, honest)
    statement = statement_of(line)

    def block_with(*statements: bytes) -> bytes:
        return STATEMENTS + len(statements).to_bytes(8, "big") + b"".join(statements)

    forged = {
        "omits": NO_STATEMENTS,
        "invents": block_with(statement, statement.replace(bytes.fromhex(job), b"\xff" * 32)),
        "renames": block_with(statement.replace(BANK.encode(), b"tank.example")),
    }
    export = without([line], honest)
    with Liar(chain.url) as liar:
        threading.Thread(target=liar.serve_forever).start()
        try:
            liar.statement_replacements[block_with(statement)] = forged[lie]
            with pytest.raises(PalisadeError, match="contradict each other") as caught:
                auditor.audit(export, nodes=liar.url)
            assert (caught.value.code, liar.forged_pages > 0) == ("audit.undecided", True)
            assert_fails(auditor.audit(export, nodes=[liar.url, chain.url]), {job: "missing"})
        finally:
            liar.shutdown()


def test_a_checkpoint_from_within_the_period_decides_nothing(
    chain: AuditedChain, auditor: Auditor, honest: list[str]
) -> None:
    """Otherwise a lender could hide the period's end by offering an early one."""
    early = chain.batch[0].proof.checkpoint
    with pytest.raises(PalisadeError) as caught:
        auditor.audit(honest, checkpoint=early, nodes=chain.url)
    assert caught.value.code == "audit.undecided"
    with pytest.raises(PalisadeError, match="records newer than the checkpoint") as caught:
        auditor.audit(honest, checkpoint=early, nodes=chain.url, end=None)
    assert caught.value.code == "audit.undecided"


def test_a_misspelt_member_is_not_clean(auditor: Auditor, honest: list[str]) -> None:
    with pytest.raises(PalisadeError, match="no job of this sender") as caught:
        auditor.audit(honest, member="bnak.example")
    assert caught.value.code == "audit.undecided"


def test_an_account_can_be_audited_alone(chain: AuditedChain, auditor: Auditor) -> None:
    export = chain.export(f"--database={chain.branch_database}")
    rows = auditor.audit(export, member=None, accounts=chain.addresses["client-2"])
    assert (rows.attrs["verdict"], list(rows["reference"])) == ("clean", ["branch"])


def test_the_guide(chain: AuditedChain, auditor: Auditor) -> None:
    (code,) = [it for it in snippets(PACKAGE / "README.md") if "palisade.audit(" in it]
    code = code.replace("https://audit.example:8645", chain.url)
    auditor.receive(chain.export(*PERIOD), "march.jsonl")
    names: dict[str, Any] = {"palisade": palisade, "loan_book": {"case": ["loan-1", "elsewhere"]}}
    exec(code.replace("2027-03-31", str(LAST_DAY)), names)
    assert names["not_decided"] == {"elsewhere"}


def test_each_verdict_has_its_exit_code(
    chain: AuditedChain, auditor: Auditor, honest: list[str]
) -> None:
    erased = erased_export(chain, auditor.folder, "first") + without(chain.export(), honest)
    audits = {
        "clean": (honest, LAST_DAY),
        "failed": (honest[1:], LAST_DAY),
        "only_erased": (erased, LAST_DAY),
        "undecided": (honest, DAY_AFTER),
    }
    for verdict, (lines, last_day) in audits.items():
        command = [str(find_binary()), "audit", str(auditor.receive(lines)), f"--member={BANK}"]
        command += [f"--model={CREDIT}", "--ignore-model=embedder", f"--ignore-model={DIGITS}"]
        command += [f"--from={FIRST_DAY}", f"--to={last_day}", f"--checkpoint={chain.url}"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == EXIT_CODES[verdict], done.stdout + done.stderr


@pytest.mark.parametrize("day", ["March", "2027-02-30", datetime(2027, 3, 1, 12), 20270301])  # noqa: DTZ001
def test_a_period_is_whole_days(day: date) -> None:
    with pytest.raises(PalisadeError, match="is not a day"):
        palisade.audit([], member=BANK, models=CREDIT, start=day)


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"member": None}, 'Give member="bank.example", or accounts='),
        ({"models": []}, "models is empty"),
        ({"approved_days": [("credit", None, LAST_DAY)]}, "not among models"),
        ({"exports": []}, "exports is empty"),
        ({"report": "old.html"}, "overwrites no file, and .*old.html exists"),
    ],
)
def test_a_mistake_is_explained(auditor: Auditor, changes: dict[str, Any], message: str) -> None:
    auditor.receive([], "old.html")
    auditor.scope["exports"] = auditor.receive([])
    with pytest.raises(PalisadeError, match=message):
        palisade.audit(**auditor.scope | changes)


def test_the_register_has_the_rows_that_the_audit_proves(
    chain: AuditedChain, auditor: Auditor
) -> None:
    with Client.gateway(chain.gateway_url, chain.officer_token) as client:
        register = client.decisions(start=pd.Timestamp(FIRST_DAY), end=LAST_DAY, model=CREDIT)
        assert list(client.decisions(start=DAY_AFTER)["reference"]) == ["twice", "twice "]
        assert list(client.decisions(end=DAY_BEFORE)["reference"]) == ["renamed", "lenient"]
    columns = ["id", "reference", "time", "decision", "score"]
    proven = auditor.audit(chain.export()).set_index("id", drop=False)
    decided = register.dropna(subset="decision").set_index("id", drop=False)
    assert len(decided) > BATCH_ROWS
    pd.testing.assert_frame_equal(decided[columns], proven.loc[decided.index, columns])
