"""Checks the inputs of a `map` before they are paid for.

The gateway checks each request. Only what concerns several inputs, their references, is checked
here, because the gateway sees a block of them at a time.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import closing
from dataclasses import dataclass
from itertools import count, repeat
from typing import Any

from palisade.columnar import Columns
from palisade.deadline import Deadline
from palisade.errors import BadRowError, BadRowsError, PalisadeError
from palisade.gateway import Response
from palisade.inputs import Items, ManyInputs, items_of
from palisade.jobs import Jobs, RequestList, Terms, Worded
from palisade.models import Model, arrays_for
from palisade.references import (
    ONE_EACH,
    Reference,
    ReferenceColumn,
    SeenReferences,
    SpilledReferences,
)
from palisade.requests import is_worded
from palisade.tensors import Array

# The first block shows whether a batch has references.
_BLOCK_INPUTS_MIN = 32
_BLOCK_INPUTS_MAX = 1_024
# A gateway takes 262,144 values at once, and a value has at least four bytes with its name.
LIST_BYTES_MAX = 512 << 10
_ABOUT_ONE_INPUT = "input.refused"
_NAME_THE_COLUMN = (
    'Name the column of case numbers, as in reference_column="application_id", or give '
    "references=[…]. If there are none, pass no_references=True: these decisions cannot be found, "
    "erased or resumed by case, and fail an audit."
)


@dataclass(slots=True)
class Checked:
    """An input, encoded at once, because the caller may reuse its buffer for the next."""

    position: int
    label: object
    reference: str | None = None
    """It is empty if the input has a place for one, but nothing in it."""
    request: Worded | None = None
    """For a text or a row."""
    row: int = 0
    """Its position in `request`, if that is `Columns`."""
    size_bytes: int = 0
    arrays: dict[str, Array] | None = None
    error: BadRowError | None = None

    def refuse(self, cause: str, hint: str = "") -> None:
        """Keeps the first cause."""
        if self.error is None:
            self.error = BadRowError(self.position, self.label, self.reference or None, cause, hint)


@dataclass(frozen=True)
class Checker:
    """Checks the inputs of one call."""

    jobs: Jobs
    model: Model
    terms: Terms
    column: ReferenceColumn
    deadline: Deadline

    def check(
        self,
        inputs: ManyInputs,
        references: Iterable[Reference] | None,
        ahead: int = _BLOCK_INPUTS_MAX,
        seen: type[SeenReferences] = SpilledReferences,
    ) -> Iterator[list[Checked]]:
        """Yields all inputs, the bad ones too, in blocks of about `ahead`."""
        items = items_of(self.model, inputs, references, self.column)
        size = min(max(ahead, _BLOCK_INPUTS_MIN), _BLOCK_INPUTS_MAX)
        return self._judged(self._with_references(self._blocks(items, size), seen))

    def require_good(self, inputs: ManyInputs, references: Iterable[Reference] | None) -> None:
        """Raises `BadRowsError`, and keeps nothing of the good inputs."""
        if bad := [
            it.error for block in self.check(inputs, references) for it in block if it.error
        ]:
            raise BadRowsError(bad)

    def _judged(self, blocks: Iterable[list[Checked]]) -> Iterator[list[Checked]]:
        """The gateway checks one block while the next is encoded."""
        asked: deque[tuple[list[Checked], Future[Response] | None]] = deque()
        for block in blocks:
            asked.append((block, self._ask(block)))
            if len(asked) > 1:
                yield self._answered(*asked.popleft())
        if asked:
            yield self._answered(*asked.popleft())

    def _blocks(self, parts: Iterable[Items], block_inputs: int) -> Iterator[list[Checked]]:
        block: list[Checked] = []
        size_bytes = 0
        position = 0
        for items in parts:
            for checked in self._as_columns(items, position) or self._one_by_one(items, position):
                block.append(checked)
                size_bytes += checked.size_bytes
                if len(block) == block_inputs or size_bytes > LIST_BYTES_MAX:
                    yield block
                    block = []
                    size_bytes = 0
            position += len(items.inputs)
        if block:
            yield block

    def _as_columns(self, items: Items, position: int) -> Iterator[Checked] | None:
        """`None` unless these are rows of a frame, and can all stay in its columns."""
        columns = items.inputs
        # Columns have no place for options.
        if not isinstance(columns, Columns) or self.terms.options:
            return None
        self.deadline.check("the inputs")
        try:
            references = list(map(self.column.one_of, items.all_references()))
        except PalisadeError:
            return None
        texts = [reference or "" for reference in references]
        # Only a row of its own can fail to encode.
        if not "".join(texts).isprintable():
            return None
        sizes = [columns.row_bytes + len(text) for text in texts]
        fields = count(position), items.labels, references, repeat(columns), count(), sizes
        return map(Checked, *fields)

    def _one_by_one(self, items: Items, position: int) -> Iterator[Checked]:
        for at, references in enumerate(items.all_references()):
            yield self._encode(Checked(position + at, items.labels[at]), items, at, references)

    def _encode(
        self, checked: Checked, items: Items, at: int, references: tuple[object, ...]
    ) -> Checked:
        self.deadline.check("the inputs")
        inputs: Any
        try:
            if isinstance(items.inputs, Columns):
                inputs, checked.reference = items.inputs.row(at), self.column.one_of(references)
            else:
                inputs, checked.reference = self.column.take(items.inputs[at], references)
            if is_worded(self.model, inputs):
                checked.request = self.terms.request(self.model, inputs, checked.reference or None)
                checked.size_bytes = len(checked.request.encode())
            else:
                checked.arrays = arrays_for(self.model, inputs)
                checked.size_bytes = sum(array.nbytes for array in checked.arrays.values())
        except PalisadeError as error:
            if error.code != _ABOUT_ONE_INPUT:
                raise
            checked.refuse(error.detail, error.hint)
        return checked

    def _with_references(
        self, blocks: Iterable[list[Checked]], new_seen: type[SeenReferences]
    ) -> Iterator[list[Checked]]:
        """Either every input has a reference of its own, or none has one."""
        has_references = None
        with closing(new_seen()) as seen:
            for block in blocks:
                # An input that could not be read may have had a reference.
                known = [it for it in block if it.reference is not None or it.error is None]
                referenced = [it for it in known if it.reference is not None]
                if has_references is None and known:
                    has_references = bool(referenced)
                    self._check_presence(referenced)
                if has_references:
                    _check_references(known, seen)
                elif referenced:
                    detail = f"inputs[{referenced[0].position}] is the first with a reference"
                    raise PalisadeError("input.refused", detail, ONE_EACH)
                yield block

    def _check_presence(self, referenced: list[Checked]) -> None:
        if not (referenced or self.column.is_absent) and self.model.policy:
            detail = f"{self.model.name} makes decisions, and these inputs have no references"
            raise PalisadeError("usage", detail, _NAME_THE_COLUMN)

    def _ask(self, block: list[Checked]) -> Future[Response] | None:
        if not (sent := _for_gateway(block)):
            return None
        return self.jobs.check(self.terms.list_body(self.model, request_list(sent), {}))

    def _answered(self, block: list[Checked], answer: Future[Response] | None) -> list[Checked]:
        if answer is not None:
            sent = _for_gateway(block)
            found = self.deadline.result(answer, "the check of the inputs").checked()
            for refused in found["refused"]:
                sent[refused["index"]].refuse(refused["message"])
        return block


def good_of(
    blocks: Iterable[list[Checked]], skipped: deque[BadRowError] | None
) -> Iterator[Checked]:
    """Adds the bad inputs to `skipped`. Without that, it raises for the first block with any."""
    for block in blocks:
        bad = [each.error for each in block if each.error]
        if skipped is not None:
            skipped += bad
        elif bad:
            raise BadRowsError(bad)
        yield from (each for each in block if not each.error)


def request_list(inputs: Sequence[Checked]) -> RequestList:
    """All inputs must be texts or rows."""
    requests = [it.request for it in inputs if it.request is not None]
    return RequestList(requests, [it.row for it in inputs], [it.reference for it in inputs])


def _for_gateway(block: list[Checked]) -> list[Checked]:
    return [it for it in block if it.request is not None and not it.error]


def _check_references(block: list[Checked], seen: SeenReferences) -> None:
    references = [it.reference for it in block if it.reference]
    firsts = iter(seen.add(references, [it.position for it in block if it.reference]))
    for checked in block:
        if not checked.reference:
            checked.refuse("it has no reference", ONE_EACH)
        elif (first := next(firsts)) != checked.position:
            checked.refuse(f"inputs[{first}] has the same reference", ONE_EACH)
