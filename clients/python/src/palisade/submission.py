"""Submission of jobs: fuel limit, price, lease and transaction, in this order."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache

from palisade.amount import Amount
from palisade.arguments import whole
from palisade.chain_state import refresh_params
from palisade.errors import PalisadeError, QueueFullError
from palisade.fuel import Bounds, FuelHistory, Shapes, card_limit
from palisade.jobs import Job, peek
from palisade.models import InputFile, Model
from palisade.node import U64_MAX, JobTransaction, Node
from palisade.notices import Notices
from palisade.payments import JobOrder, send_next
from palisade.pricing import PriorityFee, priced, suggested_priority_fee
from palisade.progress import Progress
from palisade.proof import Statement
from palisade.protocol.keys import address_of
from palisade.protocol.prices import FUEL_STEP, round_down, round_up
from palisade.protocol.tensors import OUTPUT_STEP_BYTES
from palisade.protocol.transactions import JobSpec, input_proof, job_fee
from palisade.registry import LEASE_REFUSALS, Registry, RentBudget
from palisade.retry import Backoff

# How long a job may wait for its start: half an hour, within the chain's limit of 10,000 blocks.
_EXPIRY_MS = 1_800_000
_EXPIRY_BLOCKS_MAX = 9_000
# How long others wait for a pilot job, and for how many of one model. Jobs that fail tell nothing
# about fuel, and would otherwise run one at a time for ever.
_PILOT_SECONDS = 60
_PILOTS_MAX = 32
_MODELS_MAX = 256


@dataclass(frozen=True)
class Options:
    """The arguments that `run`, `submit` and `map` share."""

    outputs: Sequence[str]
    fuel_limit: int | None
    max_price: int | None
    priority_fee: PriorityFee
    timeout: float
    waits_for_queue: bool = False
    """Whether the caller goes on polling the job while the queue is full."""

    def checked(self, fuel_max: int) -> Options:
        """Returns them with whole numbers and a rounded fuel limit; raises `PalisadeError`."""
        fuel, price, fee = self.fuel_limit, self.max_price, self.priority_fee
        if fuel is not None:
            fuel = round_up(whole("fuel_limit", fuel, 1, fuel_max), FUEL_STEP)
        if price is not None:
            price = whole("max_price", price, 0, U64_MAX)
        if fee != "auto":
            fee = whole("priority_fee", fee, 0, U64_MAX)
        return replace(self, fuel_limit=fuel, max_price=price, priority_fee=fee)


@dataclass(frozen=True)
class _Pilot:
    """A job whose limit was a guess. Others wait for its fuel instead of guessing too.

    This is not the `Job` itself, which would keep the model's file in memory.
    """

    job: str
    shapes: Shapes
    sent_at: float
    decided: threading.Event


@dataclass
class _Usage:
    """What is known about the jobs with one model and one choice of outputs."""

    history: FuelHistory = field(default_factory=FuelHistory)
    lock: threading.Lock = field(default_factory=threading.Lock)
    pilot: _Pilot | None = None
    pilots: int = 0


class Submitter:
    """Submits the jobs of one client, from any thread."""

    def __init__(self, node: Node, registry: Registry) -> None:
        self._node, self._registry = node, registry
        self._lock = threading.Lock()
        self._usage: Callable[..., _Usage] = lru_cache(_MODELS_MAX)(lambda *_: _Usage())

    def submit(self, model: Model, file: InputFile, options: Options) -> Job:
        """Checks all that can be checked before anything is paid, and sends the job."""
        node = self._node
        if time.monotonic() >= node.known.terms_until:
            refresh_params(node)
        bounds = Bounds.of(node.params, len(file.data))
        options = options.checked(bounds.most)
        model.check_size(node.params["model_bytes_max"])
        model.check_outputs(options.outputs, node.params["output_bytes_max"])
        whole("bytes of inputs", len(file.data), 1, node.params["input_bytes_max"])
        with self._lock:
            usage = self._usage(model.file.root, tuple(options.outputs))
        submission = Submission(node, self._registry, usage.history, model, file, options)
        if options.fuel_limit is not None:
            return submission.start(options.fuel_limit)
        limit = card_limit(model.file.card, file.shapes)
        if limit is not None and limit > usage.history.exhausted(file.shapes):
            return submission.start(min(limit, bounds.most))
        if usage.history.estimate(file.shapes, bounds).is_guess:
            with usage.lock:
                self._wait_for_pilot(usage, options.timeout)
                estimate = usage.history.estimate(file.shapes, bounds)
                if estimate.is_guess and usage.pilot is None and usage.pilots < _PILOTS_MAX:
                    job = submission.start(estimate.limit)
                    usage.pilot = _Pilot(job.id, file.shapes, node.clock.now(), submission.decided)
                    usage.pilots += 1
                    job.is_pilot = True
                    return job
        return submission.start(usage.history.estimate(file.shapes, bounds).limit)

    def _wait_for_pilot(self, usage: _Usage, timeout: float) -> None:
        """Leaves `usage.pilot` as it is if that job is not decided in time."""
        clock, pilot = self._node.clock, usage.pilot
        if pilot is None:
            return
        until = min(pilot.sent_at + _PILOT_SECONDS, clock.now() + timeout)
        with Progress() as progress:
            while not pilot.decided.is_set():
                if statement := peek(self._node, pilot.job):
                    _learn(usage.history, pilot.shapes, statement)
                if statement or clock.now() >= pilot.sent_at + _EXPIRY_MS / 1_000:
                    break
                if clock.now() >= until:
                    return
                progress.show(f"waiting for job {pilot.job[:12]}, to learn the model's fuel")
                clock.pause(self._node.poll_seconds)
        usage.pilot = None


def _learn(history: FuelHistory, shapes: Shapes, statement: Statement) -> None:
    is_ok, run = statement.outcome == "ok", statement.run
    history.record(shapes, statement.outcome, run.fuel if run and is_ok else statement.limits.fuel)


class Submission:
    """One input on its way to a result. That takes several jobs if the first runs out of fuel."""

    def __init__(
        self,
        node: Node,
        registry: Registry,
        history: FuelHistory,
        model: Model,
        file: InputFile,
        options: Options,
    ) -> None:
        self._node, self._registry, self._history = node, registry, history
        self._model, self._file, self.options = model.file, file, options
        self._rent = RentBudget(None)
        self._exhausted: dict[bytes, int] = {}
        """The cost of each job that ran out of fuel, by id."""
        self.decided = threading.Event()
        """Set once the history has learned from one of its jobs."""

    @property
    def rent(self) -> Amount:
        return Amount(self._rent.paid)

    def cost_before(self, job: bytes) -> int:
        """Returns what the attempts before this job have cost."""
        fee = job_fee(tuple(self.options.outputs))
        return sum(cost + fee for each, cost in self._exhausted.copy().items() if each != job)

    def record(self, statement: Statement) -> None:
        """Learns from the verified statement of one of its jobs."""
        if statement.outcome == "fuel_exhausted":
            self._exhausted[statement.job] = statement.cost_max
        _learn(self._history, self._file.shapes, statement)
        self.decided.set()

    def raised_limit(self, statement: Statement) -> int | None:
        """Returns the fuel limit with which to try again, if that is due after this job."""
        if statement.outcome != "fuel_exhausted" or self.options.fuel_limit is not None:
            return None
        return Bounds.of(self._node.params, len(self._file.data)).raised(statement.limits.fuel)

    def start(self, fuel_limit: int) -> Job:
        sent, notices = self.send(fuel_limit)
        return Job(self._node, sent.job, sent, self, notices)

    def send(self, fuel_limit: int) -> tuple[JobTransaction, Notices | None]:
        """Sends a job, and returns it with the stream that will announce its end."""
        node = self._node
        backoff = Backoff(node.clock, self.options.timeout)
        while True:
            order = self._prepare(fuel_limit)
            # The stream must be open before the job can be decided.
            notices = node.notices()
            try:
                sent = send_next(node, order)
            except PalisadeError as error:
                node.known.terms_until = 0
                if error.is_refusal and error.code == QueueFullError.CODE:
                    raise self.queue_full(order.terms, error) from None
                if error.code in LEASE_REFUSALS:
                    self._registry.forget(self._model)
                # After a refusal, `send_next` recognises the job and does not pay for it twice.
                if not (error.is_refusal and error.code in LEASE_REFUSALS and backoff.wait()):
                    raise
            else:
                assert isinstance(sent, JobTransaction)  # noqa: S101
                return sent, notices

    def queue_full(self, terms: JobSpec, cause: PalisadeError) -> QueueFullError:
        """Returns the error for a job that no block took, with the fee that would help."""
        try:
            fee = Amount(suggested_priority_fee(self._node, terms))
        except PalisadeError:
            fee = None
        return QueueFullError(cause, fee)

    def _prepare(self, fuel_limit: int) -> JobOrder:
        """Prices the job, then makes its model ready and uploads its input."""
        node, options, rent, params = self._node, self.options, self._rent, self._node.params
        unpriced = JobSpec(
            model=self._model.reference,
            input=self._file.reference,
            input_proof=input_proof(address_of(node.wallet.key.public), self._file.data),
            outputs=tuple(options.outputs),
            output_bytes=round_down(params["output_bytes_max"], OUTPUT_STEP_BYTES),
            memory_bytes=params["job_mem_bytes_max"],
            fuel_limit=fuel_limit,
            max_price=0,
            priority_fee=0,
            expiry=0,
        )
        spent = sum(self._exhausted.copy().values())

        def price(fee: PriorityFee) -> JobSpec:
            left = None if options.max_price is None else options.max_price - spent - rent.paid_max
            return node.repeat(lambda: priced(node, unpriced, fee, left))

        # An automatic fee takes what the rent has left, and follows the queue after the wait.
        least = price(0 if options.priority_fee == "auto" else options.priority_fee).max_price
        rent.limit = None if options.max_price is None else options.max_price - spent - least
        rent.reserve = least + job_fee(unpriced.outputs)
        self._registry.prepare(self._model, rent, options.timeout)
        node.provide(self._file)
        terms = price(options.priority_fee)
        node.known.balance -= terms.max_price + job_fee(terms.outputs)
        blocks = min(_EXPIRY_MS // params["block_interval_ms"], _EXPIRY_BLOCKS_MAX)
        return JobOrder(terms, blocks, self._model, self._file, options.fuel_limit)
