"""Hands out the results of many jobs as they come, for `Client.imap`."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator
from itertools import chain

from palisade.batch import Batch
from palisade.checked import Checked
from palisade.errors import PalisadeError
from palisade.groups import Entry, Group
from palisade.notices import Notices
from palisade.results import Result

# With so many skipped rows that the caller has yet to get, reading pauses.
_SKIPPED_MAX = 16_384


def with_pauses(
    blocks: Iterator[list[Checked]], group: Callable[[Iterable[list[Checked]]], Iterator[Group]]
) -> Iterator[Group | None]:
    """Yields `None` after many bad rows, which would pile up while a group waits for good ones."""

    def until_pause(first: list[Checked]) -> Iterator[list[Checked]]:
        bad = 0
        for block in chain([first], blocks):
            yield block
            bad += sum(each.error is not None for each in block)
            if bad >= _SKIPPED_MAX:
                return

    for first in blocks:
        yield from group(until_pause(first))
        yield None


class Stream(Batch):
    """A batch that holds only `parallel` groups, and forgets each once the caller has it."""

    _next_position = 0
    _input_error: Exception | None = None

    def results(
        self, source: Iterator[Group | None]
    ) -> Generator[Result | PalisadeError, None, None]:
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

    def _read(self, source: Iterator[Group | None]) -> bool:
        """Takes groups while there is room, and returns whether it has taken any."""
        count = len(self._groups)
        while self._has_room() and not (self._failure or self._input_error):
            try:
                group = next(source)
            except StopIteration:
                break
            except Exception as error:  # noqa: BLE001
                # It is raised after the results of what has been sent, and nothing more is sent.
                self._input_error = error
                while self._waiting and self._waiting[-1] is self._groups[-1]:
                    self._groups.pop()
                    self._waiting.pop()
                break
            if group is not None:
                self._groups.append(group)
                self._waiting.append(group)
        return len(self._groups) > count

    def _has_room(self) -> bool:
        if len(self._skipped) < _SKIPPED_MAX:
            return len(self._groups) < self._parallel
        # The next input may be in a group that has not been read.
        return not self._groups and self._skipped[0].position != self._next_position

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
