"""The range that a column of numbers gets by default.

It is meant to catch slips, such as a year for an age, and to let every real case pass. So it errs
on the wide side. It is public, so it tells only the order of magnitude of the sample.
"""

from __future__ import annotations

import math
import re

import numpy as np

from palisade.tensors import Array

_REACH = 10
_REACH_MAX = 100
# The steps are fine enough that an age of 105 does not admit the year 1994.
_ROUND_MANTISSAS = (1, 1.5, 2, 3, 5, 7)
_TAIL_VALUES_MIN = 10
_TAIL_VALUES_MAX = 100
# A heavy tail is followed until one in so many samples has a value beyond it.
_TAIL_SAMPLES = 200
# A sample stays far from zero if its smallest value is at least this share of its median.
_FAR_SHARE = 1 / 50
# Of n values that reach down to zero, the smallest is about 2 / n of the median.
_FAR_SHARE_ROWS = 6
_CODES_MAX = 5
_CODE_GAP = 3
_NINES = re.compile(r"99+[678]?\.0")
# A code is published, so unless it looks like one, it must not be the value of a few people.
_CODE_ROWS_MIN = 10
_CODE_SHARE_MIN = 0.01
# Among fewer different values, each is frequent, and that says nothing.
_CODE_DISTINCT_MIN = 10


def find_codes(values: Array) -> list[float]:
    """Returns the outermost values that stand apart, and are frequent or look like -999."""
    return [-each for each in _codes_above(-values)] + _codes_above(values)


def _codes_above(values: Array) -> list[float]:
    distinct, counts = np.unique(values, return_counts=True)
    is_frequent = counts >= max(_CODE_ROWS_MIN, _CODE_SHARE_MIN * len(values))
    is_frequent &= len(distinct) >= _CODE_DISTINCT_MIN
    codes = []
    for at in range(len(distinct) - 1, 0, -1)[:_CODES_MAX]:
        value = float(distinct[at])
        if value <= 0 or not (is_frequent[at] or _NINES.fullmatch(repr(value))):
            break
        if value >= _CODE_GAP * distinct[at - 1]:
            codes = distinct[at:].tolist()
    return codes


def default_limits(values: Array) -> tuple[float, float]:
    """`values` has neither gaps nor codes. A side without a limit is infinite."""
    if len(np.unique(values)) < 2:
        return -math.inf, math.inf
    return -_upper_limit(-values), _upper_limit(values)


def _upper_limit(values: Array) -> float:
    if values.max() <= 0:
        return -_floor(-values)
    # A sample that only just crosses zero may well cross it further.
    distances = values - min(float(np.median(values)), 0)
    reach = _reach(np.sort(distances[distances > 0]), len(values))
    return min(each for each in _round_numbers(reach) if each >= reach)


def _reach(distances: Array, row_count: int) -> float:
    """`distances` are sorted, and above zero."""
    furthest = float(distances[-1])
    if _are_small_counts(distances):
        return _REACH * furthest
    if len(distances) < min(_TAIL_VALUES_MIN, row_count / 10):
        # A handful of amounts among zeros says little about the next.
        return _REACH_MAX * furthest
    count = min(len(distances) // 10, _TAIL_VALUES_MAX)
    if count < _TAIL_VALUES_MIN:
        return _REACH * furthest
    # Hill's estimate of the tail index, and Weissman's extrapolation of a quantile from it.
    start = distances[-count - 1]
    index = np.log(distances[-count:] / start).mean()
    quantile = start * (count * _TAIL_SAMPLES) ** index
    return float(np.clip(quantile, _REACH * furthest, _REACH_MAX * furthest))


def _floor(values: Array) -> float:
    """The lower limit of values that are not negative."""
    distinct = np.unique(values)
    least = float(distinct[0])
    is_far = least >= np.median(values) * max(_FAR_SHARE, _FAR_SHARE_ROWS / len(values))
    # Zero is the next value of a count or of a rounded amount, and a share can always be zero.
    is_next = least < 1.5 * np.diff(distinct).min() or _are_small_counts(distinct[:2])
    if is_next or not is_far or distinct[-1] <= 1:
        return 0
    return max(each for each in _round_numbers(least / _REACH) if each <= least / _REACH)


def _are_small_counts(values: Array) -> bool:
    return bool(np.isin(values, range(_REACH)).all())


def _round_numbers(near: float) -> list[float]:
    """Returns round numbers on both sides of this one."""
    if not 0 < near < math.inf:
        return [near]
    power = math.floor(math.log10(near))
    powers = (power - 1, power, power + 1)
    return [float(f"{mantissa}e{each}") for each in powers for mantissa in _ROUND_MANTISSAS]
