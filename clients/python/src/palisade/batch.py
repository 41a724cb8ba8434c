"""Runs many jobs at a time, for `Client.map`."""

from __future__ import annotations

import heapq
import time
from collections import deque
from collections.abc import Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import contextmanager
from operator import itemgetter

from palisade.deadline import Deadline
from palisade.errors import BadRowError, JobError, MapError, PalisadeError
from palisade.groups import Entry, Group
from palisade.jobs import Job, Jobs
from palisade.notices import Notices
from palisade.results import Outcome, Result

# The network's queue is full, or the gateway's.
_BUSY = ("job.queue_full", "rate_limit_exceeded")
_BUSY_PAUSE_SECONDS = 1
_AWAITED = "the results of map"
_ENDED = (Result, PalisadeError)


class Batch:
    """The state of a `map`. Only the caller's thread starts jobs, so an interrupt stops that.

    `skipped` has the bad rows, in order. It is `None` unless the caller has asked to skip them.
    """

    def __init__(
        self, jobs: Jobs, parallel: int, skipped: deque[BadRowError] | None, deadline: Deadline
    ) -> None:
        self._jobs = jobs
        self._parallel = parallel
        self._skips = skipped is not None
        self._skipped = deque() if skipped is None else skipped
        self._deadline = deadline
        self._groups: deque[Group] = deque()
        self._handed_out = 0
        """How many entries of the first group the caller has already."""
        self._waiting: deque[Group] = deque()
        self._running: dict[Future[list[Outcome]], tuple[Group, Job]] = {}
        self._paused_until = 0.0
        self._failure: PalisadeError | None = None

    def run(self, groups: Iterable[Group]) -> list[Result | PalisadeError]:
        self._groups.extend(groups)
        finished = self._jobs.take_map(self._requests())
        for at, group in enumerate(self._groups):
            if at in finished:
                group.entries = finished[at]
            else:
                self._waiting.append(group)
        with self._attempt():
            self._start_first()
            while self._running or self._may_start():
                self._step()
        self._raise_failure()
        results = [it for it in self._entries() if isinstance(it, _ENDED)]
        notices = Notices()
        for at, result in enumerate(results):
            notices.show(result, at)
        return results

    @contextmanager
    def _attempt(self) -> Iterator[None]:
        """However the block ends, a repeated call finds what has been paid for."""
        try:
            yield
        except PalisadeError as error:
            self._failure = self._failure or error
        except KeyboardInterrupt as interrupt:
            interrupt.args = ("Jobs may still run: the attribute results has each input's state.",)
            vars(interrupt)["results"] = self._entries()
            raise
        finally:
            self._keep_for_retry()

    def _raise_failure(self) -> None:
        if failure := self._failure or self._first_error():
            raise MapError(failure, self._entries()) from failure

    def _first_error(self) -> PalisadeError | None:
        errors = (entry for entry in self._entries() if isinstance(entry, PalisadeError))
        return next((error for error in errors if not self._is_skipped(error)), None)

    def _is_skipped(self, error: PalisadeError) -> bool:
        """Only validators can tell that some inputs are bad, such as a text that is too long."""
        return self._skips and (isinstance(error, BadRowError) or error.code == "request.failed")

    def _requests(self) -> object:
        return [(group.order, group.rows) for group in self._groups]

    def _keep_for_retry(self) -> None:
        finished = {}
        for at, group in enumerate(self._groups):
            if group.job and not group.is_answered:
                self._jobs.put_back(group.job)
            elif any(isinstance(entry, Result) for entry in group.entries):
                finished[at] = [it for it in group.entries if isinstance(it, Result | JobError)]
        is_open = not all(isinstance(entry, _ENDED) for entry in self._entries())
        if finished and (is_open or self._first_error()):
            self._jobs.put_back_map(self._requests(), finished)

    def _step(self) -> None:
        self._deadline.check(_AWAITED)
        self._start_more()
        self._collect()

    def _start_more(self) -> None:
        while self._may_start() and len(self._running) < self._parallel and not self._is_paused():
            self._start(*self._take())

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
        elif not self._is_skipped(error):
            self._failure = self._failure or error

    def _may_start(self) -> bool:
        return bool(self._waiting) and self._failure is None

    def _is_paused(self) -> bool:
        return time.monotonic() < self._paused_until

    def _entries(self) -> list[Entry]:
        """Returns the state of each input that the caller has not got yet, in order."""
        if not self._skipped:
            return [entry for it in self._groups for entry in it.shown_entries()][
                self._handed_out :
            ]
        grouped = [
            pair
            for it in self._groups
            for pair in zip(it.positions, it.shown_entries(), strict=True)
        ]
        skipped = [(error.position, error) for error in self._skipped]
        merged = heapq.merge(grouped[self._handed_out :], skipped, key=itemgetter(0))
        return [entry for _, entry in merged]
