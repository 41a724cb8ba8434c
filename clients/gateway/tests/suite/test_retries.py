"""Goal: retries end in the answer and pay once, however long a job takes; a request after its answer is new.

Method: a node holds jobs back while clients time out. `test_money.py` covers every route.
"""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import openai
import psutil
import pytest
from harness import wait_for
from paid import REQUESTS, SAMPLE, Request, job_of, jobs_held
from tiny import import_encoder

pytestmark = pytest.mark.usefixtures("tiny")


def client_with(gateway, hooks, **options):
    return gateway.openai.with_options(http_client=openai.DefaultHttpxClient(event_hooks=hooks), **options)


def test_samples_that_are_asked_for_in_turn_differ(gateway):
    samples = [gateway.openai.chat.completions.create(**SAMPLE.body, extra_body={"guided_regex": "[a-z]{15}"}) for _ in range(3)]
    assert len({one.id for one in samples}) == len({one.choices[0].message.content for one in samples}) == 3


@pytest.mark.parametrize("store", [True, False])
def test_a_job_that_outlasts_the_timeouts_of_client_and_gateway_is_paid_once(start, node, store):
    gateway = start("--api", node.url, "--node-timeout", "2", "--retry-seconds", "3600", "--store-false", "honour")
    attempts = []
    client = client_with(gateway, {"request": [attempts.append]}, timeout=1, max_retries=50)
    with ThreadPoolExecutor(1) as pool, jobs_held(node):
        answer = pool.submit(client.chat.completions.create, **SAMPLE.body, store=store)
        wait_for(lambda: len(attempts) >= 3)
    assert gateway.proof(answer.result().id) and gateway.metric("jobs_signed_total") == 1


def test_abandoned_retries_leave_nothing_behind(start, node):
    gateway = start("--api", node.url)
    process = psutil.Process(gateway.process.pid)
    with jobs_held(node):
        with SAMPLE.abandoned(gateway):
            wait_for(lambda: gateway.metric("jobs_signed_total") == 1)
        threads = process.num_threads()
        # More than the gateway admits at once.
        for _ in range(30):
            with contextlib.ExitStack() as stack:
                for _ in range(20):
                    stack.enter_context(SAMPLE.abandoned(gateway))
                wait_for(lambda: gateway.metric("retries_waiting") == 20)
            wait_for(lambda: gateway.metric("retries_waiting") == 0)
        assert process.num_threads() < threads + 20
    job_of(SAMPLE.send(gateway))
    assert (gateway.metric("jobs_signed_total"), gateway.metric("jobs_joined_total")) == (1, 1)


@pytest.mark.parametrize("store", [True, False])
def test_an_answer_that_a_proxy_has_lost_is_sent_again(start, store):
    gateway = start("--retry-seconds", "3600", "--store-false", "honour")
    lost = []

    def lose_the_first(response):
        if not lost:
            response.read()
            lost.append(job_of(response))
            response.status_code = 504

    answer = client_with(gateway, {"response": [lose_the_first]}).chat.completions.create(**SAMPLE.body, store=store)
    assert [answer.id] == lost and (gateway.metric("jobs_signed_total"), gateway.metric("jobs_joined_total")) == (1, 1)


def test_a_key_belongs_to_one_request(start):
    gateway = start()
    first = job_of(SAMPLE.send(gateway, key="a"))
    for other in SAMPLE.but(max_tokens=1), REQUESTS["responses"]:
        refused = other.send(gateway, key="a")
        assert (refused.status_code, refused.json()["error"]["code"]) == (400, "idempotency_key_reused") and "new key" in refused.text
    assert job_of(SAMPLE.send(gateway, key="a")) == first
    # A request that was refused has not used up its key.
    assert SAMPLE.but(max_tokens=10**6).send(gateway, key="b").status_code == 400
    assert job_of(SAMPLE.send(gateway, key="b")) != first and gateway.metric("jobs_signed_total") == 2


@pytest.fixture(scope="module")
def failing(palisade):
    import_encoder(palisade, "overflowing", overflows_on="!")
    import_encoder(palisade, "overflowing-classifier", "ForSequenceClassification", ["a", "b"], overflows_on="!")
    images = {"name": "image", "datatype": "FP32", "shape": [64, 1, 8, 8], "data": [0] * 4096}
    return {
        "fuel": REQUESTS["infer"].but(inputs=[images], parameters={"fuel_limit": 1}),
        "embedding": Request("/v1/embeddings", {"model": "overflowing", "input": "!", "store": False}),
        "score": Request("/models/overflowing-classifier", {"inputs": "!"}),
    }


@pytest.mark.parametrize("cause", ["fuel", "embedding", "score"])
def test_a_failure_is_replayed_until_its_window_ends_however_often_it_is_retried(start, failing, cause):
    with start("--retry-seconds", "3600", "--store-false", "honour") as gateway:
        assert len({job_of(failing[cause].send(gateway), 422) for _ in range(3)}) == gateway.metric("jobs_signed_total") == 1
    gateway = start("--retry-seconds", "2", "--store-false", "honour")
    first = job_of(failing[cause].send(gateway), 422)
    wait_for(lambda: job_of(failing[cause].send(gateway), 422) != first)
