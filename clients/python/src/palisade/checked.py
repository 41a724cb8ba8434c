"""The encoded inputs of a `map`, and how they are divided into lists for the gateway.

The rows of a frame stay together, because an object for each would take longer than its decision.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate

from palisade.errors import BadRowError
from palisade.jobs import RequestList, Worded
from palisade.tensors import Array

# A gateway takes 262,144 values at once, and a value has at least four bytes with its name.
LIST_BYTES_MAX = 512 << 10


@dataclass(slots=True)
class Checked:
    """Any one input, or consecutive good rows of a frame. Each sequence has an item for each.

    They are encoded at once, because the caller may reuse its buffer for the next.
    """

    positions: range
    labels: Sequence[object]
    references: Sequence[str | None] = (None,)
    """All are `None`, or none. One is empty if its input has a place for it, but nothing there."""
    sizes: Sequence[int] = (0,)
    """In bytes."""
    request: Worded | None = None
    """For a text or rows."""
    rows: range = range(1)
    """Their positions in `request`, if that is `Columns`."""
    arrays: dict[str, Array] | None = None
    error: BadRowError | None = None

    @property
    def has_references(self) -> bool:
        return self.references[0] is not None

    def part(self, start: int, stop: int) -> Checked:
        if stop - start == len(self.labels):
            return self
        return replace(
            self,
            positions=self.positions[start:stop],
            labels=self.labels[start:stop],
            references=self.references[start:stop],
            sizes=self.sizes[start:stop],
            rows=self.rows[start:stop],
        )

    def refuse(self, cause: str, hint: str = "") -> None:
        """For a single input. It keeps the first cause."""
        if self.error is None:
            reference = self.references[0] or None
            self.error = BadRowError(self.positions[0], self.labels[0], reference, cause, hint)


def refusing(block: list[Checked], causes: Mapping[int, str], hint: str = "") -> list[Checked]:
    """Returns the block with an error for the input at each position that has a cause."""
    if not causes:
        return block
    parts = []
    for checked in block:
        start = 0
        for at, position in enumerate(checked.positions):
            if position in causes:
                parts += [checked.part(start, at), checked.part(at, at + 1)]
                parts[-1].refuse(causes[position], hint)
                start = at + 1
        parts.append(checked.part(start, len(checked.labels)))
    return [part for part in parts if part.labels]


def positions_of(inputs: Iterable[Checked]) -> list[int]:
    return [position for it in inputs for position in it.positions]


def references_of(inputs: Iterable[Checked]) -> list[str | None]:
    return [reference for it in inputs for reference in it.references]


def request_list(inputs: Sequence[Checked]) -> RequestList:
    """All inputs must be texts or rows."""
    parts = [(it.request, it.rows) for it in inputs if it.request is not None]
    return RequestList(parts, references_of(inputs))


class Packer:
    """Collects inputs into lists.

    Given a list's first input, `limits` returns how many it may have, and beyond how many bytes it
    takes no further one.
    """

    def __init__(self, limits: Callable[[Checked], tuple[int, float]]) -> None:
        self._limits = limits
        self._count_left = 0
        self._bytes_left = 0.0
        self.waiting: list[Checked] = []

    def add(self, checked: Checked) -> list[list[Checked]]:
        """Returns the lists that these inputs fill."""
        full: list[list[Checked]] = []
        while True:
            if not self.waiting:
                self._count_left, self._bytes_left = self._limits(checked)
            count = len(checked.sizes)
            size = sum(checked.sizes)
            if count < self._count_left and size <= self._bytes_left:
                self.waiting.append(checked)
                self._count_left -= count
                self._bytes_left -= size
                return full
            fitting = bisect_right(list(accumulate(checked.sizes)), self._bytes_left)
            taken = min(fitting + 1, self._count_left)
            self.waiting.append(checked.part(0, taken))
            full.append(self.take())
            if taken == count:
                return full
            checked = checked.part(taken, count)

    def take(self) -> list[Checked]:
        """Ends the list, although it may not be full."""
        taken = self.waiting
        self.waiting = []
        return taken
