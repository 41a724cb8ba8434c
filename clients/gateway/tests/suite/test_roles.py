"""Goal: a token does only what its role allows, and nobody reads or deletes a proof unrecorded."""

import json

import httpx
import pytest
from harness import TLS
from paid import ROW, job_of, rows

pytestmark = pytest.mark.usefixtures("tiny")

ROLES = ["spend", "read", "delete", "monitor"]


def test_each_role_has_its_routes_and_leaves_a_trail(start, palisade, tmp_path):
    gateway, state, asked = start(), tmp_path / "state", rows(ROW, references=["case-4711"])
    tokens = {role: palisade.json("gateway", "token", "--state-dir", state, "--role", role)["token"] for role in ROLES}
    assert len({gateway.token, *tokens.values()}) == 5
    proof = f"/v1/proofs/{job_of(asked.send(gateway))}"

    def allowed(method, path, **options):
        def send(token):
            return httpx.request(method, gateway.url + path, headers={"Authorization": f"Bearer {token}"}, timeout=300, verify=TLS, **options)

        answers = {role: send(token) for role, token in tokens.items()}
        refusals = [answer for answer in answers.values() if answer.status_code != 200]
        assert all(answer.status_code == 403 and "--role" in answer.text for answer in refusals)
        return [role for role, answer in answers.items() if answer.status_code == 200]

    assert allowed("POST", asked.path, json=asked.body) == ["spend"]
    assert allowed("GET", "/v1/models") == ["spend"]
    assert allowed("GET", "/metrics") == ["monitor"]
    assert allowed("GET", "/v1/proofs?reference=case-4711") == ["read", "delete"]
    assert allowed("GET", proof) == ["read"]
    assert "case-4711" in gateway.http.get(proof).json()["request"]
    assert gateway.http.get(proof, params={"input": "false"}).status_code == 400
    assert allowed("DELETE", proof) == ["delete"]

    text = "".join(path.read_text() for path in sorted(state.glob("*/audit/*.jsonl")))
    trail = [json.loads(line) for line in text.split()]
    assert [(entry["role"], entry["action"]) for entry in trail] == [
        ("read", "list"),
        ("delete", "list"),
        ("read", "read"),
        ("owner", "read"),
        ("delete", "delete"),
    ]
    assert {entry["proof"][:64] for entry in trail[2:]} == {proof.split("/")[-1][:64]}
    assert {entry["address"] for entry in trail} == {"127.0.0.1"} and "case-4711" not in text


def test_a_proof_is_not_read_if_that_cannot_be_recorded(start, tmp_path):
    gateway = start()
    proof = f"/v1/proofs/{job_of(rows(ROW).send(gateway))}"
    (folder,) = (tmp_path / "state").glob("*/audit")
    folder.rmdir()
    assert [gateway.http.request(method, proof).status_code for method in ("GET", "DELETE")] == [500, 500]
    folder.mkdir()
    assert gateway.http.get(proof).status_code == 200
