"""Neither the form of a sample nor a slip in it changes the model that is imported."""

from __future__ import annotations

from datetime import date
from typing import Any

import polars as pl
import pytest
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer, OneHotEncoder

from lending import (
    FORMS,
    LOANS,
    NUMBERS,
    OPEN_RULES,
    RISKS,
    WORDS,
    assert_same_decisions,
    lightgbm,
    pipeline,
    polars_with_null,
    with_none,
)
from palisade import Model, PalisadeError, import_model

POLARS = polars_with_null(LOANS)
HOUSING = ["own", "rent", "with family"]


def scorecard(*word_steps: Any) -> Any:
    encoder = OneHotEncoder(handle_unknown="ignore", sparse_output=False)
    return pipeline(LogisticRegression(), make_pipeline(*word_steps, encoder))


def column(model: Model, name: str) -> Any:
    return next(it for it in model._card["table"]["columns"] if it["name"] == name)


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("sample", [LOANS[:60], LOANS.dropna()[:60]], ids=["gaps", "no-gaps"])
def test_a_gap_has_the_form_that_the_model_has_learnt(form: str, sample: Any) -> None:
    rows = FORMS[form](LOANS)
    original = scorecard().fit(rows, RISKS)
    model = import_model(original, sample=FORMS[form](sample), name="gaps", rules=OPEN_RULES)
    assert_same_decisions(model, original, rows)


def test_a_matrix_keeps_its_none() -> None:
    rows = with_none(LOANS)[WORDS].to_numpy()
    original = make_pipeline(OneHotEncoder(handle_unknown="ignore"), LogisticRegression())
    model = import_model(original.fit(rows, RISKS), sample=rows[:60], name="matrix")
    assert_same_decisions(model, original, rows)


def test_a_sample_of_another_kind_does_not_change_what_a_gap_means() -> None:
    of_polars = scorecard().fit(POLARS, RISKS)
    of_pandas = scorecard().fit(LOANS, RISKS)
    for original, sample in ((of_polars, LOANS), (of_pandas, POLARS)):
        with pytest.raises(PalisadeError, match='for a missing value in the column "purpose"'):
            import_model(original, sample=sample, name="other")
    model = import_model(of_polars, sample=LOANS.dropna()[:60], name="other", rules=OPEN_RULES)
    assert_same_decisions(model, of_polars, POLARS)
    with pytest.raises(PalisadeError, match='no answer for a row without "purpose"'):
        import_model(of_pandas, sample=POLARS.drop_nulls()[:60], name="other", rules=OPEN_RULES)


def test_a_column_with_both_forms_of_a_gap_is_refused() -> None:
    rows = with_none(LOANS)
    rows.loc[::2, "purpose"] = LOANS["purpose"][::2].astype(object)
    with pytest.raises(PalisadeError, match='both None and NaN in the column "purpose"'):
        import_model(scorecard().fit(rows, RISKS), sample=rows, name="both")


STEPS = {
    "imputer": SimpleImputer(strategy="constant", fill_value="unknown"),
    "own-step": FunctionTransformer(lambda x: x[WORDS]),
}


@pytest.mark.parametrize("step", STEPS)
def test_a_step_before_the_encoder_does_not_hide_the_form_of_a_gap(step: str) -> None:
    original = scorecard(STEPS[step]).fit(POLARS, RISKS)
    with pytest.raises(PalisadeError, match=r'has NaN for a .* "purpose", .* knows only None'):
        import_model(original, sample=LOANS, name="other")
    model = import_model(original, sample=LOANS.dropna()[:60], name="other", rules=OPEN_RULES)
    assert_same_decisions(model, original, POLARS)


def typed() -> Any:
    return POLARS.with_columns(
        pl.col("housing").cast(pl.Enum(HOUSING)),
        pl.col("purpose").cast(pl.Categorical),
        pl.col("ratio").cast(pl.Float32),
        pl.col("income").cast(pl.Int32),
        verified=pl.when(pl.col("late") < 2).then(pl.col("ratio") < 0.5),
    )


def expressions() -> Any:
    step = FunctionTransformer(lambda x: x.with_columns(pl.col("purpose").fill_null("car")))
    return scorecard(step)


def mixed() -> Any:
    encoder = OneHotEncoder(handle_unknown="ignore", sparse_output=False)
    parts = (encoder, [*WORDS, "verified", "late"]), ("passthrough", ["ratio", "income"])
    return make_pipeline(make_column_transformer(*parts), lightgbm())


POLARS_PIPELINES = {
    "imputer": (scorecard(SimpleImputer(missing_values=None, strategy="most_frequent")), POLARS),
    "output": (scorecard().set_output(transform="polars"), POLARS),
    "expressions": (expressions(), POLARS),
    "types": (mixed(), typed()),
    "histogram": (HistGradientBoostingClassifier(max_iter=5, max_depth=4), typed()),
    "lightgbm": (lightgbm(), typed()[NUMBERS]),
}


@pytest.mark.parametrize("case", POLARS_PIPELINES)
def test_ordinary_polars_pipelines(case: str) -> None:
    original, rows = POLARS_PIPELINES[case]
    model = import_model(original.fit(rows, RISKS), sample=rows[:60], name="polars")
    assert_same_decisions(model, original, rows)


def test_a_polars_column_that_the_model_drops_may_have_any_type() -> None:
    rows = POLARS.with_columns(day=date(2026, 1, 1), tags=pl.lit(["a", "b"]))
    model = import_model(scorecard().fit(rows, RISKS), sample=rows[:60], name="dropped")
    assert model._card["table"]["ignored"] == ["day", "tags"]


def test_a_lazy_frame_is_refused() -> None:
    with pytest.raises(PalisadeError, match=r"the sample is a .*LazyFrame"):
        import_model(scorecard().fit(POLARS, RISKS), sample=POLARS.lazy(), name="lazy")


def categorical(frame: Any) -> Any:
    return frame.astype(dict.fromkeys(WORDS, "category"))


def mapped(frame: Any) -> Any:
    housing = frame["housing"].map({name: code for code, name in enumerate(HOUSING)})
    return frame.assign(housing=housing, purpose=frame["purpose"] == "café").astype(float)


STRIP = FunctionTransformer(lambda x: x.assign(housing=x["housing"].str.strip()))
SLIPS = {
    "one-hot": (scorecard(), FORMS["pandas"]),
    "polars": (scorecard(), polars_with_null),
    "behind-own-step": (scorecard(STRIP), FORMS["pandas"]),
    "lightgbm": (lightgbm(), categorical),
    "own-cast": (make_pipeline(FunctionTransformer(categorical), lightgbm()), FORMS["pandas"]),
    "own-mapping": (make_pipeline(FunctionTransformer(mapped), lightgbm()), FORMS["pandas"]),
}


@pytest.mark.parametrize("case", SLIPS)
def test_a_category_that_the_model_has_not_learnt_stays_out_of_the_card(
    case: str, caplog: pytest.LogCaptureFixture
) -> None:
    original, form = SLIPS[case]
    original.fit(form(LOANS), RISKS)
    sample = LOANS[:60].copy()
    sample.loc[0, "housing"] = "OWN"
    model = import_model(original, sample=form(sample), name="slip")
    assert sorted(column(model, "housing")["categories"]) == HOUSING
    warning, _rules = caplog.messages
    assert "has not learnt ['OWN'] in the column \"housing\"" in warning
    assert_same_decisions(model, original, form(LOANS))


def test_a_sample_without_any_learnt_row_is_refused() -> None:
    sample = LOANS.assign(housing=LOANS["housing"].str.upper())
    with pytest.raises(PalisadeError, match=r'(?s)each row of the sample.*"housing"'):
        import_model(scorecard().fit(LOANS, RISKS), sample=sample, name="upper")


def test_the_code_that_an_imputer_fills_is_learnt() -> None:
    rows = LOANS.fillna({"purpose": "?"})
    original = scorecard(SimpleImputer(missing_values="?", strategy="most_frequent"))
    model = import_model(original.fit(rows, RISKS), sample=rows[:60], name="code")
    assert "?" in column(model, "purpose")["categories"]
    assert_same_decisions(model, original, rows)
