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
from palisade.errors import MapError, PalisadeError
from palisade.jobs import Job, Jobs, Order, Terms
from palisade.models import Inputs, Model, arrays_for
from palisade.requests import is_text
from palisade.results import Result
from palisade.tensors import Array

Entry = Result | Job | PalisadeError | None
# The network's queue is full, or the gateway's.
_BUSY = ("job.queue_full", "rate_limit_exceeded")
_BUSY_PAUSE_SECONDS = 1
_AWAITED = "the results of map"
_APART = "Leave out per_job, so that each input is a job of its own."


@dataclass
class Group:
    """The inputs that share one job."""

    order: Order
    rows: Sequence[int]
    """The length of each input's first axis; empty if there is only one input."""
    entries: Sequence[Entry]
    """What is known so far about each input."""

    @classmethod
    def all_of(
        cls, model: Model, inputs: Iterable[Inputs], per_job: int, terms: Terms, deadline: Deadline
    ) -> Iterator[Group]:
        """Copies each input at once, because the caller may reuse its buffer for the next."""
        arrays = []
        for at, each in enumerate(inputs):
            deadline.check("the inputs")
            if per_job == 1:
                yield cls(terms.order(model, each, f"inputs[{at}]"), (), [None])
            elif is_text(model, each):
                raise PalisadeError("usage", "per_job joins arrays, not texts", _APART)
            else:
                arrays.append(arrays_for(model, each, f"inputs[{at}]"))
        for at in range(0, len(arrays), per_job):
            yield cls.of(model, arrays[at : at + per_job], terms)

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

    def fill(self, entry: Entry) -> None:
        self.entries = [entry] * len(self.entries)

    def split(self, result: Result) -> list[Result]:
        """Returns a result for each input. They share proof and cost; the first has the rent."""
        if not self.rows:
            return [result]
        for name, array in result.outputs.items():
            if array.shape[:1] != (sum(self.rows),):
                detail = f"output {name} has shape {list(array.shape)}, not {sum(self.rows)} rows"
                error = PalisadeError("model.refused", detail, _APART)
                error.job = result.proof.job
                raise error
        share, remainder = divmod(result.cost, len(self.rows))
        results, start = [], 0
        for at, rows in enumerate(self.rows):
            outputs = {name: array[start : start + rows] for name, array in result.outputs.items()}
            cost, rent = Amount(share + (at < remainder)), Amount(0 if at else result.rent)
            results.append(replace(result, outputs=outputs, cost=cost, rent=rent))
            start += rows
        return results


class Batch:
    """The state of a `map`. Only the caller's thread starts jobs, so an interrupt stops that."""

    def __init__(self, jobs: Jobs, groups: Sequence[Group], deadline: Deadline) -> None:
        self._jobs, self._groups, self._deadline = jobs, groups, deadline
        self._requests = [(group.order, group.rows) for group in groups]
        self._waiting: deque[Group] = deque()
        finished = jobs.take_map(self._requests)
        for at, group in enumerate(groups):
            if at in finished:
                group.entries = finished[at]
            else:
                self._waiting.append(group)
        self._running: dict[Future[Result], tuple[Group, Job]] = {}
        self._paused_until = 0.0
        self._failure: PalisadeError | None = None

    def run(self, parallel: int) -> list[Result]:
        try:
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
        if self._failure:
            raise MapError(self._failure, self._entries()) from self._failure
        return [entry for entry in self._entries() if isinstance(entry, Result)]

    def _keep_for_retry(self) -> None:
        finished = {}
        for at, group in enumerate(self._groups):
            if isinstance(job := group.entries[0], Job):
                self._jobs.put_back(job)
            elif results := [entry for entry in group.entries if isinstance(entry, Result)]:
                finished[at] = results
        if 0 < len(finished) < len(self._groups):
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
        group.fill(job)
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
                group.entries = group.split(job._collect(ending, self._deadline))
            except PalisadeError as error:
                self._fail(group, job, error)

    def _fail(self, group: Group, job: Job, error: PalisadeError) -> None:
        group.fill(error)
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
