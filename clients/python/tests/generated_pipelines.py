"""Every generated pipeline is refused, or decides as its original does. This takes minutes.

The file's name keeps it out of an ordinary run of pytest. `.ci/run tables` runs it.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any

import numpy as np
import pytest
from lightgbm import LGBMRegressor
from sklearn import ensemble, linear_model, preprocessing
from sklearn.base import clone
from sklearn.calibration import CalibratedClassifierCV
from sklearn.impute import SimpleImputer
from sklearn.model_selection import FixedThresholdClassifier, TunedThresholdClassifierCV
from sklearn.pipeline import make_pipeline
from sklearn.tree import DecisionTreeClassifier
from xgboost import XGBRegressor

import lending
from lending import FORMS, LOANS, NAMED, NUMBERS, OPEN_RULES, RISK_VALUES, RISKS, WeightOfEvidence
from palisade import PalisadeError, import_model

PIPELINES = 200
UNSEEN_ROWS = 5_000
SAMPLE_ROWS = 200
SMALL: dict[str, Any] = {"n_estimators": 6, "max_depth": 4, "random_state": 0}
Function = preprocessing.FunctionTransformer

# Each of these takes missing values.
TREES: list[Callable[[], Any]] = [
    lending.xgboost,
    lending.lightgbm,
    lending.forest,
    lambda: ensemble.ExtraTreesClassifier(**SMALL),
    lambda: DecisionTreeClassifier(max_depth=6, random_state=0),
]
CLASSIFIERS: list[Callable[[], Any]] = [
    *TREES,
    lambda: linear_model.LogisticRegression(solver="newton-cholesky"),
    lambda: ensemble.GradientBoostingClassifier(**SMALL),
    lambda: ensemble.HistGradientBoostingClassifier(max_iter=6, max_depth=4),
    lambda: ensemble.AdaBoostClassifier(n_estimators=8, random_state=0),
    lambda: ensemble.BaggingClassifier(DecisionTreeClassifier(max_depth=3), 3, random_state=0),
]
REGRESSORS: list[Callable[[], Any]] = [
    linear_model.Ridge,
    lambda: XGBRegressor(n_jobs=1, **SMALL),
    lambda: LGBMRegressor(n_jobs=1, verbose=-1, **SMALL),
    lambda: ensemble.RandomForestRegressor(**SMALL),
    lambda: ensemble.GradientBoostingRegressor(**SMALL),
]


def number_steps(random: Random, name: str) -> list[Any]:
    middle = float(LOANS[name].median())
    scalers = [
        preprocessing.StandardScaler(),
        preprocessing.MinMaxScaler(clip=random.random() < 0.5),
        preprocessing.RobustScaler(),
        preprocessing.MaxAbsScaler(),
    ]
    strategy = random.choice(["uniform", "quantile"])
    choices: list[list[Any]] = [
        [Function()],
        [random.choice(scalers)],
        [Function(np.log1p), random.choice(scalers)],
        [lending.clip(middle / 2, middle * 2), random.choice(scalers)],
        [preprocessing.Binarizer(threshold=random.choice([0.0, middle]))],
        [preprocessing.KBinsDiscretizer()],
        [
            random.choice(scalers),
            preprocessing.KBinsDiscretizer(4, encode="ordinal", strategy=strategy),
        ],
        [WeightOfEvidence()],
    ]
    return random.choice(choices)


def base_pipeline(random: Random, estimator: Any) -> Any:
    takes_missing = any(type(estimator) is type(tree()) for tree in TREES)
    steps = {name: number_steps(random, name) for name in NUMBERS}
    first = steps["income"][0]
    if takes_missing and random.random() < 0.5:
        steps["income"] = [random.choice([Function(), preprocessing.StandardScaler()])]
    elif not isinstance(first, WeightOfEvidence):
        strategy = random.choice(["mean", "median", "constant"])
        is_marked = len(steps["income"]) == 1 and random.random() < 0.3
        steps["income"].insert(0, SimpleImputer(strategy=strategy, add_indicator=is_marked))
    encoders = [
        preprocessing.OneHotEncoder(),
        preprocessing.OneHotEncoder(drop="first", sparse_output=False),
        preprocessing.OneHotEncoder(max_categories=3),
        preprocessing.OrdinalEncoder(encoded_missing_value=-1),
        make_pipeline(SimpleImputer(strategy="most_frequent"), preprocessing.OrdinalEncoder()),
    ]
    model = lending.pipeline(estimator, random.choice(encoders), **steps)
    # Some estimators take no sparse matrix, and with one the trees take no missing values.
    is_booster = type(estimator).__module__.startswith(("xgboost", "lightgbm"))
    return model.set_params(columns__sparse_threshold=random.choice([0, 1]) if is_booster else 0)


def classifier(random: Random, class_count: int) -> Any:
    def plain() -> Any:
        return random.choice(CLASSIFIERS)()

    def calibrated(estimator: Any) -> Any:
        method = random.choice(["sigmoid", "isotonic", "temperature"])
        return CalibratedClassifierCV(
            estimator, method=method, cv=2, ensemble=random.random() < 0.5
        )

    def pipelines() -> list[tuple[str, Any]]:
        return [(name, base_pipeline(random, plain())) for name in ("one", "other")]

    def estimators() -> list[tuple[str, Any]]:
        return [(name, plain()) for name in ("one", "other")]

    weights = random.choice([None, [1, 2]])
    final = linear_model.LogisticRegression(solver="newton-cholesky")
    forms: list[Callable[[], Any]] = [
        lambda: base_pipeline(random, plain()),
        lambda: base_pipeline(random, plain()),
        lambda: base_pipeline(random, plain()),
        lambda: base_pipeline(random, calibrated(plain())),
        lambda: calibrated(base_pipeline(random, plain())),
        lambda: ensemble.VotingClassifier(pipelines(), voting="soft", weights=weights),
        lambda: base_pipeline(random, ensemble.VotingClassifier(estimators(), voting="soft")),
        lambda: ensemble.StackingClassifier(pipelines(), final, cv=2),
        lambda: base_pipeline(
            random, ensemble.StackingClassifier(estimators(), final, cv=2, passthrough=True)
        ),
    ]
    model = random.choice(forms)()
    if class_count > 2:
        return model
    threshold = random.choice([0.15, 0.2, 0.25, 0.3, 0.5])
    fixed = FixedThresholdClassifier(model, threshold=threshold, pos_label=random.choice([0, 1]))
    tuned = TunedThresholdClassifierCV(model, cv=0.5, random_state=0)
    return random.choice([model, model, model, fixed, tuned])


def regressor(random: Random) -> Any:
    members = [(name, base_pipeline(random, random.choice(REGRESSORS)())) for name in "ab"]
    stack = ensemble.StackingRegressor(members, cv=2)
    return random.choice([members[0][1], members[1][1], ensemble.VotingRegressor(members), stack])


def check(seed: int) -> str | None:
    """Returns the reason if the import refuses this pipeline."""
    random = Random(seed)
    kind = random.choices(["binary", "multiclass", "value"], [8, 1, 1])[0]
    targets = {
        "binary": RISKS,
        "multiclass": np.digitize(RISK_VALUES, [1.5, 3]),
        "value": RISK_VALUES,
    }
    class_count = len(set(targets[kind]))
    original = regressor(random) if kind == "value" else classifier(random, class_count)
    form_name = list(FORMS)[seed % len(FORMS)]
    form = FORMS[form_name]
    original = clone(original)
    # An imputer that is left to look for NaN lets None pass, which the encoder then learns.
    if form_name != "pandas" and random.random() < 0.5:
        settings = original.get_params().items()
        imputers = [it for name, it in settings if "words__" in name and type(it) is SimpleImputer]
        for imputer in imputers:
            imputer.set_params(missing_values=None)
    original.fit(form(LOANS), targets[kind])
    policy = {"approved": -100, "referred": 1.5, "declined": 2.5} if kind == "value" else None
    try:
        # Without gaps in the sample, only the model can tell their form.
        sample = form((LOANS.dropna() if random.random() < 0.3 else LOANS)[:SAMPLE_ROWS])
        model = import_model(
            original,
            sample=sample,
            name="generated",
            policy=policy,
            baseline=None,
            rules=OPEN_RULES,
        )
    except PalisadeError as error:
        if error.code not in ("model.refused", "model.differs"):
            raise
        return f"pipeline {seed}: {error}"
    unseen = form(lending.unseen_loans(original, UNSEEN_ROWS, seed=1000 + seed))
    if policy is None:
        lending.assert_same_decisions(model, original, unseen)
    else:
        expected = np.array(list(policy))[np.digitize(original.predict(unseen), [1.5, 2.5])]
        actual = [each["decision"]["band"] for each in lending.responses(model, unseen)]
        np.testing.assert_array_equal(actual, expected)
    return None


@pytest.mark.parametrize("case", NAMED)
def test_no_named_model_is_refused(case: str) -> None:
    original = NAMED[case]().fit(LOANS, RISKS)
    sample = LOANS[:SAMPLE_ROWS]
    model = import_model(original, sample=sample, name="named", baseline=None, rules=OPEN_RULES)
    unseen = lending.unseen_loans(original, UNSEEN_ROWS, seed=2)
    lending.assert_same_decisions(model, original, unseen)


def test_generated_pipelines_are_exact_or_refused() -> None:
    refusals: list[str] = []
    failures = []
    for seed in range(PIPELINES):
        try:
            refusals += filter(None, [check(seed)])
        except AssertionError as error:
            failures.append(f"pipeline {seed}: {error}")
    print(f"{len(refusals)} of {PIPELINES} are refused", *refusals, sep="\n")  # noqa: T201
    assert not failures, "\n".join(failures)
    assert len(refusals) <= PIPELINES // 10
