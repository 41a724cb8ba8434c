"""Goal: one key of `metadata` names the case, and an erasure of that case reaches every replica."""

import json

import pytest
from databases import on_both_databases
from harness import DIGITS, ROOT, wait_for
from paid import REQUESTS, TEXT, Request, job_of, listed

pytestmark = pytest.mark.usefixtures("tiny")

ASKED = REQUESTS["classification"]


@on_both_databases
def test_tags_beside_a_case_do_not_make_it_another(start):
    gateway = start()
    first = job_of(ASKED.but(metadata={"case": "2041", "trace": "7f"}).send(gateway))
    assert job_of(ASKED.but(metadata={"case": "2041", "trace": "80"}).send(gateway)) == first
    other_text = job_of(ASKED.but(inputs="more", metadata={"case": "2041"}).send(gateway))
    ids = [f"{first}-0", f"{other_text}-0"]
    assert listed(gateway, reference="2041") == listed(gateway, reference="case: 2041") == ids
    assert [one["reference"] for one in gateway.http.get("/v1/proofs").json()["data"]] == [
        "2041"
    ] * 2
    assert (
        json.loads(json.loads(gateway.proof(first))["request"])["reference"]
        == "case: 2041\ntrace: 7f"
    )
    assert gateway.http.delete("/v1/proofs", params={"reference": "2041"}).json() == {"erased": 2}


@on_both_databases
def test_an_erasure_at_one_replica_reaches_the_memory_of_another(start):
    answering, erasing = start("--no-store"), start("--no-store")
    gone, kept = (job_of(ASKED.send(answering, reference=case)) for case in ("2041", "2042"))
    assert TEXT.encode() in answering.proof(gone)
    erasing.http.delete("/v1/proofs", params={"reference": "2041"}).raise_for_status()
    assert TEXT.encode() not in answering.proof(gone)
    assert TEXT.encode() in answering.proof(kept)
    wait_for(
        lambda: (
            [one["state"] for one in erasing.http.get("/v1/proofs").json()["data"]]
            == ["erased", "unstored"]
        )
    )


def test_an_erasure_by_an_alias_reaches_the_earlier_imports_behind_it(start, palisade):
    palisade.json("model", "import", ROOT / "examples/demo/table.onnx", "--name", "retrained")
    job_of(
        Request("/v1/models/loans:predict", {"instances": [{"a": 1, "b": 0}]}).send(
            start("--model", "loans=retrained")
        )
    )
    palisade.json("model", "import", DIGITS, "--name", "retrained")
    assert start("--model", "loans=retrained").http.delete(
        "/v1/proofs", params={"model": "loans"}
    ).json() == {"erased": 1}
    palisade.json("model", "remove", "--local", "retrained")
