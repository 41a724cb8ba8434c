"""Takes the inputs of a `map` apart: lists one at a time, and frames some rows at a time."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import islice, repeat
from typing import Any

import numpy as np

from palisade.columnar import Columns
from palisade.errors import PalisadeError
from palisade.models import Inputs, Model
from palisade.references import Reference, ReferenceColumn
from palisade.rows import Frame, column_names, is_frame, records_in, slices_of

ManyInputs = Iterable[Inputs] | Frame


@dataclass(slots=True)
class Items:
    """Consecutive inputs, as the caller has given them: some rows of a frame, or any one input."""

    inputs: Columns | list[Any]
    labels: Sequence[object] = (None,)
    """The label of each in the index of pandas, or `None`."""
    references: Sequence[Sequence[object]] = ()
    """What the argument `references` or the index gives each, as a column, if there is any."""
    own_references: Sequence[Sequence[object]] = ()
    """The columns with references, if the inputs are `Columns`, which lack them."""

    def all_references(self) -> Iterator[tuple[object, ...]]:
        """Those of each input. One that is not in `Columns` may have a further one inside."""
        columns = [*self.references, *self.own_references]
        return zip(*columns, strict=True) if columns else repeat((), len(self.inputs))


def items_of(
    model: Model, inputs: Any, references: Iterable[Reference] | None, column: ReferenceColumn
) -> Iterator[Items]:
    """Reads no further than it is asked to. Raises at once if `inputs` is no batch."""
    if isinstance(inputs, str | bytes | Mapping) or not (is_frame(inputs) or _is_iterable(inputs)):
        detail = "map takes a DataFrame, or a list of texts, rows or arrays"
        raise PalisadeError("usage", detail, "For one, use client.run.")
    if is_frame(inputs) and model.task != "table":
        detail = "only a table model takes a DataFrame"
        raise PalisadeError("usage", detail, 'Give one column, such as frame["text"], or arrays.')
    items = _flatten(model, inputs, column)
    return items if references is None else _paired(items, references)


def can_be_read_twice(inputs: object) -> bool:
    """Other iterables may only look so, such as a progress bar around a generator."""
    return isinstance(inputs, Sequence | np.ndarray) or is_frame(inputs) or _is_series(inputs)


def _is_iterable(inputs: object) -> bool:
    # Calling `iter` could already use something up.
    return isinstance(inputs, Iterable) or hasattr(inputs, "__getitem__")


def _is_series(inputs: object) -> bool:
    return hasattr(inputs, "to_list") and hasattr(inputs, "dtype")


def _flatten(model: Model, inputs: Any, column: ReferenceColumn) -> Iterator[Items]:
    if is_frame(inputs) or _is_series(inputs):
        yield from _chunk(model, inputs, column)
        return
    if _is_matrix_for(model, inputs):
        for cells in slices_of(inputs):
            rows = Columns(dict(zip(model._columns, cells, strict=True)), len(cells[0]))
            yield Items(rows, [None] * len(rows))
        return
    # For the other models, a Series is one row or one array.
    takes_texts = model.task not in ("table", "tensors")
    for each in inputs:
        if (model.task == "table" and is_frame(each)) or (takes_texts and _is_series(each)):
            yield from _chunk(model, each, column)
        else:
            yield Items([each])


def _is_matrix_for(model: Model, inputs: object) -> bool:
    if model.task != "table" or type(inputs) is not np.ndarray:
        return False
    return inputs.dtype.kind in "iuf" and inputs.shape[1:] == (len(model._columns),)


def _chunk(model: Model, chunk: Any, column: ReferenceColumn) -> Iterator[Items]:
    names = column_names(chunk) if is_frame(chunk) else []
    column.refuse_renamed_copies(names)
    labels = iter(chunk.index) if hasattr(chunk, "iloc") else repeat(None)
    indexed = column.in_index(chunk)
    if column.name is not None and indexed is None and not any(map(column.matches, names)):
        raise column.not_found()
    parts = _rows(model, chunk, names, column) if is_frame(chunk) else (Items([it]) for it in chunk)
    for items in parts:
        items.labels = list(islice(labels, len(items.inputs)))
        if indexed is not None:
            items.references = [list(islice(indexed, len(items.inputs)))]
        yield items


def _rows(model: Model, frame: Any, names: list[str], column: ReferenceColumn) -> Iterator[Items]:
    for cells in slices_of(frame) if names else ():
        kept, holders = column.split(dict(zip(names, cells, strict=True)))
        # The ignored columns, such as a customer's name, need not leave this program.
        sent = {name: each for name, each in kept.items() if name not in model._ignored}
        try:
            columns = Columns(sent, len(cells[0]))
        except PalisadeError:
            # Only the rows with such a text are refused.
            yield from (Items([record]) for record in records_in(names, cells))
        else:
            yield Items(columns, own_references=holders)


def _paired(parts: Iterator[Items], references: Iterable[Reference]) -> Iterator[Items]:
    wrong = PalisadeError("usage", "references is a list with a string for each input")
    if isinstance(references, str):
        raise wrong
    given = iter(references)
    for items in parts:
        if len(taken := list(islice(given, len(items.inputs)))) < len(items.inputs):
            raise wrong
        yield replace(items, references=[taken])
    if list(islice(given, 1)):
        raise wrong
