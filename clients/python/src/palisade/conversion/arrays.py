"""Treats DataFrames, sparse matrices and arrays of objects alike."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

import numpy as np
import pandas as pd
from scipy import sparse

from palisade.tensors import Array


def is_polars(data: Any) -> bool:
    """Recognises a frame or a column of Polars, which need not be installed."""
    return any(kind.__module__.startswith("polars.") for kind in type(data).__mro__)


def copied(data: Any) -> Any:
    return data.clone() if is_polars(data) else data.copy()


def rejections() -> tuple[type[Exception], ...]:
    """Returns the errors with which a model refuses its data."""
    errors = (ArithmeticError, LookupError, TypeError, ValueError)
    polars = sys.modules.get("polars")
    return (*errors, polars.exceptions.PolarsError) if polars else errors


def dense(data: Any) -> Array:
    array = np.asarray(data.toarray() if sparse.issparse(data) else data)
    return array.reshape(len(array), -1)


def floats(array: Array) -> Array:
    if array.dtype == object:
        array = np.where(pd.isna(array), np.nan, array)
    return array.astype(float)


def is_same(one: Array, other: Array) -> Array:
    """Compares element by element. Two missing values are the same."""
    if one.dtype == object or other.dtype == object:
        # `pandas.NA` cannot be compared.
        one = np.where(pd.isna(one), np.nan, one.astype(object))
        other = np.where(pd.isna(other), np.nan, other.astype(object))
    return np.asarray((one == other) | (pd.isna(one) & pd.isna(other)))


def where_accepted(function: Callable[[Array], Array], matrix: Array) -> tuple[Array, Array]:
    """Returns the indices of the rows for which `function` raises no error, and its results.

    A model may refuse a value, such as a negative one for its logarithm. It then fails for the
    whole matrix, so the rows are halved until the error is cornered.
    """
    accepted: list[Array] = []
    results: list[Array] = []
    pending = [np.arange(len(matrix))]
    while pending:
        rows = pending.pop()
        try:
            results.append(function(matrix[rows]))
            accepted.append(rows)
        except rejections():
            if len(rows) > 1:
                pending += reversed(np.array_split(rows, 2))
            elif not pending and not accepted:
                raise
    return np.concatenate(accepted), np.concatenate(results)
