"""Takes the inputs of a `map` apart, one at a time: lists, frames, and chunks of frames."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import count, repeat, zip_longest
from typing import Any

import numpy as np

from palisade.columnar import Columns, FrameRow
from palisade.errors import PalisadeError
from palisade.models import Inputs, Model
from palisade.references import Reference, ReferenceColumn
from palisade.rows import Frame, column_names, is_frame, records_in, slices_of

ManyInputs = Iterable[Inputs] | Frame
_NO_MORE = object()


@dataclass(slots=True)
class Item:
    """One input, as the caller has given it."""

    position: int
    label: object
    """Its label in the index of pandas, or `None`."""
    inputs: Any
    references: tuple[object, ...]
    """What the argument `references` or the index gives it. Its row may have one too."""


def items_of(
    model: Model, inputs: Any, references: Iterable[Reference] | None, column: ReferenceColumn
) -> Iterator[Item]:
    """Reads no further than it is asked to. Raises at once if `inputs` is no batch."""
    if isinstance(inputs, str | bytes | Mapping) or not (is_frame(inputs) or _is_iterable(inputs)):
        detail = "map takes a DataFrame, or a list of texts, rows or arrays"
        raise PalisadeError("usage", detail, "For one, use client.run.")
    if is_frame(inputs) and model.task != "table":
        detail = "only a table model takes a DataFrame"
        raise PalisadeError("usage", detail, 'Give one column, such as frame["text"], or arrays.')
    found = _flatten(model, inputs, column)
    items = (Item(at, *each) for at, each in enumerate(found))
    return items if references is None else _paired(items, references)


def can_be_read_twice(inputs: object) -> bool:
    """Other iterables may only look so, such as a progress bar around a generator."""
    return isinstance(inputs, Sequence | np.ndarray) or is_frame(inputs) or _is_series(inputs)


def _is_iterable(inputs: object) -> bool:
    # Calling `iter` could already use something up.
    return isinstance(inputs, Iterable) or hasattr(inputs, "__getitem__")


def _is_series(inputs: object) -> bool:
    return hasattr(inputs, "to_list") and hasattr(inputs, "dtype")


def _flatten(
    model: Model, inputs: Any, column: ReferenceColumn
) -> Iterator[tuple[object, Any, tuple[object, ...]]]:
    if is_frame(inputs) or _is_series(inputs):
        yield from _chunk(model, inputs, column)
        return
    if _is_matrix_for(model, inputs):
        for cells in slices_of(inputs):
            columns = Columns(dict(zip(model._columns, cells, strict=True)), len(cells[0]))
            yield from ((None, FrameRow(columns, at, ()), ()) for at in range(len(cells[0])))
        return
    # For the other models, a Series is one row or one array.
    takes_texts = model.task not in ("table", "tensors")
    for each in inputs:
        if (model.task == "table" and is_frame(each)) or (takes_texts and _is_series(each)):
            yield from _chunk(model, each, column)
        else:
            yield None, each, ()


def _is_matrix_for(model: Model, inputs: object) -> bool:
    if model.task != "table" or type(inputs) is not np.ndarray:
        return False
    return inputs.dtype.kind in "iuf" and inputs.shape[1:] == (len(model._columns),)


def _chunk(
    model: Model, chunk: Any, column: ReferenceColumn
) -> Iterator[tuple[object, Any, tuple[object, ...]]]:
    names = column_names(chunk) if is_frame(chunk) else []
    column.refuse_renamed_copies(names)
    labels = chunk.index if hasattr(chunk, "iloc") else repeat(None)
    indexed = column.in_index(chunk)
    if column.name is not None and indexed is None and not any(map(column.matches, names)):
        raise column.not_found()
    references = repeat(()) if indexed is None else zip(indexed)
    inputs = _rows(model, chunk, names, column) if is_frame(chunk) else chunk
    return zip(labels, inputs, references, strict=False)


def _rows(model: Model, frame: Any, names: list[str], column: ReferenceColumn) -> Iterator[Any]:
    for cells in slices_of(frame) if names else ():
        kept, holders = column.split(dict(zip(names, cells, strict=True)))
        # The ignored columns, such as a customer's name, need not leave this program.
        sent = {name: each for name, each in kept.items() if name not in model._ignored}
        length = len(cells[0])
        try:
            columns = Columns(sent, length)
        except PalisadeError:
            # Only the rows with such a text are refused.
            yield from records_in(names, cells)
            continue
        references = zip(*holders, strict=True) if holders else repeat((), length)
        yield from map(FrameRow, repeat(columns), count(), references)


def _paired(items: Iterator[Item], references: Iterable[Reference]) -> Iterator[Item]:
    wrong = PalisadeError("usage", "references is a list with a string for each input")
    if isinstance(references, str):
        raise wrong
    item: Any
    for item, reference in zip_longest(items, references, fillvalue=_NO_MORE):
        if item is _NO_MORE or reference is _NO_MORE:
            raise wrong
        yield Item(item.position, item.label, item.inputs, (reference,))
