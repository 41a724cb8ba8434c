"""Loans, the models that lenders train on them, and rows that lie on these models' thresholds.

The thresholds are read with the libraries' own means, and not with those of the import.
"""

from __future__ import annotations

import json
import re
import subprocess
from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Any

import numpy as np
import pandas as pd
import polars as pl
from lightgbm import LGBMClassifier, LGBMModel
from sklearn.base import BaseEstimator, TransformerMixin
from sklearn.calibration import CalibratedClassifierCV
from sklearn.compose import ColumnTransformer
from sklearn.ensemble import RandomForestClassifier, StackingClassifier, VotingClassifier
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LogisticRegression
from sklearn.model_selection import FixedThresholdClassifier, TunedThresholdClassifierCV
from sklearn.pipeline import Pipeline, make_pipeline
from sklearn.preprocessing import (
    Binarizer,
    FunctionTransformer,
    KBinsDiscretizer,
    OneHotEncoder,
    StandardScaler,
)
from xgboost import XGBClassifier, XGBModel

from palisade import Model
from palisade.process import find_binary
from palisade.rows import rows_of

NUMBERS = ["late", "amount", "income", "ratio"]
WORDS = ["housing", "purpose"]
GOOD = 0
BAD = 1
NO_RANGE: dict[str, Any] = {"min": None, "max": None}
# These take any loan, whatever the sample lacks, and any value at a threshold.
OPEN_RULES = dict.fromkeys(NUMBERS, NO_RANGE) | {
    "income": NO_RANGE | {"missing": True},
    "purpose": {"missing": True},
}


def loans(count: int, seed: int) -> tuple[Any, Any]:
    """Returns counts, round amounts, missing values and categories, and the risk of each row."""
    random = np.random.default_rng(seed)
    frame = pd.DataFrame(
        {
            "late": random.poisson(0.8, count),
            "amount": random.integers(1, 41, count) * 500,
            "income": random.lognormal(10.3, 0.5, count).round(-3),
            "ratio": random.random(count).round(2),
            "housing": random.choice(["own", "rent", "with family"], count),
            "purpose": random.choice(["car", "café", "repairs", "学費", "other"], count),
        }
    )
    for name in ("income", "purpose"):
        frame[name] = frame[name].mask(random.random(count) < 0.1)
    risk = 0.7 * frame["late"] + frame["amount"] / 10_000 + 1.5 * frame["ratio"]
    risk += (frame["housing"] == "rent") - frame["income"].fillna(10_000) / 30_000
    risk += (frame["purpose"] == "café") + random.logistic(size=count) / 2
    return frame, risk.to_numpy()


LOANS, RISK_VALUES = loans(600, seed=1)
RISKS = np.where(RISK_VALUES > 2.5, BAD, GOOD)


def with_none(frame: Any) -> Any:
    """A missing text is None, as it is in rows from a database."""
    words = {name: frame[name].astype(object).where(frame[name].notna(), None) for name in WORDS}
    return frame.assign(**words)


def polars_with_nan(frame: Any) -> Any:
    """A missing text is null, and a missing number NaN."""
    return pl.DataFrame({name: values.tolist() for name, values in with_none(frame).items()})


def polars_with_null(frame: Any) -> Any:
    return polars_with_nan(frame).fill_nan(None)


FORMS: dict[str, Callable[[Any], Any]] = {
    "pandas": lambda frame: frame,
    "pandas-none": with_none,
    "polars": polars_with_null,
    "polars-nan": polars_with_nan,
}


class WeightOfEvidence(TransformerMixin, BaseEstimator):  # type: ignore[misc]
    """A transformer as a lender writes it. Missing values are a bin of their own."""

    def fit(self, x: Any, y: Any) -> WeightOfEvidence:
        self.edges_ = np.unique(np.nanquantile(np.ravel(x), [0.2, 0.4, 0.6, 0.8]))
        is_bad = y > np.mean(y)
        count = len(self.edges_) + 2
        bad = np.bincount(self._bins(x)[is_bad], minlength=count) + 0.5
        good = np.bincount(self._bins(x)[~is_bad], minlength=count) + 0.5
        self.weights_ = np.log(good / good.sum() / (bad / bad.sum()))
        return self

    def transform(self, x: Any) -> Any:
        return self.weights_[self._bins(x), None]

    def _bins(self, x: Any) -> Any:
        return pd.cut(np.ravel(x), [-np.inf, *self.edges_, np.inf]).codes + 1


def clip(low: float, high: float) -> Any:
    return FunctionTransformer(np.clip, kw_args={"a_min": low, "a_max": high})


def pipeline(estimator: Any, encoder: Any = None, **steps: list[Any]) -> Any:
    """`steps` has the transformers of a column of numbers. By default it is imputed and scaled."""
    default = [SimpleImputer(strategy="median"), StandardScaler()]
    parts = [(name, make_pipeline(*steps.get(name, default)), [name]) for name in NUMBERS]
    parts.append(("words", encoder or OneHotEncoder(handle_unknown="ignore"), WORDS))
    return Pipeline([("columns", ColumnTransformer(parts)), ("estimator", estimator)])


def xgboost() -> Any:
    return XGBClassifier(n_estimators=12, max_depth=3, n_jobs=1)


def lightgbm() -> Any:
    return LGBMClassifier(n_estimators=12, num_leaves=8, n_jobs=1, verbose=-1)


def forest() -> Any:
    return RandomForestClassifier(10, max_depth=4, random_state=0)


def boosters() -> list[tuple[str, Any]]:
    return [("xgboost", xgboost()), ("lightgbm", lightgbm())]


NAMED: dict[str, Callable[[], Any]] = {
    "binarizer": lambda: pipeline(LogisticRegression(), late=[Binarizer()]),
    "fixed-cut-off": lambda: FixedThresholdClassifier(pipeline(xgboost()), threshold=0.15),
    "tuned-cut-off": lambda: TunedThresholdClassifierCV(pipeline(LogisticRegression()), cv=2),
    "calibrated-xgboost": lambda: pipeline(CalibratedClassifierCV(xgboost(), cv=2)),
    "isotonic-xgboost": lambda: pipeline(
        CalibratedClassifierCV(xgboost(), method="isotonic", cv=2)
    ),
    "isotonic-lightgbm": lambda: pipeline(
        CalibratedClassifierCV(lightgbm(), method="isotonic", cv=2)
    ),
    "calibrated-text": lambda: CalibratedClassifierCV(pipeline(LogisticRegression()), cv=2),
    "vote": lambda: pipeline(VotingClassifier(boosters(), voting="soft")),
    "stack": lambda: StackingClassifier(
        [("trees", pipeline(forest())), ("linear", pipeline(LogisticRegression()))], cv=2
    ),
    "bins": lambda: pipeline(
        LogisticRegression(),
        amount=[KBinsDiscretizer()],
        income=[SimpleImputer(), KBinsDiscretizer()],
    ),
    "weight-of-evidence": lambda: pipeline(
        LogisticRegression(), **{name: [WeightOfEvidence()] for name in NUMBERS}
    ),
    "clip": lambda: pipeline(
        LogisticRegression(),
        late=[clip(0, 3)],
        ratio=[FunctionTransformer(lambda x: np.clip(x, 0.1, 0.9))],
    ),
    "logarithm": lambda: pipeline(lightgbm(), amount=[FunctionTransformer(np.log)]),
}


def _fitted_parts(model: Any) -> Iterator[Any]:
    """Yields the model and all that it wraps."""
    yield model
    parts = [getattr(model, it, None) for it in ("best_estimator_", "_final_estimator")]
    parts += [each.estimator for each in getattr(model, "calibrated_classifiers_", ())]
    members = getattr(model, "estimators_", [getattr(model, "estimator_", None)])
    parts += members.ravel().tolist() if isinstance(members, np.ndarray) else members
    for part in parts:
        if part is not None:
            yield from _fitted_parts(part)


def _splits(model: Any) -> list[tuple[int, float]]:
    """Returns the feature and the threshold of each branch."""
    if isinstance(model, XGBModel):
        found = re.findall(r"\[f(\d+)<(.*?)\]", "".join(model.get_booster().get_dump()))
        return [(int(feature), float(np.float32(value))) for feature, value in found]
    if isinstance(model, LGBMModel):
        nodes = model.booster_.trees_to_dataframe().dropna(subset="threshold")
        features = map(model.booster_.feature_name().index, nodes["split_feature"])
        return list(zip(features, nodes["threshold"], strict=True))
    if hasattr(model, "tree_"):
        return list(zip(model.tree_.feature, model.tree_.threshold, strict=True))
    trees = [each.nodes for stage in getattr(model, "_predictors", ()) for each in stage]
    branches = [node for nodes in trees for node in nodes if not node["is_leaf"]]
    return [(node["feature_idx"], node["num_threshold"]) for node in branches]


def _beside(values: Any, dtype: Any) -> Any:
    on = np.asarray(values, dtype)
    neighbours = [np.nextafter(on, dtype(-np.inf)), np.nextafter(on, dtype(np.inf))]
    return np.concatenate([values, *neighbours], dtype=float)


def _column_thresholds(steps: list[Any], splits: list[float]) -> Any:
    """Follows thresholds back through the transformers of one column, and adds their own."""
    values = np.unique(splits)
    values = _beside(values[np.abs(values) < 1e30], np.float32)
    for step in reversed(steps):
        if isinstance(step, KBinsDiscretizer):
            values = step.bin_edges_[0]
        elif isinstance(step, Binarizer):
            values = np.array([step.threshold], float)
        elif isinstance(step, WeightOfEvidence):
            values = step.edges_
        elif isinstance(step, FunctionTransformer):
            inverse = {np.log: np.exp, np.log1p: np.expm1, np.sqrt: np.square}.get(step.func)
            bounds = list((step.kw_args or {}).values())
            values = inverse(values) if inverse else np.append(values, bounds)
        elif hasattr(step, "scale_") and len(values):
            width = step.n_features_in_
            values = step.inverse_transform(np.tile(values[:, None], width))[:, 0]
    return _beside(values, np.float64)


def thresholds(model: Any) -> dict[str, list[float]]:
    """For each column of numbers, the values on and beside the thresholds of steps and trees."""
    found: dict[str, list[float]] = defaultdict(list)
    for each in _fitted_parts(model):
        if isinstance(each, Pipeline):
            columns = each["columns"]
            splits = [split for part in _fitted_parts(each[-1]) for split in _splits(part)]
            for name in NUMBERS:
                own = [it for at, it in splits if at == columns.output_indices_[name].start]
                steps = [step for _, step in columns.named_transformers_[name].steps]
                found[name] += _column_thresholds(steps, own).tolist()
    return found


def unseen_loans(model: Any, count: int, seed: int) -> Any:
    """Returns new rows. In each column, up to half of them have a value at a threshold."""
    frame, _ = loans(count, seed)
    random = np.random.default_rng(seed)
    for name, found in thresholds(model).items():
        # No model of these takes the logarithm of a negative number.
        values = np.unique([value for value in found if value > -1e-30])
        assert len(values) <= count // 2
        values = np.tile(values, count // 2 // max(len(values), 1))
        column = frame[name].to_numpy(float, copy=True)
        column[random.choice(count, len(values), replace=False)] = values
        frame[name] = column
    return frame


def responses(model: Model, data: Any) -> list[Any]:
    """Runs rows as a validator would."""
    table = model._card["table"]
    rows = rows_of(data, [column["name"] for column in table["columns"]], table.get("ignored", ()))
    requests = "".join(json.dumps({"task": "table", "row": row}) + "\n" for row in rows)
    command = [str(find_binary()), "--output=json", "run", "--local", model.name, "--requests=-"]
    results = json.loads(subprocess.check_output(command, input=requests, text=True))["results"]
    return [result["response"] for result in results]


def assert_same_decisions(model: Model, original: Any, data: Any) -> None:
    """A decision is the band of a cut-off, or else the first label."""
    found = responses(model, data)
    decisions = [
        it["decision"]["band"] if "decision" in it else it["labels"][0]["label"] for it in found
    ]
    np.testing.assert_array_equal(decisions, original.predict(data).astype(str))
    scores = [{each["label"]: each["score"] for each in it["labels"]} for it in found]
    actual = [[row[str(label)] for label in original.classes_] for row in scores]
    np.testing.assert_allclose(actual, original.predict_proba(data), atol=1e-4)
