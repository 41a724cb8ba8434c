"""The default range of a column refuses slips, and hardly any real row."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Any

import numpy as np
import pytest

from palisade.conversion.ranges import default_limits, find_codes

SAMPLE_ROWS = 5_000
COLUMNS = 12
UNSEEN_ROWS = 1_000_000
SAMPLES = 200


def rare(random: Any, share: float, values: Any, other: Any = 0) -> Any:
    return np.where(random.random(len(values)) < share, values, other)


DISTRIBUTIONS: dict[str, Callable[[Any, int], Any]] = {
    "age": lambda r, n: r.integers(18, 90, n),
    "income": lambda r, n: r.lognormal(10.5, 0.6, n).round(),
    "round income": lambda r, n: r.gamma(3, 5_000, n).round(-3),
    "lognormal 1": lambda r, n: r.lognormal(10, 1, n),
    "lognormal 2": lambda r, n: r.lognormal(5, 2, n),
    "lognormal 3": lambda r, n: r.lognormal(0, 3, n),
    "pareto 1": lambda r, n: 1_000 * (1 + r.pareto(1, n)),
    "pareto 1.5": lambda r, n: 1_000 * (1 + r.pareto(1.5, n)),
    "lomax 2": lambda r, n: 50 * r.pareto(2, n),
    "zipf": lambda r, n: r.zipf(2.2, n),
    "cauchy": lambda r, n: r.standard_cauchy(n),
    "student 2": lambda r, n: r.standard_t(2, n),
    "round student": lambda r, n: (20 + 5 * r.standard_t(3, n)).round(),
    "normal": lambda r, n: r.normal(size=n),
    "seldom negative": lambda r, n: r.normal(100, 35, n),
    "round normal": lambda r, n: r.normal(3, 1.5, n).round(),
    "score": lambda r, n: r.normal(650, 80, n).round(),
    "exponential": lambda r, n: r.exponential(300, n),
    "gamma": lambda r, n: r.gamma(2, 1_000, n),
    "debt": lambda r, n: -r.lognormal(8, 1.5, n),
    "share": lambda r, n: r.random(n),
    "bell share": lambda r, n: r.beta(3, 8, n).round(2),
    "small share": lambda r, n: r.beta(0.3, 20, n),
    "per cent": lambda r, n: (100 * r.beta(3, 5, n)).round(),
    "count": lambda r, n: r.poisson(0.8, n),
    "count that is seldom 0": lambda r, n: r.poisson(9, n),
    "rare count": lambda r, n: r.poisson(0.002, n),
    "rarest count": lambda r, n: r.poisson(0.0002, n),
    "bursts": lambda r, n: r.negative_binomial(0.05, 0.1, n),
    "rare amount": lambda r, n: rare(r, 0.001, r.lognormal(7, 1, n)),
    "some amounts": lambda r, n: rare(r, 0.02, r.lognormal(7, 1.5, n)),
    "code": lambda r, n: rare(r, 0.95, r.lognormal(10, 0.5, n), -999),
    "never": lambda r, n: rare(r, 0.2, r.geometric(0.01, n), -1),
    "date": lambda r, n: 20_260_000 + 100 * r.integers(1, 13, n) + r.integers(1, 29, n),
    "seconds since 1970": lambda r, n: r.uniform(1.7e9, 1.8e9, n),
    "year": lambda r, n: 2026 - r.geometric(0.1, n),
}


def rule_of(values: Any) -> tuple[float, float, list[float]]:
    values = np.asarray(values, float)
    codes = find_codes(values)
    return (*default_limits(values[~np.isin(values, codes)]), codes)


def refused_shares(name: str) -> Any:
    """For each of many samples, the share of unseen values that its range refuses."""
    random = np.random.default_rng(list(name.encode()))
    unseen = np.sort(DISTRIBUTIONS[name](random, UNSEEN_ROWS).astype(float))
    shares = []
    for _ in range(SAMPLES):
        low, high, codes = rule_of(DISTRIBUTIONS[name](random, SAMPLE_ROWS))
        below = unseen[: np.searchsorted(unseen, low)]
        above = unseen[np.searchsorted(unseen, high, side="right") :]
        shares.append(np.isin(np.append(below, above), codes, invert=True).sum() / UNSEEN_ROWS)
    return np.array(shares)


def test_a_table_refuses_at_most_one_in_10_000_unseen_rows() -> None:
    shares = {name: refused_shares(name) for name in DISTRIBUTIONS}
    # Even twelve columns of the worst kind stay below the limit on average.
    means = {name: COLUMNS * each.mean() for name, each in shares.items()}
    assert {name: mean for name, mean in means.items() if mean > 1e-4} == {}
    random = np.random.default_rng(0)
    samples = np.column_stack(list(shares.values()))
    tables = [random.choice(each, COLUMNS, replace=False).sum() for each in samples]
    assert max(tables) <= 1e-4


AGES = np.arange(18, 81).repeat(10)
COUNTS = np.repeat([0, 1, 2, 3, 6], [300, 150, 40, 9, 1])


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        (AGES, (1.5, 1000, [])),
        ([*AGES, 105], (1.5, 1500, [])),
        (np.linspace(10_317, 198_420, 200), (1000, 2_000_000, [])),
        (-np.linspace(10_317, 198_420, 200), (-2_000_000, -1000, [])),
        (COUNTS, (0, 70, [])),
        (COUNTS + 1, (0, 70, [])),
        ([0] * 999 + [1], (0, 10, [])),
        ([0] * 999 + [840], (0, 100_000, [])),
        (np.linspace(0.2, 0.9, 500), (0, 10, [])),
        (np.linspace(-0.3, 180, 500), (-1000, 2000, [])),
        ([41, 23, 67], (0, 700, [])),
        ([7] * 50, (-inf, inf, [])),
        ([], (-inf, inf, [])),
        ([*AGES, -999], (1.5, 1000, [-999])),
        ([*COUNTS, -999, -998, 9999], (0, 70, [-998, -999, 9999])),
        ([*AGES, *[-1] * 20], (1.5, 1000, [-1])),
        ([*-AGES, *[365_243] * 50], (-1000, -1.5, [365_243])),
        ([0] * 50 + [-999], (-inf, inf, [-999])),
        # One customer's value is no code.
        ([*AGES, 4_217], (1.5, 50_000, [])),
        ([0, 1] * 50, (0, 10, [])),
        ([-1e308, 1e308], (-inf, inf, [])),
    ],
)
def test_the_range_of_a_sample(values: Any, expected: Any) -> None:
    assert rule_of(values) == expected
