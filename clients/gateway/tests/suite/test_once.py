"""Goal: a request with a reference is decided and paid once, through every entrance and at every
replica.

Method: send cases again in other forms, and count the nonces of the account and the records.
"""

import json
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from databases import on_both_databases
from harness import TLS, account, wait_for
from paid import REQUESTS, ROW, SAMPLE, Request, job_of, jobs_held, listed, rows
from tiny import LOAN, import_table
from together import SharedJob

pytestmark = pytest.mark.usefixtures("tiny")

EARLIER = "x-palisade-earlier"
AGAIN = {"Palisade-Again": "true"}
NOT_AGAIN = {"Palisade-Again": "false"}


def row(number):
    return ROW | {"age": 18 + number}


def batch(*numbers):
    return rows(*map(row, numbers), references=[f"case-{number}" for number in numbers])


def decide(gateway, asked, key=None):
    """The id of each decision, and how many of them are earlier ones."""
    answer = asked.send(gateway, key=key)
    assert answer.status_code == 200, answer.text
    predictions = answer.json()["predictions"]
    earlier = int(answer.headers.get(EARLIER, 0))
    assert sum(one.get("earlier", False) for one in predictions) == earlier
    return [one["id"] for one in predictions], earlier


def client_jobs(gateway, numbers, step="run", key="key", token=None, **query):
    """A list of rows, as the Python package sends it."""
    requests = [
        {"task": "table", "row": row(number), "reference": f"case-{number}"} for number in numbers
    ]
    headers = NOT_AGAIN | {
        "Idempotency-Key": key,
        "Authorization": f"Bearer {token or gateway.token}",
    }
    body = json.dumps({"model": LOAN, "requests": requests})
    return gateway.http.post(
        "/client/jobs", params={"step": step} | query, content=body, headers=headers
    )


def document(answer):
    assert answer.is_success, answer.text
    return json.loads(answer.content.split(b"\n")[0])


@on_both_databases
def test_a_batch_that_is_cut_differently_pays_only_for_its_new_rows(start, node_url):
    gateway = start()
    first, earlier = decide(gateway, batch(0, 1, 2))
    assert earlier == 0
    other = start()
    nonce, _ = account(node_url, gateway.account)
    assert decide(other, batch(0, 1, 2)) == (first, 3)
    mixed, earlier = decide(other, batch(3, 2, 4, 0))
    assert (mixed[1], mixed[3], earlier) == (first[2], first[0], 2)
    respelt = dict(reversed(row(3).items())) | {"age": 21.0}
    assert decide(gateway, rows(respelt, references=["case-3"])) == ([mixed[0]], 1)
    assert account(node_url, gateway.account)[0] == nonce + 1
    assert len(listed(gateway)) == 5
    assert other.metric("earlier_answers_total") == 5


SINGLE = {
    "chat": SAMPLE.but(temperature=0),
    "seeded": SAMPLE.but(seed=7, stream=True),
    "responses": REQUESTS["responses"],
    "completions": REQUESTS["completions"].but(prompt="4711"),
    "embeddings": REQUESTS["embeddings"].but(input="4711"),
    **{
        name: REQUESTS[name]
        for name in [
            "classification",
            "entities",
            "predict",
            "rerank",
            "cohere-v1",
            "cohere-v2",
            "infer",
        ]
    },
}


def test_every_route_gives_the_recorded_answer_unless_it_is_asked_to_decide_again(start):
    gateway = start()
    for name, asked in SINGLE.items():
        first = asked.send(gateway, reference=name)
        signed = gateway.metric("jobs_signed_total")
        second = asked.send(gateway, reference=name)
        assert job_of(second) == job_of(first), name
        assert second.content == first.content, name
        assert (first.headers.get(EARLIER), second.headers[EARLIER]) == (None, "1")
        assert gateway.metric("jobs_signed_total") == signed
        again = asked.with_headers(AGAIN).send(gateway, reference=name)
        assert job_of(again) != job_of(first)
        assert EARLIER not in again.headers


@on_both_databases
def test_replicas_that_race_with_different_cuts_decide_each_case_once(start):
    replicas = [start(), start()]

    def run(replica, length):
        return [
            one
            for first in range(0, 24, length)
            for one in decide(replica, batch(*range(first, first + length)))[0]
        ]

    with ThreadPoolExecutor(4) as pool:
        results = list(pool.map(run, replicas * 2, [6, 8, 12, 24]))
    assert results[1:] == results[:-1]
    assert sorted(listed(replicas[0])) == sorted(results[0])


def test_a_case_is_decided_once_within_a_call_and_within_a_shared_job(start, node):
    gateway = start("--api", node.url)
    calls = [batch(*numbers).with_headers(NOT_AGAIN) for numbers in ([0, 1], [1, 2], [3], [3])]
    answers = SharedJob(gateway, node, rows(ROW), calls).answers()
    assert sum(int(answer.headers.get(EARLIER, 0)) for answer in answers) == 2
    assert [len(listed(gateway, reference=f"case-{number}")) for number in range(4)] == [1] * 4
    # Only the texts of an embedding may share a reference.
    texts = (
        REQUESTS["embeddings"]
        .but(input=["1", "2", "1"])
        .send(gateway, reference="document")
        .json()["data"]
    )
    assert texts[0] | {"index": 2} == texts[2]
    assert listed(gateway, reference="document") == [texts[0]["id"], texts[1]["id"]]


@on_both_databases
def test_the_job_of_a_killed_gateway_is_collected_for_other_calls(start, node, node_url):
    gateway = start("--api", node.url)
    nonce, _ = account(node_url, gateway.account)
    with jobs_held(node), batch(0, 1, 2).abandoned(gateway):
        wait_for(lambda: account(node_url, gateway.account)[0] == nonce + 1)
        gateway.kill()
    restarted = start()
    assert decide(restarted, batch(2, 3))[1] == 1
    assert decide(restarted, batch(0, 1, 2))[1] == 3
    assert account(node_url, gateway.account)[0] == nonce + 2
    assert len(listed(restarted)) == 4


@on_both_databases
def test_the_command_line_and_the_gateway_share_their_answers(
    start, palisade, database, node_url, tmp_path
):
    file = tmp_path / "cases.csv"

    def run(*numbers):
        file.write_text(
            "reference,verified,housing,age\n"
            + "".join(f"case-{it},false,rent,{18 + it}\n" for it in numbers)
        )
        done = palisade.run(*database.options, "run", LOAN, file, "--csv")
        assert done.returncode == 0, done.stderr
        return done.stdout

    gateway = start()
    nonce, _ = account(node_url, gateway.account)
    printed = run(0, 1)
    ids, earlier = decide(gateway, batch(0, 1, 2))
    assert earlier == 2
    assert ids[0] in printed
    assert ids[1] in printed
    assert ids[2] in run(1, 2)
    assert account(node_url, gateway.account)[0] == nonce + 2


@on_both_databases
def test_what_is_decided_anew(start):
    gateway = start("--retry-seconds", "0", "--store-false", "honour")
    seen = set()

    def assert_is_new(answer, status=200):
        assert job_of(answer, status) not in seen
        assert EARLIER not in answer.headers
        seen.add(job_of(answer, status))

    case = batch(0)
    assert_is_new(case.send(gateway))
    assert_is_new(rows(row(1), references=["case-0"]).send(gateway))
    assert_is_new(rows(row(0), references=["case-1"]).send(gateway))
    assert_is_new(case.send(start("--key", "client-1")))
    assert_is_new(case.with_headers(AGAIN).send(gateway))
    keyed = case.send(gateway, key="new")
    assert_is_new(keyed)
    assert decide(gateway, case, key="new") == ([keyed.json()["predictions"][0]["id"]], 0)
    assert job_of(case.with_headers(NOT_AGAIN).send(gateway, key="newer")) == job_of(keyed)
    gateway.http.delete("/v1/proofs", params={"reference": "case-0"}).raise_for_status()
    assert_is_new(case.send(gateway))
    for _ in range(2):
        assert_is_new(rows(ROW).send(gateway))
        assert_is_new(batch(9).unstored().send(gateway))
        assert_is_new(SAMPLE.send(gateway, reference="sample"))
        assert_is_new(
            REQUESTS["embeddings"].but(input="a " * 511).send(gateway, reference="error"), 400
        )
    refused = case.with_headers({"Palisade-Again": "yes"}).send(gateway)
    assert refused.status_code == 400
    assert "Palisade-Again" in refused.text


def test_an_earlier_answer_costs_nothing_and_is_marked_in_each_step(start):
    gateway = start()
    first = document(client_jobs(gateway, [0, 1], key="first"))
    assert first["earlier"] == [False, False]
    assert document(client_jobs(gateway, [0, 1], key="first"))["cost"] == first["cost"] > 0

    assert not document(client_jobs(gateway, [1, 2], "submit", key="partly"))["earlier"]
    partly = document(client_jobs(gateway, [1, 2], "result", key="partly"))
    old, new = (partly["receipts"][receipt] for receipt, *_ in partly["answers"])
    assert partly["earlier"] == [old["earlier"], new["earlier"]] == [True, False]
    assert (old["job"], old["cost"], new["cost"]) == (
        first["receipts"][0]["job"],
        0,
        partly["cost"],
    )

    exhausted = start("--daily-limit", "1upal")
    assert document(client_jobs(exhausted, [2, 0], "submit"))["earlier"]
    whole = document(client_jobs(exhausted, [2, 0], "result"))
    assert (whole["earlier"], whole["cost"]) == ([True, True], 0)
    assert client_jobs(exhausted, [2, 3], key="over").status_code == 402
    assert (
        client_jobs(gateway, [2, 3], "result", key="unknown").json()["code"] == "answer_not_stored"
    )
    assert gateway.metric("jobs_signed_total") == 2


def test_an_answer_belongs_to_its_model_and_outlives_the_listing(start, palisade):
    name = "once-listed"
    import_table(palisade, name, ["yes", "no"])
    listing = palisade.json("--key", "client-1", "model", "publish", name, name, "--yes")["listing"]
    gateway = start()
    by_listing = Request(f"/v1/models/{listing}:predict", batch(0).body)
    ids, _ = decide(gateway, by_listing)
    assert decide(gateway, batch(0))[1] == 0
    assert decide(gateway, Request(f"/v1/models/{name}:predict", batch(0).body)) == (ids, 1)
    palisade.json("--key", "client-1", "model", "remove", listing, "--yes")
    assert decide(gateway, by_listing) == (ids, 1)
    assert Request(by_listing.path, batch(1).body).send(gateway).is_client_error


@on_both_databases
def test_a_token_that_only_spends_pays_for_a_wrong_guess_and_is_logged_for_a_right_one(
    start, palisade, database
):
    token = palisade.json(
        *database.options, "gateway", "token", "create", "desk", "--role", "spend"
    )["token"]
    gateway = start()
    ids, _ = decide(gateway, batch(0, 1))

    def send(asked):
        headers = {"Authorization": f"Bearer {token}"}
        return httpx.post(
            gateway.url + asked.path, json=asked.body, headers=headers, timeout=300, verify=TLS
        )

    def reads():
        entries = palisade.json(*database.options, "decisions", "log")["entries"]
        return [
            entry["ids"] for entry in entries if (entry["who"], entry["action"]) == ("desk", "read")
        ]

    # A price limit that no job meets must not tell a known case from an unknown one.
    known, unknown = (
        client_jobs(gateway, [number], key=str(number), token=token, max_price=1)
        for number in (0, 7)
    )
    assert known.is_client_error
    assert (known.status_code, known.text) == (unknown.status_code, unknown.text)
    # Nor must the step that never pays.
    known, unknown = (
        client_jobs(gateway, [number], "result", key=f"result {number}", token=token)
        for number in (0, 7)
    )
    assert (known.status_code, known.text) == (410, unknown.text)
    wrong = send(rows(row(5), references=["case-0"]))
    assert job_of(wrong)[:64] != ids[0][:64]
    assert EARLIER not in wrong.headers
    assert reads() == []

    right = send(batch(1))
    assert (job_of(right), right.headers[EARLIER], reads()) == (ids[1], "1", [[ids[1]]])
    for one in ids:
        assert (
            gateway.http.get(
                f"/v1/proofs/{one}", headers={"Authorization": f"Bearer {token}"}
            ).status_code
            == 403
        )
