"""Sends transactions, each with a nonce of its own.

A nonce comes from a state proof, or from the user's own sent transactions. Whatever happens after
a transaction was sent, it is not signed anew while both could be included: the same bytes are sent
again, to other nodes, too, which counts once.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import count

from palisade.amount import Amount
from palisade.chain_state import proven_nonce
from palisade.confirmation import PROVABLE, ReplacedError, confirm, is_refusal, rejected
from palisade.errors import PalisadeError, UnavailableError, after_sending, claim
from palisade.models import InputFile, ModelFile
from palisade.node import JobTransaction, Node, ProvenNonce, number
from palisade.nonce_spender import VALID_BLOCKS
from palisade.protocol.encoding import MalformedError, Reader
from palisade.protocol.keys import address_of
from palisade.protocol.transactions import JobSpec, SignedTransaction, job_id, sign, submit_job
from palisade.retry import OUTAGE_SECONDS
from palisade.sent import Rejected, SentTransactions, locked

# Transactions of one account that wait for a block at a time.
_WAITING_MAX = 1_024
# How long the nonces of jobs are counted without asking a node.
_COUNT_SECONDS = 3


@dataclass(frozen=True)
class JobOrder:
    """A job that is to be paid for."""

    terms: JobSpec
    """All but the expiry, which is `expiry_blocks` after the height at which it is signed."""
    expiry_blocks: int
    model: ModelFile
    input: InputFile
    given_fuel_limit: int | None
    """The caller's own limit. One that the client has chosen may differ when a call is repeated."""


def check_balance(node: Node, balance: int, needed: int, purpose: str) -> None:
    """Refuses a payment for which the balance that the node names is too low."""
    if balance < needed:
        detail = f"{node.wallet.address} has {Amount(balance)}, {purpose} {Amount(needed)}"
        hint = "Send money to this address. On a local chain, client.faucet() gives 10 PAL."
        raise claim("tx.insufficient_balance", detail, hint)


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
    """Signs and sends the wallet's next transaction, with this body or for this job.

    If an equal one was rejected, and may be in a block all the same, that is sent in its place.
    """
    is_job = isinstance(order, JobOrder)
    if not (is_job and time.monotonic() < node.known.nonces_until):
        # Not while the lock is held: a node that is down takes some seconds of each process.
        node.repeat(node.check_ready)
    with locked(node.genesis.id, node.wallet.address) as earlier:
        counted = _count_nonce(node, earlier) if is_job else None
        nonce, proven = counted or _wait_for_nonce(node, earlier)
        sent = _transaction(node, order, earlier, nonce, proven.height)
        earlier.add(sent)
        job = sent.job if isinstance(sent, JobTransaction) else None
        node.known.last_sent = None
        # Whoever waits for it finds out which transaction has used the nonce.
        if sent.nonce < proven.nonce:
            return sent
        with after_sending(sent, job):
            try:
                node.post(sent)
            except PalisadeError as error:
                if is_refusal(error) and not _is_taken_by_another(node, sent):
                    raise rejected(earlier, sent, error) from None
                if is_refusal(error) or error.code in PROVABLE:
                    return sent
            else:
                node.known.last_sent = sent
                return sent
    with after_sending(sent, job):
        send(node, sent)
    return sent


def send(node: Node, sent: SignedTransaction) -> None:
    """Sends a transaction again, until a node answers."""

    def post() -> None:
        try:
            node.post(sent)
        except PalisadeError as error:
            if error.code not in PROVABLE:
                raise

    node.repeat(post)


def _transaction(
    node: Node, order: bytes | JobOrder, earlier: SentTransactions, nonce: int, height: int
) -> SignedTransaction:
    """Returns the rejected transaction for an equal payment, or else signs a new one."""
    key, chain, valid_until = node.wallet.key, node.genesis.id, height + VALID_BLOCKS
    # The lowest nonce first: that transaction may be in a block already.
    candidates = sorted(earlier.rejected, key=lambda each: each.sent.nonce)
    if not isinstance(order, JobOrder):
        equal = (each.sent for each in candidates if each.sent.body == order)
        return next(equal, None) or sign(key, chain, nonce, valid_until, order)
    for each in candidates:
        if found := _equal_job(order, each, nonce):
            signed, (spec, source) = each.sent, found
            break
    else:
        spec, source = replace(order.terms, expiry=height + order.expiry_blocks), order.input
        signed = sign(key, chain, nonce, valid_until, submit_job(spec.encode()))
    return JobTransaction(
        **vars(signed),
        job=job_id(chain, address_of(key.public), signed.nonce, spec.encode()).hex(),
        model=order.model,
        input=source,
        has_rivals=earlier.has_rejected(signed.nonce),
        spec=spec,
    )


def _equal_job(order: JobOrder, old: Rejected, nonce: int) -> tuple[JobSpec, InputFile] | None:
    """Returns the spec and input of a rejected job, if it asks for the same as `order`."""
    try:
        spec, new = JobSpec.read(Reader(old.sent.body)), order.terms
    except MalformedError:
        return None
    has_limit = order.given_fuel_limit in (None, spec.fuel_limit)
    if (spec.model, spec.outputs) != (new.model, new.outputs) or not has_limit:
        return None
    # Other terms may be what it lacked. Of two with the same nonce, only one can be included.
    same_terms = replace(new, input=spec.input, input_proof=spec.input_proof, expiry=spec.expiry)
    if old.sent.nonce == nonce and spec != same_terms:
        return None
    source = order.input.with_seed(old.seed)
    return (spec, source) if source.reference == spec.input else None


def choose_nonce(proven: int, earlier: Sequence[SignedTransaction]) -> int | None:
    """Returns the lowest nonce that is free; `None` while as many wait as a node takes."""
    held = {sent.nonce for sent in earlier}
    nonce = next(nonce for nonce in count(proven) if nonce not in held)
    return nonce if nonce - proven < _WAITING_MAX else None


def _count_nonce(node: Node, earlier: SentTransactions) -> tuple[int, ProvenNonce] | None:
    """Returns the next nonce after a recent proof, unless somebody else has sent since."""
    known = node.known
    last, proven = known.last_sent, known.proven
    if not (last and proven and time.monotonic() < known.nonces_until and earlier.ends_with(last)):
        return None
    nonce = choose_nonce(proven.nonce, earlier.all)
    return None if nonce is None else (nonce, proven)


def _wait_for_nonce(node: Node, earlier: SentTransactions) -> tuple[int, ProvenNonce]:
    """Returns the next nonce, and the proof from which it follows.

    The nonce that the node expects is not proven. It only shows that the node lacks one of the
    `earlier` transactions, or that one from another host is worth a short wait.
    """
    start, wallet = node.clock.now(), node.wallet
    resent: set[tuple[str, int]] = set()
    while True:
        proven = proven_nonce(node, address_of(wallet.key.public))
        earlier.forget(proven.nonce, proven.height)
        expected = node.repeat(lambda: number(node.account(wallet.address), "next_nonce"))
        lost = next((sent for sent in earlier.all if sent.nonce == expected >= proven.nonce), None)
        if lost and (node.transport.url, expected) not in resent:
            resent.add((node.transport.url, expected))
            _restore(node, earlier, lost)
            continue
        nonce, waited = choose_nonce(proven.nonce, earlier.all), node.clock.now() - start
        if nonce is not None and (nonce == expected or waited >= node.patience_seconds):
            node.known.proven, node.known.nonces_until = proven, time.monotonic() + _COUNT_SECONDS
            return nonce, proven
        if nonce is None and waited >= OUTAGE_SECONDS:
            why = f"{_WAITING_MAX} transactions of this wallet wait for a block"
            raise UnavailableError("api.timeout", why, "Wait for that, or ask another node.")
        if nonce is None:
            node.limit_wait(start)
        else:
            node.ask_another()
        node.clock.pause(node.poll_seconds)


def _restore(node: Node, earlier: SentTransactions, lost: SignedTransaction) -> None:
    try:
        node.post(lost)
    except PalisadeError as error:
        if is_refusal(error) and not _is_taken_by_another(node, lost):
            # The next one gets its nonce, and only one of both can be included.
            earlier.remove(lost)


def _is_taken_by_another(node: Node, sent: SignedTransaction) -> bool:
    """Returns whether another known node takes a refused transaction, or may have taken it.

    Only a node that is ready gets it, because afterwards a missing answer is not a refusal.
    """
    if not node.ask_another_ready():
        return False
    try:
        node.post(sent)
    except PalisadeError as error:
        return not is_refusal(error)
    return True
