"""What a lying or broken node says is refused, with an error that names the code."""

from __future__ import annotations

import threading
import time
from pathlib import Path

import pytest

import forge
from fake_node import IMAGE, KEY, MODEL, FakeNode, Request
from palisade import (
    Client,
    MapError,
    PalisadeError,
    UnavailableError,
    UnprovenError,
    Wallet,
)
from palisade.pinning import pinned_genesis
from palisade.protocol.digests import sha256
from palisade.protocol.encoding import u64
from palisade.protocol.state import PARAMS_KEY
from palisade.transport import Transport


def test_outputs_other_than_the_agreed_ones_are_refused(node: FakeNode, client: Client) -> None:
    elements = bytes(5_000)
    node.chain.result = bytes(32) + b"\0\1\1y\2\1" + u64(len(elements)) + elements
    assert client.run(MODEL, IMAGE).outputs["y"].shape == (5_000,)
    forged = forge.padded(node.chain.result[:-1] + b"\1")
    node.replaced["GET /v1/jobs/"] = lambda request: (
        request.send(forged) if request.path.endswith("/output") else node.honest(request)
    )
    with pytest.raises(UnprovenError, match="not the one agreed on") as caught:
        client.run(MODEL, IMAGE)
    assert caught.value.code == "blob.digest"
    with FakeNode(chain=node.chain) as other:
        both = Client([node.url, other.url], Wallet(KEY), chain=forge.CHAIN.id.hex())
        assert both.run(MODEL, IMAGE).outputs["y"].shape == (5_000,)


@pytest.mark.usefixtures("clock")
def test_other_parameters_need_a_proof(node: FakeNode, client: Client) -> None:
    dearer = forge.CHAIN.params | {"seat_base": 9_000_000}
    proof = node.chain.state_proof(PARAMS_KEY)
    node.replaced["GET /v1/chain/params"] = lambda r: r.document(params=dearer, proof=proof)
    with pytest.raises(UnprovenError, match="cannot prove its parameters") as caught:
        client.run(MODEL, IMAGE)
    assert caught.value.transaction is None
    node.chain.set_params(seat_base=9_000_000)
    proof["record"] = node.chain.state[PARAMS_KEY].hex()
    with pytest.raises(UnprovenError, match="the parameters: the path"):
        client.params()
    node.chain.grow(1)
    proof = node.chain.state_proof(PARAMS_KEY)
    assert client.params() == dearer


def test_a_price_beyond_any_first_call_is_refused(node: FakeNode, client: Client) -> None:
    node.replaced["POST /v1/jobs/estimate"] = lambda request: request.document(max_price="9000000")
    with pytest.raises(UnprovenError, match="more than a job can lock") as caught:
        client.run(MODEL, IMAGE)
    assert caught.value.transaction is None


@pytest.mark.parametrize("field", ["job", "chain"])
def test_a_statement_of_another_job_or_chain_is_refused(
    node: FakeNode, client: Client, field: str
) -> None:
    node.chain.changes = {field: bytes(32)}
    with pytest.raises(UnprovenError, match="another job or chain"):
        client.run(MODEL, IMAGE)


@pytest.mark.parametrize("part", ["statement", "path", "light_block"])
def test_an_altered_statement_is_refused(node: FakeNode, client: Client, part: str) -> None:
    job = client.submit(MODEL, IMAGE)
    answer = node.chain.certified_statement(job.id)
    answer[part] = answer[part][:-2] + f"{int(answer[part][-2:], 16) ^ 1:02x}"
    node.replaced["GET /v1/jobs/.*/statement"] = lambda request: request.document(**answer)
    with pytest.raises(UnprovenError) as caught:
        job.result()
    assert caught.value.code == "proof.false"


def test_another_chain_is_refused(node: FakeNode) -> None:
    other = sha256(b"other").hex()
    with pytest.raises(UnprovenError, match=f"not {other}"):
        Client(node.url, chain=other)
    node.replaced["GET /v1/status"] = lambda request: request.document(chain_id=other, height=1)
    with pytest.raises(UnprovenError, match=f"serves chain {other}"):
        Client(node.url, chain=forge.GENESIS_FILE)


def test_a_chain_must_be_named(
    node: FakeNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PALISADE_HOME", str(tmp_path))
    with pytest.raises(PalisadeError, match=f'chain="{forge.CHAIN.id.hex()}"'):
        Client(node.url)
    (tmp_path / "genesis.toml").write_bytes(forge.GENESIS)
    assert "palisade-local-demo" in repr(Client(node.url))


def test_a_local_chain_is_the_default_on_this_machine_only(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whoever knows the development keys can prove anything to a client that trusts them."""
    monkeypatch.setenv("PALISADE_HOME", str(tmp_path))
    (tmp_path / "genesis.toml").write_bytes(forge.GENESIS)
    monkeypatch.setattr(Transport, "exchange", lambda *_, **__: forge.GENESIS)
    for host in ("node.example", "127.0.0.1.example", "10.0.0.1"):
        with pytest.raises(PalisadeError, match="a source that you trust"):
            pinned_genesis([Transport(f"http://{host}")], None)
    for host in ("localhost:8645", "127.0.0.1", "[::1]:8645"):
        assert pinned_genesis([Transport(f"http://{host}")], None).id == forge.CHAIN.id


def test_a_height_that_the_chain_cannot_have_is_refused(node: FakeNode, client: Client) -> None:
    node.replaced["GET /v1/status"] = lambda request: request.document(
        chain_id=forge.CHAIN.id.hex(), height=(1 << 64) - 1
    )
    with pytest.raises(UnprovenError, match="too young") as caught:
        client.transfer(client.address, 1)
    assert caught.value.transaction is None


@pytest.mark.parametrize(
    ("path", "members", "why"),
    [
        ("GET /v1/tx/", {"status": "pending"}, "is sent"),
        ("GET /v1/jobs/", {"state": "running"}, "is running"),
    ],
)
def test_every_wait_ends(
    node: FakeNode,
    client: Client,
    monkeypatch: pytest.MonkeyPatch,
    path: str,
    members: dict[str, object],
    why: str,
) -> None:
    monkeypatch.setattr("palisade.node.OUTAGE_SECONDS", 0)
    node.replaced[path] = lambda request: request.document(**members)
    with pytest.raises(UnavailableError, match=why):
        client.run(MODEL, IMAGE, timeout=0)
    with pytest.raises(MapError, match=why):
        client.map(MODEL, [IMAGE], timeout=0)


def test_a_chain_that_stands_still_is_told(
    node: FakeNode, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("palisade.jobs.OUTAGE_SECONDS", 0)
    node.replaced["GET /v1/jobs/"] = lambda request: request.document(state="running")
    with pytest.raises(UnavailableError, match="made no block"):
        client.run(MODEL, IMAGE)


def test_an_endless_answer_is_cut_off(node: FakeNode, client: Client) -> None:
    cut = threading.Event()

    def endless(request: Request) -> None:
        request.send_response(200)
        request.end_headers()
        try:
            while True:
                request.wfile.write(bytes(1 << 16))
        except OSError:
            cut.set()

    node.replaced["GET /v1/accounts/"] = endless
    with pytest.raises(UnprovenError, match="longer than"):
        client.balance()
    assert cut.wait(60)


@pytest.mark.usefixtures("clock")
@pytest.mark.parametrize("drop", [b"HTTP/1.1 100 Continue\r\n\r\n", b"H"])
def test_an_answer_that_trickles_is_given_up(
    node: FakeNode, client: Client, drop: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each drop comes in time for the socket, the whole never does."""
    monkeypatch.setattr("palisade.transport._ANSWER_SECONDS", 0.3)

    def trickle(request: Request) -> None:
        request.close_connection = True
        try:
            while True:
                request.wfile.write(drop)
                time.sleep(0.01)
        except OSError:
            pass

    node.replaced["GET /v1/accounts/"] = trickle
    with pytest.raises(UnavailableError):
        client.balance()


def test_what_would_take_much_memory_is_refused_unparsed(node: FakeNode, client: Client) -> None:
    node.replaced["GET /v1/accounts/"] = lambda request: request.document(many=[[]] * 100_000)
    with pytest.raises(UnprovenError, match="more than 65536 values"):
        client.balance()


@pytest.mark.parametrize(
    "answer", [b"", b"[]", b"{}", b'{"balance": -1}', b'{"balance": "1e9"}', b"[" * 100_000]
)
def test_nonsense_is_an_error_with_a_code(node: FakeNode, client: Client, answer: bytes) -> None:
    node.replaced["GET /v1/accounts/"] = lambda request: request.send(answer)
    with pytest.raises(UnprovenError) as caught:
        client.balance()
    assert caught.value.code == "api.bad_request"


@pytest.mark.parametrize(
    "line",
    [
        b"data: 7\n\n",
        b"data: {\n\n",
        b"data: {}\n\n",
        "id: 7\u20131\ndata: {}\n\n".encode(),
        b"data: " + b"x" * (1 << 19),
    ],
)
def test_events_that_are_none_are_refused(node: FakeNode, client: Client, line: bytes) -> None:
    node.replaced["GET /v1/events"] = lambda request: request.send(line)
    with pytest.raises(UnprovenError):
        next(client.events())
