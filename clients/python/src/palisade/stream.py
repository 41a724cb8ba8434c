"""Hands out the results of many jobs as they come, for `Client.imap`."""

from __future__ import annotations

from collections.abc import Generator, Iterator

from palisade.batch import Batch
from palisade.errors import PalisadeError
from palisade.groups import Entry, Group
from palisade.notices import Notices
from palisade.results import Result


class Stream(Batch):
    """A batch that holds only `parallel` groups, and forgets each once the caller has it."""

    _next_position = 0
    _input_error: Exception | None = None

    def results(self, source: Iterator[Group]) -> Generator[Result | PalisadeError, None, None]:
        notices = Notices()
        with self._attempt():
            self._read(source)
            self._start_first()
            while self._groups or self._skipped:
                if (entry := self._next_entry()) is not None:
                    notices.show(entry, self._next_position)
                    self._advance()
                    yield entry
                    self._deadline.restart()
                elif self._is_stuck():
                    break
                else:
                    self._step()
                if self._read(source):
                    self._start_more()
            # No job starts after a failure, but those that run are paid for.
            self._failure = self._failure or self._first_error()
            while self._running:
                self._step()
        self._raise_failure()
        if self._input_error:
            raise self._input_error

    def _read(self, source: Iterator[Group]) -> bool:
        """Takes groups while there is room, and returns whether it has taken any."""
        count = len(self._groups)
        while len(self._groups) < self._parallel and not (self._failure or self._input_error):
            try:
                group = next(source, None)
            except Exception as error:  # noqa: BLE001
                # It is raised after the results of what has been sent, and nothing more is sent.
                self._input_error = error
                while self._waiting and self._waiting[-1] is self._groups[-1]:
                    self._groups.pop()
                    self._waiting.pop()
                break
            if group is None:
                break
            self._groups.append(group)
            self._waiting.append(group)
        return len(self._groups) > count

    def _next_entry(self) -> Result | PalisadeError | None:
        """Returns what the caller gets next, if that is known."""
        entry: Entry = None
        if self._skipped and self._skipped[0].position == self._next_position:
            entry = self._skipped[0]
        elif self._groups:
            entry = self._groups[0].entries[self._handed_out]
        if isinstance(entry, Result):
            return entry
        return entry if isinstance(entry, PalisadeError) and self._is_skipped(entry) else None

    def _advance(self) -> None:
        if self._skipped and self._skipped[0].position == self._next_position:
            self._skipped.popleft()
        elif self._handed_out + 1 < len(self._groups[0].entries):
            self._handed_out += 1
        else:
            self._groups.popleft()
            self._handed_out = 0
        self._next_position += 1

    def _is_stuck(self) -> bool:
        """Whether no further waiting can give the next input a result."""
        if not self._groups or self._groups[0].is_answered:
            return True
        return self._groups[0].job is None and not self._may_start()

    def _keep_for_retry(self) -> None:
        for at, group in enumerate(self._groups):
            if group.job:
                group.job._reopen(0 if at else self._handed_out)
                self._jobs.put_back(group.job)
