"""A node's unproven word never makes a client pay twice, and one liar of three does not stop it."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import forge
from fake_node import CLIENT, IMAGE, KEY, MODEL, Answer, FakeNode, Request, client_of
from palisade import Client, PalisadeError, UnprovenError, verify
from palisade.protocol.encoding import Reader, u8, u64
from palisade.protocol.prices import price_min
from palisade.protocol.state import account_key
from palisade.protocol.transactions import JobSpec, SignedTransaction, sign, transfer
from palisade.retry import Clock
from palisade.sent import Rejected, find

Payment = Callable[[Client], object]


def transfer_100(client: Client) -> None:
    client.transfer(client.address, 100)


def plain_job(client: Client, note: dict[str, str] | None = None) -> None:
    proof = client.run(MODEL, IMAGE, note=note, timeout=60).proof
    shown = verify(proof.to_bytes(with_input=True), checkpoint=proof.checkpoint, inputs=IMAGE)
    assert shown.note == (note or {})


def noted_job(client: Client) -> None:
    plain_job(client, {"case": "17"})


each_payment = pytest.mark.parametrize("pay", [transfer_100, plain_job, noted_job])


def reject(request: Request) -> None:
    request.problem(422, "tx.insufficient_balance")


def rejected(node: FakeNode, pay: Payment) -> SignedTransaction:
    """Lets the node reject a payment, whose transaction it has seen."""
    node.replaced["POST /v1/tx"] = reject
    with pytest.raises(PalisadeError, match="Nothing was paid unless") as caught:
        pay(client_of(node))
    del node.replaced["POST /v1/tx"]
    assert caught.value.sent
    assert isinstance(find(forge.CHAIN.id, caught.value.sent.id.hex()), Rejected)
    return caught.value.sent


@pytest.fixture
def nodes(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[FakeNode]]:
    """Three nodes of one chain, whose client is not patient with any of them."""
    monkeypatch.setattr("palisade.node.Node.patience_seconds", 0.25)
    monkeypatch.setattr("palisade.jobs._DOUBT_SECONDS", 0)
    with FakeNode(chain=node.chain) as second, FakeNode(chain=node.chain) as third:
        yield [node, second, third]


@each_payment
@pytest.mark.parametrize("blocks_before_retry", [None, 0, 300])
def test_a_nonce_that_is_too_high_and_a_kept_rejection_pay_once(
    node: FakeNode, client: Client, pay: Payment, blocks_before_retry: int | None
) -> None:
    """The payee's node gets the transaction included after the user has paid again, or before."""
    node.replaced[f"GET /v1/accounts/{client.address}$"] = lambda request: request.document(
        balance="1000000000", nonce=1, next_nonce=1
    )
    kept = rejected(node, pay)
    assert kept.nonce == 0
    node.replaced.clear()
    if blocks_before_retry is not None:
        node.chain.take(kept.data)
        node.chain.grow(blocks_before_retry)
    pay(client)
    node.chain.take(kept.data)
    assert (len(node.jobs), set(node.transactions)) == (1, {kept.data})
    pay(client)
    assert len(node.jobs) == 2, "the user now means a second payment"


@each_payment
def test_a_rejection_does_not_block_a_different_payment(
    node: FakeNode, client: Client, pay: Payment
) -> None:
    for different in (
        lambda: client.transfer(client.address, 1),
        lambda: client.run(MODEL, -IMAGE),
    ):
        kept = rejected(node, pay)
        different()
        assert node.chain.take(kept.data) == "tx.stale_nonce"
        assert find(forge.CHAIN.id, kept.id.hex()) is None
    pay(client)
    assert len(node.jobs) == 3


@each_payment
@pytest.mark.parametrize("fate", ["expired", "replaced"])
def test_a_rejected_payment_is_signed_anew_once_blocks_prove_it_unpaid(
    node: FakeNode, client: Client, pay: Payment, fate: str
) -> None:
    kept = rejected(node, pay)
    if fate == "replaced":
        node.chain.take(sign(KEY, forge.CHAIN.id, 0, 300, transfer(bytes(20), 1)).data)
    node.chain.grow(201)
    paid = len(node.jobs)
    pay(client)
    assert (len(node.jobs), kept.id.hex() in node.chain.heights) == (paid + 1, False)


def test_a_resent_rejection_does_not_stand_in_for_the_next_payment(
    node: FakeNode, client: Client
) -> None:
    client.resend(rejected(node, transfer_100))
    transfer_100(client)
    assert len(node.jobs) == 2


def test_a_rejected_job_gets_a_new_price_with_the_same_nonce(node: FakeNode) -> None:
    kept = rejected(node, plain_job)
    (file,) = Path(os.environ["XDG_STATE_HOME"]).glob("palisade/sent/*.txt")
    assert file.read_text() == f"rejected {kept.data.hex()} {node.inputs[0][:32].hex()}\n"
    node.chain.set_params(seat_base=20_000)
    node.chain.grow(1)
    plain_job(client_of(node))
    assert node.chain.take(kept.data) == "tx.stale_nonce"


@pytest.mark.parametrize("record", [None, (u8(1) + u64(0) + u64(2)).hex()])
def test_a_nonce_needs_its_proof(node: FakeNode, client: Client, record: str | None) -> None:
    transfer_100(client)
    false = node.chain.state_proof(account_key(CLIENT)) | {"record": record}
    node.replaced["GET /v1/accounts/.*/proof"] = lambda request: request.document(**false)
    with pytest.raises(UnprovenError, match="the account: the path") as caught:
        transfer_100(client)
    assert caught.value.transaction is None


def test_an_old_proof_of_the_nonce_is_passed_over(nodes: list[FakeNode]) -> None:
    chain = nodes[0].chain
    now, chain.time_ms = chain.time_ms, forge.CHAIN.time_ms
    chain.grow(1)
    old, chain.time_ms = chain.state_proof(account_key(CLIENT)), now
    chain.grow(300)
    nodes[0].replaced["GET /v1/accounts/.*/proof"] = lambda request: request.document(**old)
    transfer_100(client_of(*nodes))
    assert len(chain.jobs) == 1


def says(**members: object) -> Answer:
    return lambda request: request.document(**members)


def refuses(status: int, code: str) -> Answer:
    return lambda request: request.problem(status, code)


LIES: dict[str, dict[str, Answer]] = {
    "nonsense": {"": says()},
    "refuses all": {"(?!GET /v1/(status|genesis))": refuses(403, "api.forbidden")},
    "high nonce": {r"GET /v1/accounts/\w+$": says(balance=10**9, nonce=9, next_nonce=9)},
    "no money": {r"GET /v1/accounts/\w+$": says(balance=0, nonce=0, next_nonce=0)},
    "no proof": {"GET /v1/(accounts/.*/proof|chain/params)": says(proof={})},
    "low price": {"POST /v1/jobs/estimate": says(max_price=1)},
    "high price": {"POST /v1/jobs/estimate": says(max_price=10**12)},
    "lacks chunks": {"POST /v1/blobs": says(missing=["00"])},
    "rejects": {"POST /v1/tx": reject},
    "fails": {"POST /v1/tx": refuses(500, "internal")},
    "stale": {"POST /v1/tx": refuses(422, "tx.stale_nonce")},
    "expired": {"POST /v1/tx": refuses(422, "tx.expired")},
    "pending": {"POST /v1/tx": says(), "GET /v1/tx": says(status="pending")},
    "included": {"POST /v1/tx": says(), "GET /v1/tx": says(status="included", height=7)},
    "no effect": {"POST /v1/tx": says(), "GET /v1/tx": says(result={"applied": False})},
    "running": {"GET /v1/jobs/": says(state="running")},
    "undecided": {"GET /v1/jobs/.*/statement": refuses(404, "job.not_decided")},
    "unknown job": {"GET /v1/jobs/": refuses(404, "job.unknown")},
    "false statement": {"GET /v1/jobs/.*/statement": says(statement="00")},
}


@pytest.mark.parametrize("lie", LIES)
def test_one_lying_node_of_three_does_not_stop_a_client(nodes: list[FakeNode], lie: str) -> None:
    nodes[0].replaced = LIES[lie]
    transfer_100(client_of(*nodes))
    plain_job(client_of(*nodes, clock=Clock()))
    assert len({data for node in nodes for data in node.transactions}) == 2, "each is signed once"
    _, (_, body) = nodes[0].jobs.values()
    spec = JobSpec.read(Reader(body))
    assert spec.max_price >= price_min(forge.CHAIN.params, spec, 2)


@pytest.mark.parametrize("liar", [None, 0, 1])
def test_an_honest_rejection_is_prompt(nodes: list[FakeNode], liar: int | None) -> None:
    """Even if one node pretends to take the transaction."""
    for number, node in enumerate(nodes):
        node.replaced = LIES["pending"] if number == liar else LIES["rejects"]
    client = client_of(*nodes)
    with pytest.raises(PalisadeError) as caught:
        transfer_100(client)
    assert (caught.value.code, caught.value.is_refusal) == ("tx.insufficient_balance", True)
    assert client._node.clock.now() <= (0 if liar is None else 1), "by the fake clock"


@pytest.mark.usefixtures("clock")
@pytest.mark.parametrize("status", [500, 503])
@pytest.mark.parametrize("pay", [transfer_100, plain_job, lambda it: it.map(MODEL, [IMAGE])])
def test_a_node_cannot_advise_on_a_payment_in_doubt(
    node: FakeNode, client: Client, pay: Payment, status: int
) -> None:
    node.replaced["POST /v1/tx"] = lambda request: request.problem(
        status, "internal", Retry_After="0"
    )
    with pytest.raises(PalisadeError) as caught:
        pay(client)
    error = caught.value
    for shown in (str(error), repr(error), str(error.args), error.hint):
        assert "hint of" not in shown
        assert shown.count("a new one is paid again") == 1
