"""Finds the exact numbers at which a function of one column changes its result."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from numbers import Real
from types import CodeType, FunctionType
from typing import Any

import numpy as np
import pandas as pd

from palisade.conversion.arrays import is_same
from palisade.tensors import Array

LARGEST = 1e30
"""Edges are sought up to this magnitude, which leaves room to scale a value in float32."""
_POWERS = np.append(10.0 ** np.arange(-6, 13, 2), LARGEST)
COARSE_GRID = np.concatenate([-_POWERS[::-1], [0], _POWERS])
# Each round divides an interval into so many parts, so 16 rounds resolve the 64 bits of a number.
_PARTS = 16
_SAMPLE_VALUES_MAX = 2_000
_EVEN_POINTS = 200
_SMALL_INTEGERS = np.arange(-2, 33)
_LIST_LENGTH_MAX = 1_000
_DEPTH_MAX = 5


def above(values: Array) -> Array:
    return np.asarray(np.nextafter(values, np.inf))


def fine_grid(sample: Array, step: Any) -> Array:
    """Returns the values with which a search for the edges of a step starts.

    The search finds every edge between two values with different results. It would miss a narrow
    bin between two equal ones, such as a special code 999, so the step's own numbers are included.
    """
    seen = np.unique(sample[~np.isnan(sample)])
    even = np.linspace(seen[0], seen[-1], _EVEN_POINTS) if len(seen) else seen
    seen = seen[:: len(seen) // _SAMPLE_VALUES_MAX + 1]
    own = np.unique(np.array(list(_numbers_in(step, _DEPTH_MAX)), float))
    own = own[np.abs(own) < LARGEST]
    own = own[:: len(own) // _SAMPLE_VALUES_MAX + 1]
    return np.unique(np.concatenate([COARSE_GRID, _SMALL_INTEGERS, seen, even, own]))


def _numbers_in(value: Any, depth: int) -> Iterator[float]:
    """Yields the numbers in the attributes of an object, and in the code of its own functions."""
    parts: list[Any] = []
    if isinstance(value, Real):
        yield float(value)
    elif isinstance(value, Mapping):
        parts = [*value, *value.values()]
    elif isinstance(value, np.ndarray | pd.Series | pd.Index):
        parts = np.ravel(value)[:_LIST_LENGTH_MAX].tolist()
    elif isinstance(value, list | tuple | set | frozenset):
        parts = list(value)
    elif isinstance(value, partial):
        parts = [value.func, value.args, value.keywords]
    elif isinstance(value, CodeType):
        parts = list(value.co_consts)
    elif isinstance(value, FunctionType):
        # scikit-learn wraps the method `transform` of every subclass.
        function = getattr(value, "__wrapped__", value)
        if isinstance(function, FunctionType):
            named = [function.__globals__.get(name) for name in function.__code__.co_names]
            parts = [function.__code__, function.__defaults__, *named]
            parts += [cell.cell_contents for cell in function.__closure__ or ()]
    elif hasattr(value, "transform") and not isinstance(value, type | pd.DataFrame):
        parts = [*getattr(value, "__dict__", {}).values(), getattr(type(value), "transform", None)]
    for part in parts[:_LIST_LENGTH_MAX] if depth else ():
        yield from _numbers_in(part, depth - 1)


def find_edges(
    evaluate: Callable[[Array, Array], Array], grids: Mapping[int, Array], count_max: float
) -> dict[int, Array] | None:
    """Returns, for each column, the numbers whose result differs from that of the next float64.

    `evaluate(columns, values)` gives a row of results for each value. `grids` has the sorted values
    to start with. Returns `None` if a column has more than `count_max` edges.
    """
    columns = np.concatenate([np.full(len(grid), at) for at, grid in grids.items()])
    ranks = _ranks(np.concatenate(list(grids.values())))
    # Only neighbours within the same group enclose an interval that is still to be searched.
    groups = columns
    while True:
        results = evaluate(columns, _ranks(ranks).view(float))
        changes = ~is_same(results[:-1], results[1:]).all(axis=1) & (groups[:-1] == groups[1:])
        columns = columns[:-1][changes]
        low = ranks[:-1][changes]
        high = ranks[1:][changes]
        if np.bincount(columns, minlength=1).max() > count_max:
            return None
        if (low + 1 == high).all():
            return {at: _ranks(low[columns == at]).view(float) for at in grids}
        stride = np.maximum(high // _PARTS - low // _PARTS, 1)
        inner = np.minimum(low[:, None] + stride[:, None] * np.arange(_PARTS), high[:, None])
        ranks = np.column_stack([inner, high]).ravel()
        groups = np.repeat(np.arange(len(low)), _PARTS + 1)
        columns = columns[groups]


def _ranks(values: Array) -> Array:
    """Numbers all float64 in their order. Applied to such ranks, it returns the floats' bits."""
    bits = np.ascontiguousarray(values).view(np.int64)
    return np.where(bits < 0, np.iinfo(np.int64).min - bits, bits)
