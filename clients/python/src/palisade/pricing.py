"""What a job locks, within the caller's limit and the wallet's balance."""

from __future__ import annotations

import time
from dataclasses import replace
from typing import Any, Literal

from palisade.amount import Amount
from palisade.errors import UnprovenError, claim
from palisade.node import Node, number
from palisade.payments import check_balance
from palisade.protocol.prices import price_min
from palisade.protocol.transactions import JobSpec, job_fee
from palisade.trust import proving

PriorityFee = int | Literal["auto"]

# How long the size of the first call and the balance are used without asking again.
_TERMS_SECONDS = 10


def priced(node: Node, terms: JobSpec, priority_fee: PriorityFee, limit: int | None) -> JobSpec:
    """Adds price and priority fee to terms without them. Refuses a job that cannot be paid."""
    known = node.known
    if time.monotonic() >= known.terms_until:
        known.seats, known.balance = _seats(node, terms), 0
        known.terms_until = time.monotonic() + _TERMS_SECONDS
    price = price_min(node.params, terms, known.seats)
    if priority_fee == "auto":
        # The suggestion is not proven.
        most = price if limit is None else max(0, limit - price)
        priority_fee = min(suggested_priority_fee(node, terms), most)
    price += priority_fee
    if limit is not None and price > limit:
        detail = f"the job locks {Amount(price)}, but max_price leaves {Amount(limit)}"
        raise claim("job.price_limit", detail, "Raise max_price, or give a smaller fuel_limit.")
    needed = price + job_fee(terms.outputs)
    if known.balance < needed:
        known.balance = balance = number(node.account(node.wallet.address), "balance")
        check_balance(node, balance, needed, "the job locks")
    return replace(terms, max_price=price, priority_fee=priority_fee)


def suggested_priority_fee(node: Node, terms: JobSpec) -> int:
    """Returns the fee that puts such a job first in its queue, as the node says."""
    return number(_estimate(node, terms), "priority_fee")


def _estimate(node: Node, terms: JobSpec) -> dict[str, Any]:
    job = {
        "fuel_limit": terms.fuel_limit,
        "model_root": terms.model.model_root().hex(),
        "model_bytes": terms.model.file_bytes,
        "input_bytes": terms.input.file_bytes,
    }
    return node.transport.post_json("/v1/jobs/estimate", job)


def _seats(node: Node, terms: JobSpec) -> int:
    """Returns the size of the largest first call, which follows from the price that the node names.

    One that is too large only locks more money for the time of the job, within the chain's bound.
    One that is too small would get the job refused, so the trusted validator set gives the least.
    """
    with proving("the checkpoint"):
        least = node.trust.header(node.transport).voters.first_call_max()
    price = number(_estimate(node, terms), "max_price")
    for seats in range(least, max(least, node.params["validators_max"]) + 1):
        if price_min(node.params, terms, seats) >= price:
            return seats
    raise UnprovenError(
        "api.bad_request", f"the node asks {Amount(price)}, more than a job can lock"
    )
