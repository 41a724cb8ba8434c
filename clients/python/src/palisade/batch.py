"""Runs many jobs at a time, for `Client.map`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor

from palisade.errors import MapError, PalisadeError, QueueFullError, resume_hint
from palisade.jobs import TIMEOUT_SECONDS, Job, Result, announced, pause
from palisade.models import InputFile
from palisade.node import Node, number
from palisade.progress import Progress
from palisade.rows import Group
from palisade.staking import Stake

# Threads that fetch results while further jobs are submitted.
_FETCHERS = 3
# Between two attempts to get a job into a full queue.
_QUEUE_SECONDS = 1
# Jobs at a time that keep a validator's host busy while others wait for blocks.
_JOBS_PER_HOST = 8
# The number of hosts is a node's word, so its effect is bounded.
_PARALLEL_MIN, _PARALLEL_MAX = 16, 256


def default_parallel(node: Node, jobs: int) -> int:
    """Returns how many of these jobs to run at a time: more when validators have more workers."""
    if jobs <= _PARALLEL_MIN:
        return _PARALLEL_MIN
    hosts = max((number(row, "counted_hosts") for row in Stake(node).validators()), default=1)
    return min(max(_JOBS_PER_HOST * hosts, _PARALLEL_MIN), _PARALLEL_MAX)


class Batch:
    """The state of a `map`: for each input nothing yet, its job, its result or its error."""

    def __init__(
        self,
        node: Node,
        submit: Callable[[InputFile], Job],
        groups: Sequence[Group],
        parallel: int,
        timeout: float | None,
    ) -> None:
        self._node, self._submit, self._groups = node, submit, groups
        self._parallel, self._timeout = parallel, timeout
        self._full_since: float | None = None
        """Since when the queue refuses the next job, by the client's clock."""
        self._next_send = node.clock.now()
        self._waiting = list(range(len(groups)))[::-1]
        self._running: dict[int, Job] = {}
        self._ended: dict[int, Sequence[Result | PalisadeError]] = {}

    def run(self) -> list[Result]:
        """Submits jobs and fetches their results, until all have ended."""
        fetchers = ThreadPoolExecutor(_FETCHERS, "palisade-fetch")
        try:
            with Progress() as progress:
                self._send()
                while self._running or self._waiting:
                    done = f"{len(self._ended)} of {len(self._groups)} jobs done"
                    full = "" if self._full_since is None else ", the queue is full"
                    progress.show(f"{done}, {len(self._running)} running{full}")
                    if self._running:
                        pause(self._node, self._running.values())
                    else:
                        self._node.clock.pause(_QUEUE_SECONDS)
                    due = [(at, job) for at, job in self._running.items() if job.is_due()]
                    fetches = [fetchers.submit(announced, job) for _, job in due]
                    for (at, job), fetch in zip(due, fetches, strict=True):
                        self._poll(at, job, fetch)
                        self._send()
                    self._send()
        except KeyboardInterrupt as error:
            self._describe(error)
            raise
        finally:
            fetchers.shutdown(wait=False, cancel_futures=True)
        found = self._by_input()
        results = [result for result in found if isinstance(result, Result)]
        if len(results) < len(found):
            raise MapError([None if isinstance(each, Job) else each for each in found])
        return results

    def _by_input(self) -> list[Result | Job | PalisadeError | None]:
        found: list[Result | Job | PalisadeError | None] = []
        for at, group in enumerate(self._groups):
            found += self._ended.get(at) or [self._running.get(at)] * group.inputs
        return found

    def _describe(self, error: KeyboardInterrupt) -> None:
        """Adds to an interrupt how to resume the jobs that run, and what there is so far."""
        hints = [resume_hint(job.sent, job.id) for job in self._running.values()]
        summary = (
            f"{len(self._ended)} jobs have ended, {len(self._running)} run, {len(self._waiting)} "
            "were not sent; the attribute results has an entry for each input."
        )
        lines = dict.fromkeys(line for line in (str(error), *hints, summary) if line)
        error.args = ("\n".join(lines),)
        vars(error)["results"] = self._by_input()

    def _has_capacity(self) -> bool:
        # While a pilot job runs, nothing is sent after it, so it is the last one.
        last = next(reversed(self._running.values()), None)
        return len(self._running) < self._parallel and not (last and last.is_pilot)

    def _send(self) -> None:
        clock = self._node.clock
        while self._waiting and self._has_capacity() and clock.now() >= self._next_send:
            at = self._waiting.pop()
            try:
                self._running[at] = self._submit(self._groups[at].file).within(self._timeout)
                self._full_since = None
            except QueueFullError as error:
                self._full_since = clock.now() if self._full_since is None else self._full_since
                self._next_send = clock.now() + _QUEUE_SECONDS
                self._waiting.append(at)
                patience = TIMEOUT_SECONDS if self._timeout is None else self._timeout
                if clock.now() >= self._full_since + patience:
                    self._fail(at, error)
            except PalisadeError as error:
                self._fail(at, error)

    def _poll(self, at: int, job: Job, fetch: Future[Result | None]) -> None:
        try:
            if result := fetch.result() or job.poll():
                self._ended[at] = self._groups[at].split(result)
                del self._running[at]
        except PalisadeError as error:
            self._fail(at, error)

    def _fail(self, at: int, error: PalisadeError) -> None:
        """After an error, no more jobs are submitted."""
        self._ended[at] = [error] * self._groups[at].inputs
        self._running.pop(at, None)
        self._waiting.clear()
