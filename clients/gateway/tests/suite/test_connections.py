"""Goal: a client gets its answer or its error however it sends, also while the gateway stops."""

import http.client
import json
import re
import signal
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from harness import wait_for

# Less than `STOP_TIMEOUT` in `server.rs`, after which even a gateway that waits for a request ends.
EXIT_SECONDS = 25


def address(gateway):
    url = httpx.URL(gateway.url)
    return url.host, url.port


@pytest.mark.parametrize(("has_token", "status"), [(True, 413), (False, 401)])
@pytest.mark.parametrize("is_chunked", [False, True])
def test_a_client_that_sends_its_whole_body_first_gets_the_refusal(gateway, has_token, status, is_chunked):
    chunks = [bytes(1 << 20)] * 40
    connection = http.client.HTTPConnection(*address(gateway))
    connection.request("POST", "/v1/embeddings", chunks if is_chunked else b"".join(chunks), gateway.headers if has_token else {})
    response = connection.getresponse()
    assert (response.status, json.load(response)["error"]["type"]) == (status, "invalid_request_error")


@pytest.mark.parametrize(("method", "path", "allowed"), [("GET", "/v2/models/digits/infer", "POST"), ("POST", "/v1/models", "GET")])
def test_another_method_is_told_the_allowed_one(gateway, method, path, allowed):
    refused = gateway.http.request(method, path)
    assert (refused.status_code, refused.headers["allow"]) == (405, allowed)


def test_a_head_without_an_end_is_refused(gateway):
    with socket.create_connection(address(gateway), timeout=300) as connection:
        connection.sendall(b"GET /v2 HTTP/1.1\r\nx: " + b"a" * (1 << 20))
        assert connection.recv(100).startswith(b"HTTP/1.1 431")


def test_sigterm_closes_idle_connections_and_lets_an_open_request_end(start, node):
    gateway = start("--api", node.url)
    is_open = threading.Event()
    is_stopping = threading.Event()

    def hold_output(request, honest):
        if request.path.split("?")[0].endswith("/output"):
            is_open.set()
            is_stopping.wait(300)
        return honest()

    node.lie = hold_output
    idle = http.client.HTTPConnection(*address(gateway), timeout=30)
    idle.request("GET", "/v2/health/live")
    idle.getresponse().read()
    with ThreadPoolExecutor() as pool:
        answer = pool.submit(gateway.classify)
        assert is_open.wait(300)
        gateway.process.send_signal(signal.SIGTERM)
        assert idle.sock.recv(1) == b""
        is_stopping.set()
        assert answer.result().status_code == 200
    assert gateway.process.wait(EXIT_SECONDS) == 0


def test_sigint_does_not_wait_and_the_retry_finds_its_job(start, node):
    gateway = start("--api", node.url)
    exit_codes = []

    def interrupt(request, honest):
        if request.path.split("?")[0].endswith("/output"):
            gateway.process.send_signal(signal.SIGINT)
            exit_codes.append(gateway.process.wait(EXIT_SECONDS))
        return honest()

    node.lie = interrupt
    with pytest.raises(httpx.TransportError):
        gateway.classify("same")
    wait_for(lambda: exit_codes)
    restarted = start()
    assert restarted.classify("same").status_code == 200
    assert (exit_codes, restarted.metric("jobs_signed_total")) == ([0], 0)


def test_pipelined_requests_are_answered_in_order(gateway):
    head = f"HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {gateway.token}\r\n"
    requests = [
        f"GET /v2/models/digits/versions/1/ {head}\r\n",
        f"POST /v1/embeddings {head}Content-Length: 4\r\n\r\n{{\n\n}}",
        f"POST /v2/models/no%2Fsuch/infer {head}Transfer-Encoding: chunked\r\n\r\n2\r\n{{}}\r\n0\r\n\r\n",
    ]
    with socket.create_connection(address(gateway), timeout=300) as connection:
        connection.sendall(("".join(requests) * 100 + f"GET /v2 {head}Connection: close\r\n\r\n").encode())
        answers = connection.makefile().read()
    assert re.findall(r"HTTP/1.1 (\d+)", answers) == ["200", "400", "404"] * 100 + ["200"]
    assert "no/such" in answers
