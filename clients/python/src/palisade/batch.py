"""Runs many jobs at a time, for `Client.map`."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from dataclasses import dataclass, replace

import numpy as np

from palisade.amount import Amount
from palisade.deadline import Deadline
from palisade.errors import JobError, MapError, PalisadeError
from palisade.jobs import Job, JobPart, Jobs, Order, Terms
from palisade.models import Inputs, Model, arrays_for
from palisade.requests import is_worded
from palisade.results import Outcome, Result
from palisade.tensors import Array

Entry = Result | Job | PalisadeError | None
# The network's queue is full, or the gateway's.
_BUSY = ("job.queue_full", "rate_limit_exceeded")
_BUSY_PAUSE_SECONDS = 1
_AWAITED = "the results of map"
_APART = "Leave out per_job, so that each input is a job of its own."
# How many requests share a job by default. Beyond that, a job's own cost no longer matters.
_PER_JOB = {"table": 1_024, "embedding": 16, "classification": 16, "token-classification": 16}
# A gateway takes 262,144 values at once, and a value has at least four bytes with its name.
_LIST_BYTES_MAX = 512 << 10


@dataclass
class Group:
    """The inputs that share one job."""

    order: Order
    rows: Sequence[int]
    """The length of each input's first axis; empty if there is only one input."""
    entries: Sequence[Entry]
    """What is known so far about each input."""
    job: Job | None = None
    """While it is not known how that ends."""

    @classmethod
    def all_of(
        cls,
        model: Model,
        inputs: Iterable[tuple[Inputs, str | None]],
        per_job: int | None,
        terms: Terms,
        deadline: Deadline,
    ) -> Iterator[Group]:
        """Copies each input at once, because the caller may reuse its buffer for the next."""
        arrays: list[dict[str, Array]] = []
        requests: dict[int, tuple[str, str | None]] = {}
        per_list = per_job or _PER_JOB.get(model.task, 1)
        for at, (each, reference) in enumerate(inputs):
            deadline.check("the inputs")
            label = f"inputs[{at}]"
            if per_list > 1 and not arrays and is_worded(model, each):
                requests[at] = (terms.request(model, each, label, reference), reference)
            elif per_job in (None, 1):
                yield from cls._lists(model, requests, per_list, terms)
                requests = {}
                yield cls(terms.order(model, each, label, reference), (), [None])
            elif reference is not None:
                detail = "arrays that per_job joins have one proof, and so one reference"
                raise PalisadeError("usage", detail, _APART)
            elif requests:
                raise PalisadeError("usage", "per_job cannot join arrays with texts", _APART)
            else:
                arrays.append(arrays_for(model, each, label))
        yield from cls._lists(model, requests, per_list, terms)
        for start in range(0, len(arrays), per_list):
            yield cls.of(model, arrays[start : start + per_list], terms)

    @classmethod
    def _lists(
        cls, model: Model, requests: dict[int, tuple[str, str | None]], per_job: int, terms: Terms
    ) -> Iterator[Group]:
        """Divides consecutive requests, given by position and with references, among jobs."""
        shared: list[str] = []
        references: list[str | None] = []
        size = 0
        for at, (request, reference) in requests.items():
            shared.append(request)
            references.append(reference)
            size += len(request.encode())
            if len(shared) == per_job or size > _LIST_BYTES_MAX or at + 1 not in requests:
                order = terms.order_of_list(model, shared, references, at + 1 - len(shared))
                yield cls(order, (), [None] * len(shared))
                shared = []
                references = []
                size = 0

    @classmethod
    def of(cls, model: Model, inputs: Sequence[dict[str, Array]], terms: Terms) -> Group:
        """Joins inputs along their first axis."""
        if len(inputs) == 1:
            return cls(terms.order(model, inputs[0]), (), [None])
        columns = {name: [arrays[name] for arrays in inputs] for name in inputs[0]}
        try:
            joined = arrays_for(model, {name: np.concatenate(it) for name, it in columns.items()})
            (rows,) = {tuple(map(len, column)) for column in columns.values()}
        except (ValueError, PalisadeError):
            detail = f"these inputs cannot be joined along their first axis for {model}"
            raise PalisadeError("input.refused", detail, _APART) from None
        return cls(terms.order(model, joined), rows, [None] * len(inputs))

    def begin(self, job: Job) -> None:
        self.job = job
        count = len(self.entries)
        self.entries = [JobPart(job, at) if self.order.is_list else job for at in range(count)]

    def fail(self, error: PalisadeError) -> None:
        self.job = None
        self.entries = [error] * len(self.entries)

    def end(self, outcomes: list[Outcome]) -> None:
        first = outcomes[0]
        self.entries = self._split(first) if self.rows and isinstance(first, Result) else outcomes
        self.job = None

    def _split(self, result: Result) -> list[Result]:
        """Returns a result for each input. They share proof and cost.

        The first has the model's fee and deposit.
        """
        for name, array in result.outputs.items():
            if array.shape[:1] != (sum(self.rows),):
                detail = f"output {name} has shape {list(array.shape)}, not {sum(self.rows)} rows"
                error = PalisadeError("model.refused", detail, _APART)
                error.job = result.proof.job
                raise error
        share, remainder = divmod(result.cost, len(self.rows))
        results = []
        start = 0
        for at, rows in enumerate(self.rows):
            outputs = {name: array[start : start + rows] for name, array in result.outputs.items()}
            part = replace(result, outputs=outputs, cost=Amount(share + (at < remainder)))
            if at:
                part = replace(part, model_fee=Amount(0), model_deposit=Amount(0))
            results.append(part)
            start += rows
        return results


class Batch:
    """The state of a `map`. Only the caller's thread starts jobs, so an interrupt stops that."""

    def __init__(self, jobs: Jobs, groups: Sequence[Group], deadline: Deadline) -> None:
        self._jobs = jobs
        self._groups = groups
        self._deadline = deadline
        self._requests = [(group.order, group.rows) for group in groups]
        self._waiting: deque[Group] = deque()
        finished = jobs.take_map(self._requests)
        for at, group in enumerate(groups):
            if at in finished:
                group.entries = finished[at]
            else:
                self._waiting.append(group)
        self._running: dict[Future[list[Outcome]], tuple[Group, Job]] = {}
        self._paused_until = 0.0
        self._failure: PalisadeError | None = None

    def run(self, parallel: int) -> list[Result]:
        try:
            # Sending the first job checks it too.
            for group in list(self._waiting)[1:]:
                self._jobs.check(group.order, self._deadline)
            self._start_first()
            while self._running or self._may_start():
                self._deadline.check(_AWAITED)
                while self._may_start() and len(self._running) < parallel and not self._is_paused():
                    self._start(*self._take())
                self._collect()
        except PalisadeError as error:
            self._failure = self._failure or error
        except KeyboardInterrupt as interrupt:
            interrupt.args = ("Jobs may still run: the attribute results has each input's state.",)
            vars(interrupt)["results"] = self._entries()
            raise
        finally:
            self._keep_for_retry()
        entries = self._entries()
        errors = (entry for entry in entries if isinstance(entry, PalisadeError))
        if failure := self._failure or next(errors, None):
            raise MapError(failure, entries) from failure
        return [entry for entry in entries if isinstance(entry, Result)]

    def _keep_for_retry(self) -> None:
        finished = {}
        for at, group in enumerate(self._groups):
            if group.job:
                self._jobs.put_back(group.job)
            elif any(isinstance(entry, Result) for entry in group.entries):
                finished[at] = [it for it in group.entries if isinstance(it, Result | JobError)]
        if finished and not all(isinstance(entry, Result) for entry in self._entries()):
            self._jobs.put_back_map(self._requests, finished)

    def _start_first(self) -> None:
        """Sends one job alone. It registers the model, and may show how much fuel the rest need."""
        while self._may_start():
            self._deadline.check(_AWAITED)
            if self._is_paused():
                self._collect()
                continue
            group, job = self._take()
            try:
                job._submit(self._deadline)
            except PalisadeError as error:
                self._deadline.check(_AWAITED)
                self._fail(group, job, error)
                continue
            self._start(group, job)
            while self._running and job._submitted.get("is_fuel_guessed"):
                self._collect()
            return

    def _take(self) -> tuple[Group, Job]:
        group = self._waiting.popleft()
        job = self._jobs.take(group.order)
        group.begin(job)
        return group, job

    def _start(self, group: Group, job: Job) -> None:
        self._running[job._start()] = group, job

    def _collect(self) -> None:
        """Waits for a moment, and records the jobs that have ended."""
        seconds = self._deadline.check(_AWAITED)
        if not self._running:
            time.sleep(seconds)
        for ending in wait(self._running, seconds, FIRST_COMPLETED).done:
            group, job = self._running.pop(ending)
            try:
                group.end(job._collect(ending, self._deadline))
            except PalisadeError as error:
                self._fail(group, job, error)

    def _fail(self, group: Group, job: Job, error: PalisadeError) -> None:
        group.fail(error)
        self._jobs.put_back(job)
        if error.code in _BUSY:
            self._waiting.appendleft(group)
            self._paused_until = time.monotonic() + _BUSY_PAUSE_SECONDS
        else:
            self._failure = self._failure or error

    def _may_start(self) -> bool:
        return bool(self._waiting) and self._failure is None

    def _is_paused(self) -> bool:
        return time.monotonic() < self._paused_until

    def _entries(self) -> list[Entry]:
        return [entry for group in self._groups for entry in group.entries]
