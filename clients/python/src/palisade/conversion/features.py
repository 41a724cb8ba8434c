"""A feature is one column of the data that a step or an estimator gets."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import numpy as np

from palisade.conversion.arrays import copied, floats
from palisade.conversion.graph import Graph
from palisade.conversion.trees import Branch, Node, Tree, search_tree
from palisade.tensors import Array


@dataclass(frozen=True)
class Formula:
    """How a feature follows from a single column of numbers."""

    column: int
    apply: Callable[[Array], Array]
    is_exact: bool = True
    """False if the engine may round it differently than NumPy does, as it may a logarithm."""

    def then(self, function: Callable[[Array], Array]) -> Formula:
        return Formula(self.column, lambda values: function(self.apply(values)), self.is_exact)


@dataclass(frozen=True, eq=False)
class Computed:
    """A column of a matrix in the graph."""

    matrix: str
    at: int
    width: int
    """The number of columns of that matrix."""
    formula: Formula | None = None
    """`None` if the feature combines several columns."""

    @property
    def column(self) -> int | None:
        return self.formula.column if self.formula else None


@dataclass(frozen=True, eq=False)
class Lookup:
    """A feature that has one value for each category or bin of a column."""

    column: int
    points: Array
    """The code of each category, or the upper edge of each bin and then a value of the last."""
    values: Array
    """One for each point, and then one for a missing value if the column allows it."""

    def read(self, numbers: Array) -> Array:
        bins = np.searchsorted(self.points[:-1], numbers)
        return np.asarray(self.values[np.where(np.isnan(numbers), -1, bins)])

    def trees(self) -> list[Node]:
        """Returns trees whose leaves add up to the feature."""
        values = floats(self.values)
        is_missing = np.isnan(values)
        if not is_missing.any():
            return [self._tree(values)]
        # A leaf cannot be NaN, but the sum of the two infinities is.
        halves = np.where(is_missing, np.inf, values), np.where(is_missing, -np.inf, 0)
        return list(map(self._tree, halves))

    def _tree(self, values: Array) -> Node:
        present = values[: len(self.points)]
        changes = np.flatnonzero(present[:-1] != present[1:])
        kept = np.append(present[changes], present[-1])
        root = search_tree(self.column, self.points[changes], kept)
        # A search tree gives a missing value the result of its last bin.
        if values[-1] == present[-1]:
            return root
        return Branch(self.column, np.inf, root, float(values[-1]), missing_goes_left=False)


Feature = Computed | Lookup


class Flow:
    """Runs the original up to some step."""

    def __init__(self, run: Callable[[Any], Any], rows: Any, previous: Flow | None = None) -> None:
        self._run = run
        self._previous = previous
        self.rows = rows
        """Some rows of the sample, as the first step of the flow takes them."""

    def __call__(self, rows: Any) -> Any:
        """Returns the data that the step gets for these rows."""
        return self._run(self._previous(rows) if self._previous else rows)

    @cached_property
    def example(self) -> Any:
        """The data that the step gets for `self.rows`."""
        # A step may change its input in place.
        return self._run(copied(self._previous.example) if self._previous else self.rows)

    def then(self, function: Callable[[Any], Any]) -> Flow:
        return Flow(function, self.rows, self)


def features_of(matrix: str, width: int) -> list[Feature]:
    return [Computed(matrix, at, width) for at in range(width)]


def join(graph: Graph, row: str, features: Sequence[Feature]) -> str:
    """Returns the features as one matrix. A single node does all lookups, which read `row`."""
    lookups = [each for each in features if isinstance(each, Lookup)]
    widths = {each.matrix: each.width for each in features if isinstance(each, Computed)}
    if lookups:
        trees = [Tree(at, root) for at, each in enumerate(lookups) for root in each.trees()]
        table = graph.trees(row, trees, len(lookups))
        widths = {table: len(lookups), **widths}
    starts = dict(zip(widths, np.cumsum([0, *widths.values()]).tolist(), strict=False))
    places = iter(range(len(lookups)))
    indices = [
        starts[each.matrix] + each.at if isinstance(each, Computed) else next(places)
        for each in features
    ]
    dtype = np.result_type(*(graph.dtypes[name] for name in widths))
    matrix = graph.concat([graph.cast(name, dtype) for name in widths])
    is_whole = indices == list(range(sum(widths.values())))
    return matrix if is_whole else graph.columns(matrix, indices)
