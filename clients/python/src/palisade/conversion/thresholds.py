"""Traces the thresholds of trees back to the values of the columns that reach them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import numpy as np

from palisade.conversion.edges import COARSE_GRID, above, find_edges
from palisade.conversion.features import Computed, Feature, Formula, Lookup
from palisade.conversion.forests import Forest
from palisade.conversion.steps import Steps
from palisade.conversion.trees import Branch, Node
from palisade.tensors import Array

# It is above every threshold of a value, and finite in float32.
_ABOVE_ALL = 1e38


class Threshold(NamedTuple):
    column: int
    edge: float
    """A tree treats this value differently from the next float64."""
    row: int
    """A row of the sample that reaches the branch, if any does."""


def settle_thresholds(
    steps: Steps, forest: Forest, features: list[Feature], example: Array
) -> tuple[list[Feature], list[Threshold]]:
    """Returns the features that the trees should get, and the thresholds of single columns.

    A feature that the graph could put on the wrong side of a test becomes a lookup, whose edges
    are those of the original. `example` has the features of the first rows of the sample.
    """
    tests, codes = _tests(forest, example)
    # XGBoost may take these values as missing, so each has a bin of its own.
    absent = np.array([0.0, forest.missing] if forest.dtype == np.float32 else [])
    absent = absent[~np.isnan(absent)]
    fixed_limits = [*np.nextafter(absent, -np.inf), *absent, _ABOVE_ALL]
    settled = list(features)
    found = []
    for at, feature in enumerate(features):
        if not isinstance(feature, Computed) or (formula := feature.formula) is None:
            continue
        if at in codes:
            # LightGBM takes the whole part of a number as its category.
            settled[at] = lookup = _lookup(steps, formula, partial(_code, highest=codes[at]))
            steps.edges[formula.column].update(lookup.points[:-1].tolist())
        elif at in tests:
            limits = np.union1d([it for it in tests[at] if it < _ABOVE_ALL], fixed_limits)
            lookup = _lookup(steps, formula, partial(_next_limit, limits=limits))
            # Of the two bins at an edge, the lower one is named after the threshold between them.
            crossed = np.fmin(lookup.values[:-1], lookup.values[1:])
            for edge, limit in zip(lookup.points[:-1].tolist(), crossed.tolist(), strict=False):
                found.append(Threshold(formula.column, edge, tests[at].get(limit) or 0))
            if not formula.is_exact:
                settled[at] = lookup
    return settled, found


def _code(values: Array, highest: int) -> Array:
    return np.asarray(np.trunc(np.clip(values, -1, highest + 1)))


def _next_limit(values: Array, limits: Array) -> Array:
    return np.where(np.isnan(values), np.nan, limits[np.searchsorted(limits[:-1], values)])


def _lookup(steps: Steps, formula: Formula, coarsen: Callable[[Array], Array]) -> Lookup:
    def evaluate(values: Array) -> Array:
        return coarsen(formula.apply(values).astype(float))

    column = formula.column
    # A code for a missing value, such as -1, is a bin of its own.
    grid = np.union1d(COARSE_GRID, list(steps.edges[column]))
    found = find_edges(lambda _, values: evaluate(values)[:, None], {column: grid}, np.inf)
    edges = found[column] if found else grid[:0]
    points = np.append(edges, above(edges[-1:]) if len(edges) else 0.0)
    return Lookup(column, points, evaluate(steps.with_missing(column, points)))


def _tests(
    forest: Forest, example: Array
) -> tuple[dict[int, dict[float, int | None]], dict[int, int]]:
    """Returns the thresholds of each feature, each with a row of `example` that reaches it.

    Also returns the highest code of each feature that is tested against sets of categories.
    """
    tests: dict[int, dict[float, int | None]] = defaultdict(dict)
    codes: dict[int, int] = defaultdict(int)
    pending: list[tuple[Node, Array]] = [(it.root, np.arange(len(example))) for it in forest.trees]
    while pending:
        node, rows = pending.pop()
        if not isinstance(node, Branch):
            continue
        if isinstance(node.test, list):
            codes[node.feature] = max(codes[node.feature], *node.test)
        elif tests[node.feature].get(node.test) is None:
            tests[node.feature][node.test] = int(rows[0]) if len(rows) else None
        if not len(rows):
            pending += (node.left, rows), (node.right, rows)
            continue
        values = example[rows, node.feature]
        passes = np.isin(values, node.test) if isinstance(node.test, list) else values <= node.test
        goes_left = passes | np.isnan(values) if node.missing_goes_left else passes
        pending += (node.left, rows[goes_left]), (node.right, rows[~goes_left])
    return tests, codes
