"""The integers that XGBoost and LightGBM take as categories, without a `category` column."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection
from typing import Any

import numpy as np

from palisade.conversion.arrays import dense, floats
from palisade.conversion.forests import Forest, forest_of, library_of, xgboost_feature_types
from palisade.conversion.trees import Branch
from palisade.tensors import Array

# A code that is rarer than this may be a slip. LightGBM needs as many rows to learn one.
_ROWS_MIN = 3


def integer_codes(
    model: Any, named: Collection[int], sample: Callable[[], Any]
) -> dict[int, list[int]]:
    """Returns the valid codes of each such input of the model.

    `named` has its inputs that are `category` columns, and `sample` gives the data that it gets.
    """
    if library_of(model) == "lightgbm":
        learnt = _of_lightgbm(model, named)
        data = dense(sample()) if learnt else np.empty(0)
        # LightGBM takes every negative code for a missing value.
        return {
            at: sorted([*codes, *(it for it in _counts(data[:, at]) if it < 0)])
            for at, codes in learnt.items()
        }
    if library_of(model) != "xgboost":
        return {}
    coded = {at for at, kind in enumerate(xgboost_feature_types(model)) if kind == "c"} - {*named}
    if not coded or (forest := forest_of(model)) is None:
        return {}
    data = dense(sample())
    return {
        at: _of_xgboost(_counts(data[:, at]), tested, forest.missing)
        for at, tested in _tested_codes(forest).items()
        if at in coded
    }


def _of_lightgbm(model: Any, named: Collection[int]) -> dict[int, list[int]]:
    dump = getattr(model, "booster_", model).dump_model(num_iteration=1)
    infos = (dump["feature_infos"].get(name, {}) for name in dump["feature_names"])
    return {
        at: [code for code in info["values"] if code >= 0]
        for at, info in enumerate(infos)
        if info.get("values") and at not in named
    }


def _of_xgboost(counts: Counter[int], tested: set[int], missing: float) -> list[int]:
    """XGBoost stores no list of such codes, so they are those of the sample, without its slips.

    Its trees cannot replace that list: they name codes that training lacked, and need not name all
    that it had. But they cannot tell a code that they never name from an unknown one.
    """
    return sorted(
        code
        for code, count in counts.items()
        if code == missing or (code >= 0 and (code in tested or count >= _ROWS_MIN))
    )


def _counts(column: Array) -> Counter[int]:
    values = floats(column)
    return Counter(map(int, values[np.isfinite(values) & (values == np.floor(values))]))


def _tested_codes(forest: Forest) -> dict[int, set[int]]:
    tested: dict[int, set[int]] = defaultdict(set)
    pending = [tree.root for tree in forest.trees]
    while pending:
        if isinstance(node := pending.pop(), Branch):
            pending += node.left, node.right
            if isinstance(node.test, list):
                tested[node.feature].update(node.test)
    return tested
