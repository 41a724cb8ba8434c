"""Submission of jobs."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import replace

from palisade.amount import Amount
from palisade.arguments import whole
from palisade.chain_state import refresh_params
from palisade.errors import PalisadeError, UnprovenError
from palisade.jobs import Job
from palisade.models import InputFile, Model
from palisade.node import JobTransaction, Node, number
from palisade.payments import JobOrder, send_next
from palisade.protocol.genesis import price_min
from palisade.protocol.keys import address_of
from palisade.protocol.transactions import JobSpec, input_proof, job_fee
from palisade.trust import proving

# How long a job may wait for its start: ten minutes, within the chain's limit of 10,000 blocks.
_EXPIRY_MS = 600_000
_EXPIRY_BLOCKS_MAX = 9_000
# How long the size of the first call and the balance are used without asking again.
_TERMS_SECONDS = 10


def submit(
    node: Node, model: Model, file: InputFile, outputs: Sequence[str], fuel_limit: int | None
) -> Job:
    """Checks the terms, uploads what the node needs, then signs and sends the transaction."""
    if time.monotonic() >= node.known.terms_until:
        refresh_params(node)
    params = node.params
    fuel_max = params["job_fuel_max"]
    fuel_limit = whole("fuel_limit", fuel_max if fuel_limit is None else fuel_limit, 1, fuel_max)
    model.check_size(params["model_bytes_max"])
    model.check_outputs(outputs, params["output_bytes_max"])
    whole("bytes of inputs", len(file.data), 1, params["input_bytes_max"])
    terms = JobSpec(
        model=model.file.reference,
        input=file.reference,
        input_proof=input_proof(address_of(node.wallet.key.public), file.data),
        outputs=tuple(outputs),
        output_bytes=params["output_bytes_max"],
        memory_bytes=params["job_mem_bytes_max"],
        fuel_limit=fuel_limit,
        max_price=0,
        expiry=0,
    )
    terms = replace(terms, max_price=node.repeat(lambda: _price(node, terms)))
    node.provide(model.file, file)
    blocks = min(_EXPIRY_MS // params["block_interval_ms"], _EXPIRY_BLOCKS_MAX)
    order = JobOrder(terms, blocks, model.file, file)

    def send() -> JobTransaction:
        try:
            sent = send_next(node, order)
        except PalisadeError:
            node.known.terms_until = 0
            raise
        assert isinstance(sent, JobTransaction)  # noqa: S101
        return sent

    # The stream must be open before the job can be decided.
    notices = node.notices()
    sent = send()
    return Job(node, sent.job, sent, send, notices)


def _price(node: Node, terms: JobSpec) -> int:
    """Returns what the job must lock. Refuses one that the wallet cannot pay, before any upload."""
    fee, known = job_fee(terms.outputs), node.known
    seats, balance = known.seats, known.balance
    if (
        time.monotonic() >= known.terms_until
        or balance < price_min(node.params, terms, seats) + fee
    ):
        seats = _seats(node, terms)
        balance = number(node.account(node.wallet.address), "balance")
        known.seats, known.terms_until = seats, time.monotonic() + _TERMS_SECONDS
    price = price_min(node.params, terms, seats)
    if balance < price + fee:
        known.balance = balance
        detail = f"{node.wallet.address} has {Amount(balance)}, the job locks {Amount(price + fee)}"
        hint = "A smaller fuel_limit locks less. On a local chain, client.faucet() gives 10 PAL."
        error = PalisadeError("tx.insufficient_balance", detail, hint)
        error.is_claim = True
        raise error
    known.balance = balance - price - fee
    return price


def _seats(node: Node, terms: JobSpec) -> int:
    """Returns the size of the largest first call, which follows from the price that the node names.

    One that is too large only locks more money for the time of the job, within the chain's bound.
    One that is too small would get the job refused, so the trusted validator set gives the least.
    """
    with proving("the checkpoint"):
        least = node.trust.header(node.transport).voters.first_call_max()
    job = {
        "fuel_limit": terms.fuel_limit,
        "model_bytes": terms.model.file_bytes,
        "input_bytes": terms.input.file_bytes,
    }
    answer = node.transport.post_json("/v1/jobs/estimate", job)
    price = number(answer, "max_price")
    for seats in range(least, max(least, node.params["validators_max"]) + 1):
        if price_min(node.params, terms, seats) >= price:
            return seats
    raise UnprovenError(
        "api.bad_request", f"the node asks {Amount(price)}, more than a job can lock"
    )
