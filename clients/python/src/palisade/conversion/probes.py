"""Makes up the rows that a sample lacks. Each is a row of the sample with other values."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping, Sequence

import numpy as np

from palisade.conversion.columns import Table
from palisade.conversion.edges import above
from palisade.conversion.rules import Rule
from palisade.conversion.thresholds import Threshold
from palisade.tensors import Array

_LOG = logging.getLogger("palisade")
_ROWS_PER_VALUE = 4
# Trees send a missing value another way at each branch, so it is tried in many rows.
_MISSING_ROWS_MIN = 16
_MISSING_ROWS_MAX = 100
_MISSING_ROWS_IN_ALL = 4_000
_SHARE_MISSING_TOGETHER = 0.3
# Multiples of a column's largest magnitude.
_FAR_FACTORS = np.array([-1000, -3, 0, 3, 1000])
# A large forest has a threshold between any two values of its training data.
_THRESHOLDS_MAX = 20_000


def probes(
    table: Table,
    rules: Sequence[Rule],
    edges: Mapping[int, Collection[float]],
    thresholds: Sequence[Threshold],
) -> Array:
    """`edges` has the thresholds of the steps, by column, and `thresholds` those of the trees."""
    # The same import always tries the same rows.
    random = np.random.default_rng(0)

    def in_rows(column: int, values: Array, count: int) -> Array:
        bases = random.integers(len(table.matrix), size=len(values) * count)
        return table.variants(column, np.repeat(values, count), bases)

    blocks = []
    optional = np.array([column.missing for column in table.columns])
    share = _MISSING_ROWS_IN_ALL // len(table.columns)
    missing_rows = min(max(share, _MISSING_ROWS_MIN), _MISSING_ROWS_MAX)
    for at, column in enumerate(table.columns):
        if column.categories:
            blocks.append(in_rows(at, np.arange(len(column.categories)), _ROWS_PER_VALUE))
        else:
            magnitude = np.nanmax(np.abs(table.matrix[:, at]), initial=1)
            blocks.append(in_rows(at, magnitude * _FAR_FACTORS, 2))
            blocks.append(in_rows(at, rules[at].edges, _ROWS_PER_VALUE))
            on = np.array(sorted(edges.get(at, ())), float)
            around = np.unique([np.nextafter(on, -np.inf), on, above(on)])
            blocks.append(in_rows(at, around, _ROWS_PER_VALUE))
        if column.missing:
            blocks.append(in_rows(at, np.array([np.nan]), missing_rows))
    if optional.sum() > 1:
        rows = table.matrix[random.integers(len(table.matrix), size=_MISSING_ROWS_MAX)]
        is_missing = optional & (random.random(rows.shape) < _SHARE_MISSING_TOGETHER)
        blocks.append(np.where(is_missing, np.nan, rows))
    distinct = list({(it.column, it.edge): it for it in thresholds}.values())
    if len(distinct) > _THRESHOLDS_MAX:
        _LOG.info("Trying %d of the %d thresholds of the trees", _THRESHOLDS_MAX, len(distinct))
        distinct = [distinct[at] for at in random.choice(len(distinct), _THRESHOLDS_MAX, False)]
    if distinct:
        columns, on, bases = map(np.array, zip(*distinct, strict=True))
        blocks += [table.variants(columns, values, bases) for values in (on, above(on))]
    return np.vstack(blocks)
