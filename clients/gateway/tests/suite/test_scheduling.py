"""Goal: the fees for models and priority stay within the limits, and a job that loses its place can be retried.

Method: a testnet of its own, on which no model is registered and the queue has one place.
"""

import json
from concurrent.futures import ThreadPoolExecutor

import httpx
import local_net
import pytest
from harness import DIGITS, Gateway, Palisade, account, wait_for
from paid import ROW, rows
from tiny import LOAN
from together import SharedJob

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


def test_a_model_is_pushed_once_and_within_the_limits(own):
    for option in "--request-limit", "--daily-limit":
        # This covers the job alone.
        with Gateway(own, "--model", "digits", option, "70000upal") as gateway:
            refused = gateway.classify()
            assert refused.status_code == 402 and option in refused.text and "model's fee" in refused.text, refused.text
            assert gateway.metric("spent_today_upal") == 0
    nonce, balance = account(own.net.api(), gateway.account)
    assert nonce == 0
    # This covers the jobs and the model's fee, but not its deposit besides.
    with Gateway(own, "--request-limit", "200000upal") as gateway, ThreadPoolExecutor(3) as pool:
        assert [answer.status_code for answer in pool.map(gateway.classify, [None] * 3)] == [200] * 3
        spent = gateway.metric("spent_today_upal")
        fees = gateway.metric("model_fees_upal_total")
        deposits = gateway.metric("model_deposits_upal_total")
    nonce, left = account(own.net.api(), gateway.account)
    (deposit,) = deposits_on_digits(own)
    assert nonce == 4 and spent - fees < balance - left - deposit <= spent
    assert 200_000 - fees < deposit <= deposits
    with Gateway(own) as gateway:
        assert gateway.metric("spent_today_upal") == spent
        assert gateway.classify().status_code == 200 and gateway.metric("model_fees_upal_total") == 0


def deposits_on_digits(own):
    entry = httpx.get(f"{own.net.api()}/v1/registry/{own.json('model', 'import', DIGITS)['root']}").json()
    return [int(deposit["amount"]) for deposit in entry["deposits"]]


def test_a_running_gateway_pushes_a_removed_model_again_if_it_has_the_file(own, tmp_path):
    root = own.json("model", "import", DIGITS)["root"]
    stranger = Palisade(own.program, own.folder, XDG_DATA_HOME=tmp_path / "no-models")
    with Gateway(own) as gateway:
        assert gateway.classify().status_code == 200
        with Gateway(stranger, "--key", "client-1", "--model", f"digits={root}") as without_file:
            assert without_file.classify().status_code == 200
            own.json("model", "remove", "digits", "--yes")
            wait_for(lambda: not deposits_on_digits(own))
            refused = without_file.classify("same")
            assert (refused.status_code, refused.headers["x-should-retry"]) == (404, "false"), refused.text
            assert "palisade model push FILE" in refused.text
            assert gateway.classify().status_code == 200 and len(deposits_on_digits(own)) == 1
            assert without_file.classify("same").status_code == 200


def test_a_node_cannot_choose_the_priority_fee(start, node, node_url):
    node.lie = editing("/estimate", lambda _: {"priority_fee": "5000000"})
    for option, fees in ("0PAL", [0]), ("1234upal", [1234]), ("auto", range(1, 70_000)):
        with start("--api", node.url, "--priority-fee", option) as gateway:
            assert int(job_of(node_url, gateway.classify())["priority_fee"]) in fees


def drain(own, option):
    for node in own.net.endpoints()[1:]:
        (home,) = own.folder.glob(f"*/*/nodes/{node['name']}")
        own.json("--home", home, "--api", node["api"], "node", "drain", option)


def states(own):
    return {job["status"] for job in httpx.get(f"{own.net.api()}/v1/jobs").json()["jobs"]}


def outbid(own):
    job = ["digits", "--input", DIGITS.parent / "samples/digit-00.npy", "--key", "client-1"]
    own.json("run", "--no-wait", *job, "--priority-fee", "0.1PAL", "--expiry", "5000")


def test_a_full_queue_and_a_displaced_job_invite_a_retry(own, node):
    url = node.client.base_url = own.net.api()
    node.queues_jobs = True
    own.json("model", "push", "digits", "--key", "client-1")
    with ThreadPoolExecutor(1) as pool, Gateway(own, "--api", node.url) as gateway:
        assert gateway.classify("earlier").status_code == 200
        drain(own, "--force")
        queued = pool.submit(gateway.classify, "first")
        wait_for(lambda: "queued" in states(own))
        full = gateway.classify("second")
        outbid(own)
        displaced = queued.result()
        for refused in full, displaced:
            assert (refused.status_code, refused.headers["x-should-retry"]) == (429, "true"), refused.text
            assert "--priority-fee" in refused.text
        assert job_of(url, displaced)["reason"] == "displaced" and account(url, gateway.account)[0] == 2
    drain(own, "--off")
    wait_for(lambda: "queued" not in states(own))
    with Gateway(own) as gateway:
        assert [gateway.classify(name).status_code for name in ("first", "second")] == [200] * 2
        assert account(url, gateway.account)[0] == 4


def test_a_displaced_shared_job_invites_a_retry_of_each_call(tiny, own, node, database):
    for model in "digits", LOAN:
        own.json("model", "push", model, "--key", "client-1")
    node.client.base_url = own.net.api()
    node.queues_jobs = True
    requests = [rows(ROW, references=[f"applicant-{at}"]) for at in range(2)]
    with Gateway(own, "--api", node.url, *database.options) as gateway:
        shared = SharedJob(gateway, node, rows(ROW), requests)
        wait_for(lambda: states(own).isdisjoint({"queued", "running"}))
        drain(own, "--force")
        shared.submit()
        outbid(own)
        assert [(answer.status_code, answer.headers["x-should-retry"]) for answer in shared.answers()] == [(429, "true")] * 2
        # The job has left no record, but SQLite's log has its input until the next erasure.
        assert gateway.http.delete("/v1/proofs", params={"reference": "applicant-0"}).json() == {"erased": 0}
        assert b"applicant" not in database.content()
        drain(own, "--off")
        wait_for(lambda: "queued" not in states(own))
        assert [call.retry(gateway).status_code for call in shared.calls * 2] == [200] * 4 and shared.paid() == 3
