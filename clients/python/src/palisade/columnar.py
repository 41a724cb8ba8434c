"""The rows of a frame, which stay in columns on their way to the gateway.

A dictionary and its JSON for each row would take longer than everything else that happens to it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

import numpy as np

from palisade.requests import encode_json
from palisade.rows import EXACT_INTEGER_LIMIT, Row, json_value, to_list
from palisade.tensors import Array

# The names of these types in NumPy, pandas, Polars and Arrow.
_NUMBER_TYPE = re.compile(r"u?int(8|16|32|64)|float(32|64)?|double", re.IGNORECASE)
_CELL_BYTES = 8
# With this, a list of the narrowest rows has no more of them than a gateway takes.
_ROW_BYTES = 32


class Columns:
    """A copy of some rows. Raises `PalisadeError` if JSON cannot hold one of their texts."""

    def __init__(self, columns: Mapping[str, Any], count: int) -> None:
        self.names = tuple(columns)
        self.others: dict[str, list[Any]] = {}
        """The JSON values of each column that is not in `numbers`."""
        numbers = []
        for name, column in columns.items():
            if (floats := _as_floats(column)) is not None:
                numbers.append(floats)
            else:
                cells = to_list(column)
                self.others[name] = [it if type(it) is str else json_value(it) for it in cells]
        self.numbers: Array = np.array(numbers, "<f8").reshape(len(numbers), count)
        """The shape is [columns, rows]."""
        text_bytes = len(encode_json(self.others).encode())
        self.row_bytes = _ROW_BYTES + _CELL_BYTES * len(self.names) + text_bytes // count

    def __len__(self) -> int:
        return int(self.numbers.shape[1])

    def row(self, at: int) -> Row:
        numbers = iter(self.numbers[:, at].tolist())
        return {
            name: self.others[name][at] if name in self.others else next(numbers)
            for name in self.names
        }


def encode_frame(
    parts: Sequence[tuple[Columns, range]], references: Sequence[str | None]
) -> tuple[str, bytes] | None:
    """Returns the JSON of a `frame` for the gateway, and the numbers that follow it.

    It is `None` unless all rows have the same names and kinds of columns.
    """
    if len({(columns.names, *columns.others) for columns, _ in parts}) > 1:
        return None
    first, _ = parts[0]
    described: dict[str, dict[str, Any]] = {name: {"name": name} for name in first.names}
    for name in first.others:
        described[name]["values"] = [it.others[name][at] for it, rows in parts for at in rows]
    numbers = np.hstack([columns.numbers[:, rows.start : rows.stop] for columns, rows in parts])
    frame = {"references": references, "columns": list(described.values())}
    return encode_json(frame), numbers.tobytes()


def _as_floats(column: Any) -> Array | None:
    """Returns `None` unless float64 holds each value exactly, with NaN for a missing one."""
    kind = column.dtype if hasattr(column, "dtype") else column.type
    if _NUMBER_TYPE.fullmatch(str(kind)):
        # Before pandas 2.2, `pandas.NA` is an error here.
        with suppress(TypeError, ValueError):
            floats = np.asarray(column, np.float64)
            if not (np.abs(floats) >= EXACT_INTEGER_LIMIT).any():
                return floats
    return None
