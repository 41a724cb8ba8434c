"""Rows of a table, as the JSON of a request. The gateway checks them against the model."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any, Protocol, cast

import numpy as np

from palisade.errors import PalisadeError

Row = dict[str, Any]
EXACT_INTEGER_LIMIT = 2**53
_SLICE_ROWS = 1_024
# These are tested for each cell, and building a union each time would double the cost of that.
_NUMPY_SCALARS = (np.number, np.bool_, np.str_)
_AS_THEY_ARE = (str, int)
_FRACTIONAL = (float, Decimal)


class Frame(Protocol):
    """A table of pandas, Polars or Arrow."""

    @property
    def columns(self) -> Any: ...


def is_frame(inputs: object) -> bool:
    """Whether this is a table of pandas, Polars or Arrow, none of which need be installed."""
    return hasattr(type(inputs), "columns") and hasattr(inputs, "shape")


def column_names(frame: Any) -> list[str]:
    names = [str(name) for name in (frame.schema.names if _is_arrow(frame) else frame.columns)]
    _require_unique(names)
    return names


def _require_unique(names: Iterable[object]) -> None:
    if twice := [name for name, count in Counter(names).items() if count > 1]:
        detail = f'the column "{twice[0]}" is there twice'
        raise PalisadeError("input.refused", detail, "Drop the one that is not meant.")


def records_of(inputs: Any) -> Iterator[Any]:
    """Splits a frame into dictionaries, a slice at a time. A matrix or a list gives its rows."""
    if not is_frame(inputs):
        yield from inputs
        return
    names = column_names(inputs)
    for columns in slices_of(inputs):
        yield from records_in(names, columns)


def slices_of(table: Any) -> Iterator[list[Any]]:
    """Yields the columns of a frame or a matrix, for some of its rows at a time."""
    for start in range(0, len(table), _SLICE_ROWS):
        part = (table.iloc if hasattr(type(table), "iloc") else table)[start : start + _SLICE_ROWS]
        if isinstance(part, np.ndarray):
            yield list(part.T)
        else:
            yield part.columns if _is_arrow(part) else [part[name] for name in part.columns]


def records_in(names: Sequence[str], columns: Iterable[Any]) -> Iterator[Row]:
    rows = zip(*map(to_list, columns), strict=True)
    return (dict(zip(names, row, strict=True)) for row in rows)


def to_list(column: Any) -> list[Any]:
    if isinstance(column, np.ndarray):
        return list(column)
    return cast("list[Any]", column.to_pylist() if _is_arrow(column) else column.to_list())


def rows_of(inputs: Any, columns: Sequence[str], ignored: Collection[str] = ()) -> Iterable[Row]:
    """Converts a DataFrame, a matrix, or any iterable of what `row_of` takes."""
    return (row_of(each, columns, ignored) for each in records_of(inputs))


def row_of(record: Any, columns: Sequence[str], ignored: Collection[str] = ()) -> Row:
    """Converts a row that no gateway will check, such as a baseline. Drops a reference."""
    row = {}
    for name, given in _named(record, columns).items():
        if str(name) in ignored or is_reference(name, columns):
            continue
        row[str(name)] = json_value(given)
        if isinstance(row[str(name)], str) and not isinstance(given, str):
            hint = "A value is a finite number, a string, a boolean or None."
            raise PalisadeError("input.refused", f'the column "{name}" has {given!r:.80}', hint)
    return row


def request_row(record: Any, columns: Sequence[str], ignored: Collection[str]) -> Row:
    """Converts a row as it is, for the gateway to judge.

    The `ignored` columns, such as a customer's name, need not leave this program.
    """
    cells = _named(record, columns).items()
    return {str(name): json_value(value) for name, value in cells if name not in ignored}


def _named(record: Any, columns: Sequence[str]) -> Mapping[Any, Any]:
    """Takes what `members_of` takes, or values in the order of `columns`."""
    if (members := members_of(record)) is not None:
        return members
    values = np.ravel(np.array(record, object))
    if len(values) != len(columns):
        detail = f"a row has {len(columns)} values, and this has {len(values)}"
        raise PalisadeError("input.refused", detail, f"The columns are {', '.join(columns)}.")
    return dict(zip(columns, values, strict=True))


def members_of(record: Any) -> Mapping[Any, Any] | None:
    """Returns the values of a row by their names, or `None` if they have no names.

    The row is a mapping, a Series, a named tuple, a NumPy record or a DataFrame of one row.
    """
    if type(record) is dict:
        return record
    if is_frame(record):
        if len(record) != 1:
            detail = f"this takes one row, and the DataFrame has {len(record)}"
            raise PalisadeError("input.refused", detail, "For several rows, use client.map.")
        (record,) = records_of(record)
    elif hasattr(record, "_asdict"):
        record = record._asdict()
    elif isinstance(record, np.void) and record.dtype.names:
        record = dict(zip(record.dtype.names, record.item(), strict=True))
    elif hasattr(record, "iloc"):
        _require_unique(record.index)
    return cast("Mapping[Any, Any]", record) if hasattr(record, "items") else None


def is_reference(name: object, columns: Collection[str]) -> bool:
    """Whether this column has the row's reference. One that the model reads never has."""
    return str(name).strip().lower() == "reference" and name not in columns


def is_missing(value: object) -> bool:
    return json_value(value) is None


def _is_arrow(frame: object) -> bool:
    return hasattr(type(frame), "to_pylist")


def json_value(given: Any) -> str | float | None:
    """NaN and `pandas.NA` are missing values. 52000.0 becomes 52000, which a proof shows better.

    What JSON cannot hold, such as a date or infinity, becomes a text that fits no column. So it is
    refused only if the model reads it.
    """
    value = given.item() if isinstance(given, _NUMPY_SCALARS) else given
    if value is None or isinstance(value, _AS_THEY_ARE):
        return value
    if isinstance(value, _FRACTIONAL) and not math.isinf(number := float(value)):
        is_whole = number.is_integer() and abs(number) < EXACT_INTEGER_LIMIT
        return None if math.isnan(number) else int(number) if is_whole else number
    return None if type(value).__name__ == "NAType" else f"<{value!r:.80}>"
