"""Follows a transaction that was sent, until blocks prove what has become of it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, suppress

from palisade.chain_state import proven_nonce
from palisade.errors import PalisadeError, QueueFullError, UnavailableError, printable
from palisade.node import JobTransaction, Node, number
from palisade.nonce_spender import check_included, find_spender
from palisade.protocol.identifiers import address_text
from palisade.protocol.keys import address_of
from palisade.protocol.transactions import SignedTransaction
from palisade.retry import OUTAGE_SECONDS
from palisade.sent import Rejected, SentTransactions, find, locked
from palisade.transport import Transport

PROVABLE = frozenset({"tx.stale_nonce", "mempool.replace_fee", "tx.expired"})
"""Refusals that blocks will prove or refute, so the transaction is followed all the same."""


class ReplacedError(PalisadeError):
    """A committed block has another transaction with the same nonce: this one is never paid."""


class ExpiredError(PalisadeError):
    """A verified header shows that no block has the transaction, and no later one can have it."""


class Confirmation:
    """Asks whether a block has a transaction, and sends it again to nodes that lack it."""

    def __init__(self, node: Node, sent: SignedTransaction, *, resends: bool = True) -> None:
        self._node, self._sent, self._resends = node, sent, resends
        self._since = node.clock.now()
        self._refusers: set[Transport] = set()
        self.met_full_queue = False

    def is_included(self) -> bool:
        """Returns whether a verified block has it.

        Raises `ReplacedError` or `ExpiredError` with proof. That it had no effect, or that it is
        refused, is the word of two nodes.
        """
        node, sent = self._node, self._sent
        node.limit_wait(self._since)
        if (status := _status(node, sent.id.hex())) != "unknown":
            return status == "included"
        proven = proven_nonce(node, address_of(sent.signer))
        if proven.nonce <= sent.nonce and proven.height <= sent.valid_until:
            self._resend()
            return False
        spender = find_spender(node, sent, proven.height) if proven.nonce > sent.nonce else None
        if spender == sent.id:
            # This raises if it had no effect, which the block does not show.
            _status(node, sent.id.hex())
            return True
        if spender is not None:
            used = f"transaction {spender.hex()} has nonce {sent.nonce}"
            raise ReplacedError("tx.stale_nonce", f"{used}, so this one is never paid")
        with suppress(PalisadeError), _file_of(node, sent) as earlier:
            earlier.remove(sent)
        detail = f"no block has the transaction, and its last height {sent.valid_until} is over"
        raise ExpiredError("tx.expired", detail, "It is never paid, so you can pay again.")

    def _resend(self) -> None:
        node, sent = self._node, self._sent
        try:
            if self._resends:
                node.post(sent)
        except PalisadeError as error:
            # Later nonces wait for this one, and the queue may have a place after the next block.
            if error.code == QueueFullError.CODE:
                self.met_full_queue = True
                return
            # A job that was read from the file is sent without its input.
            if not is_refusal(error) or error.code == "job.blob_missing":
                return
            self._refusers.add(node.transport)
            if len(self._refusers) > 1:
                with _file_of(node, sent) as earlier:
                    raise rejected(earlier, sent, error) from None
            node.ask_another()


def confirm(node: Node, sent: SignedTransaction, *, resends: bool = True) -> None:
    """Waits until a block has a transaction. Raises as `Confirmation`, or after three minutes."""
    wait_until(node, Confirmation(node, sent, resends=resends).is_included)
    # If this fails, an equal payment finds out by itself what has become of a rejected one.
    with suppress(PalisadeError):
        with _file_of(node, sent) as earlier:
            if earlier.is_rejected(sent):
                earlier.add(sent)
            has_rivals = earlier.has_rejected(sent.nonce)
        if has_rivals and _is_committed(node, sent):
            forget_rivals(node, sent)


def confirm_id(node: Node, transaction: str) -> None:
    """Waits until a block has the transaction with this id.

    One that a program of this user has sent is sent again if the nodes have lost it, unless they
    had rejected it.
    """
    found = find(node.genesis.id, transaction)
    if isinstance(found, Rejected):
        return confirm(node, found.sent, resends=False)
    if found is not None:
        return confirm(node, found)

    def is_included() -> bool:
        node.limit_wait(since)
        return _status(node, transaction) == "included"

    since = node.clock.now()
    return wait_until(node, is_included)


def wait_until(node: Node, is_included: Callable[[], bool]) -> None:
    """Waits until a block has a transaction, for up to three minutes."""
    until = node.clock.now() + OUTAGE_SECONDS
    while not node.repeat(is_included):
        if node.clock.now() >= until:
            raise UnavailableError("api.timeout", "the node knows no block with the transaction")
        node.clock.pause(node.poll_seconds)


def forget_rivals(node: Node, committed: SignedTransaction) -> None:
    """Removes the rejected transactions whose nonce a committed one has used."""
    with suppress(PalisadeError), _file_of(node, committed) as earlier:
        earlier.forget_rejected(committed.nonce)


def is_refusal(error: PalisadeError) -> bool:
    """Returns whether a node did not take a transaction, for a reason that no block will prove."""
    is_answer = error.status in range(400, 500) and not isinstance(error, UnavailableError)
    return is_answer and error.code not in PROVABLE


def rejected(
    earlier: SentTransactions, sent: SignedTransaction, error: PalisadeError
) -> PalisadeError:
    """Files a transaction as rejected, and returns the error for the caller."""
    error.is_claim = False
    # If this fails, the next payment sends it again, so it is still in doubt.
    with suppress(PalisadeError):
        earlier.reject(sent, sent.input.seed if isinstance(sent, JobTransaction) else b"")
        error.is_refusal = True
    return error


def _file_of(node: Node, sent: SignedTransaction) -> AbstractContextManager[SentTransactions]:
    return locked(node.genesis.id, address_text(address_of(sent.signer)))


def _is_committed(node: Node, sent: SignedTransaction) -> bool:
    """Waits for the header after the block of a transaction, whose history has that block."""
    until = node.clock.now() + node.patience_seconds
    while (proven := proven_nonce(node, address_of(sent.signer))).nonce <= sent.nonce:
        if node.clock.now() >= until:
            return False
        node.clock.pause(node.poll_seconds)
    return find_spender(node, sent, proven.height) == sent.id


def _status(node: Node, transaction: str) -> str:
    """Returns `included`, `pending` or `unknown`; raises if the transaction had no effect.

    No header proves the last, so a second node must say it too.
    """
    for is_confirmed in (False, True):
        found = node.transport.get(f"/v1/tx/{transaction}")
        result = found.get("result")
        if not (isinstance(result, dict) and result.get("applied") is False):
            break
        code, why = printable(result.get("code")), result.get("detail")
        if is_confirmed:
            raise PalisadeError(code, f"two nodes say that the transaction had no effect: {why}")
        if not node.ask_another():
            detail = f"the node says that the transaction had no effect: {why} ({code})"
            raise PalisadeError("tx.in_doubt", detail, "Ask another node before you pay again.")
    if found.get("status") == "included":
        check_included(node, transaction, number(found, "height"))
    return printable(found.get("status"))
