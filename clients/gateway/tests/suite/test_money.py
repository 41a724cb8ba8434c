"""Goal: a request is paid once, within the limits, and only for an answer that is proven.

Method: count the nonces of the account on the chain, while clients retry, the gateway is killed,
and a node lies.
"""

import json
import re
import ssl
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import httpx
import pytest
from formats.proofs import ProofFile, Statement, StatementPath
from harness import IMAGE, LABEL, TLS, Gateway, Palisade, account, wait_for, write_certificate
from paid import REQUESTS, RESUBMITTED, job_of, jobs_held, listed, on_every_route, output_of
from proxy import truth
from tiny import CHAT, EMBEDDER, WIDTH


def problem(status, code):
    members = {"type": "", "title": "No", "status": status, "code": code, "detail": "no", "hint": "", "exit_code": 5}
    return status, json.dumps(members).encode()


def is_submission(request):
    return request.command == "POST" and request.path.split("?")[0] in ("/v1/jobs", "/v1/tx")


def changed_output(output):
    """With another bit in the last response, which padding follows."""
    at = len(output.rstrip(b"\0")) - 1
    return output[:at] + bytes([output[at] ^ 1]) + output[at + 1 :]


def jobs_of(answers):
    assert [answer.text for answer in answers if answer.status_code != 200] == []
    assert all(answer.json()["outputs"][0]["data"] == [LABEL] for answer in answers)
    return {answer.headers["x-request-id"] for answer in answers}


@on_every_route
def test_retries_pay_once_until_the_answer_is_delivered(start, node, node_url, tiny, asked):
    gateway = start("--api", node.url)
    before, _ = account(node_url, gateway.account)
    with ThreadPoolExecutor(4) as pool, jobs_held(node):
        with asked.abandoned(gateway):
            wait_for(lambda: gateway.metric("jobs_signed_total") == asked.jobs)
        retries = pool.map(asked.send, [gateway] * 4)
        wait_for(lambda: gateway.metric("retries_waiting") == 4)
    (first,) = set(map(job_of, retries))
    assert account(node_url, gateway.account)[0] - before == asked.jobs
    assert len(listed(gateway, request=first)) == asked.proofs
    if "references" in asked.body:
        assert job_of(asked.send(gateway)) == first
        asked = asked.with_headers({"Palisade-Again": "true"})
    assert job_of(asked.send(gateway)) != first
    assert account(node_url, gateway.account)[0] - before == 2 * asked.jobs


@on_every_route
def test_a_crash_and_a_false_output_give_no_answer_and_no_second_payment(start, node, node_url, tiny, asked):
    gateway = start("--api", node.url)
    before, _ = account(node_url, gateway.account)
    with jobs_held(node), asked.abandoned(gateway):
        wait_for(lambda: account(node_url, gateway.account)[0] == before + asked.jobs)
        gateway.kill()
    gateway = start("--api", node.url)
    node.lie = edit("/output", lambda body: (200, changed_output(body)))
    job_of(asked.send(gateway), 502)
    node.lie = truth
    job_of(asked.send(gateway))
    assert gateway.metric("jobs_signed_total") == 0 and account(node_url, gateway.account)[0] == before + asked.jobs


@pytest.mark.parametrize("moment", ["before the node has it", "after the node has it"])
def test_a_crash_during_a_resubmission_pays_for_neither_job_again(start, node, node_url, tiny, moment):
    gateway = start("--api", node.url)
    jobs = set()
    before, _ = account(node_url, gateway.account)

    def kill(request, honest):
        jobs.update([request.body] if is_submission(request) else [])
        if len(jobs) < 2:
            return honest()
        if moment == "after the node has it":
            honest()
        gateway.kill()
        return 500, b""

    node.lie = kill
    with pytest.raises(httpx.TransportError):
        RESUBMITTED.send(gateway, key="a")
    restarted = start()
    answer, replay = (RESUBMITTED.send(restarted, key="a") for _ in range(2))
    assert job_of(answer) and answer.content == replay.content
    first, second = answer.headers["x-palisade-jobs"].split(",")
    assert [one["id"] for one in answer.json()["data"]] == [f"{first}-0", f"{second}-0", f"{first}-2"]
    assert restarted.metric("jobs_signed_total") == 0
    assert account(node_url, gateway.account)[0] == before + 2


def test_a_resubmission_keeps_the_limit_and_its_retry_keeps_the_first_job(start, tiny):
    with start("--request-limit", "1upal") as gateway:
        first_job = re.search(r"would lock ([\d.]+) PAL", RESUBMITTED.send(gateway).text)[1]
    with start("--request-limit", f"{first_job}PAL") as gateway:
        first = job_of(RESUBMITTED.send(gateway), 402)
        assert gateway.metric("jobs_signed_total") == 1
    gateway = start()
    assert (job_of(RESUBMITTED.send(gateway)), gateway.metric("jobs_signed_total")) == (first, 1)


def test_a_text_that_validators_find_too_long_is_paid_once(start, tiny):
    gateway = start("--retry-seconds", "3600")
    for _ in range(2):
        refused = REQUESTS["embeddings"].but(input=["a", "a " * 511]).send(gateway)
        error = refused.json()["error"]
        assert (error["code"], error["param"]) == ("context_length_exceeded", "input[1]")
        assert gateway.proven(job_of(refused, 400))[1]["code"] == "too_long"
    assert gateway.metric("jobs_signed_total") == 1 and "has cost" in error["message"]


@pytest.mark.parametrize("limit", ["--request-limit", "--daily-limit"])
def test_every_route_keeps_the_limits(start, tiny, limit):
    gateway = start(limit, "1000upal")
    for asked in REQUESTS.values():
        refused = asked.send(gateway)
        assert (refused.status_code, refused.headers["x-should-retry"]) == (402, "false") and limit in refused.text, refused.text
    assert gateway.metric("spent_today_upal") == 0


def test_no_route_pays_without_the_token_or_for_an_unknown_field(start, tiny):
    gateway = start()
    for asked in REQUESTS.values():
        assert httpx.post(gateway.url + asked.path, json=asked.body, verify=TLS).status_code == 401
        refused = asked.but(novelty=1).send(gateway)
        assert refused.status_code == 400 and "novelty" in refused.text, refused.text
    assert gateway.metric("spent_today_upal") == 0


def test_ninety_nine_retries_with_a_key_pay_once(start, node_url):
    gateway = start("--retry-seconds", "0")
    before, _ = account(node_url, gateway.account)
    with ThreadPoolExecutor(50) as pool:
        answers = list(pool.map(lambda _: gateway.classify("same", key="a"), range(50)))
    gateway.kill()
    gateway = start("--retry-seconds", "0")
    answers += [gateway.classify("same", key="a") for _ in range(50)]
    assert len(jobs_of(answers)) == 1 and account(node_url, gateway.account)[0] == before + 1


@pytest.mark.parametrize("moment", ["before the node has it", "after the node has it", "statement", "output"])
def test_a_gateway_that_is_killed_with_a_job_in_flight_pays_once(start, node, node_url, moment):
    gateway = start("--api", node.url)
    before, _ = account(node_url, gateway.account)

    def kill(request, honest):
        if is_submission(request) if moment.endswith("has it") else request.path.split("?")[0].endswith(moment):
            if moment == "after the node has it":
                honest()
            gateway.kill()
            return 500, b""
        return honest()

    node.lie = kill
    with pytest.raises(httpx.TransportError):
        gateway.classify("same")
    restarted = start()
    assert len(jobs_of([restarted.classify("same")])) == 1
    assert restarted.metric("jobs_signed_total") == 0 and account(node_url, gateway.account)[0] == before + 1


def test_the_daily_limit_holds_under_parallel_requests_and_after_a_restart(start, node_url):
    gateway = start("--daily-limit", "300000upal")
    limit = 300_000
    nonce, balance = account(node_url, gateway.account)
    answers = []
    with ThreadPoolExecutor(64) as pool:
        while paid := [one for one in pool.map(gateway.classify, [None] * 64) if one.status_code != 402]:
            answers += paid
    after = account(node_url, gateway.account)
    assert len(jobs_of(answers)) == after[0] - nonce > 5
    spent = gateway.metric("spent_today_upal")
    # Refunds of earlier tests may have arrived meanwhile.
    assert balance - after[1] <= spent <= limit
    gateway.kill()
    gateway = start("--daily-limit", "300000upal")
    refused = gateway.classify()
    assert (refused.status_code, refused.headers["x-should-retry"], gateway.metric("spent_today_upal")) == (402, "false", spent)


def test_many_different_requests_at_once_all_succeed(gateway):
    with ThreadPoolExecutor(100) as pool:
        assert len(jobs_of(list(pool.map(gateway.classify, [None] * 100)))) == 100


def test_a_node_that_rejects_jobs_and_includes_them_cannot_exceed_the_limit(start, node, node_url):
    gateway = start("--api", node.url, "--daily-limit", "150000upal", "--node-timeout", "2")
    before, _ = account(node_url, gateway.account)

    def reject(request, honest):
        answer = honest()
        return problem(422, "job.paused") if is_submission(request) else answer

    node.lie = reject
    # An equal input would take over the rejected job, and get its answer.
    statuses = [gateway.classify(image=IMAGE + at).status_code for at in range(10)]
    assert 200 not in statuses and statuses[-1] == 402
    assert 0 < account(node_url, gateway.account)[0] - before <= 3


def edit(suffix, change, containing=""):
    """A lie that changes the true answers for some paths, or those of them that contain a text."""

    def lie(request, honest):
        status, body = honest()
        if status != 200 or not request.path.split("?")[0].endswith(suffix) or containing.encode() not in body:
            return status, body
        lie.was_told = True
        return change(body)

    lie.was_told = False
    return lie


def claim(schema, change):
    """A lie that changes the true answers of one schema."""
    return edit("", lambda body: (200, json.dumps(change(json.loads(body))).encode()), containing=f'"{schema}"')


@pytest.mark.parametrize(
    ("nonce_error", "rejection"),
    [(1, "job.paused"), (1, None), (-1, "tx.stale_nonce"), (0, "job.paused"), (0, "tx.expired"), (0, "tx.insufficient_balance")],
)
def test_one_lying_node_of_three_neither_stops_the_gateway_nor_costs_it_anything(palisade, start, node, node_url, nonce_error, rejection):
    """The node names a false nonce, or rejects jobs, and passes them on later."""
    kept = []
    false_nonce = claim("palisade.account/1", lambda found: found | {"next_nonce": type(found["next_nonce"])(max(0, int(found["next_nonce"]) + nonce_error))})

    def lie(request, honest):
        if not (rejection and is_submission(request)):
            return false_nonce(request, honest)
        kept.append((request.path, request.headers.items(), request.body))
        return problem(422, rejection)

    node.lie = lie
    nodes = ",".join([node.url, *(other["api"] for other in palisade.net.endpoints()[1:3])])
    costs = []
    # Each new gateway begins at the liar. The limit has nothing left for a job that stays counted in full.
    for _ in range(2):
        with start("--api", nodes, "--daily-limit", "140000upal") as gateway:
            before, _ = account(node_url, gateway.account)
            jobs = jobs_of([gateway.classify(), gateway.classify()])
            for path, headers, body in kept:
                node.client.post(path, headers=headers, content=body)
            wait_for(lambda: account(node_url, gateway.account)[0] >= before + 2)
            assert len(jobs) == gateway.metric("jobs_signed_total") == account(node_url, gateway.account)[0] - before == 2
            costs += [ProofFile(gateway.proof(job)).statement.cost_max for job in jobs]
            fees = gateway.metric("spent_today_upal") - sum(costs)
            assert 0 < fees < min(costs)
    assert false_nonce.was_told if nonce_error > 0 else kept


def lies(other_statement, other_output):
    """Those of the SDK's tests that concern a job's result, a payment or the parameters."""

    def member(name, value):
        return lambda body: (200, json.dumps(json.loads(body) | {name: value}, separators=(",", ":")).encode() + b"\n")

    def other_params(body):
        params = json.loads(body)
        params["params"]["seat_base"] = type(params["params"]["seat_base"])(10**9)
        return 200, json.dumps(params).encode()

    def stating(**changes):
        def change(body):
            true = Statement.decode(bytes.fromhex(json.loads(body)["statement"]))
            return member("statement", replace(true, **changes).encode().hex())(body)

        return change

    def unsigned_header(body):
        true = json.loads(body)
        false = replace(Statement.decode(bytes.fromhex(true["statement"])), cost_max=1)
        path = StatementPath.decode(bytes.fromhex(true["path"]))
        roots = (path.results_root(one).hex() for one in (bytes.fromhex(true["statement"]), false.encode()))
        return 200, json.dumps(true | {"statement": false.encode().hex(), "light_block": true["light_block"].replace(*roots)}).encode()

    other = json.loads(other_statement)
    return {
        "the answer for another job": edit("/statement", lambda _: (200, other_statement)),
        "a header that nobody signed": edit("/statement", unsigned_header),
        "the statement of another job": edit("/statement", member("statement", other["statement"])),
        "the path of another job": edit("/statement", member("path", other["path"])),
        "a statement of another chain": edit("/statement", stating(chain=bytes(32))),
        "a statement of a failure": edit("/statement", stating(outcome="failed", run=None)),
        "a statement without a path": edit("/statement", lambda body: (200, body.replace(b'"path"', b'"other"'))),
        "no statement": edit("/statement", lambda _: problem(409, "job.not_decided")),
        "no history": edit("/statement", lambda _: problem(404, "history.missing")),
        "a changed output": edit("/output", lambda body: (200, changed_output(body))),
        "the output of another job": edit("/output", lambda _: (200, other_output)),
        "an account without a proof": edit("/proof", member("record", None)),
        "parameters without a proof": edit("/params", other_params),
    }


@pytest.fixture(scope="module")
def other_job(gateway, node_url, tiny):
    """The true statement and output of a job of another model."""
    job = gateway.openai.embeddings.create(model=EMBEDDER, input="1").id
    output = output_of(gateway, job)
    return httpx.get(f"{node_url}/v1/jobs/{job}/statement").content, output


@pytest.mark.parametrize("name", lies(b'{"statement": 0, "path": 0}', b""))
def test_a_lie_is_never_an_answer(start, node, node_url, other_job, name):
    node.lie = lies(*other_job)[name]
    deceived = start("--api", node.url, "--node-timeout", "2")
    before, _ = account(node_url, deceived.account)
    refused = deceived.classify("same")
    assert node.lie.was_told and refused.status_code in (502, 503), refused.text
    node.lie = truth
    assert len(jobs_of([deceived.classify("same")])) == 1
    assert account(node_url, deceived.account)[0] == before + 1


def test_a_node_that_lies_about_a_transaction_gets_no_answer_and_no_second_payment(start, gateway, node, node_url):
    """The node keeps the job for itself, and says that a block has it."""
    other = gateway.classify().headers["x-request-id"]
    included = {"status": "included", "height": "1", "index": 0, "result": {"applied": True}}
    deceived = start("--api", node.url, "--node-timeout", "5")
    for name, members in {"its own": {}, "another id": {"id": "0" * 64}, "another job": {"job": other}}.items():
        before, _ = account(node_url, deceived.account)
        lie = claim("palisade.tx/1", lambda tx, members=members: tx | included | members)
        node.lie = lambda request, honest, lie=lie: (500, b"") if is_submission(request) else lie(request, honest)
        refused = deceived.classify(name)
        assert lie.was_told and refused.status_code in (502, 503), refused.text
        node.lie = truth
        assert len(jobs_of([deceived.classify(name)])) == 1
        assert account(node_url, deceived.account)[0] == before + 1


@pytest.mark.parametrize(
    "members",
    [{"cost": "999000000"}, {"status": "failed"}, {"answer": None}, {"attested_stake": "4000000000"}, {"seats": []}, {"input": "ab" * 32}],
    ids=lambda members: next(iter(members)),
)
def test_a_false_description_neither_replaces_a_statement_nor_changes_its_answer(start, node, members):
    """A description only tells the gateway when to ask for the statement."""
    lie = claim("palisade.job/1", lambda job: job | {"status": "succeeded"} | members)
    gateway = start("--api", node.url, "--node-timeout", "5")
    node.lie = lambda request, honest: problem(404, "history.missing") if request.path.endswith("/statement") else lie(request, honest)
    refused = gateway.classify("same")
    assert lie.was_told and refused.status_code in (502, 503), refused.text
    node.lie = lie
    assert len(jobs_of([gateway.classify("same")])) == 1
    assert gateway.metric("jobs_signed_total") == 1 and gateway.metric("spent_today_upal") < 100_000


@pytest.mark.parametrize(
    "change",
    [
        lambda job: job | {"id": "0" * 64},
        lambda job: job | {"id": "/../wallet"},
        lambda job: {name: value for name, value in job.items() if name != "answer"},
    ],
    ids=["another id", "a malformed id", "a missing field"],
)
def test_a_description_that_is_not_of_the_job_is_refused(start, node, change):
    node.lie = claim("palisade.job/1", change)
    refused = start("--api", node.url, "--node-timeout", "5").classify()
    assert node.lie.was_told and refused.status_code in (502, 503), refused.text


@pytest.mark.parametrize("path", ["/v1/chain/params", "/v1/jobs/estimate", "/v1/registry/"])
def test_a_node_that_refuses_is_passed_over(start, node, node_url, path):
    refused = []

    def refuse(request, honest):
        if not request.path.startswith(path):
            return honest()
        refused.append(request)
        return problem(403, "auth.role")

    node.lie = refuse
    assert len(jobs_of([start("--api", f"{node.url},{node_url}").classify()])) == 1 and refused


def test_an_empty_wallet_is_named(palisade, start, tmp_path):
    password = tmp_path / "password"
    password.write_text("a long password")
    password.chmod(0o600)
    (genesis,) = palisade.folder.glob("*/*/genesis.toml")
    home = ["--home", tmp_path / "home", "--password-file", password]
    palisade.json(*home, "init", "--chain", genesis, "--genesis-hash", palisade.json("status")["chain_id"], "--role", "client")
    palisade.json(*home, "keys", "new", "--role", "wallet")
    gateway = start("--wallet", *tmp_path.glob("home/keys/wallet-*.json"), "--password-file", password)
    for refused in gateway.classify("same"), gateway.classify("same"):
        assert refused.status_code == 402 and f"{gateway.account} needs more PAL" in refused.json()["error"]


def test_a_node_of_another_chain_does_not_make_the_gateway_ready(start, node):
    gateway = start("--api", node.url)
    assert gateway.http.get("/v2/health/ready").status_code == 200
    node.lie = edit("/v1/status", lambda body: (200, json.dumps(json.loads(body) | {"chain_id": "0" * 64}).encode()))
    assert gateway.http.get("/v2/health/ready").status_code == 503


def test_a_stream_does_not_begin_before_its_job_is_proven(start, node, tiny):
    node.lie = edit("/output", lambda body: (200, body[:-8] + b"\1" * 8))
    gateway = start("--api", node.url)
    body = {"model": CHAT, "prompt": "one, two,", "max_tokens": 1, "temperature": 0, "stream": True}
    refused = gateway.http.post("/v1/completions", json=body)
    assert (refused.status_code, refused.json()["error"]["code"]) == (502, "proof.false")


def test_bad_requests_get_the_error_of_their_protocol_and_cost_nothing(gateway, node_url, tiny):
    before = account(node_url, gateway.account)[0], gateway.metric("jobs_signed_total")
    embed = {"model": EMBEDDER, "input": "a"}
    chat = {"model": CHAT, "messages": [{"role": "user", "content": "a"}]}
    wrong = []
    for path, body, status, param in [
        ("embeddings", b"{", 400, None),
        ("embeddings", b"[" * 100_000, 400, None),
        ("embeddings", b" " * (17 << 20), 413, None),
        ("embeddings", {"model": EMBEDDER}, 400, "input"),
        ("embeddings", embed | {"input": []}, 400, "input"),
        ("embeddings", embed | {"input": ["a"] * 2049}, 400, "input"),
        ("embeddings", embed | {"input": ["a", "a " * 9000]}, 400, "input[1]"),
        ("embeddings", embed | {"input": "a " * 10**6}, 400, "input[0]"),
        ("embeddings", embed | {"dimensions": WIDTH + 1}, 400, "dimensions"),
        ("embeddings", embed | {"encoding_format": "hex"}, 400, "encoding_format"),
        ("embeddings", embed | {"model": "digits"}, 400, "model"),
        ("embeddings", embed | {"model": "../digits"}, 404, "model"),
        ("chat/completions", chat | {"model": EMBEDDER}, 400, "model"),
        ("chat/completions", chat | {"metadata": dict.fromkeys(range(17), "")}, 400, "metadata"),
        ("chat/completions", chat | {"metadata": {"k" * 65: ""}}, 400, "metadata"),
        ("chat/completions", chat | {"metadata": {"case": "v" * 513}}, 400, "metadata"),
        ("chat/completions", chat | {"metadata": {"case": 7}}, 400, "metadata.case"),
        ("chat/completions", chat | {"n": 0}, 400, "n"),
        ("chat/completions", chat | {"tools": [{"type": "function"}]}, 400, "tools[0].function"),
        ("chat/completions", chat | {"temperature": -1}, 400, "temperature"),
        ("chat/completions", chat | {"max_tokens": 0}, 400, "max_tokens"),
        ("chat/completions", chat | {"messages": [{"role": "user", "content": [{"type": "image_url"}]}]}, 400, "messages[0].content"),
        ("chat/completions", chat | {"messages": [{"role": "user", "content": "word " * 14_000}]}, 400, "messages"),
        ("completions", {"model": CHAT, "prompt": []}, 400, "prompt"),
        ("completions", {"model": CHAT, "prompt": ""}, 400, "prompt"),
        ("responses", {"model": CHAT, "input": "a", "previous_response_id": "a"}, 400, "previous_response_id"),
        ("assistants", {}, 404, None),
    ]:
        answer = gateway.http.post(f"/v1/{path}", content=body if isinstance(body, bytes) else json.dumps(body))
        error = answer.json()["error"]
        if (answer.status_code, error["param"], error["type"]) != (status, param, "invalid_request_error"):
            wrong.append(f"expected {status} for {param}, got {answer.status_code}: {error}")
    image = {"name": "image", "datatype": "FP32", "shape": [1, 1, 8, 8], "data": [0] * 64}
    binary = {"inputs": [{"name": "image", "datatype": "FP32", "shape": [1], "parameters": {"binary_data_size": 2**63}}]}
    for body, headers, status in [
        (b"[]", {}, 400),
        ({"inputs": []}, {}, 400),
        ({"inputs": [image, image]}, {}, 400),
        ({"inputs": [image | {"shape": [2**63, 2**63]}]}, {}, 400),
        ({"inputs": [image], "outputs": [{"name": "other"}]}, {}, 400),
        ({"inputs": [image], "parameters": {"sequence_id": 1}}, {}, 400),
        ({"inputs": [image]}, {"Inference-Header-Content-Length": "9999"}, 400),
        ({"inputs": [image]}, {"Content-Encoding": "gzip"}, 400),
        ({"inputs": [image]}, {"Authorization": "Bearer other"}, 401),
        (binary, {}, 400),
        (bytes(66 << 20), {}, 413),
    ]:
        answer = gateway.http.post("/v2/models/digits/infer", content=body if isinstance(body, bytes) else json.dumps(body), headers=headers)
        if (answer.status_code, type(answer.json()["error"])) != (status, str):
            wrong.append(f"expected {status}, got {answer.status_code}: {answer.text}")
    assert not wrong, "\n".join(wrong)
    assert (account(node_url, gateway.account)[0], gateway.metric("jobs_signed_total")) == before


@pytest.mark.parametrize("path", ["/v1/models", "/v2", "/v2/models/digits", "/metrics", "/v1/proofs", f"/v1/proofs/{'0' * 64}"])
def test_nothing_but_health_is_told_without_the_token(gateway, path):
    assert httpx.get(gateway.url + path, verify=TLS).status_code == 401


def test_only_allowed_models_and_requests_within_their_limit_are_paid(start, tiny):
    gateway = start("--model", "digits", "--request-limit", "1000upal")
    assert gateway.http.post("/v1/embeddings", json={"model": tiny[EMBEDDER]["root"], "input": "a"}).status_code == 404
    assert gateway.classify().status_code == 402 and gateway.metric("jobs_signed_total") == 0


def test_only_the_owner_lets_a_model_be_used_that_was_never_imported(palisade, tiny, database, tmp_path):
    user = Palisade(palisade.program, palisade.folder, XDG_DATA_HOME=tmp_path / "data")
    embedder = tiny[EMBEDDER]["root"]
    chat = tiny[CHAT]["root"]
    embed = REQUESTS["embeddings"]
    for options in ["--all-models"], ["--model", chat]:
        with Gateway(user, *database.options, *options) as gateway:
            assert gateway.http.post("/client/models", json={"name": embedder}).status_code == 404
            assert embed.but(model=embedder).send(gateway).status_code == 404
    with Gateway(user, *database.options, "--model", chat, "--model", f"ours={embedder}") as gateway:
        models = [(model.id, model.task) for model in gateway.openai.models.list()]
        assert models == [(chat, "generation"), ("ours", "embedding")]
        job_of(embed.but(model="ours").send(gateway))
        job_of(REQUESTS["schema"].but(model=chat).send(gateway))
    assert not (tmp_path / "data").exists()
    assert user.fails("gateway", *database.options, "--model", "0" * 64)["code"] == "model.unknown"


def test_other_addresses_than_loopback_need_tls(palisade, start, tmp_path):
    assert palisade.fails("gateway", "--listen", "0.0.0.0:0")["code"] == "config.plain"
    cert, key = write_certificate(tmp_path)
    gateway = start("--tls-cert", cert, "--tls-key", key)
    assert httpx.get(f"{gateway.url}/v2", headers=gateway.headers, verify=ssl.create_default_context(cafile=cert)).status_code == 200
