"""A column of integers that a model takes as categories has only the codes that it has learnt."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import numpy as np
import polars as pl
import pytest
from sklearn.base import clone
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer, OneHotEncoder

from lending import LOANS, RISKS, assert_same_decisions, lightgbm, xgboost
from palisade import Model, PalisadeError, import_model
from palisade.process import run_command

CODES = {"own": 3, "rent": 10, "with family": 25}
ROWS = LOANS[["ratio"]].assign(housing=LOANS["housing"].map(CODES))
FORMS: dict[str, Callable[[Any], Any]] = {
    "pandas": lambda frame: frame,
    "polars": lambda frame: pl.DataFrame(frame.to_dict("list")),
    "matrix": lambda frame: frame.to_numpy(),
}


def one_hot(*steps: Any) -> Any:
    encoder = make_pipeline(*steps, OneHotEncoder(handle_unknown="ignore"))
    columns = make_column_transformer(("passthrough", [0]), (encoder, [1]))
    return make_pipeline(columns, LogisticRegression())


# Each with the arguments of its `fit`.
MODELS = {
    "lightgbm": (lightgbm(), {"categorical_feature": [1]}),
    "lightgbm-behind-own-step": (
        make_pipeline(FunctionTransformer(np.asarray), lightgbm()),
        {"lgbmclassifier__categorical_feature": [1]},
    ),
    "xgboost": (xgboost().set_params(enable_categorical=True, feature_types=["q", "c"]), {}),
    "histogram": (HistGradientBoostingClassifier(max_iter=5, categorical_features=[1]), {}),
    "one-hot": (one_hot(), {}),
    "one-hot-behind-own-step": (one_hot(FunctionTransformer(np.asarray)), {}),
}


def fitted(case: str, rows: Any) -> Any:
    model, arguments = MODELS[case]
    return clone(model).fit(rows, RISKS, **arguments)


def codes_of(model: Model) -> Any:
    return model._card["table"]["columns"][1].get("categories")


# XGBoost reads Polars only through PyArrow.
@pytest.mark.parametrize(
    ("case", "form"), [(a, b) for a in MODELS for b in FORMS if (a, b) != ("xgboost", "polars")]
)
def test_a_code_that_the_model_has_not_learnt_is_refused(
    case: str, form: str, tmp_path: Any, caplog: pytest.LogCaptureFixture
) -> None:
    rows = FORMS[form](ROWS)
    original = fitted(case, rows)
    sample = ROWS[:150].copy()
    sample.loc[140, "housing"] = 99
    model = import_model(original, sample=FORMS[form](sample), name="codes")
    assert codes_of(model) == [3, 10, 25]
    assert "has not learnt [99" in caplog.text
    assert_same_decisions(model, original, rows)
    names = [column["name"] for column in model._card["table"]["columns"]]
    requests = tmp_path / "requests.jsonl"
    for code in (4, 10.5, 99):
        row = dict(zip(names, [0.5, code], strict=True))
        requests.write_text(json.dumps({"task": "table", "row": row}))
        with pytest.raises(PalisadeError, match=names[1]):
            run_command("run", "--local", "codes", f"--requests={requests}")


@pytest.mark.parametrize("case", ["lightgbm", "xgboost", "histogram"])
def test_a_column_of_codes_may_have_gaps(case: str) -> None:
    rows = ROWS.assign(housing=ROWS["housing"].mask(LOANS["income"].isna()))
    original = fitted(case, rows)
    model = import_model(original, sample=rows[:150], name="codes")
    assert codes_of(model) == [3, 10, 25]
    assert_same_decisions(model, original, rows)


def test_lightgbm_knows_codes_that_the_sample_lacks_and_a_negative_one_is_a_gap() -> None:
    rows = ROWS.assign(housing=ROWS["housing"].mask(LOANS["income"].isna(), -1))
    original = fitted("lightgbm", rows)
    model = import_model(original, sample=rows[rows["housing"] != 10], name="codes")
    assert codes_of(model) == [-1, 3, 10, 25]
    assert_same_decisions(model, original, rows)


def test_numbers_that_are_clipped_before_their_encoder_stay_numbers() -> None:
    rows = LOANS[["ratio", "late"]]
    original = one_hot(FunctionTransformer(lambda x: x.clip(0, 3))).fit(rows, RISKS)
    model = import_model(original, sample=rows[rows["late"] <= 3], name="codes")
    assert codes_of(model) is None
    assert_same_decisions(model, original, rows)
