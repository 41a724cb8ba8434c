"""Checks the inputs of a `map` before they are paid for.

The gateway checks each request. Only what concerns several inputs, their references, is checked
here, because the gateway sees a block of them at a time.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from concurrent.futures import Future
from contextlib import closing
from dataclasses import dataclass
from typing import Any

from palisade.checked import (
    LIST_BYTES_MAX,
    Checked,
    Packer,
    positions_of,
    references_of,
    refusing,
    request_list,
)
from palisade.columnar import Columns
from palisade.deadline import Deadline
from palisade.errors import BadRowError, BadRowsError, PalisadeError
from palisade.gateway import Response
from palisade.inputs import Items, ManyInputs, items_of
from palisade.jobs import Jobs, Terms
from palisade.models import Model, arrays_for
from palisade.references import (
    ONE_EACH,
    Reference,
    ReferenceColumn,
    SeenReferences,
    SpilledReferences,
)
from palisade.requests import is_worded

# The first block shows whether a batch has references.
_BLOCK_INPUTS_MIN = 32
_BLOCK_INPUTS_MAX = 1_024
_ABOUT_ONE_INPUT = "input.refused"
_NAME_THE_COLUMN = (
    'Name the column of case numbers, as in reference_column="application_id", or give '
    "references=[…]. If there are none, pass no_references=True: these decisions cannot be found, "
    "erased or resumed by case, and fail an audit."
)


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
        packer = Packer(lambda _: (block_inputs, LIST_BYTES_MAX))
        position = 0
        for items in parts:
            whole = self._as_columns(items, position)
            for checked in [whole] if whole else self._one_by_one(items, position):
                yield from packer.add(checked)
            position += len(items.inputs)
        if packer.waiting:
            yield packer.take()

    def _as_columns(self, items: Items, position: int) -> Checked | None:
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
        sizes = [columns.row_bytes + length for length in map(len, texts)]
        positions = range(position, position + len(columns))
        return Checked(positions, items.labels, references, sizes, columns, range(len(columns)))

    def _one_by_one(self, items: Items, position: int) -> Iterator[Checked]:
        for at, references in enumerate(items.all_references()):
            checked = Checked(range(position + at, position + at + 1), (items.labels[at],))
            yield self._encode(checked, items, at, references)

    def _encode(
        self, checked: Checked, items: Items, at: int, references: tuple[object, ...]
    ) -> Checked:
        self.deadline.check("the inputs")
        inputs: Any
        try:
            if isinstance(items.inputs, Columns):
                inputs, reference = items.inputs.row(at), self.column.one_of(references)
            else:
                inputs, reference = self.column.take(items.inputs[at], references)
            checked.references = (reference,)
            if is_worded(self.model, inputs):
                checked.request = self.terms.request(self.model, inputs, reference or None)
                checked.sizes = (len(checked.request.encode()),)
            else:
                checked.arrays = arrays_for(self.model, inputs)
                checked.sizes = (sum(array.nbytes for array in checked.arrays.values()),)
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
                known = [it for it in block if it.has_references or it.error is None]
                referenced = [it for it in known if it.has_references]
                if has_references is None and known:
                    has_references = bool(referenced)
                    self._check_presence(referenced)
                if has_references:
                    yield refusing(block, _faults_of_references(known, seen), ONE_EACH)
                elif referenced:
                    detail = f"inputs[{referenced[0].positions[0]}] is the first with a reference"
                    raise PalisadeError("input.refused", detail, ONE_EACH)
                else:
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
        if answer is None:
            return block
        found = self.deadline.result(answer, "the check of the inputs").checked()
        sent = positions_of(_for_gateway(block))
        return refusing(block, {sent[it["index"]]: it["message"] for it in found["refused"]})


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


def _for_gateway(block: list[Checked]) -> list[Checked]:
    return [it for it in block if it.request is not None and not it.error]


def _faults_of_references(inputs: list[Checked], seen: SeenReferences) -> dict[int, str]:
    """Returns them by position."""
    references = dict(zip(positions_of(inputs), references_of(inputs), strict=True))
    given = {at: reference for at, reference in references.items() if reference}
    firsts = zip(given, seen.add(given.values(), list(given)), strict=True)
    faults = {at: f"inputs[{first}] has the same reference" for at, first in firsts if first != at}
    return faults | dict.fromkeys(references.keys() - given.keys(), "it has no reference")
