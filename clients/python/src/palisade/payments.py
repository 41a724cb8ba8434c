"""Sends transactions, each with a nonce of its own, and follows them until a block has them.

Whatever happens after one was sent, it is not signed anew while both could be included: the same
bytes are sent again, to other nodes, too, which counts once.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from palisade.errors import (
    PalisadeError,
    UnavailableError,
    UnprovenError,
    after_sending,
    printable,
)
from palisade.models import File
from palisade.node import JobTransaction, Node, number
from palisade.nonce_spender import find_spender
from palisade.protocol.identifiers import address_text
from palisade.protocol.keys import address_of
from palisade.protocol.transactions import SignedTransaction, job_id, sign, submit_job
from palisade.retry import OUTAGE_SECONDS
from palisade.sent import SentTransactions, find, locked

_VALID_BLOCKS = 200
# Transactions of one account that wait for a block at a time.
_WAITING_MAX = 1_024
# How long the nonces of jobs are counted without asking a node.
_COUNT_SECONDS = 3
# Refusals that say that another transaction has the nonce, now or soon.
_CONFLICTS = frozenset({"tx.stale_nonce", "mempool.replace_fee"})


class ReplacedError(PalisadeError):
    """A certified block has another transaction with the same nonce: this one is never paid."""


class UnpaidError(PalisadeError):
    """The node says that a transaction has paid nothing, and never will."""


class ExpiredError(UnpaidError):
    """Certified blocks show that a transaction has passed its last height in none of them."""


@dataclass(frozen=True)
class JobOrder:
    """A job that is to be paid for."""

    spec_at: Callable[[int], bytes]
    """Returns the encoded spec for a chain at this height."""
    model: File
    input: File


def pay(node: Node, body: bytes) -> SignedTransaction:
    """Sends a transaction and waits until a block has it."""
    while True:
        sent = send_next(node, body)
        with after_sending(sent, None):
            try:
                confirm(node, sent)
            except ReplacedError:
                continue
            return sent


def send_next(node: Node, order: bytes | JobOrder) -> SignedTransaction:
    """Signs and sends the wallet's next transaction, with this body or for this job."""
    is_job = isinstance(order, JobOrder)
    if not (is_job and time.monotonic() < node.known.nonces_until):
        # Not while the lock is held: a node that is down takes some seconds of each process.
        node.repeat(node.check_ready)
    with locked(node.genesis.id, node.wallet.address) as earlier:
        counted = _count_nonce(node, earlier) if is_job else None
        nonce, height = counted or _wait_for_nonce(node, earlier)
        sent = _sign(node, order, nonce, height)
        earlier.add(sent)
        job = sent.job if isinstance(sent, JobTransaction) else None
        node.known.last_sent = None
        with after_sending(sent, job):
            try:
                node.post(sent)
            except UnavailableError:
                pass
            except PalisadeError as error:
                if _is_refusal(error):
                    if _is_taken_by_another(node, sent):
                        return sent
                    # If this fails, the next payment sends it again.
                    with suppress(PalisadeError):
                        earlier.remove(sent)
                        error.is_refusal = True
                # Whoever waits for it finds out which other transaction has the nonce.
                if error.code not in _CONFLICTS:
                    raise
                return sent
            else:
                node.known.last_sent = sent
                return sent
    with after_sending(sent, job):
        send(node, sent)
    return sent


def _sign(node: Node, order: bytes | JobOrder, nonce: int, height: int) -> SignedTransaction:
    key, chain, valid_until = node.wallet.key, node.genesis.id, height + _VALID_BLOCKS
    if not isinstance(order, JobOrder):
        return sign(key, chain, nonce, valid_until, order)
    spec = order.spec_at(height)
    signed = sign(key, chain, nonce, valid_until, submit_job(spec))
    job = job_id(chain, address_of(key.public), nonce, spec).hex()
    return JobTransaction(**vars(signed), job=job, model=order.model, input=order.input)


def _count_nonce(node: Node, earlier: SentTransactions) -> tuple[int, int] | None:
    """Returns the next nonce and a recent height, unless somebody else has sent since."""
    known = node.known
    last = known.last_sent
    if last is None or time.monotonic() >= known.nonces_until or not earlier.ends_with(last):
        return None
    return (last.nonce + 1, known.height) if last.nonce + 1 - known.nonce < _WAITING_MAX else None


def send(node: Node, sent: SignedTransaction) -> None:
    """Sends a transaction again, until a node answers."""
    try:
        node.repeat(lambda: node.post(sent))
    except PalisadeError as error:
        if error.code not in _CONFLICTS:
            raise


def confirm(node: Node, sent: SignedTransaction) -> None:
    """Waits until a block has a transaction. Raises as `is_included`, or after three minutes."""
    wait_until(node, lambda: is_included(node, sent))


def confirm_id(node: Node, transaction: str) -> None:
    """Waits until a block has the transaction with this id.

    One that a program of this user has sent is sent again if the nodes have lost it.
    """
    sent = find(node.genesis.id, transaction)
    if sent is not None:
        return confirm(node, sent)
    return wait_until(node, lambda: _status(node, transaction) == "included")


def is_included(node: Node, sent: SignedTransaction) -> bool:
    """Returns whether a block has a transaction, and sends it again if the node lacks it.

    Raises `ReplacedError` if a certified block has another one with its nonce, and an error if
    certified blocks show that it has expired, or if it had no effect. The last is the word of the
    node, and of another if one is known; if that does not answer, raises `UnavailableError`. The
    next payment gets its nonce then, so that only one of both can be made if that was a lie.
    """
    try:
        return _ask_two(node, sent)
    except UnpaidError:
        address = address_text(address_of(sent.signer))
        # If this fails, the next payment sends it again.
        with suppress(PalisadeError), locked(node.genesis.id, address) as earlier:
            earlier.remove(sent)
        raise


def _ask_two(node: Node, sent: SignedTransaction) -> bool:
    """Returns whether a block has a transaction. Two nodes must say that it had no effect."""
    try:
        return _has_block(node, sent)
    except UnpaidError as error:
        if isinstance(error, ExpiredError) or not node.ask_another():
            raise
    return _has_block(node, sent)


def _has_block(node: Node, sent: SignedTransaction) -> bool:
    status = _status(node, sent.id.hex())
    if status == "unknown":
        # Asked for before the status: the node knows the transactions that the nonce counts.
        height = node.check_ready()
        account = node.account(address_text(address_of(sent.signer)))
        status = _status(node, sent.id.hex())
        if status == "unknown":
            return _after_unknown(node, sent, height, number(account, "nonce"))
    return status == "included"


def _after_unknown(node: Node, sent: SignedTransaction, height: int, nonce: int) -> bool:
    """Decides about a transaction that a ready node does not know, as `is_included` does."""
    if nonce > sent.nonce or height >= sent.valid_until:
        last = min(height, sent.valid_until)
        blocks = range(max(sent.valid_until - _VALID_BLOCKS, 0) + 1, last + 1)
        spender = find_spender(node, sent, blocks)
        if spender == sent.id:
            return True
        if spender is not None:
            used = f"transaction {spender.hex()} has nonce {sent.nonce}"
            raise ReplacedError("tx.stale_nonce", f"{used}, so this one is never paid")
        if height < sent.valid_until:
            used = f"the node says that nonce {sent.nonce} is used"
            raise UnprovenError("api.bad_request", f"{used}, and has no block that shows it")
        detail = f"no block has the transaction, and its last height {sent.valid_until} is over"
        raise ExpiredError("tx.expired", detail, "It is never paid, so you can pay again.")
    with suppress(PalisadeError):
        node.post(sent)
    return False


def _status(node: Node, transaction: str) -> str:
    """Returns `included`, `pending` or `unknown`; raises if the transaction had no effect."""
    found = node.transport.get(f"/v1/tx/{transaction}")
    result = found.get("result")
    if isinstance(result, dict) and result.get("applied") is False:
        detail = f"the node says that the transaction had no effect: {result.get('detail')}"
        hint = "Ask another node, too, before you pay again."
        raise UnpaidError(printable(result.get("code")), detail, hint)
    if found.get("status") == "included":
        node.see(number(found, "height"))
    return printable(found.get("status"))


def wait_until(node: Node, is_included: Callable[[], bool]) -> None:
    """Waits until a block has a transaction, for up to three minutes."""
    until = time.monotonic() + OUTAGE_SECONDS
    while not node.repeat(is_included):
        if time.monotonic() >= until:
            raise UnavailableError("api.timeout", "the node knows no block with the transaction")
        time.sleep(node.poll_seconds)


def choose_nonce(
    nonce: int, following: int, earlier: Sequence[SignedTransaction]
) -> int | SignedTransaction | None:
    """Returns the nonce of an account's next transaction.

    `nonce` is the next one in a block, and `following` that after the transactions which wait at
    the node. Returns one of the `earlier` transactions if the node must get it again before, and
    `None` while as many wait as a node takes.
    """
    lost = next((sent for sent in earlier if sent.nonce == following), None)
    if lost is not None:
        return lost
    return following if following - nonce < _WAITING_MAX else None


def _wait_for_nonce(node: Node, earlier: SentTransactions) -> tuple[int, int]:
    """Returns a nonce that no transaction has, and the height of the node."""
    until = time.monotonic() + OUTAGE_SECONDS
    while True:
        height, nonce, following = node.repeat(lambda: _nonces(node))
        earlier.forget(nonce, height)
        chosen = choose_nonce(nonce, following, earlier.all)
        if isinstance(chosen, int):
            node.known.height, node.known.nonce = height, nonce
            node.known.nonces_until = time.monotonic() + _COUNT_SECONDS
            return chosen, height
        why = f"{following - nonce} transactions of this wallet wait for a block"
        if chosen is not None:
            why = f"the node offers nonce {following}, which transaction {chosen.id.hex()} has"
            try:
                node.post(chosen)
            except PalisadeError as error:
                if _is_refusal(error) and not _is_taken_by_another(node, chosen):
                    # The next one gets its nonce, and only one of both can be included.
                    earlier.remove(chosen)
                    continue
        if time.monotonic() >= until:
            raise UnavailableError("api.timeout", why, "Wait for that, or ask another node.")
        time.sleep(node.poll_seconds)


def _nonces(node: Node) -> tuple[int, int, int]:
    """Returns the height of a ready node, and the wallet's next nonce: in a block, and at all."""
    height = node.check_ready()
    account = node.account(node.wallet.address)
    return height, number(account, "nonce"), number(account, "next_nonce")


def _is_taken_by_another(node: Node, sent: SignedTransaction) -> bool:
    """Returns whether another known node takes a refused transaction, or may have taken it.

    The first could have it included all the same, after the user has paid again. Only a node that
    is ready gets it, because afterwards a missing answer is no refusal.
    """
    if not node.ask_another_ready():
        return False
    try:
        node.post(sent)
    except PalisadeError as error:
        return not _is_refusal(error)
    return True


def _is_refusal(error: PalisadeError) -> bool:
    """Returns whether a node did not take a transaction for a reason other than its nonce."""
    is_answer = error.status in range(400, 500) and not isinstance(error, UnavailableError)
    return is_answer and error.code not in _CONFLICTS
