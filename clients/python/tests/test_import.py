"""An imported table model gives the original's results on rows that the import has not seen."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from typing import Any

import lightgbm
import numpy as np
import pandas as pd
import pytest
import xgboost
from lightgbm import LGBMClassifier, LGBMRegressor
from sklearn import ensemble, linear_model, preprocessing
from sklearn.calibration import CalibratedClassifierCV
from sklearn.compose import make_column_transformer
from sklearn.decomposition import PCA
from sklearn.discriminant_analysis import LinearDiscriminantAnalysis
from sklearn.feature_selection import SelectKBest
from sklearn.frozen import FrozenEstimator
from sklearn.impute import SimpleImputer
from sklearn.model_selection import GridSearchCV
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, OrdinalEncoder, StandardScaler, TargetEncoder
from sklearn.svm import LinearSVC
from sklearn.tree import DecisionTreeClassifier
from xgboost import XGBClassifier, XGBRegressor

from lending import (
    LOANS,
    NAMED,
    NO_RANGE,
    OPEN_RULES,
    RISKS,
    assert_same_decisions,
    pipeline,
    responses,
    unseen_loans,
)
from palisade import Model, PalisadeError, import_model
from palisade.conversion import forests

NUMBERS = ["age", "income", "debt ratio"]
STRINGS = ["housing", "employer"]


def applicants(count: int, seed: int) -> tuple[Any, dict[str, Any]]:
    random = np.random.default_rng(seed)
    employer = random.integers(40, size=count)
    region = random.choice([3, 10, 25], count)
    frame = pd.DataFrame(
        {
            "age": random.integers(18, 80, count),
            "income": random.lognormal(10, 1, count).round(-2),
            "debt ratio": random.normal(size=count).round(1),
            "housing": random.choice(["own", "rent", "with family"], count),
            "employer": [f"firm {number}" for number in employer],
            "region": region,
            "verified": random.random(count) < 0.5,
        }
    )
    for name in ("income", "employer"):
        frame[name] = frame[name].mask(random.random(count) < 0.1)
    risk = frame["age"] / 30 + frame["debt ratio"] + (frame["housing"] == "rent") + employer % 3
    risk += frame["income"].isna() * 1.0 + frame["employer"].isna() + (frame["income"] > 30000)
    risk += (region == 10) * 1.0 - frame["verified"] + random.normal(size=count) / 2
    return frame, {"binary": risk > 4, "multiclass": np.digitize(risk, [3, 5]), "value": risk**2}


TRAINING, TARGETS = applicants(1500, seed=1)
UNSEEN, _ = applicants(10_000, seed=2)


def encoded(encoder: Any, *steps: Any, **options: Any) -> Any:
    strings = make_pipeline(SimpleImputer(strategy="constant"), encoder)
    numbers = make_pipeline(SimpleImputer(add_indicator=True), StandardScaler())
    parts = (numbers, NUMBERS), (strings, STRINGS), (OneHotEncoder(sparse_output=False), ["region"])
    return make_pipeline(
        make_column_transformer(*parts, remainder="passthrough", **options), *steps
    )


def with_gaps(model: Any) -> Any:
    """Missing values reach the model."""
    columns = make_column_transformer((OrdinalEncoder(), STRINGS), remainder="passthrough")
    return make_pipeline(columns.set_output(transform="pandas"), model)


def strings(frame: Any) -> Any:
    return frame


def categories(frame: Any) -> Any:
    return frame.astype(dict.fromkeys([*STRINGS, "region"], "category"))


def accented(frame: Any) -> Any:
    return categories(frame.replace({"housing": {"own": "propriété"}}))


def single(frame: Any) -> Any:
    return frame.astype(dict.fromkeys(NUMBERS, "float32") | dict.fromkeys(STRINGS, object))


def matrix(frame: Any) -> Any:
    return frame[NUMBERS].to_numpy()


XGB: dict[str, Any] = {"n_estimators": 20, "n_jobs": 1}
LGBM: dict[str, Any] = {"n_estimators": 20, "n_jobs": 1, "verbose": -1}
FOREST = {"n_estimators": 10, "max_depth": 8, "random_state": 0}
LOGISTIC = linear_model.LogisticRegression
SEARCH = GridSearchCV(encoded(OneHotEncoder(), LOGISTIC()), {"logisticregression__C": [1, 2]}, cv=2)
BOOSTED = ensemble.GradientBoostingClassifier(n_estimators=10, random_state=0)
FAMILIES = {
    "search": (SEARCH, strings, "multiclass"),
    "logistic": (encoded(TargetEncoder(), SelectKBest(k=6), LOGISTIC()), strings, "binary"),
    "discriminant": (encoded(OrdinalEncoder(), LinearDiscriminantAnalysis()), strings, "binary"),
    "ridge": (encoded(OrdinalEncoder(), PCA(5), linear_model.Ridge()), categories, "value"),
    "forest": (with_gaps(ensemble.RandomForestClassifier(**FOREST)), strings, "multiclass"),
    "extra-trees": (with_gaps(ensemble.ExtraTreesRegressor(**FOREST)), strings, "value"),
    "boosting": (encoded(OrdinalEncoder(), BOOSTED), strings, "binary"),
    "histogram": (ensemble.HistGradientBoostingClassifier(max_iter=20), categories, "binary"),
    "xgb-sparse": (encoded(OneHotEncoder(), XGBClassifier(**XGB)), strings, "binary"),
    "xgb-float32": (encoded(TargetEncoder(), XGBRegressor(**XGB)), single, "value"),
    "xgb-native": (XGBClassifier(enable_categorical=True, **XGB), accented, "multiclass"),
    "xgb-matrix": (XGBRegressor(objective="count:poisson", **XGB), matrix, "value"),
    "lgbm-sparse": (encoded(OneHotEncoder(), LGBMRegressor(**LGBM)), strings, "value"),
    "lgbm-native": (LGBMClassifier(**LGBM), categories, "multiclass"),
    "lgbm-matrix": (LGBMClassifier(**LGBM), matrix, "binary"),
}


def assert_same(model: Model, data: Any, expected: Any) -> None:
    table = model._card["table"]
    actual = []
    for response in responses(model, data):
        scores = {each["label"]: each["score"] for each in response["labels"]}
        actual.append([scores[label] for label in table["labels"]] or response["value"])
    np.testing.assert_allclose(actual, expected, rtol=1e-5, atol=1e-5)


@pytest.mark.parametrize("family", FAMILIES)
def test_unseen_rows(family: str) -> None:
    original, form, target = FAMILIES[family]
    original.fit(form(TRAINING), TARGETS[target])
    # So small a sample lacks some employers.
    model = import_model(original, sample=form(TRAINING[:40]), name=family)
    predict = original.predict if target == "value" else original.predict_proba
    assert_same(model, form(UNSEEN), predict(form(UNSEEN)))


def test_early_stopping_and_boosters() -> None:
    x = categories(TRAINING)
    y = TARGETS["value"]
    unseen = categories(UNSEEN)
    held = [(x[1000:], y[1000:])]
    first = XGBRegressor(enable_categorical=True, early_stopping_rounds=3, n_jobs=1)
    first.fit(x[:1000], y[:1000], eval_set=held, verbose=False)
    second = LGBMRegressor(learning_rate=0.5, n_jobs=1, verbose=-1)
    second.fit(x[:1000], y[:1000], eval_set=held, callbacks=[lightgbm.early_stopping(3)])
    booster = first.get_booster()
    assert first.best_iteration + 1 < booster.num_boosted_rounds()
    for original in (first, second, second.booster_, booster):
        data = xgboost.DMatrix(unseen, enable_categorical=True) if original is booster else unseen
        scores = original.predict(data)
        model = import_model(original, sample=unseen[:40], scores=scores[:40], name="stopped")
        assert_same(model, unseen, scores)


def test_the_card_and_the_file(tmp_path: Path) -> None:
    columns = make_column_transformer(
        (StandardScaler(), ["age"]),
        (make_pipeline(SimpleImputer(strategy="constant"), OneHotEncoder()), ["employer"]),
        (OneHotEncoder(), ["region", "verified"]),
    )
    original = make_pipeline(columns, LOGISTIC()).fit(TRAINING, TARGETS["binary"])
    options: dict[str, Any] = {"name": "bank/loan", "labels": {True: "no", False: "yes"}}
    model = import_model(original, sample=TRAINING, file=tmp_path / "loan.onnx", **options)
    employers = sorted(TRAINING["employer"].dropna().unique())
    assert model._card["table"] == {
        "columns": [
            {"name": "age", "type": "number", "missing": False},
            {"name": "employer", "type": "category", "categories": employers, "missing": True},
            {"name": "region", "type": "category", "categories": [3, 10, 25], "missing": False},
            {"name": "verified", "type": "boolean", "missing": False},
        ],
        "labels": ["yes", "no"],
        "ignored": ["income", "debt ratio", "housing"],
        "ranges": {"age": {"min": 1.5, "max": 1000}},
    }
    assert b"palisade.card" in (tmp_path / "loan.onnx").read_bytes()
    assert import_model(original, sample=TRAINING, **options).root == model.root


@pytest.mark.parametrize("case", NAMED)
def test_the_models_of_lenders_give_the_same_decisions(case: str) -> None:
    original = NAMED[case]().fit(LOANS, RISKS)
    model = import_model(
        original, sample=LOANS[:200], name="lender", baseline=None, rules=OPEN_RULES
    )
    assert_same_decisions(model, original, unseen_loans(original, 2000, seed=3))


@pytest.mark.parametrize("library", ["xgboost", "lightgbm"])
def test_columns_and_categories_are_matched_by_name(library: str) -> None:
    names = {"own": "propriété", "rent": "賃貸", "with family": "chez l'aïeul"}
    x = categories(TRAINING.replace({"housing": names}))
    is_xgboost = library == "xgboost"
    fitted: Any = (
        XGBRegressor(enable_categorical=True, **XGB) if is_xgboost else LGBMRegressor(**LGBM)
    )
    fitted.fit(x, TARGETS["value"])
    sample = x[x.columns[::-1]][:200]
    for name in ("housing", "employer", "region"):
        sample[name] = sample[name].cat.reorder_categories(sample[name].cat.categories[::-1])
    booster = fitted.get_booster() if is_xgboost else fitted.booster_
    for each in (fitted, booster):
        model = import_model(each, sample=sample, scores=fitted.predict(x[:200]), name="names")
        assert_same(model, x, fitted.predict(x))


def test_a_sample_may_lack_the_columns_that_a_pipeline_drops() -> None:
    columns = make_column_transformer((StandardScaler(), ["debt ratio"]), ("passthrough", [5]))
    original = make_pipeline(columns, LOGISTIC()).fit(TRAINING, TARGETS["binary"])
    sample = TRAINING[["region", "debt ratio"]]
    model = import_model(original, sample=sample[:200], name="dropped")
    assert_same(model, sample, original.predict_proba(TRAINING))


class Overruled(LGBMClassifier):
    """No sample is likely to show this rule."""

    def predict(self, x: Any) -> Any:  # type: ignore[override]
        return np.where(x["amount"] == 77_777, "bad", super().predict(x))


class Preset(LGBMClassifier):
    def describe(self) -> str:
        return "It predicts as its base class does."


def test_a_class_that_overrides_its_prediction_is_refused() -> None:
    x = LOANS[["amount", "late"]]
    overruled = Overruled(**LGBM).fit(x, RISKS)
    for original in (overruled, CalibratedClassifierCV(FrozenEstimator(overruled)).fit(x, RISKS)):
        with pytest.raises(PalisadeError, match="Overruled overrides predict of LGBMC") as caught:
            import_model(original, sample=x, name="rule", max_differing=1)
        assert caught.value.code == "model.refused"
    assert import_model(Preset(**LGBM).fit(x, RISKS), sample=x, name="preset").task == "table"


def shift_the_export(monkeypatch: pytest.MonkeyPatch, shift: float) -> None:
    """Makes the conversion wrong: it moves every threshold of a tree of scikit-learn."""
    edges = forests._edges_of_rounded
    monkeypatch.setattr(forests, "_edges_of_rounded", lambda it: [x + shift for x in edges(it)])


def test_a_difference_on_a_threshold_is_counted(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    x = pd.DataFrame({"late": [0, 2] * 10})
    original = DecisionTreeClassifier().fit(x, x["late"] > 0)
    shift_the_export(monkeypatch, -1e-7)
    file = tmp_path / "late.onnx"
    sample = pd.DataFrame({"late": [0, 1, 1, 2]})
    message = "in 2 of 4 rows of the sample, of which 2 get another class.*; for {.late.: 1}"
    with pytest.raises(PalisadeError, match=message) as caught:
        import_model(original, sample=sample, name="late", file=file)
    assert caught.value.code == "model.differs"
    assert "max_differing" not in str(caught.value)
    assert not file.exists()
    assert import_model(original, sample=sample, name="late", max_differing=0.5).task == "table"


def test_a_threshold_is_tried_in_a_row_that_reaches_it(monkeypatch: pytest.MonkeyPatch) -> None:
    x = pd.DataFrame({"amount": [100] * 99 + [900] * 2, "late": [0, 2] * 50 + [0]})
    original = DecisionTreeClassifier().fit(x, (x["amount"] > 500) & (x["late"] > 0))
    shift_the_export(monkeypatch, 1e-9)
    with pytest.raises(PalisadeError, match=r"in 1 of \d+ rows that try thresholds.*900"):
        import_model(original, sample=x, name="deep")


def test_only_a_difference_of_scores_suggests_max_differing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    x = pd.DataFrame({"late": [0] * 10 + [2] * 10})
    original = DecisionTreeClassifier().fit(x, ["good"] * 17 + ["bad"] * 3)
    shift_the_export(monkeypatch, 1.5)
    with pytest.raises(PalisadeError, match=r"(?s)0 get another class.*max_differing=0."):
        import_model(original, sample=x, name="scores")
    policy = {"score": "bad", "approved": 0, "declined": 0.2}
    with pytest.raises(PalisadeError, match="10 get another decision") as caught:
        import_model(original, sample=x, name="scores", policy=policy, baseline=None)
    assert "max_differing" not in str(caught.value)


def test_an_isotonic_calibration_has_the_same_bits_at_its_points() -> None:
    """If a plateau is on a limit, the last bit makes the decision."""
    x = LOANS[["amount", "late", "ratio"]]
    booster = FrozenEstimator(XGBClassifier(**XGB).fit(x[:300], RISKS[:300]))
    original = CalibratedClassifierCV(booster, method="isotonic").fit(x[300:], RISKS[300:])
    points = original.calibrated_classifiers_[0].calibrators[0].X_thresholds_
    on_points = x[np.isin(booster.predict_proba(x)[:, 1], points)]
    found = responses(import_model(original, sample=x, name="isotonic"), on_points)
    scores = [it["score"] for each in found for it in each["labels"] if it["label"] == "1"]
    assert len(scores) >= len(points)
    expected = original.predict_proba(on_points)[:, 1]
    np.testing.assert_array_equal(np.array(scores, np.float32), expected.astype(np.float32))


def test_a_logarithm_that_is_zero_is_missing_in_a_sparse_matrix() -> None:
    steps = [preprocessing.FunctionTransformer(np.log1p), preprocessing.RobustScaler()]
    original = pipeline(XGBClassifier(**XGB), ratio=steps).set_params(columns__sparse_threshold=1)
    original.fit(LOANS[1:], RISKS[1:])
    model = import_model(original, sample=LOANS[:50], name="sparse")
    assert_same_decisions(model, original, LOANS.assign(ratio=LOANS["ratio"][1:].median()))


def test_a_narrow_bin_that_the_sample_lacks_is_found() -> None:
    def special(x: Any) -> Any:
        return np.where(x == 9999, 2.0, x > 3)

    x = LOANS[["late"]]
    original = make_pipeline(preprocessing.FunctionTransformer(special), LOGISTIC()).fit(x, RISKS)
    unseen = pd.DataFrame({"late": [3, 9998, 9999, 10_000]})
    model = import_model(original, sample=x, name="special", rules={"late": NO_RANGE})
    assert_same(model, unseen, original.predict_proba(unseen))


def test_a_calibrated_estimator_gets_a_hint_that_can_be_followed() -> None:
    x = LOANS[["amount", "late"]]
    original = CalibratedClassifierCV(XGBClassifier(booster="gblinear", **XGB), cv=2)
    with pytest.raises(PalisadeError, match=r"(?s)XGBClassifier cannot.*gblinear.*Train an estim"):
        import_model(original.fit(x, RISKS), sample=x, name="linear")


@pytest.mark.parametrize(
    ("steps", "options", "message"),
    [
        ([LinearSVC()], {}, "LinearSVC has no predict_proba"),
        ([preprocessing.FunctionTransformer(np.sin), LOGISTIC()], {}, "Transformer cannot be"),
        ([LOGISTIC()], {"sample": TRAINING[["income"]]}, "fails on the sample"),
        ([LOGISTIC()], {"sample": TRAINING[:0]}, "the sample is empty"),
        ([LOGISTIC()], {"labels": ["yes"]}, r"classes are \[False, True\]"),
        ([LOGISTIC()], {"name": "my model"}, "not a name"),
    ],
)
def test_errors(steps: list[Any], options: dict[str, Any], message: str) -> None:
    original = make_pipeline(*steps).fit(TRAINING[["age"]], TARGETS["binary"])
    with pytest.raises(PalisadeError, match=message):
        import_model(original, **{"sample": TRAINING, "name": "faulty", **options})


def test_the_converters_are_optional() -> None:
    code = """if True:
        import sys
        sys.modules.update(dict.fromkeys(["onnx", "pandas", "sklearn", "skl2onnx"]))
        import palisade
        palisade.import_model(None, sample=None, name="none")"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert "clients/python[tables]" in done.stderr


def test_booleans_with_missing_values_stay_booleans_and_ids_get_a_warning(
    caplog: pytest.LogCaptureFixture,
) -> None:
    verified = TRAINING["verified"].astype("boolean").mask(TRAINING["income"].isna())
    frame = pd.DataFrame({"verified": verified, "customer": TRAINING.index.astype(str)})[:200]
    original = make_pipeline(
        make_column_transformer((OneHotEncoder(), ["verified"]), (OrdinalEncoder(), ["customer"])),
        linear_model.LogisticRegression(),
    ).fit(frame, TARGETS["binary"][:200])
    column = import_model(original, sample=frame, name="ids")._card["table"]["columns"][0]
    assert column == {"name": "verified", "type": "boolean", "missing": True}
    assert ['"customer" looks like ids' in it.getMessage() for it in caplog.records] == [
        True,
        False,
    ]
