"""The policy and the baseline of an imported model, and the reasons that follow from them."""

from __future__ import annotations

from math import factorial
from typing import Any

import numpy as np
import pandas as pd
import pytest
from lightgbm import LGBMClassifier
from scipy.special import logit
from sklearn.compose import make_column_transformer
from sklearn.linear_model import LinearRegression, LogisticRegression
from sklearn.model_selection import FixedThresholdClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler
from sklearn.tree import DecisionTreeClassifier
from xgboost import XGBClassifier

from lending import responses
from palisade import PalisadeError, import_model
from support import EXAMPLES

CREDIT = pd.read_csv(EXAMPLES / "credit/loans.csv")
IS_BAD = (CREDIT.pop("risk") == "bad").to_numpy(int)
WORDS = ["housing", "purpose", "checking", "savings", "employed"]
POLICY = {"score": "bad", "approved": 0, "referred": 0.15, "declined": 0.30}
OPTIONS: dict[str, Any] = {"sample": CREDIT, "name": "credit", "labels": ["good", "bad"]}


def trained(estimator: Any) -> Any:
    encoder = OneHotEncoder(sparse_output=False)
    columns = make_column_transformer((encoder, WORDS), remainder=StandardScaler())
    return make_pipeline(columns, estimator).fit(CREDIT, IS_BAD)


SCORECARD = trained(LogisticRegression())


def reasons(response: Any) -> list[str]:
    return [each["column"] for each in response["reasons"]]


def mixed_log_odds(original: Any, rows: Any, baseline: dict[str, Any], masks: Any) -> Any:
    """For each row and mask, the log-odds of the baseline with the row's value in some columns."""
    mixed = {
        name: np.where(masks[:, at], rows[name].to_numpy()[:, None], baseline[name]).ravel()
        for at, name in enumerate(rows)
    }
    risks = original.predict_proba(pd.DataFrame(mixed))[:, 1].astype(float)
    return logit(risks).reshape(len(rows), len(masks))


def test_the_card_has_the_policy_and_the_favourable_medians(
    caplog: pytest.LogCaptureFixture,
) -> None:
    card = import_model(SCORECARD, policy=POLICY, **OPTIONS)._card
    limits = {"approved": None, "referred": 0.15, "declined": 0.3}
    bands = [{"name": name, "from": limit} for name, limit in limits.items()]
    assert card["policy"] == {"label": "bad", "bands": bands}
    approved = CREDIT[SCORECARD.predict_proba(CREDIT)[:, 1] < 0.15]
    medians = approved.drop(columns=WORDS).quantile(0.5, interpolation="lower")
    assert card["table"]["baseline"] == {**medians, **approved[WORDS].mode().iloc[0]}
    shares, _rules, warning = caplog.messages
    counts = np.bincount(np.digitize(SCORECARD.predict_proba(CREDIT)[:, 1], [0.15, 0.3]))
    expected = [f'"{name}" {n / 10} % ({n})' for name, n in zip(limits, counts, strict=True)]
    assert shares.endswith("the most favourable first: " + ", ".join(expected))
    assert '"from": 0.15' in warning
    assert f'"amount": {medians["amount"]}' in warning


def test_a_scorecard_gives_its_lost_points_as_reasons() -> None:
    model = import_model(SCORECARD, policy=POLICY, **OPTIONS)
    declined = CREDIT[SCORECARD.predict_proba(CREDIT)[:, 1] >= 0.3]
    baseline = model._card["table"]["baseline"]
    encoder, linear = SCORECARD
    changes = encoder.transform(declined) - encoder.transform(pd.DataFrame([baseline]))
    owners = [name.split("__")[1].split("_")[0] for name in encoder.get_feature_names_out()]
    lost = pd.DataFrame((changes * linear.coef_).T).groupby(owners).sum().T
    assert len(declined) > 300
    for (_, points), response in zip(lost.iterrows(), responses(model, declined), strict=True):
        assert response["decision"]["band"] == "declined"
        assert reasons(response) == list(points[points > 0].nlargest(4).index)


@pytest.mark.parametrize(
    "booster",
    [
        XGBClassifier(n_estimators=60, max_depth=4, learning_rate=0.1, n_jobs=1),
        LGBMClassifier(n_estimators=60, num_leaves=16, n_jobs=1, verbose=-1),
    ],
    ids=["xgboost", "lightgbm"],
)
def test_the_first_reason_is_that_of_shapley_values(booster: Any) -> None:
    original = trained(booster)
    model = import_model(original, policy=POLICY, **OPTIONS)
    declined = CREDIT[original.predict_proba(CREDIT)[:, 1] >= 0.3]
    count = CREDIT.shape[1]
    masks = (np.arange(2**count)[:, None] >> np.arange(count)) & 1
    values = mixed_log_odds(original, declined, model._card["table"]["baseline"], masks)
    shares = np.zeros(declined.shape)
    for at in range(count):
        without = np.flatnonzero(masks[:, at] == 0)
        sizes = masks[without].sum(axis=1)
        weights = [factorial(it) * factorial(count - 1 - it) / factorial(count) for it in sizes]
        shares[:, at] = (values[:, without + 2**at] - values[:, without]) @ weights
    first = [reasons(each)[0] for each in responses(model, declined)]
    assert len(declined) > 300
    assert np.mean(first == CREDIT.columns[shares.argmax(axis=1)]) >= 0.9


def test_each_of_three_knock_out_rules_is_named() -> None:
    grid = np.indices((2, 2, 2, 2)).reshape(4, -1).T
    x = pd.DataFrame(grid, columns=["bankrupt", "pets", "minor", "arrears"])
    original = DecisionTreeClassifier().fit(x, x["bankrupt"] | x["minor"] | x["arrears"])
    policy = {"score": 1, "approved": 0, "declined": 0.5}
    baseline = dict.fromkeys(x, 0)
    model = import_model(original, sample=x, name="rules", policy=policy, baseline=baseline)
    (response,) = responses(model, x[-1:])
    assert set(reasons(response)) == {"bankrupt", "minor", "arrears"}


def test_a_regressor_whose_high_values_are_favourable() -> None:
    x = pd.DataFrame({"ratio": np.linspace(0, 1, 100)})
    original = LinearRegression().fit(x, 800 - 400 * x["ratio"])
    model = import_model(original, sample=x, name="points", policy={"yes": 600, "no": 0})
    bands = [{"name": "yes", "from": 600}, {"name": "no", "from": None}]
    assert model._card["policy"] == {"bands": bands}
    assert model._card["table"]["baseline"] == {"ratio": 0.242}
    on_the_limit, far_below = responses(model, pd.DataFrame({"ratio": [0.5, 9]}))
    assert on_the_limit["decision"]["band"] == "yes"
    assert reasons(far_below) == ["ratio"]


def test_the_lowest_limit_of_a_regressor_must_not_cut_off_its_values(
    caplog: pytest.LogCaptureFixture,
) -> None:
    x = pd.DataFrame({"ratio": np.linspace(0, 1, 100)})
    original = LinearRegression().fit(x, 801 - 900 * x["ratio"])
    options: dict[str, Any] = {"sample": x, "name": "points", "baseline": None}
    with pytest.raises(PalisadeError, match=r'no band for scores below 600.0, where "no" starts'):
        import_model(original, policy={"yes": 850, "no": 600}, **options)
    policies = [{"yes": 600, "no": lowest} for lowest in (0, -200, -np.inf)]
    assert len({import_model(original, policy=it, **options).root for it in policies}) == 1
    assert caplog.messages[0].endswith('"yes" 23.0 % (23), "no" 77.0 % (77)')


def test_without_a_baseline_there_are_no_reasons() -> None:
    model = import_model(SCORECARD, policy=POLICY, baseline=None, **OPTIONS)
    found = responses(model, CREDIT[:20])
    assert "declined" in [each["decision"]["band"] for each in found]
    assert not any("reasons" in each for each in found)


@pytest.mark.parametrize(
    ("threshold", "band"),
    [(np.nextafter(0.3, 0), "bad"), (0.3, "bad"), (np.nextafter(0.3, 1), "good")],
)
def test_a_cut_off_decides_a_tie_as_the_original_does(threshold: float, band: str) -> None:
    """The three thresholds are the same number in float32."""
    x = pd.DataFrame({"late": [0] * 30 + [1] * 10})
    tree = DecisionTreeClassifier()
    original = FixedThresholdClassifier(tree, threshold=threshold, pos_label="bad")
    original.fit(x, ["good"] * 37 + ["bad"] * 3)
    assert original.predict(x[-1:]) == [band]
    model = import_model(original, sample=x, name="tie")
    bands = [{"name": "good", "from": None}, {"name": "bad", "from": 0.3}]
    assert model._card["policy"] == {"label": "bad", "bands": bands}
    assert responses(model, x[-1:])[0]["decision"]["band"] == band


def test_a_cut_off_on_the_favourable_class_and_a_policy_that_names_its_bands() -> None:
    original = FixedThresholdClassifier(SCORECARD, threshold=0.85, pos_label=0).fit(CREDIT, IS_BAD)
    bands = [{"name": "good", "from": 0.85}, {"name": "bad", "from": None}]
    assert import_model(original, **OPTIONS)._card["policy"] == {"label": "good", "bands": bands}
    policy = {"score": "good", "approved": 0.85, "referred": 0.7, "declined": 0}
    card = import_model(original, policy=policy, **OPTIONS)._card
    assert [band["name"] for band in card["policy"]["bands"]] == list(policy)[1:]
    with pytest.raises(PalisadeError, match=r'(?s)lacks the model.s own cut-off.*"good".* 0.85'):
        import_model(original, policy=policy | {"approved": 0.8}, **OPTIONS)


WORST = CREDIT.iloc[SCORECARD.predict_proba(CREDIT)[:, 1].argmax()].to_dict()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"policy": POLICY | {"score": "risk"}}, r"one of the labels \['good', 'bad'\]"),
        ({"policy": {"score": "bad", "approved": 0}}, "needs 2 to 8 bands"),
        ({"policy": POLICY | {"referred": 0.4}}, "neither rise nor fall"),
        ({"policy": POLICY | {"declined": 30}}, '30.0 as the limit of "declined"'),
        ({"policy": POLICY | {"declined": "30 %"}}, "which is no number"),
        ({"policy": POLICY | {"declined": True}}, "which is no number"),
        (
            {"policy": {"score": "bad", "approved": 0.15, "referred": 0.3, "declined": 1}},
            'no band for scores below 0.15, where "approved" starts',
        ),
        (
            {"policy": {"score": "good", "approved": 1, "referred": 0.85, "declined": 0.7}},
            'no band for scores below 0.7, where "declined" starts',
        ),
        ({"policy": POLICY | {"declined": 1}}, 'starts "declined" at a probability of 1'),
        ({"policy": None, "baseline": WORST}, "a baseline needs a policy"),
        ({"baseline": WORST}, 'gets the decision "declined", and not "approved"'),
        ({"baseline": {"age": 30}}, 'lacks the column "amount"'),
        ({"baseline": WORST | {"housing": "boat"}}, "'boat' in the column \"housing\""),
        ({"sample": CREDIT[:30]}, "needs 20 rows with the most favourable decision"),
    ],
)
def test_errors(options: dict[str, Any], message: str) -> None:
    with pytest.raises(PalisadeError, match=message) as caught:
        import_model(SCORECARD, **{**OPTIONS, "policy": POLICY, **options})
    assert caught.value.code == "input.refused"
