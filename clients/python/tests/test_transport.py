"""Addresses, rate limits, and the node that a signature names."""

from __future__ import annotations

import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from fake_node import IMAGE, MODEL, FakeNode, Request
from palisade import (
    Client,
    PalisadeError,
    UnavailableError,
)
from palisade.transport import Transport


def test_more_slowly_is_obeyed(node: FakeNode, client: Client) -> None:
    refusals = iter(range(2))

    def busy(request: Request) -> None:
        if next(refusals, None) is None:
            return node.honest(request)
        return request.problem(429, "api.rate", Retry_After="0")

    node.replaced["POST /v1/tx"] = busy
    client.run(MODEL, IMAGE)
    assert (node.seen.count("POST /v1/tx"), len(node.jobs)) == (3, 1)


def test_a_request_that_is_read_slowly_is_given_up() -> None:
    """Each part is read in time for the socket; the whole would take a minute."""

    def sip() -> None:
        with server.accept()[0] as accepted:
            while accepted.recv(1 << 20) and not ended.wait(0.1):
                pass

    ended = threading.Event()
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as threads:
        threads.submit(sip)
        transport = Transport(f"http://127.0.0.1:{server.getsockname()[1]}")
        start = time.monotonic()
        with pytest.raises(UnavailableError, match="timed out"):
            transport.exchange("PUT", "/v1/blobs/0", bytes(600 << 20), seconds=1)
        ended.set()
    assert time.monotonic() < start + 30


def test_a_request_is_signed_again_for_a_restarted_node(node: FakeNode, client: Client) -> None:
    named = []

    def restarted(request: Request) -> None:
        named.append(request.headers["Palisade-Node"])
        if named[-1] == "peer.2":
            return node.honest(request)
        return request.problem(401, "auth.node", Palisade_Node="peer.2")

    node.chain.lease_until_ms = None
    node.replaced["POST /v1/blobs/manifests"] = restarted
    client.run(MODEL, IMAGE)
    assert named[:2] == ["unknown", "peer.2"]


@pytest.mark.parametrize(
    ("url", "authority"),
    [
        ("http://127.0.0.1:8645/", "127.0.0.1:8645"),
        ("https://Node.example", "node.example"),
        ("https://node.example:443", "node.example"),
        ("http://node.example:443", "node.example:443"),
        ("http://[::1]:80", "[::1]"),
    ],
)
def test_authorities_are_written_as_they_are_signed(url: str, authority: str) -> None:
    assert Transport(url).authority == authority


@pytest.mark.parametrize(
    "url",
    [
        "",
        "node.example",
        "ftp://node.example",
        "http://a/b",
        "http://a:b@c",
        "http://a:x",
        "http://a:65536",
        "http://a..b:80",
        f"http://{'a' * 64}.b",
    ],
)
def test_other_addresses_are_refused(url: str) -> None:
    with pytest.raises(PalisadeError, match="no address of a node"):
        Transport(url)
