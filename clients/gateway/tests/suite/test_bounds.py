"""Goal: whatever its connections do, the gateway stays under 1 GiB and serves its owner.

Method: each test attacks a gateway of its own. The kernel records the peak memory of it and of its children.
"""

import contextlib
import http.client
import json
import pathlib
import re
import resource
import select
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from harness import Gateway, wait_for
from onnx import TensorProto, helper
from paid import SAMPLE, job_of
from test_connections import address
from test_inference import import_graph
from tiny import CHAT, CLASSIFIER, EMBEDDER, RERANKER

MIB = 1 << 20
# More than the gateway admits.
FLOOD = 900
LIVE = b"GET /v2/health/live HTTP/1.1\r\n"
CHATS = "/v1/chat/completions"
INFER = "/v2/models/digits/infer"


def peak_mib(pid):
    """The sum of the peaks of a process and its children, which is at least the peak of their sum."""
    total = 0
    for path in pathlib.Path("/proc").glob("[0-9]*/status"):
        with contextlib.suppress(OSError):
            status = path.read_text(errors="replace")
            if re.search(rf"^P?Pid:\s+{pid}$", status, re.M):
                total += sum(map(int, re.findall(r"VmHWM:\s+(\d+)", status)))
    return total >> 10


@pytest.fixture
def target(start):
    gateway = start()
    yield gateway
    assert_owner_is_served(gateway)
    peak = peak_mib(gateway.process.pid)
    print(f"peak: {peak} MiB")
    assert 0 < peak < 1024


@pytest.fixture
def connect():
    """Opens a connection that sends as much of its bytes as the kernel takes, and never reads."""
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))

    def connect(gateway, data):
        connection = stack.enter_context(socket.socket())
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        connection.connect(address(gateway))
        with contextlib.suppress(ConnectionError):
            connection.send(data, socket.MSG_DONTWAIT)
        return connection

    with contextlib.ExitStack() as stack:
        yield connect


def head(gateway, line, length=0):
    return f"{line} HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {gateway.token}\r\nContent-Length: {length}\r\n\r\n".encode()


def assert_owner_is_served(gateway):
    gateway.http = httpx.Client(base_url=gateway.url, headers=gateway.headers, timeout=300)
    job_of(gateway.classify())


def post(gateway, path, body, key, headers=()):
    """The status and the start of the answer. As stock clients do, this retries while the gateway is busy."""
    while True:
        with contextlib.closing(http.client.HTTPConnection(*address(gateway), timeout=300)) as connection:
            try:
                connection.request("POST", path, body, gateway.headers | {"Idempotency-Key": str(key)} | dict(headers))
                response = connection.getresponse()
                if response.status != 429:
                    return response.status, response.read()[:500].decode(errors="replace")
                time.sleep(int(response.headers.get("retry-after", 0)))
            # While memory is short, the gateway closes transfers that stall, as ours may on a busy machine.
            except (BrokenPipeError, ConnectionResetError, http.client.IncompleteRead):
                pass


def at_once(gateway, requests, headers=()):
    with ThreadPoolExecutor(len(requests)) as pool:
        answers = [pool.submit(post, gateway, path, body, key, headers) for key, (path, body) in enumerate(requests)]
        assert_owner_is_served(gateway)
        return [answer.result() for answer in answers]


def filled(body, item, count):
    """The JSON of `body`, with many items in place of "*"."""
    return json.dumps(body).replace('"*"', f"[{','.join([item] * count)}]").encode()


@pytest.mark.parametrize(
    "data",
    [b"", LIVE + b"x: " + b"a" * 16_000, LIVE + b"Host: a\r\nTransfer-Encoding: chunked\r\n\r\n", (LIVE + b"Host: a\r\n\r\n") * 4_000],
    ids=["silent", "endless head", "silent probe", "pipelined"],
)
def test_connections_without_the_token_do_not_displace_the_owner(connect, target, data):
    owner = connect(target, head(target, "GET /v2") + head(target, f"POST {INFER}", 2) + b"{")
    answers = owner.makefile("rb")
    assert answers.readline().startswith(b"HTTP/1.1 200")
    for _ in range(FLOOD):
        connect(target, data)
    owner.sendall(b"}")
    assert any(b"HTTP/1.1 400" in line for line in answers)


def test_connections_do_not_use_up_a_low_limit_on_files(palisade, connect, database, monkeypatch):
    popen = subprocess.Popen
    monkeypatch.setattr(subprocess, "Popen", lambda command, **more: popen(["prlimit", "--nofile=128", *command], **more))
    with Gateway(palisade, *database.options) as gateway:
        for _ in range(FLOOD):
            connect(gateway, b"")
        assert_owner_is_served(gateway)


def test_readiness_probes_share_one_check_of_a_node_that_hangs(start, node, connect):
    # Without `--model`, the list of models would wait for the node's listings.
    gateway = start("--api", node.url, "--model", "digits")
    asked = []
    is_over = threading.Event()

    def hang(request, honest):
        asked.append(request.path)
        is_over.wait()
        return honest()

    def threads():
        return len(list(pathlib.Path(f"/proc/{gateway.process.pid}/task").iterdir()))

    idle_threads = threads()
    node.lie = hang
    try:
        for _ in range(FLOOD):
            connect(gateway, b"GET /v2/health/ready HTTP/1.1\r\nHost: a\r\n\r\n")
        wait_for(lambda: asked)
        assert [gateway.http.get(path).status_code for path in ("/v1/models", "/v2/health/live")] == [200, 200]
        # Each new connection to SQLite has a thread.
        assert threads() < idle_threads + 16
    finally:
        is_over.set()
    assert gateway.http.get("/v2/health/ready").status_code == 200


def test_announced_bodies_and_unread_answers_do_not_lock_the_owner_out(connect, target):
    for _ in range(FLOOD // 2):
        connect(target, head(target, f"POST {INFER}", 64 * MIB) + b"{")
    assert target.metric("memory_reserved_bytes") == 0
    for _ in range(FLOOD // 2):
        connect(target, head(target, "GET /openapi.json") * 1_000).recv(1)


def test_bodies_that_stall_lose_their_memory_to_other_requests(connect, target):
    for _ in range(12):
        connect(target, head(target, f"POST {CHATS}", 16 * MIB)).sendall(bytes(16 * MIB - 1))
        assert target.metric("memory_reserved_bytes") <= 128 * MIB


@pytest.mark.parametrize(("count", "copies", "status"), [(2_000_000, 2, 413), (32_000, 3, 400)], ids=["16 MB", "the most that is decoded"])
def test_many_small_objects(tiny, target, count, copies, status):
    chat = SAMPLE.body
    bodies = [
        (CHATS, chat | {"messages": "*"}),
        (CHATS, chat | {"unknown": "*"}),
        (CHATS, chat | {"response_format": {"type": "json_schema", "json_schema": {"name": "a", "schema": {"enum": "*"}}}}),
        (CHATS, chat | {"tools": [{"type": "function", "function": {"name": "a", "parameters": {"examples": "*"}}}]}),
        ("/v1/responses", {"model": chat["model"], "input": "*"}),
        (f"/models/{CLASSIFIER}/predict", {"inputs": "*"}),
        (INFER, {"inputs": "*"}),
    ]
    answers = at_once(target, [(path, filled(body, '{"a":1}', count)) for path, body in bodies] * copies)
    assert {found for found, _ in answers} == {status}, set(answers)


@pytest.mark.parametrize(("length", "copies"), [(4_000_000, 8), (270_000, 1)])
def test_long_texts(tiny, target, length, copies):
    text = "1!" * (length // 2)
    bodies = [
        (CHATS, {"model": CHAT, "messages": [{"role": "user", "content": text}]}),
        ("/v1/completions", {"model": CHAT, "prompt": text}),
        ("/v1/responses", {"model": CHAT, "input": text}),
        ("/v1/embeddings", {"model": EMBEDDER, "input": text}),
        (f"/models/{CLASSIFIER}", {"inputs": text}),
        (f"/models/{RERANKER}/rerank", {"query": text, "texts": ["a"] * 500}),
    ]
    for status, answer in at_once(target, [(path, json.dumps(body).encode()) for path, body in bodies] * copies):
        assert status == 400 and "context_length_exceeded" in answer, answer


def test_what_all_requests_of_a_call_repeat_counts_for_each(tiny, target):
    metadata = {str(number): "\0" * 512 for number in range(16)}
    bodies = [
        ("/v1/embeddings", {"model": EMBEDDER, "input": ["a"] * 2048, "metadata": metadata}),
        ("/v1/completions", {"model": CHAT, "prompt": ["a"] * 256, "guided_choice": ["a"] * 200_000}),
        (f"/models/{RERANKER}/rerank", {"query": "a" * (2 * MIB - 500), "texts": ["b" * 500] * 2048}),
    ]
    for status, answer in at_once(target, [(path, json.dumps(body)) for path, body in bodies]):
        assert status == 413 and "split it" in answer, answer


def test_huge_tensors_in_json(target):
    tensor = {"name": "image", "datatype": "FP64", "shape": [8_000_000], "data": "*"}
    for status, answer in at_once(target, [(INFER, filled({"inputs": [tensor]}, "0", 8_000_000))] * 8):
        assert status == 400 and "does not fit the model" in answer, answer


def test_huge_binary_tensors(target):
    tensor = {"name": "image", "datatype": "UINT8", "shape": [64 * MIB], "parameters": {"binary_data_size": 64 * MIB}}
    text = json.dumps({"inputs": [tensor]}).encode()
    for status, answer in at_once(target, [(INFER, text + bytes(64 * MIB))] * 20, {"Inference-Header-Content-Length": len(text)}):
        assert status == 400 and "does not fit the model" in answer, answer


def test_huge_answers_and_proofs(palisade, connect, target):
    """A request of a hundred bytes asks for 16 MB, which are 80 MB of JSON."""
    nodes = [helper.make_node("ConstantOfShape", ["length"], ["all"], value=helper.make_tensor("", TensorProto.FLOAT, [1], [0.1]))]
    ports = helper.make_tensor_value_info("length", TensorProto.INT64, [1]), helper.make_tensor_value_info("all", TensorProto.FLOAT, ["n"])
    import_graph(palisade, "huge", nodes, ports[:1], ports[1:])

    def asking_for(count):
        return "/v2/models/tests/huge/infer", json.dumps({"inputs": [{"name": "length", "datatype": "INT64", "shape": [1], "data": [count]}]})

    status, answer = post(target, *asking_for(500_000_000), "too large")
    assert status == 400 and "parameters.fuel_limit" in answer, answer
    answers = at_once(target, [asking_for(4_000_000)] * 6)
    assert {status for status, _ in answers} == {200}, answers
    job = re.search(r'"job":"(\w+)"', answers[0][1])[1]
    readers = select.poll()
    for _ in range(64):
        readers.register(connect(target, head(target, f"GET /v1/proofs/{job}")), select.POLLIN)
    assert_owner_is_served(target)
    wait_for(lambda: len(readers.poll(0)) == 64)


def test_the_largest_input_and_its_proof_fit_the_budget(palisade, target):
    count = 16 * MIB - 64
    ports = helper.make_tensor_value_info("all", TensorProto.FLOAT, [count]), helper.make_tensor_value_info("sum", TensorProto.FLOAT, [1])
    import_graph(palisade, "sum", [helper.make_node("ReduceSum", ["all"], ["sum"])], ports[:1], ports[1:])
    text = json.dumps({"inputs": [{"name": "all", "datatype": "FP32", "shape": [count], "parameters": {"binary_data_size": 4 * count}}]}).encode()
    answer = target.http.post("/v2/models/tests/sum/infer", content=text + bytes(4 * count), headers={"Inference-Header-Content-Length": str(len(text))})
    assert len(target.proof(job_of(answer))) > 64 * MIB
    # The runner has ended by now if the job was slow, so the gateway alone must leave room for it.
    status = pathlib.Path(f"/proc/{target.process.pid}/status").read_text(errors="replace")
    assert int(re.search(r"VmHWM:\s+(\d+)", status)[1]) >> 10 < 640
