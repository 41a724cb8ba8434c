"""Goal: a job whose answers validators have deleted blocks none of its cases at a gateway.

Method: a command submits a job and leaves. The gateway's node then says that it has no output.
"""

import json

import pytest
from databases import on_both_databases
from harness import ROOT, wait_for
from paid import Request, job_of, listed

MODEL = ROOT / "examples/demo/table.onnx"
DAY_MS = 86_400_000
STAYS = Request(
    "/v1/models/weekend:predict", {"instances": [{"a": 0, "b": 1}], "references": ["case-stays"]}
)


@pytest.fixture
def uncollected(palisade, database, node, tmp_path, monkeypatch):
    """The job. The user has imported no model."""
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "data"))
    rows = tmp_path / "rows.csv"
    rows.write_text("reference,a,b\ncase-leaves,1,0\ncase-stays,0,1\n")
    job = palisade.json("run", MODEL, rows, "--no-wait", *database.options)["job"]
    palisade.json("job", "watch", job, "--no-answers", *database.options)
    missing = {
        "type": "",
        "title": "No",
        "status": 404,
        "code": "blob.missing",
        "detail": "no",
        "hint": "",
        "exit_code": 5,
    }
    node.lie = lambda request, honest: (
        (404, json.dumps(missing).encode()) if f"{job}/output" in request.path else honest()
    )
    return job


def states(gateway):
    return [record["state"] for record in gateway.http.get("/v1/proofs").json()["data"]]


@on_both_databases
def test_a_gateway_with_the_model_computes_the_answers(uncollected, start, palisade, node):
    palisade.json("model", "import", MODEL, "--name", "weekend")
    gateway = start("--api", node.url)
    assert job_of(STAYS.send(gateway)).startswith(uncollected)
    assert gateway.metric("jobs_signed_total") == 0
    assert states(gateway) == ["kept", "kept"]


@on_both_databases
def test_without_the_model_a_case_is_erased_alone_and_another_decided_again(
    uncollected, start, palisade, node, database, tmp_path, monkeypatch
):
    offset = tmp_path / "clock-offset"
    monkeypatch.setenv("PALISADE_CLOCK_OFFSET_FILE", str(offset))
    offset.write_text(str(DAY_MS))
    gateway = start("--api", node.url)
    wait_for(lambda: listed(gateway))
    offset.write_text("0")
    assert gateway.http.delete("/v1/proofs", params={"reference": "case-leaves"}).json() == {
        "erased": 1
    }
    assert states(gateway) == ["erased", "unanswered"]
    assert b"case-leaves" not in database.content()

    palisade.json("model", "import", MODEL, "--name", "weekend")
    assert not job_of(STAYS.send(gateway)).startswith(uncollected)
    assert states(gateway) == ["erased", "unanswered", "kept"]
