"""Rows of a table, as the JSON of a request. The gateway checks them against the model."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from decimal import Decimal
from typing import Any, cast

import numpy as np

from palisade.errors import PalisadeError

Row = dict[str, Any]


def is_frame(inputs: object) -> bool:
    """Whether this is a DataFrame of pandas or Polars, neither of which need be installed."""
    return hasattr(type(inputs), "columns") and hasattr(inputs, "shape")


def records_of(inputs: Any) -> Iterable[Any]:
    """Splits a DataFrame into dictionaries. A matrix or a list is returned as it is."""
    if not is_frame(inputs):
        return cast("Iterable[Any]", inputs)
    names = [str(name) for name in inputs.columns]
    if len(set(names)) < len(names):
        raise PalisadeError("input.refused", f"two columns have the same name: {names}")
    values = [inputs[name].to_list() for name in inputs.columns]
    return (dict(zip(names, row, strict=True)) for row in zip(*values, strict=True))


def rows_of(inputs: Any, columns: Sequence[str], ignored: Collection[str] = ()) -> Iterable[Row]:
    """Converts a DataFrame, a matrix, or any iterable of what `row_of` takes."""
    return (row_of(each, columns, ignored) for each in records_of(inputs))


def row_of(record: Any, columns: Sequence[str], ignored: Collection[str] = ()) -> Row:
    """Converts what `members_of` takes, or values in the order of `columns`. Drops a reference."""
    members = members_of(record)
    if members is None:
        values = np.ravel(np.array(record, object))
        if len(values) != len(columns):
            detail = f"a row has {len(columns)} values, and this has {len(values)}"
            raise PalisadeError("input.refused", detail, f"The columns are {', '.join(columns)}.")
        members = dict(zip(columns, values, strict=True))
    kept = ((str(name), value) for name, value in members.items() if str(name) not in ignored)
    return {name: _value(name, value) for name, value in kept if not is_reference(name, columns)}


def members_of(record: Any) -> Mapping[Any, Any] | None:
    """Returns the values of a row by their names, or `None` if they have no names.

    The row is a mapping, a Series, a named tuple, a NumPy record or a DataFrame of one row.
    """
    if is_frame(record):
        if len(record) != 1:
            detail = f"this takes one row, and the DataFrame has {len(record)}"
            raise PalisadeError("input.refused", detail, "For several rows, use client.map.")
        (record,) = records_of(record)
    elif hasattr(record, "_asdict"):
        record = record._asdict()
    elif isinstance(record, np.void) and record.dtype.names:
        record = dict(zip(record.dtype.names, record.item(), strict=True))
    return cast("Mapping[Any, Any]", record) if hasattr(record, "items") else None


def is_reference(name: object, columns: Collection[str]) -> bool:
    """Whether this column has the row's reference. One that the model reads never has."""
    return str(name).strip().lower() == "reference" and name not in columns


def _value(column: object, given: Any) -> str | float | None:
    """NaN and `pandas.NA` are missing values. 52000.0 becomes 52000, which a proof shows better."""
    value = given.item() if isinstance(given, np.generic) else given
    if value is None or isinstance(value, str | int):
        return value
    if isinstance(value, float | Decimal) and not math.isinf(number := float(value)):
        is_whole = number.is_integer() and abs(number) < 2**53
        return None if math.isnan(number) else int(number) if is_whole else number
    if type(value).__name__ == "NAType":
        return None
    detail = f'the column "{column}" has {value!r:.80}'
    hint = "A value is a finite number, a string, a boolean or None."
    raise PalisadeError("input.refused", detail, hint)
