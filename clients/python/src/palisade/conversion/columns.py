"""The columns of a card, and rows in the two forms that the graph and the original take."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import pandas as pd

from palisade.errors import PalisadeError
from palisade.rows import Row, row_of
from palisade.tensors import Array

_EXACT_INTEGER_MAX = 2**53


@dataclass
class Column:
    """A column of the card, with its values in the sample."""

    name: str
    sample: pd.Series
    type: str
    categories: list[Any]
    """Empty for a number. A boolean has `[False, True]`."""
    missing: bool = False
    gap: float | None = np.nan
    """The form in which the original gets a missing category, if the sample has none."""

    @classmethod
    def of(cls, sample: pd.Series, known: Sequence[Any] | None) -> Column:
        """`known` is the model's categories for this column, if it has any."""
        name = str(sample.name)
        seen = sample.dropna().unique().tolist()
        kind = pd.api.types.infer_dtype([*seen, *(known or ())])
        # An encoder knows the values of a boolean column with missing values as 0 and 1.
        is_boolean = kind == "boolean" or pd.api.types.infer_dtype(seen) == "boolean"
        if is_boolean and sample.dtype.name != "category":
            return cls(name, sample, "boolean", [False, True])
        is_number = kind in ("integer", "floating", "mixed-integer-float", "decimal", "empty")
        if is_number and known is None and sample.dtype.name != "category":
            return cls(name, sample, "number", [])
        values = [row_of({name: each}, ())[name] for each in (*(known or ()), *seen)]
        return cls(name, sample, "category", list(dict.fromkeys(values)))

    @property
    def is_float32(self) -> bool:
        return self.type == "number" and self.sample.dtype.name.lower() == "float32"

    def card(self) -> dict[str, Any]:
        categories = {"categories": self.categories} if self.type == "category" else {}
        return {"name": self.name, "type": self.type, **categories, "missing": self.missing}

    def encode(self) -> Array:
        """Returns the sample as the graph takes it: a category as its index, missing as NaN."""
        codes = {value: at for at, value in enumerate(self.categories)}
        values = self.sample.astype(object).where(self.sample.notna(), np.nan)
        return np.array([codes.get(value, value) for value in values], float)

    def decode(self, numbers: Array) -> Any:
        """The inverse of `encode`, in the type that the original model expects."""
        dtype = self.sample.dtype
        if self.type == "number":
            return numbers.astype(np.float32 if self.is_float32 else float)
        absent = next(iter(self.sample[self.sample.isna()]), self.gap)
        codes = np.nan_to_num(numbers, nan=-1).astype(int)
        values = pd.Series(np.array([*self.categories, absent], object)[codes], dtype=object)
        if absent is None and (codes < 0).any():
            # Any other type would make it NaN.
            return values
        if dtype.name == "category":
            # The sample's categories keep their codes.
            kept = dtype.categories.to_list()
            added = [each for each in self.categories if each not in kept]
            dtype = pd.CategoricalDtype(kept + added, dtype.ordered) if added else dtype
        elif isinstance(dtype, np.dtype) and dtype.kind in "biu" and (codes < 0).any():
            dtype = float
        return values.astype(dtype)

    def values(self, numbers: Array) -> list[Any]:
        """The inverse of `encode`, as JSON."""
        if self.categories:
            choices = [*self.categories, None]
            return [choices[code] for code in np.nan_to_num(numbers, nan=-1).astype(int).tolist()]
        values = numbers.astype(object)
        is_whole = (numbers == np.floor(numbers)) & (np.abs(numbers) < _EXACT_INTEGER_MAX)
        values[is_whole] = numbers[is_whole].astype(int)
        values[np.isnan(numbers)] = None
        return list(values)


class Table:
    """The columns that a model reads. The sample may have more, which the model drops."""

    def __init__(self, sample: pd.DataFrame, read: Mapping[int, Sequence[Any] | None]) -> None:
        if len(read) > 1024:
            detail = f"the model reads {len(read)} columns, and the limit is 1,024"
            raise PalisadeError("model.refused", detail, "Train it with fewer columns.")
        self.sample = sample
        self.positions = sorted(read)
        self.columns = [Column.of(sample.iloc[:, at], read[at]) for at in self.positions]
        self.matrix: Array = np.column_stack([column.encode() for column in self.columns])
        if np.isinf(self.matrix).any():
            name = self.columns[np.isinf(self.matrix).any(axis=0).argmax()].name
            detail = f'the column "{name}" of the sample has an infinite value'
            raise PalisadeError("input.refused", detail, "Leave out these rows.")

    def frame(self, matrix: Array) -> pd.DataFrame:
        """Returns rows of the graph's input as the original model takes them."""
        read = dict(zip(self.positions, zip(self.columns, matrix.T, strict=True), strict=True))
        series = {}
        for at, name in enumerate(self.sample):
            if at in read:
                column, numbers = read[at]
                series[name] = column.decode(numbers)
            else:
                series[name] = self.sample[name].iloc[[0] * len(matrix)].reset_index(drop=True)
        return pd.DataFrame(series)

    def rows(self, matrix: Array) -> list[Row]:
        """Returns rows of the graph's input as a request has them."""
        names = [column.name for column in self.columns]
        values = map(Column.values, self.columns, matrix.T)
        return [dict(zip(names, row, strict=True)) for row in zip(*values, strict=True)]

    def json_lines(self, matrix: Array) -> Iterator[str]:
        """Yields each of `rows` as a line of JSON.

        Probes repeat the values of the sample, so each distinct value is formatted only once.
        """
        members = []
        for column, numbers in zip(self.columns, matrix.T, strict=True):
            codes, distinct = pd.factorize(numbers, use_na_sentinel=False)
            name = json.dumps(column.name)
            values = column.values(distinct)
            # A category may have a comma, and a number has none.
            texts = map(json.dumps, values) if column.categories else _numbers_as_json(values)
            members.append(np.array([f"{name}:{text}" for text in texts], object)[codes])
        return ("{" + ",".join(row.tolist()) + "}\n" for row in np.column_stack(members))

    def variants(self, columns: Array | int, values: Array, bases: Array | int = 0) -> Array:
        """Returns a row for each value: the sample's row `bases`, with the value in `columns`."""
        matrix: Array = self.matrix[np.broadcast_to(bases, len(values))]
        matrix[np.arange(len(values)), columns] = values
        return matrix


def _numbers_as_json(values: list[Any]) -> list[str]:
    return json.dumps(values)[1:-1].split(", ")
