"""An imported table model gives the original's results on rows that the import has not seen."""

from __future__ import annotations

import json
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
from sklearn.compose import make_column_transformer
from sklearn.decomposition import PCA
from sklearn.feature_selection import SelectKBest
from sklearn.impute import SimpleImputer
from sklearn.model_selection import FixedThresholdClassifier, GridSearchCV
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, OrdinalEncoder, StandardScaler, TargetEncoder
from sklearn.svm import LinearSVC
from xgboost import XGBClassifier, XGBRegressor

from palisade import Model, PalisadeError, import_model
from palisade.process import find_binary
from palisade.rows import rows_of

NUMBERS, STRINGS = ["age", "income", "debt ratio"], ["housing", "employer"]


def applicants(count: int, seed: int) -> tuple[Any, dict[str, Any]]:
    random = np.random.default_rng(seed)
    employer, region = random.integers(40, size=count), random.choice([3, 10, 25], count)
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
    rows = rows_of(data, [column["name"] for column in table["columns"]])
    requests = "".join(json.dumps({"task": "table", "row": row}) + "\n" for row in rows)
    command = [str(find_binary()), "--output=json", "model", "run", model.name, "--requests=-"]
    results = json.loads(subprocess.check_output(command, input=requests, text=True))["results"]
    actual = []
    for response in (result["response"] for result in results):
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
    x, y, unseen = categories(TRAINING), TARGETS["value"], categories(UNSEEN)
    held = [(x[1000:], y[1000:])]
    first = XGBRegressor(enable_categorical=True, early_stopping_rounds=3, n_jobs=1)
    first.fit(x[:1000], y[:1000], eval_set=held, verbose=False)
    second = LGBMRegressor(learning_rate=0.5, n_jobs=1, verbose=-1)
    second.fit(x[:1000], y[:1000], eval_set=held, callbacks=[lightgbm.early_stopping(3)])
    booster = first.get_booster()
    assert first.best_iteration + 1 < booster.num_boosted_rounds()
    for original in (first, second, second.booster_, booster):
        data = xgboost.DMatrix(unseen, enable_categorical=True) if original is booster else unseen
        model = import_model(original, sample=x[:40], name="stopped")
        assert_same(model, unseen, original.predict(data))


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
    }
    assert b"palisade.card" in (tmp_path / "loan.onnx").read_bytes()
    assert import_model(original, sample=TRAINING, **options).root == model.root


class Overruled(LGBMRegressor):
    """No converter can know about this rule."""

    def predict(self, x: Any) -> Any:  # type: ignore[override]
        return np.where(x["employer"] == "firm 7", -1, super().predict(x))


def test_an_export_that_differs_is_refused(tmp_path: Path) -> None:
    x, file = categories(TRAINING), tmp_path / "rule.onnx"
    original = Overruled(**LGBM).fit(x, TARGETS["value"])
    for sample, rows in ((x, "of the sample"), (x[x["employer"] != "firm 7"], "that try each")):
        message = f'rows {rows}.*"firm 7".* the original gives -1 and the export'
        with pytest.raises(PalisadeError, match=message) as caught:
            import_model(original, sample=sample, name="rule", max_differing=0.01, file=file)
        assert caught.value.code == "model.differs"
    assert not file.exists()
    assert import_model(original, sample=x, name="rule", max_differing=0.05).task == "table"


def test_a_decision_threshold_is_not_lost() -> None:
    original = FixedThresholdClassifier(LOGISTIC(), threshold=0.9)
    original.fit(TRAINING[["age"]], TARGETS["binary"])
    with pytest.raises(PalisadeError, match="FixedThresholdClassifier cannot be converted"):
        import_model(original, sample=TRAINING, name="threshold")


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
    pipeline = make_pipeline(
        make_column_transformer((OneHotEncoder(), ["verified"]), (OrdinalEncoder(), ["customer"])),
        linear_model.LogisticRegression(),
    ).fit(frame, TARGETS["binary"][:200])
    column = import_model(pipeline, sample=frame, name="ids")._card["table"]["columns"][0]
    assert column == {"name": "verified", "type": "boolean", "missing": True}
    assert ['"customer" looks like ids' in it.getMessage() for it in caplog.records] == [True]
