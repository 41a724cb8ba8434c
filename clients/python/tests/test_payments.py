"""Whatever nodes do, each payment is made once, and its program says so."""

from __future__ import annotations

import errno
import fcntl
import os
import signal
import stat
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

import forge
from fake_node import IMAGE, KEY, MODEL, FakeClock, FakeNode, Request, client_of
from palisade import Client, PalisadeError, UnavailableError, UnprovenError
from palisade.payments import choose_nonce
from palisade.protocol.transactions import SignedTransaction, sign, transfer
from palisade.sent import find, locked

# A program that pays 5 upal, as several users of a wallet would start it at the same time.
PAY = """
import sys
import palisade.node
from palisade import Client, Wallet
from palisade.protocol.keys import SecretKey

palisade.node._SKEW_SECONDS = 1_000_000_000
client = Client(sys.argv[1], Wallet(SecretKey(b"\\1" * 32)), chain=sys.argv[2])
print(client.transfer(client.address, 5))
"""


@pytest.fixture
def other(node: FakeNode) -> Iterator[FakeNode]:
    """A second node, which has what the first one includes."""
    with FakeNode(chain=node.chain) as other:
        yield other


def lost(request: Request) -> None:
    request.close_connection = True


def test_equal_payments_at_the_same_time_are_all_made(node: FakeNode) -> None:
    command = [sys.executable, "-c", PAY, node.url, forge.CHAIN.id.hex()]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    programs = [
        subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True)
        for _ in range(6)
    ]
    told = {program.communicate()[0] for program in programs}
    assert [program.returncode for program in programs] == [0] * 6
    assert len(told) == 6, "each has a transaction of its own"
    assert sorted(nonce for nonce, _ in node.jobs.values()) == list(range(6))


def test_a_node_that_dies_after_the_send_is_replaced(node: FakeNode, other: FakeNode) -> None:
    def die(request: Request) -> None:
        node.is_down = True
        lost(request)

    node.replaced["POST /v1/tx"] = die
    client_of(node, other).transfer(client_of(other).address, 5)
    assert len(node.jobs) == 1


def test_a_payment_in_doubt_is_resumed_by_its_id(node: FakeNode, client: Client) -> None:
    client._node.clock = FakeClock()
    node.replaced["POST /v1/tx"] = lost
    with pytest.raises(UnavailableError, match="may be in a block") as caught:
        client.transfer(client.address, 5)
    assert caught.value.transaction is not None
    del node.replaced["POST /v1/tx"]
    node.replaced["GET /v1/tx/"] = lambda request: (
        node.honest(request) if node.jobs else request.document(status="unknown")
    )
    client_of(node).confirm(caught.value.transaction)
    assert len(node.jobs) == 1
    client.transfer(client.address, 5)
    assert len(node.jobs) == 2


def test_nonces_come_from_ready_nodes_only(node: FakeNode, other: FakeNode) -> None:
    """The first one is behind, and offers a nonce that is used."""
    client_of(other).transfer(client_of(other).address, 5)
    node.replaced["GET /readyz"] = lambda request: request.document(503, ok=False)
    node.replaced["GET /v1/accounts/"] = lambda request: request.document(nonce=0, next_nonce=0)
    client_of(node, other).transfer(client_of(other).address, 5)
    assert sorted(nonce for nonce, _ in other.jobs.values()) == [0, 1]
    with pytest.raises(UnavailableError, match="is not ready") as caught:
        client_of(node).transfer(client_of(other).address, 5)
    assert caught.value.transaction is None


def test_a_node_says_its_height_once_whenever_it_must_be_ready(
    node: FakeNode, client: Client
) -> None:
    node.seen.clear()
    client.transfer(client.address, 5)
    assert node.seen.count("GET /v1/status") == node.seen.count("GET /readyz") > 0


RIVAL = sign(KEY, forge.CHAIN.id, 0, 300, transfer(bytes(20), 1))


def overtake(node: FakeNode) -> None:
    """Another host with the same wallet is faster than the next transaction."""

    def refuse(request: Request) -> None:
        del node.replaced["POST /v1/tx"]
        node.include(RIVAL.data)
        node.honest(request)

    node.replaced["POST /v1/tx"] = refuse


def test_a_payment_is_signed_anew_after_proof_that_its_nonce_is_used(
    node: FakeNode, client: Client
) -> None:
    overtake(node)
    client.transfer(client.address, 5)
    assert sorted(nonce for nonce, _ in node.jobs.values()) == [0, 1]


def test_another_node_is_asked_for_deleted_blocks(node: FakeNode, other: FakeNode) -> None:
    overtake(node)
    node.pruned = 100
    client_of(node, other).transfer(client_of(other).address, 5)
    assert sorted(nonce for nonce, _ in node.jobs.values()) == [0, 1]


@pytest.mark.parametrize(
    "forged", ["blocks", "blocks|light-blocks|history/block", "blocks|history"]
)
def test_without_proof_a_payment_is_not_signed_anew(
    node: FakeNode, client: Client, forged: str
) -> None:
    """The payment is included. The node shows a block with a rival, signed but not committed."""
    with FakeNode() as fork:
        fork.include(RIVAL.data)
        node.replaced[f"GET /v1/({forged})"] = fork.honest
        node.replaced["GET /v1/tx/"] = lambda request: request.document(status="unknown")
        with pytest.raises(UnprovenError, match="history") as caught:
            client.transfer(client.address, 5)
    assert "may be in a block" in str(caught.value)
    assert len(node.transactions) == len(node.jobs) == 1


def test_a_job_is_signed_anew_and_named_anew(node: FakeNode, client: Client) -> None:
    overtake(node)
    job = client.submit(MODEL, IMAGE)
    first = job.id
    assert job.result().proof.job == job.id != first
    assert sorted(nonce for nonce, _ in node.jobs.values()) == [0, 1]


def test_a_refusal_frees_the_nonce(node: FakeNode, client: Client) -> None:
    node.replaced["POST /v1/tx"] = lambda request: request.problem(422, "tx.insufficient_balance")
    with pytest.raises(PalisadeError, match="Nothing was paid unless the node's answer is false"):
        client.transfer(client.address, 5)
    del node.replaced["POST /v1/tx"]
    client.transfer(client.address, 5)
    assert [nonce for nonce, _ in node.jobs.values()] == [0]


def test_two_nodes_must_say_that_nothing_was_paid(node: FakeNode, other: FakeNode) -> None:
    """One node refuses a payment, and says of another that it had no effect."""
    client = client_of(node, other)
    node.replaced["POST /v1/tx"] = lambda request: request.problem(422, "tx.insufficient_balance")
    client.transfer(client.address, 5)
    del node.replaced["POST /v1/tx"]
    node.replaced["GET /v1/tx/"] = lambda request: request.document(
        status="included", result={"applied": False, "code": "tx.stale_nonce"}
    )
    client_of(node, other).transfer(client.address, 6)
    assert sorted(nonce for nonce, _ in node.jobs.values()) == [0, 1]


def test_a_claim_waits_until_another_node_answers(node: FakeNode, other: FakeNode) -> None:
    """A node says that a payment had no effect while the other one restarts."""

    def restart() -> None:
        other.is_down = False

    client = client_of(node, other)
    client._node.clock = clock = FakeClock()
    clock.meanwhile = restart
    node.replaced["GET /v1/tx/"] = lambda request: request.document(
        status="included", result={"applied": False, "code": "tx.stale_nonce"}
    )
    other.is_down = True
    client.transfer(client.address, 5)
    assert clock.pauses
    assert len(node.jobs) == 1


def test_a_lost_answer_after_a_refusal_is_no_refusal(node: FakeNode, other: FakeNode) -> None:
    """The second node takes what the first one refuses."""

    def take(request: Request) -> None:
        other.include(request.body)
        lost(request)

    node.replaced["POST /v1/tx"] = lambda request: request.problem(422, "tx.insufficient_balance")
    other.replaced["POST /v1/tx"] = take
    client_of(node, other).transfer(client_of(other).address, 5)
    assert len(node.jobs) == 1


def test_two_nodes_must_refuse_an_earlier_payment(node: FakeNode, other: FakeNode) -> None:
    """If the first one's refusal counted, the user would make the lost payment again."""
    client = client_of(node, other)
    node.replaced["POST /v1/tx"] = lost
    with pytest.raises(UnavailableError, match="may be in a block"):
        client_of(node).transfer(client.address, 5)
    node.replaced["POST /v1/tx"] = lambda request: request.problem(422, "tx.insufficient_balance")
    client.transfer(client.address, 6)
    assert sorted(nonce for nonce, _ in node.jobs.values()) == [0, 1]


def withhold_until_expiry(node: FakeNode, nonce: int) -> None:
    """The node keeps a transaction beyond its last height. Then the account gets this nonce."""

    def withhold(request: Request) -> None:
        node.chain.grow(250)
        if nonce:
            node.include(RIVAL.data)
        request.document(202)

    node.replaced["POST /v1/tx"] = withhold


@pytest.mark.parametrize("nonce", [0, 1])
def test_blocks_prove_that_a_transaction_has_expired(
    node: FakeNode, client: Client, nonce: int
) -> None:
    withhold_until_expiry(node, nonce)
    with pytest.raises(PalisadeError, match="no block has the transaction") as caught:
        client.transfer(client.address, 5)
    assert caught.value.code == "tx.expired"
    assert sum("/v1/blocks/" in asked for asked in node.seen) == 201 * nonce
    assert caught.value.transaction is not None
    assert find(forge.CHAIN.id, caught.value.transaction) is None, "the next one gets its nonce"


def test_a_node_that_swaps_a_block_does_not_prove_expiry(node: FakeNode, client: Client) -> None:
    def swap(request: Request) -> None:
        block = node.chain.blocks[50]
        request.send(block.header[:-1] + b"\1" + block.body)

    withhold_until_expiry(node, 1)
    node.replaced["GET /v1/blocks/50$"] = swap
    with pytest.raises(UnprovenError, match="block 51: it does not follow") as caught:
        client.transfer(client.address, 5)
    assert "may be in a block" in str(caught.value)


def test_an_unproven_height_does_not_lock_out_other_nodes(node: FakeNode, other: FakeNode) -> None:
    node.replaced["GET /v1/tx/"] = lambda request: request.document(
        status="included", height=1_000, result={"applied": True}
    )
    client = client_of(node, other)
    client.transfer(client.address, 5)
    client.transfer(client.address, 5)


class Disk:
    """What is synced to the disk. `broken` says for which kind of descriptor that is an error."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.synced: list[str] = []
        self.broken = ""
        monkeypatch.setattr(os, "fsync", self._sync)

    def _sync(self, descriptor: int) -> None:
        kind = "folder" if stat.S_ISDIR(os.fstat(descriptor).st_mode) else "file"
        if kind == self.broken:
            raise OSError(errno.ENOSPC, "No space left on device")
        self.synced.append(kind)


def test_a_transaction_is_on_the_disk_before_it_is_sent(
    node: FakeNode, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.checkpoint()
    disk, then = Disk(monkeypatch), []

    def take(request: Request) -> None:
        then.extend(disk.synced)
        node.honest(request)

    node.replaced["POST /v1/tx"] = take
    client.transfer(client.address, 5)
    assert then == ["file", "folder"]


@pytest.mark.parametrize("broken", ["file", "folder"])
def test_what_cannot_be_written_is_never_sent(
    node: FakeNode, client: Client, monkeypatch: pytest.MonkeyPatch, broken: str
) -> None:
    client.checkpoint()
    disk = Disk(monkeypatch)
    disk.broken = broken
    with pytest.raises(PalisadeError, match="Nothing was sent") as caught:
        client.transfer(client.address, 5)
    assert (caught.value.code, caught.value.transaction) == ("storage.failed", None)
    disk.broken = ""
    client.transfer(client.address, 6)
    assert len(node.jobs) == 1, "only the second payment is made"


def test_a_line_that_cannot_be_appended_is_never_sent(
    node: FakeNode, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.transfer(client.address, 4)
    disk = Disk(monkeypatch)
    disk.broken = "file"
    with pytest.raises(PalisadeError, match="Nothing was sent"):
        client.transfer(client.address, 5)
    disk.broken = ""
    client.transfer(client.address, 6)
    assert len(node.jobs) == 2


def test_a_refusal_that_stays_on_the_disk_is_in_doubt(
    node: FakeNode, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The next payment would send it again."""
    disk = Disk(monkeypatch)

    def refuse(request: Request) -> None:
        disk.broken = "file"
        request.problem(422, "tx.insufficient_balance")

    node.replaced["POST /v1/tx"] = refuse
    with pytest.raises(PalisadeError, match="may be in a block") as caught:
        client.transfer(client.address, 5)
    sent = caught.value.transaction
    assert sent is not None
    assert find(forge.CHAIN.id, sent) is not None


def test_a_forked_process_does_not_keep_the_lock() -> None:
    with locked(forge.CHAIN.id, "account"):
        child = os.fork()
        if child == 0:
            signal.pause()
    try:
        lock = Path(os.environ["XDG_STATE_HOME"]) / "palisade" / "sent" / "account.lock"
        with lock.open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    finally:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)


def test_the_lowest_free_nonce_is_chosen() -> None:
    def sent(nonce: int) -> SignedTransaction:
        return SignedTransaction(b"", nonce, 0, 0, b"")

    earlier = [sent(5), sent(6), sent(8)]
    assert [choose_nonce(proven, earlier) for proven in range(4, 10)] == [4, 7, 7, 7, 9, 9]
    many = [sent(nonce) for nonce in range(1_024)]
    assert [choose_nonce(proven, many) for proven in (0, 1)] == [None, 1_024]
