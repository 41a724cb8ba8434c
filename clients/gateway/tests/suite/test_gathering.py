"""Goal: calls that share a job get what each would get alone, are paid once, and learn nothing of each other.

Method: `together.py` puts calls into one job. Nonces on the chain count the payments.
"""

import json
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from databases import on_both_databases
from formats.proofs import ProofFile
from harness import account, texts, wait_for, warnings
from paid import REQUESTS, ROW, UNDERESTIMATED, job_of, jobs_held, listed, rows
from tiny import EMBEDDER, LOAN
from together import JOBS_IN_FLIGHT_MAX, Call, SharedJob

pytestmark = pytest.mark.usefixtures("tiny")


def embed(text):
    return REQUESTS["embeddings"].but(input=text)


APPLICANTS = [rows(ROW | {"age": 20 + at}, references=[f"applicant-{at}"]) for at in range(3)]
TEXTS = [embed("4711-0815"), embed(["1", "2 3 4 5 6 7 8 9"]), embed("42!")]


@pytest.fixture
def share(start, node):
    def share(requests, *options):
        busy = embed("0") if "input" in requests[0].body else rows(ROW)
        return SharedJob(start("--api", node.url, *options), node, busy, requests)

    return share


def job_shared_by(answers):
    ids = [job_of(answer) for answer in answers]
    (job,) = {one[:64] for one in ids}
    assert len(set(ids)) == len(ids)
    return job


def assert_each_has_its_own_row(gateway, answers):
    job_shared_by(answers)
    assert [gateway.proven(job_of(answer))[0]["reference"] for answer in answers] == [asked.body["references"][0] for asked in APPLICANTS]


@pytest.mark.parametrize("requests", [APPLICANTS, TEXTS], ids=["table", "encoder"])
def test_a_response_is_the_same_alone_and_among_others(share, requests):
    def proven(answer):
        proofs = [json.loads(gateway.proof(one)) for one in listed(gateway, request=job_of(answer))]
        result = re.sub(r"[0-9a-f]{64}(-\d+)?", "", answer.text)
        return result, [(proof["request"], proof["response"], proof.get("response_data")) for proof in proofs]

    shared = share(requests)
    gateway = shared.gateway
    answers = shared.answers()
    job_shared_by(answers)
    assert all("consensus;dur=" in answer.headers["server-timing"] for answer in answers)
    assert shared.paid() == 1 and gateway.metric("requests_gathered_total") >= len(requests)
    assert [proven(answer) for answer in answers] == [proven(asked.with_headers({"Palisade-Again": "true"}).send(gateway)) for asked in requests]
    assert shared.paid() == 1 + len(requests)


def test_a_proof_from_the_largest_job_is_small_and_shows_no_other_row(share, recipient, tiny):
    def half(first):
        numbers = range(first, first + 128)
        return rows(*(ROW | {"age": 7_654_000 + at} for at in numbers), references=[f"case-{at:04}" for at in numbers])

    shared = share([half(0), half(128)])
    ids = [one["id"] for answer in shared.answers() for one in answer.json()["predictions"]]
    assert set(ids) == {f"{ids[0][:64]}-{index}" for index in range(256)}
    assert listed(shared.gateway, request=ids[128], limit=1000) == ids[128:]
    for at in 0, 127, 128, 255:
        proof = shared.gateway.proof(ids[at])
        content = b"".join(ProofFile(proof).parts.values()).decode("latin-1")
        assert len(proof) <= 4_000 and re.findall(r"765\d{4}|case-\d+", content) == [str(7_654_000 + at), f"case-{at:04}"]
        report = recipient.report(proof, tiny[LOAN]["root"], "--job", ids[at])
        assert f"case-{at:04}" in "".join(texts(report["settings"])) and warnings(report) == []


def test_long_lists_of_rows_share_jobs_only_with_each_other(start, node):
    def many(first):
        numbers = range(first, first + 300)
        return rows(*(ROW | {"age": at} for at in numbers), references=[f"many-{at}" for at in numbers])

    shared = SharedJob(start("--api", node.url), node, rows(*[ROW] * 300), [many(0), many(300)])
    small = Call(shared.gateway, rows(ROW))
    answers = shared.answers()
    ids = [one["id"] for answer in answers for one in answer.json()["predictions"]]
    assert set(ids) == {f"{ids[0][:64]}-{index}" for index in range(600)}
    assert [shared.gateway.proven(ids[at])[0]["reference"] for at in (0, 299, 300, 599)] == ["many-0", "many-299", "many-300", "many-599"]
    assert job_of(small.answer())[:64] != ids[0][:64] and shared.paid() == 2


def test_calls_share_a_job_only_with_those_that_name_the_same_listing(start, node, palisade, recipient):
    listing = palisade.json("--key", "client-1", "model", "publish", EMBEDDER, "embedder", "--yes")["listing"]
    gateway = start("--api", node.url)
    assert listing in [model.id for model in gateway.openai.models.list()]
    shared = SharedJob(gateway, node, embed("0").but(model=listing), [asked.but(model=listing) for asked in TEXTS])
    job = job_shared_by(shared.answers())
    assert recipient.report(gateway.proof(job), listing)["model"]["listing"]["name"] == listing

    mixed = [asked.but(model=model) for asked in TEXTS for model in (EMBEDDER, listing)]
    with jobs_held(node):
        # These are more than may be in flight, so that some wait for each other.
        calls = [Call(gateway, asked) for asked in mixed * JOBS_IN_FLIGHT_MAX]
        wait_for(lambda: gateway.metric("requests_in_flight") == len(calls))
    jobs = [palisade.json("job", "show", job_of(call.answer())[:64]) for call in calls]
    assert [job["listing"] for job in jobs] == [None, listing] * len(TEXTS) * JOBS_IN_FLIGHT_MAX


def test_an_unstored_call_shares_no_job(start, node, database):
    gateway = start("--api", node.url, "--store-false", "honour")
    with jobs_held(node):
        calls = [Call(gateway, asked.unstored()) for asked in APPLICANTS]
        wait_for(lambda: gateway.metric("jobs_signed_total") == len(calls))
        assert b"applicant" not in database.content()
    assert len({job_of(call.answer())[:64] for call in calls}) == len(calls) and gateway.metric("requests_gathered_total") == 0


def test_a_text_that_is_too_long_fails_alone_and_its_retry_is_free(share):
    shared = share([embed("a " * 511), *TEXTS], "--retry-seconds", "3600")
    refused, *others = shared.answers()
    assert refused.json()["error"]["code"] == "context_length_exceeded" and job_of(refused, 400)[:64] == job_shared_by(others)
    assert job_of(shared.calls[0].retry(shared.gateway), 400) == job_of(refused, 400) and shared.paid() == 1


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_text_that_needs_more_fuel_leaves_the_job_and_no_copy(share, start, node, database, is_killed):
    shared = share([embed(UNDERESTIMATED), *TEXTS])
    gateway = shared.gateway
    (hungry, *others) = shared.calls
    if is_killed:
        shared.submit()
        # The node ends the shared job, and never accepts the next one.
        node.lie = lambda request, honest: (500, b"") if (request.command, request.path) == ("POST", "/v1/jobs") else honest()
    else:
        shared.release()
    job = job_shared_by([call.answer() for call in others])
    if is_killed:
        wait_for(lambda: gateway.metric("jobs_signed_total") == JOBS_IN_FLIGHT_MAX + 2)
        gateway.kill()
        gateway = start()
    own = job_of(hungry.retry(gateway) if is_killed else hungry.answer())
    assert own[:64] != job
    gateway.http.delete(f"/v1/proofs/{own}").raise_for_status()
    assert UNDERESTIMATED.encode() not in database.content()


def test_a_call_that_is_abandoned_retried_and_deleted_affects_no_other(share, database):
    shared = share(APPLICANTS)
    gateway = shared.gateway
    (first, *others) = shared.calls
    first.hang_up()
    shared.release()
    answers = [first.retry(gateway), *(call.answer() for call in others)]
    assert_each_has_its_own_row(gateway, answers)
    proofs = [gateway.proof(job_of(answer)) for answer in answers[1:]]

    assert b"applicant-0" in database.content()
    gateway.http.delete(f"/v1/proofs/{job_of(answers[0])}").raise_for_status()
    assert first.retry(gateway).status_code == 410 and b"applicant-0" not in database.content()
    assert [call.retry(gateway).content for call in others] == [answer.content for answer in answers[1:]]
    assert [gateway.proof(job_of(answer)) for answer in answers[1:]] == proofs and shared.paid() == 1


@on_both_databases
@pytest.mark.parametrize("moment", ["before the node has it", "while it runs", "before delivery"])
def test_a_crash_pays_for_no_call_twice(share, start, database, moment):
    shared = share(APPLICANTS)
    if moment != "before the node has it":
        shared.submit()
    if moment == "before delivery":
        for call in shared.calls:
            call.hang_up()
        shared.release()
        wait_for(lambda: listed(shared.gateway, reference="applicant-0"))
    shared.gateway.kill()
    shared.lose()
    assert shared.paid() == (moment != "before the node has it")

    gateway = start()
    with ThreadPoolExecutor() as pool:
        # The last call comes when the others have finished the job.
        answers = [*pool.map(lambda call: call.retry(gateway), shared.calls[:-1]), shared.calls[-1].retry(gateway)]
    assert_each_has_its_own_row(gateway, answers)
    assert (shared.paid(), gateway.metric("jobs_signed_total")) == (1, 0)
    gateway.http.delete(f"/v1/proofs/{job_of(answers[0])}").raise_for_status()
    assert b"applicant-0" not in database.content()


def test_a_job_that_the_node_refuses_is_paid_once_by_the_retries(share, node):
    shared = share(APPLICANTS, "--node-timeout", "10")
    refusal = json.dumps({"type": "", "title": "No", "status": 422, "code": "job.paused", "detail": "no", "hint": "", "exit_code": 5}).encode()
    shared.lose()
    node.lie = lambda request, honest: (422, refusal) if (request.command, request.path) == ("POST", "/v1/jobs") else honest()
    assert [call.answer().status_code for call in shared.calls] == [503] * 3 and shared.paid() == 0
    shared.release()
    assert_each_has_its_own_row(shared.gateway, [call.retry(shared.gateway) for call in shared.calls])
    assert shared.paid() == 1


def test_calls_that_exceed_the_request_limit_only_together_run_apart(start, share):
    large = rows(*[ROW] * 100)
    with start("--request-limit", "1upal") as gateway:
        price = re.search(r"would lock ([\d.]+) PAL", large.send(gateway).text)[1]
    shared = share([large, large], "--request-limit", f"{price}PAL")
    assert len({job_of(answer)[:64] for answer in shared.answers()}) == shared.paid() == 2


def test_the_daily_limit_holds_and_a_refused_call_is_in_no_job(start, node_url):
    gateway = start("--daily-limit", "300000upal")
    limit = 300_000
    ids = []
    nonce, balance = account(node_url, gateway.account)
    while paid := [answer for answer in map(Call.answer, [Call(gateway, APPLICANTS[0]) for _ in range(32)]) if answer.status_code != 402]:
        ids += map(job_of, paid)
    assert sorted(one if "-" in one else f"{one}-0" for one in ids) == sorted(listed(gateway, limit=1000))
    spent = gateway.metric("spent_today_upal")
    assert len({one[:64] for one in ids}) == account(node_url, gateway.account)[0] - nonce > 0 and spent <= limit
    # What a job has locked beyond its cost returns a few blocks later.
    wait_for(lambda: balance - account(node_url, gateway.account)[1] <= spent)


def test_many_first_calls_over_a_slow_link_stay_within_the_connections_of_a_node(start, node):
    gateway = start("--api", node.url)
    connections = threading.Semaphore(16)
    refused = []

    def slow(request, honest):
        if not connections.acquire(blocking=False):
            refused.append(request.path)
            return 503, b""
        try:
            time.sleep(0.8)
            return honest()
        finally:
            connections.release()

    node.lie = slow
    calls = [Call(gateway, rows(ROW | {"age": age})) for age in range(300)]
    assert {call.answer().status_code for call in calls} == {200} and not refused
