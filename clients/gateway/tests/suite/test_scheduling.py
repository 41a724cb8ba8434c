"""Goal: rent and priority fees stay within the limits, and a job that loses its place can be retried.

Method: a testnet of its own, on which no model is registered and the queue has one place.
"""

import json
from concurrent.futures import ThreadPoolExecutor

import httpx
import local_net
import pytest
from harness import DIGITS, Gateway, Palisade, account, wait_for

MANIFEST = """
chain_name = "palisade-local-1"
genesis = { queue_jobs_max = 1 }
node = { alice = {}, bob = {}, carol = {}, dave = {} }
"""


@pytest.fixture
def own(palisade, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    (tmp_path / "net.toml").write_text(MANIFEST)
    with local_net.running(palisade.program, "--file", tmp_path / "net.toml") as net:
        own = Palisade(palisade.program, net.folder)
        own.net = net
        yield own


def job_of(node_url, answer):
    return httpx.get(f"{node_url}/v1/jobs/{answer.headers['x-request-id']}").raise_for_status().json()


def editing(suffix, change):
    def lie(request, honest):
        status, body = honest()
        if status == 200 and request.path.endswith(suffix):
            body = json.dumps(json.loads(body) | change(json.loads(body))).encode()
        return status, body

    return lie


def test_rent_is_paid_once_and_within_the_limits(own):
    for option in "--request-limit", "--daily-limit":
        # This covers the job alone.
        with Gateway(own, "--model", "digits", option, "70000upal") as gateway:
            refused = gateway.classify()
            assert refused.status_code == 402 and option in refused.text and "rent" in refused.text, refused.text
            assert gateway.metric("spent_today_upal") == 0
    nonce, balance = account(own.net.api(), gateway.account)
    assert nonce == 0
    with Gateway(own) as gateway, ThreadPoolExecutor(3) as pool:
        assert [answer.status_code for answer in pool.map(gateway.classify, [None] * 3)] == [200] * 3
        spent, rent = gateway.metric("spent_today_upal"), gateway.metric("rent_upal_total")
    nonce, left = account(own.net.api(), gateway.account)
    assert nonce == 4 and spent - rent < balance - left <= spent
    with Gateway(own) as gateway:
        assert gateway.metric("spent_today_upal") == spent
        assert gateway.classify().status_code == 200 and gateway.metric("rent_upal_total") == 0


def test_a_lease_that_ends_soon_is_renewed_unless_the_limit_forbids_it(palisade, start, node, node_url):
    url = f"{node_url}/v1/models/{palisade.json('model', 'import', DIGITS)['root']}/lease"
    node.lie = editing("/lease", lambda lease: {"until_ms": type(lease["time_ms"])(int(lease["time_ms"]) + 3_600_000)})
    for limit, is_renewed in ("70000upal", False), ("1PAL", True):
        before = int(httpx.get(url).json()["until_ms"])
        with start("--api", node.url, "--request-limit", limit) as gateway:
            assert gateway.classify().status_code == 200
            assert (gateway.metric("rent_upal_total") > 0) == (int(httpx.get(url).json()["until_ms"]) > before) == is_renewed


def test_a_node_cannot_choose_the_priority_fee(start, node, node_url):
    node.lie = editing("/estimate", lambda _: {"priority_fee": "5000000"})
    for option, fees in ("0PAL", [0]), ("1234upal", [1234]), ("auto", range(1, 70_000)):
        with start("--api", node.url, "--priority-fee", option) as gateway:
            assert int(job_of(node_url, gateway.classify())["priority_fee"]) in fees


def test_a_full_queue_and_a_displaced_job_invite_a_retry(own):
    def drain(option):
        for node in own.net.endpoints()[1:]:
            (home,) = own.folder.glob(f"*/*/nodes/{node['name']}")
            own.json("--home", home, "--api", node["api"], "drain", option)

    def is_queue_full():
        return any(job["state"] == "queued" for job in httpx.get(f"{url}/v1/jobs").json()["jobs"])

    url = own.net.api()
    own.json("model", "push", "digits", "--key", "client-1")
    drain("--force")
    with ThreadPoolExecutor(1) as pool, Gateway(own) as gateway:
        queued = pool.submit(gateway.classify, "first")
        wait_for(is_queue_full)
        full = gateway.classify("second")
        job = ["--model", "digits", "--input", DIGITS.parent / "samples/digit-00.npy", "--key", "client-1"]
        own.json("job", "submit", *job, "--priority-fee", "0.1PAL")
        displaced = queued.result()
        for refused in full, displaced:
            assert (refused.status_code, refused.headers["x-should-retry"]) == (429, "true"), refused.text
            assert "--priority-fee" in refused.text
        assert job_of(url, displaced)["state"] == "displaced" and account(url, gateway.account)[0] == 1
    drain("--off")
    wait_for(lambda: not is_queue_full())
    with Gateway(own) as gateway:
        assert [gateway.classify(name).status_code for name in ("first", "second")] == [200] * 2
        assert account(url, gateway.account)[0] == 3
