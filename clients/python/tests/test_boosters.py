"""A bare Booster is imported as its owner calls it."""

from __future__ import annotations

from typing import Any

import lightgbm
import numpy as np
import pytest
import xgboost
from sklearn.linear_model import LogisticRegression

from lending import LOANS, NUMBERS, RISK_VALUES, RISKS, WORDS, responses
from palisade import PalisadeError, import_model

ROWS = LOANS.fillna({"income": -999}).astype(dict.fromkeys(WORDS, "category"))
ROWS["purpose"] = ROWS["purpose"].cat.rename_categories(list("abcde"))
MATRIX = xgboost.DMatrix(ROWS, RISKS, missing=-999, enable_categorical=True)
BOOSTER = xgboost.train(
    {"objective": "binary:logistic", "nthread": 1, "max_depth": 4},
    MATRIX.slice(list(range(400))),
    100,
    evals=[(MATRIX.slice(list(range(400, 600))), "held")],
    early_stopping_rounds=5,
    verbose_eval=False,
)
ROUNDS = BOOSTER.best_iteration + 1
SCORES = BOOSTER.predict(MATRIX, iteration_range=(0, ROUNDS))
OPTIONS: dict[str, Any] = {
    "sample": ROWS[:200],
    "name": "booster",
    "scores": SCORES[:200],
    "missing": -999,
    "rounds": ROUNDS,
}


def test_xgboost_takes_the_code_for_a_missing_value_and_the_rounds() -> None:
    before = BOOSTER.save_raw()
    model = import_model(BOOSTER, rules={"income": {"missing": True}}, **OPTIONS)
    # In a request, the code and an empty value mean the same.
    for rows in (ROWS, ROWS.assign(income=LOANS["income"])):
        found = responses(model, rows)
        actual = [it["score"] for each in found for it in each["labels"] if it["label"] == "1"]
        np.testing.assert_allclose(actual, SCORES, atol=1e-6)
    assert BOOSTER.save_raw() == before
    assert not hasattr(BOOSTER, "missing")


def test_lightgbm_takes_the_rounds() -> None:
    settings = {"verbose": -1, "num_threads": 1, "num_leaves": 8}
    booster = lightgbm.train(settings, lightgbm.Dataset(ROWS, RISK_VALUES), 10)
    scores = np.asarray(booster.predict(ROWS, num_iteration=4))
    options: dict[str, Any] = {"sample": ROWS[:200], "scores": scores[:200], "name": "booster"}
    with pytest.raises(PalisadeError, match=r"(?s)differs from your scores.*rounds="):
        import_model(booster, **options)
    found = responses(import_model(booster, rounds=4, **options), ROWS)
    np.testing.assert_allclose([each["value"] for each in found], scores, rtol=1e-6)


@pytest.mark.parametrize(
    ("options", "code", "message"),
    [
        ({"scores": None}, "input.refused", "needs your own scores"),
        ({"missing": None}, "model.differs", r"(?s)in \d+ of 200 rows.*missing="),
        ({"rounds": None}, "model.differs", f"Early stopping chose rounds={ROUNDS}"),
        ({"rounds": None, "max_differing": 1}, "model.differs", "from your scores"),
        ({"scores": SCORES[:200] * np.nan}, "model.differs", "in 200 of 200 rows"),
        ({"scores": SCORES}, "input.refused", r"the shape \(600, 1\)"),
        ({"scores": ["bad"] * 200}, "input.refused", "not numbers"),
        ({"rounds": 0}, "input.refused", "rounds is 0"),
        ({"rounds": 500}, "input.refused", "rounds is 500"),
        ({"missing": "-999"}, "input.refused", "missing is '-999'"),
    ],
)
def test_errors(options: dict[str, Any], code: str, message: str) -> None:
    with pytest.raises(PalisadeError, match=message) as caught:
        import_model(BOOSTER, **OPTIONS | options)
    assert caught.value.code == code


@pytest.mark.parametrize("setting", ["missing", "rounds"])
def test_an_estimator_does_not_ignore_the_settings_of_a_booster(setting: str) -> None:
    estimator = LogisticRegression(solver="newton-cholesky").fit(ROWS[NUMBERS], RISKS)
    options: dict[str, Any] = {"sample": ROWS, "name": "estimator", setting: 1}
    with pytest.raises(PalisadeError, match="the model is a LogisticRegression"):
        import_model(estimator, **options)
