"""Registers a model on its first use, and renews the lease of one that is still used.

What a node says about a lease is not proven, and need not be. A registration pays only for the time
that it adds, its end follows from a verified header, and it names the most that it pays. So a false
answer, a crash or a parallel registration costs at most the fee of another transaction.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache

from palisade.amount import Amount
from palisade.chain_state import block_time_ms
from palisade.errors import PalisadeError, UnavailableError, UnprovenError, claim, printable
from palisade.job_proof import Validator
from palisade.models import ModelFile
from palisade.node import Node, number, objects
from palisade.payments import check_balance, pay
from palisade.progress import Progress
from palisade.protocol.prices import leased_bytes, rent
from palisade.protocol.transactions import fee_min, register_model
from palisade.sent import registering

LEASE_REFUSALS = frozenset({"model.not_registered", "model.not_ready"})
# Without a limit, a lease may cost this many times what it would in an empty registry.
_RENT_FACTOR_MAX = 16
# Nodes take this much at once without a lease, and then 2 MiB a second. A larger model is therefore
# registered before it is uploaded.
_UNPAID_UPLOAD_BYTES_MAX = 8 << 20
# How long no validator may get a model before another node is sent the file; 1 s more per MiB.
_STALL_SECONDS = 60
# Between two attempts to renew a lease.
_RENEWAL_SECONDS = 60
_MODELS_MAX = 256
_PAY_MORE = "Allow more with client.push(model, max_rent=...) or palisade model push --max-rent."


@dataclass(frozen=True)
class Lease:
    """The registration of a model, as a node describes it."""

    root: str
    state: str
    """`unregistered`, `pending` while validators fetch the model, or `ready` for jobs."""
    until_ms: int | None
    """When it expires, in Unix milliseconds of block time."""
    holders: tuple[Validator, ...]
    held_power: int
    """The voting power of the holders. The model is ready with more than half of `total_power`."""
    total_power: int
    registry_bytes: int
    """The size of all leases together, with which the rent rises."""
    loadable_bytes_max: int
    """The size of the largest model for which enough validators have the memory."""

    def left_ms(self, now_ms: int) -> int:
        return max(0, (self.until_ms or 0) - now_ms)


@dataclass(frozen=True)
class Registration:
    """The result of `Client.push`."""

    lease: Lease
    rent: Amount
    """The rent by the node's figures, with the transaction's fee; 0 if nothing was due."""


@dataclass
class RentBudget:
    """The rent that one call may pay, and has paid, in upal."""

    limit: int | None
    reserve: int = 0
    """What must be left in the wallet afterwards."""
    paid: int = 0
    """By the node's figures, with the fees of the transactions."""
    paid_max: int = 0
    """What the transactions allow. This counts against the limit, because no node can change it."""


@dataclass(frozen=True)
class _Quote:
    """A registration that is due."""

    until_ms: int
    rent: int
    max_rent: int


@dataclass
class _Known:
    """What the client remembers about one model."""

    lock: threading.Lock = field(default_factory=threading.Lock)
    check_at: float = float("-inf")
    """Until then, by the client's clock, jobs do not ask about the lease."""


class Registry:
    """The leases of the models that a client uses."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._known: Callable[[str], _Known] = lru_cache(_MODELS_MAX)(lambda _: _Known())

    def lease(self, model: ModelFile) -> Lease:
        return self._node.repeat(lambda: self._read(model))

    def push(
        self, model: ModelFile, span_ms: int, max_rent: int | None, timeout: float
    ) -> Registration:
        """Makes a lease last for `span_ms` from now, and waits until the model is ready."""
        budget = RentBudget(max_rent)
        lease = self._make_ready(model, span_ms, span_ms, budget, timeout)
        if lease.left_ms(block_time_ms(self._node)) < span_ms and not budget.paid:
            self._register(model, span_ms, span_ms, budget)
            lease = self.lease(model)
        return Registration(lease, Amount(budget.paid))

    def prepare(self, model: ModelFile, budget: RentBudget, timeout: float) -> None:
        """Makes a model ready for a job. That takes no request if it is known to be."""
        node, known = self._node, self._known(model.root)
        span_ms = node.params["lease_ms_min"]
        due_ms = span_ms // 2
        with known.lock:
            if node.clock.now() < known.check_at:
                return
            lease = self._make_ready(model, span_ms, due_ms, budget, timeout)
            left_ms = lease.left_ms(block_time_ms(node))
            if left_ms < due_ms and not budget.paid:
                try:
                    self._register(model, span_ms, due_ms, budget)
                except PalisadeError:
                    # While the lease lasts, the job does not depend on its renewal.
                    if not left_ms:
                        raise
            known.check_at = node.clock.now() + max((left_ms - due_ms) / 1_000, _RENEWAL_SECONDS)

    def forget(self, model: ModelFile) -> None:
        """Makes the next job ask about the lease again."""
        self._known(model.root).check_at = float("-inf")

    def _make_ready(
        self, model: ModelFile, span_ms: int, due_ms: int, budget: RentBudget, timeout: float
    ) -> Lease:
        """Uploads and registers a model unless it is ready, and waits for its holders."""
        node = self._node
        lease, until = self.lease(model), None
        while lease.state != "ready":
            self._check_loadable(model, lease)
            if until is not None:
                if node.clock.now() >= until:
                    raise _not_ready(model, lease, budget)
                # This node may have lost the file, or may withhold it from the validators.
                node.ask_another()
            if not budget.paid:
                # A lease that is too expensive is refused before the upload.
                node.repeat(lambda: self._quote(model, span_ms, due_ms, budget))
            is_large = model.size > _UNPAID_UPLOAD_BYTES_MAX
            if is_large:
                node.offer(model)
            else:
                node.upload(model)
            if not budget.paid:
                self._register(model, span_ms, due_ms, budget)
            if is_large:
                node.upload(model, lease=model.root)
            until = node.clock.now() + timeout if until is None else until
            lease = self._wait(model, budget, until)
        return lease

    def _check_loadable(self, model: ModelFile, lease: Lease) -> None:
        """Saves the upload of a model that could not become ready, unless any node disagrees."""
        size, most = model.reference.file_bytes, lease.loadable_bytes_max
        for turn in range(1, len(self._node.transports()) if size > most else 0):
            with suppress(PalisadeError):
                most = max(most, self._read(model, turn).loadable_bytes_max)
        if size > most:
            detail = f"the model has {size} bytes, but too few validators can load more than {most}"
            hint = "Use fewer bits: palisade model import SOURCE --precision int4."
            raise PalisadeError("model.too_large_for_hosts", detail, hint)

    def _wait(self, model: ModelFile, budget: RentBudget, until: float) -> Lease:
        """Asks all nodes in turn, until the model is ready or no holder is added for a while."""
        node, lease = self._node, self.lease(model)
        held, since, turn = lease.held_power, node.clock.now(), 0
        stall = _STALL_SECONDS + (model.size >> 20)
        with Progress() as progress:
            while lease.state != "ready" and node.clock.now() < min(until, since + stall):
                progress.show(f"rent {Amount(budget.paid)}; {_share(lease)} has the model")
                node.clock.pause(node.poll_seconds)
                turn += 1
                with suppress(PalisadeError):
                    lease = self._read(model, turn)
                if lease.held_power > held:
                    held, since = lease.held_power, node.clock.now()
        return lease

    def _register(self, model: ModelFile, span_ms: int, due_ms: int, budget: RentBudget) -> None:
        """Pays for `span_ms` from now, if less than `due_ms` of the lease is left."""
        node = self._node
        with registering(node.wallet.address):
            for others in reversed(range(len(node.transports()))):
                quote = node.repeat(lambda: self._quote(model, span_ms, due_ms, budget))
                if quote is None:
                    return
                body = register_model(model.reference, quote.until_ms, quote.max_rent)
                try:
                    pay(node, body)
                except PalisadeError as error:
                    # The node may have understated how full the registry is. Both transactions
                    # lease the same time, so only one of them can pay for it.
                    if error.code == "model.rent_too_high" and others:
                        continue
                    if error.sent is not None:
                        budget.paid_max += quote.max_rent
                    raise _without_job(error) from None
                budget.paid += quote.rent + fee_min(body)
                budget.paid_max += quote.max_rent
                return

    def _quote(
        self, model: ModelFile, span_ms: int, due_ms: int, budget: RentBudget
    ) -> _Quote | None:
        """Returns the registration that is due, if any. Refuses one that cannot be paid."""
        node = self._node
        now_ms, lease = block_time_ms(node), self._read(model)
        if lease.left_ms(now_ms) >= due_ms:
            return None
        quote = _priced(node.params, lease, model.size, now_ms, span_ms, budget)
        needed = quote.rent + fee_min(register_model(model.reference, 0, 0)) + budget.reserve
        balance = number(node.account(node.wallet.address), "balance")
        check_balance(node, balance, needed, "with the rent this needs")
        return quote

    def _read(self, model: ModelFile, turn: int = 0) -> Lease:
        transports = self._node.transports()
        answer = transports[turn % len(transports)].get(f"/v1/models/{model.root}/lease")
        state = answer.get("state")
        if state not in ("unregistered", "pending", "ready"):
            raise UnprovenError("api.bad_request", "the node's answer has no state of a lease")
        return Lease(
            root=model.root,
            state=str(state),
            until_ms=None if answer.get("until_ms") is None else number(answer, "until_ms"),
            holders=tuple(
                Validator(printable(each.get("validator")), printable(each.get("moniker")))
                for each in objects(answer, "holders")
            ),
            held_power=number(answer, "held_power"),
            total_power=number(answer, "total_power"),
            registry_bytes=number(answer, "registry_bytes"),
            loadable_bytes_max=number(answer, "loadable_bytes_max"),
        )


def _priced(
    params: dict[str, int], lease: Lease, size: int, now_ms: int, span_ms: int, budget: RentBudget
) -> _Quote:
    own = 0 if lease.until_ms is None else leased_bytes(size)
    others = max(0, lease.registry_bytes - own)
    due = rent(params, others, size, span_ms - lease.left_ms(now_ms))
    whole, empty = rent(params, others, size, span_ms), rent(params, 0, size, span_ms)
    if due is None or whole is None or empty is None:
        detail = f"{others} of the registry's {params['registry_bytes_max']} bytes are leased"
        hint = "Try again when leases have expired, or quantise the model."
        raise claim("model.registry_full", f"{detail}, so the model does not fit", hint)
    allowed = (_RENT_FACTOR_MAX * empty if budget.limit is None else budget.limit) - budget.paid_max
    if due > allowed:
        detail = f"the model's rent is {Amount(due)}, but at most {Amount(allowed)} may be spent"
        raise claim("model.rent_too_high", detail, _PAY_MORE)
    # The price rises if others register first.
    return _Quote(now_ms + span_ms, due, min(2 * whole, allowed))


def _without_job(error: PalisadeError) -> PalisadeError:
    """Drops the transaction from the error of a registration: there is nothing to resume."""
    kind = type(error) if isinstance(error, UnavailableError | UnprovenError) else PalisadeError
    hint = "No job was sent. It is safe to repeat the call, because rent is never paid twice."
    if error.code == "model.rent_too_high":
        hint = _PAY_MORE
    return kind(error.code, f"registering the model: {error.detail}", hint)


def _share(lease: Lease) -> str:
    return f"{100 * lease.held_power // max(1, lease.total_power)} % of the voting power"


def _not_ready(model: ModelFile, lease: Lease, budget: RentBudget) -> UnavailableError:
    detail = (
        f"{_share(lease)} has model {model.root[:12]}, and more than half is needed; "
        f"{Amount(budget.paid)} of rent was paid"
    )
    hint = "Repeat the call, or wait with palisade model push. The rent is not paid again."
    return UnavailableError("model.not_ready", detail, hint)
