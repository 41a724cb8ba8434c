"""Goal: a gateway's verified export gives another database its decisions and its erasures."""

import pytest
from databases import Sqlite, on_both_databases
from harness import Gateway
from paid import ROW, job_of, rows

pytestmark = pytest.mark.usefixtures("tiny")


@on_both_databases
def test_an_imported_case_is_not_decided_again_and_an_erased_one_stays_erased(
    start, palisade, database, tmp_path
):
    both = rows(ROW, ROW | {"age": 41}, references=["stays", "forgotten"])
    older, newer = tmp_path / "older.jsonl", tmp_path / "newer.jsonl"
    with Gateway(palisade, *Sqlite(tmp_path / "lost").options) as lost:
        job = job_of(both.send(lost))
        older.write_bytes(lost.http.get("/v1/proofs/export").content)
        lost.http.delete("/v1/proofs", params={"reference": "forgotten"}).raise_for_status()
        newer.write_bytes(lost.http.get("/v1/proofs/export").content)

    command = ["decisions", "import", *database.options]
    assert "--yes" in palisade.fails(*command, newer)["hint"]
    assert palisade.json(*command, newer, "--yes")["added_as_erased"] == 1
    assert palisade.json(*command, older)["withheld"] == 1

    gateway = start()
    assert gateway.http.get("/v1/proofs/export").content == newer.read_bytes()
    assert job_of(rows(ROW, references=["stays"]).send(gateway)) == job
    assert gateway.metric("jobs_signed_total") == 0
    assert b"forgotten" not in database.content()
