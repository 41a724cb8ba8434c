"""Goal: a wrong clock on the gateway's host neither loses a record nor pays twice, and is reported.

Method: the gateway and the commands read an offset to their clock from a file.
The nodes keep the right time.
"""

import pytest
from databases import on_both_databases
from harness import wait_for
from paid import ROW, SAMPLE, job_of, rows

pytestmark = pytest.mark.usefixtures("tiny")

HOUR_MS = 3_600_000
YEAR_MS = 365 * 24 * HOUR_MS
RECORDS = 500


@pytest.fixture
def set_offset(tmp_path, monkeypatch):
    file = tmp_path / "clock-offset"
    monkeypatch.setenv("PALISADE_CLOCK_OFFSET_FILE", str(file))
    return lambda ms: file.write_text(str(ms))


def states(gateway):
    return [record["state"] for record in gateway.http.get("/v1/proofs?limit=1000").json()["data"]]


def overdue(gateway, kind):
    """The gateway measures this after each expiry."""
    return gateway.metric(f'overdue{{kind="{kind}"}}')


@on_both_databases
def test_a_clock_that_is_ahead_expires_nothing_until_it_is_confirmed(
    start, set_offset, palisade, database
):
    gateway = start("--keep", "180d")
    job_of(
        rows(*[ROW] * RECORDS, references=[str(number) for number in range(RECORDS)]).send(gateway)
    )
    paid = job_of(SAMPLE.send(gateway, key="a"))
    signed = gateway.metric("jobs_signed_total")
    assert states(gateway) == ["kept"] * (RECORDS + 1)

    set_offset(YEAR_MS)
    wait_for(lambda: overdue(gateway, "records") == RECORDS + 1)
    status = palisade.json("database", "status", *database.options)["overdue"]
    assert (status["records"], status["addresses"], len(status["chains"])) == (RECORDS + 1, 1, 1)
    assert "--yes" in palisade.run("database", "expire", *database.options).stderr

    set_offset(25 * HOUR_MS)
    wait_for(lambda: overdue(gateway, "records") == 0 and overdue(gateway, "calls") > 0)
    set_offset(0)
    assert job_of(SAMPLE.send(gateway, key="a")) == paid
    assert gateway.metric("jobs_signed_total") == signed
    assert palisade.json("database", "expire", *database.options)["records"] == 0
    assert states(gateway) == ["kept"] * (RECORDS + 1)

    set_offset(YEAR_MS)
    assert palisade.json("database", "expire", "--yes", *database.options)["records"] == RECORDS + 1
    set_offset(0)
    assert b"127.0.0.1" not in database.content()
    assert states(gateway) == ["expired"] * (RECORDS + 1)
