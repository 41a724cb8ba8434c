"""Goal: a token does only what its role allows, and nobody reads or erases a proof, or tries to, unrecorded."""

import json

import httpx
import pytest
from databases import on_both_databases, on_postgresql
from harness import TLS, wait_for
from paid import ROW, rows
from test_records import APPLICANT, CASE, decide

pytestmark = pytest.mark.usefixtures("tiny")

# The holder of a token of each role.
HOLDERS = {"spend": "loan-desk", "read": "erika", "delete": "privacy-office", "officer": "olivia", "monitor": "prometheus"}


@pytest.fixture
def create_token(palisade, database):
    return lambda name, role: palisade.json(*database.options, "gateway", "token", "create", name, "--role", role)["token"]


@pytest.fixture
def access_log(palisade, database):
    """Returns the entries about HTTP calls."""
    return lambda: [entry for entry in palisade.json(*database.options, "decisions", "log")["entries"] if entry["address"]]


def send(gateway, token, method, path, **options):
    return httpx.request(method, gateway.url + path, headers={"Authorization": f"Bearer {token}"}, timeout=300, verify=TLS, **options)


@on_both_databases
def test_each_role_has_its_routes_and_the_log_names_the_holder(start, database, create_token, access_log):
    tokens = {role: create_token(name, role) for role, name in HOLDERS.items()}
    gateway = start()
    decision = decide(gateway)
    proof = f"/v1/proofs/{decision}"

    def allowed(method, path, **options):
        answers = {role: send(gateway, token, method, path, **options) for role, token in tokens.items()}
        refusals = [answer for answer in answers.values() if answer.status_code != 200]
        assert all(answer.status_code == 403 and "--role" in answer.text for answer in refusals)
        return [role for role, answer in answers.items() if answer.status_code == 200]

    assert allowed("POST", APPLICANT.path, json=rows(ROW).body) == ["spend"]
    assert allowed("GET", "/v1/models") == ["spend"]
    assert allowed("GET", "/metrics") == ["monitor"]
    assert allowed("GET", f"/v1/proofs?reference={CASE}") == ["read", "delete", "officer"]
    assert allowed("GET", "/v1/proofs?decision=declined") == ["read", "officer"]
    # No record has this decision, so nothing is erased.
    assert allowed("DELETE", "/v1/proofs?decision=postponed") == ["officer"]
    assert allowed("GET", proof) == ["read", "officer"]
    assert allowed("GET", f"/v1/proofs/export?reference={CASE}") == ["read", "officer"]
    assert CASE in gateway.http.get(proof).json()["request"]
    assert gateway.http.get(proof, params={"input": "false"}).status_code == 400
    assert allowed("DELETE", proof) == ["delete", "officer"]

    entries = [entry for entry in access_log() if entry["action"] != "refused" and entry["ids"]]
    assert [(entry["who"], entry["action"]) for entry in entries] == [
        ("erika", "list"),
        ("privacy-office", "list"),
        ("olivia", "list"),
        ("erika", "read"),
        ("olivia", "read"),
        ("erika", "export"),
        ("olivia", "export"),
        ("owner", "read"),
        ("privacy-office", "erase"),
    ]
    assert all((entry["ids"], entry["address"]) == ([decision], "127.0.0.1") for entry in entries)
    assert CASE not in json.dumps(access_log())
    content = database.content()
    assert [text for text in (CASE, gateway.token, *tokens.values()) if text.encode() in content] == []


def test_the_register_has_the_same_roles_and_the_same_log(start, create_token, access_log):
    tokens = {role: create_token(name, role) for role, name in HOLDERS.items()}
    gateway = start()
    decision = decide(gateway)
    case = {"reference": CASE}

    def allowed(ask):
        statuses = {role: ask(token).status_code for role, token in tokens.items()}
        assert set(statuses.values()) <= {200, 403}
        return [role for role, status in statuses.items() if status == 200]

    def download(token):
        return httpx.post(f"{gateway.url}/v1/register/download", data={"token": token, "format": "csv", "filter": json.dumps(case)}, verify=TLS)

    sessions = [send(gateway, token, "GET", "/v1/register/session").json() for token in tokens.values()]
    assert {session["role"]: session["name"] for session in sessions} == HOLDERS
    readers = [session["role"] for session in sessions if session["can_read"]]
    erasers = [session["role"] for session in sessions if session["can_erase"]]
    assert (readers, erasers) == (["read", "officer"], ["delete", "officer"])
    assert allowed(lambda token: send(gateway, token, "GET", "/v1/register/overview")) == readers
    assert allowed(lambda token: send(gateway, token, "GET", f"/v1/proofs/{decision}/checkpoint")) == readers
    assert allowed(lambda token: send(gateway, token, "POST", "/v1/register/search", json={"filter": case})) == readers
    assert allowed(lambda token: send(gateway, token, "POST", "/v1/register/totals", json={"filter": case})) == readers
    assert allowed(lambda token: send(gateway, token, "POST", "/v1/register/table", json={"filter": case, "inputs": True})) == readers
    assert allowed(download) == readers and download("wrong").status_code == download("").status_code == 401
    assert allowed(lambda token: send(gateway, token, "POST", "/v1/register/erase", json=case)) == erasers

    entries = [entry for entry in access_log() if entry["action"] != "refused"]
    reads = [(who, action) for action in ("list", "list", "read", "export") for who in ("erika", "olivia")]
    assert [(entry["who"], entry["action"]) for entry in entries] == [*reads, ("privacy-office", "erase")]
    assert all(entry["ids"] == [decision] for entry in entries) and CASE not in json.dumps(entries)


@on_both_databases
def test_refused_attempts_to_read_are_counted_in_few_entries(start, create_token, access_log):
    token = create_token("loan-desk", "spend")
    gateway = start()
    proof = f"/v1/proofs/{decide(gateway)}"
    assert {send(gateway, f"guess-{at}", "GET", proof).status_code for at in range(100)} == {401}
    assert {send(gateway, token, "GET", proof).status_code for _ in range(7)} == {403}

    def refusals(who):
        return sum(entry["count"] for entry in access_log() if (entry["action"], entry["who"], entry["address"]) == ("refused", who, "127.0.0.1"))

    wait_for(lambda: (refusals(None), refusals("loan-desk")) == (100, 7))
    # A caller has one entry an hour, and an hour may have ended meanwhile.
    assert len(access_log()) <= 4 and gateway.metric("refused_access_total") == 107


@on_both_databases
def test_one_token_is_revoked_alone_at_every_running_gateway(start, palisade, database, create_token):
    gateways = [start(), start()]
    tokens = [create_token("erika", "read"), create_token("max", "read"), gateways[0].token]

    def statuses():
        return {tuple(send(gateway, token, "GET", "/v1/proofs").status_code for token in tokens) for gateway in gateways}

    wait_for(lambda: statuses() == {(200, 200, 200)})
    palisade.json(*database.options, "gateway", "token", "revoke", "erika")
    wait_for(lambda: statuses() == {(401, 200, 200)})
    for token in tokens[0], "wrong":
        assert "unknown or revoked; palisade gateway token create" in send(gateways[0], token, "GET", "/v1/proofs").text
    assert "send Authorization" in httpx.get(gateways[0].url + "/v1/proofs", verify=TLS).text


@on_postgresql
def test_a_proof_is_not_read_if_that_cannot_be_recorded(start, database):
    gateway = start()
    proof = f"/v1/proofs/{decide(gateway)}"
    database.execute("ALTER TABLE access_log ADD CONSTRAINT closed CHECK (false) NOT VALID")
    assert all(gateway.http.request(method, proof).is_server_error for method in ("GET", "DELETE"))
    database.execute("ALTER TABLE access_log DROP CONSTRAINT closed")
    assert CASE in gateway.http.get(proof).json()["request"]
