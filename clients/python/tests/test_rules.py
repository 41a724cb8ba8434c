"""The card says what a row may hold, so a slip gets no decision."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest
from lightgbm import LGBMClassifier
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LinearRegression, LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.tree import DecisionTreeClassifier

from lending import responses
from palisade import Client, Model, PalisadeError, import_model
from palisade.process import find_binary
from support import Net

RANDOM = np.random.default_rng(0)
COUNT = 1_000
JOBS = np.array(["clerk", "nurse", "Bäcker", None], object)
SAMPLE = pd.DataFrame(
    {
        "income": RANDOM.integers(10_000, 200_000, COUNT),
        "age": RANDOM.integers(18, 80, COUNT),
        "late_payments": RANDOM.integers(0, 6, COUNT),
        "job": pd.Categorical(RANDOM.choice(JOBS, COUNT)),
    }
)
ORIGINAL = LGBMClassifier(n_estimators=20, num_leaves=4, n_jobs=1, verbose=-1)
ORIGINAL.fit(SAMPLE, np.where(SAMPLE["late_payments"] > 2, "bad", "good"))
OPTIONS: dict[str, Any] = {
    "sample": SAMPLE,
    "name": "rules",
    "policy": {"score": "bad", "approved": 0, "declined": 0.3},
}
ROW = {"income": 52_000, "age": 41, "late_payments": 4, "job": "clerk"}
SLIPS: list[tuple[dict[str, Any], str]] = [
    ({"late_payments": None}, '"late_payments" needs a value; it was never missing'),
    ({"income": 52}, '"income" takes a number from 1000 to 2000000, not 52'),
    ({"age": 1994}, '"age" takes a number from 1.5 to 1000, not 1994'),
    ({"late_payments": -3}, '"late_payments" takes a number from 0 to 50, not -3'),
]


@pytest.fixture(scope="module")
def model() -> Model:
    options: dict[str, Any] = OPTIONS | {"name": "default-rules"}
    return import_model(ORIGINAL, **options)


def palisade(*arguments: object) -> subprocess.CompletedProcess[str]:
    command = [str(find_binary()), *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def bands(model: Model, rows: Any) -> list[str]:
    return [each["decision"]["band"] for each in responses(model, rows)]


def test_the_import_prints_the_rules_of_the_card(caplog: pytest.LogCaptureFixture) -> None:
    table = import_model(ORIGINAL, **OPTIONS)._card["table"]
    assert [column["missing"] for column in table["columns"]] == [False, False, False, True]
    assert table["ranges"] == {
        "income": {"min": 1000, "max": 2_000_000},
        "age": {"min": 1.5, "max": 1000},
        "late_payments": {"min": 0, "max": 50},
    }
    assert caplog.messages[1].splitlines() == [
        "A row must keep to these rules, which rules= can change:",
        "  'income': {'min': 1000, 'max': 2000000, 'missing': False},",
        "  'age': {'min': 1.5, 'max': 1000, 'missing': False},",
        "  'late_payments': {'min': 0, 'max': 50, 'missing': False},",
        "  'job': {'missing': True},",
    ]


def test_ordinary_rows_are_decided(model: Model) -> None:
    rows = [ROW, ROW | {"job": None, "income": 1_500_000}, ROW | {"late_payments": 0}]
    assert bands(model, rows) == ["declined", "declined", "approved"]


@pytest.mark.parametrize(("slip", "message"), SLIPS)
def test_the_command_line_refuses_a_slip(
    model: Model, slip: dict[str, Any], message: str, tmp_path: Path
) -> None:
    file = tmp_path / "rows.csv"
    pd.DataFrame([{"reference": "A-1", **ROW, **slip}]).to_csv(file, index=False)
    done = palisade("run", "--local", model.name, file, "--csv")
    assert done.returncode != 0
    assert "approved" not in done.stdout
    assert message in done.stderr


def test_a_slip_costs_nothing(net: Net, client: Client, model: Model) -> None:
    assert client.run(model, ROW, reference="rules-0").decision.band == "declined"
    before = net.balance(client.address)
    for slip, message in SLIPS:
        with pytest.raises(PalisadeError, match=message):
            client.run(model, ROW | slip, reference="rules-1")
        with pytest.raises(PalisadeError, match=message):
            client.map(model, [ROW, ROW | slip], references=["rules-2", "rules-3"])
    assert net.balance(client.address) == before


def test_the_command_line_imports_a_file_with_its_rules(tmp_path: Path) -> None:
    file = tmp_path / "rules.onnx"
    model = import_model(ORIGINAL, file=file, **OPTIONS)
    assert "late_payments: a number from 0 to 50\n" in palisade("model", "import", file).stdout
    assert "income: a number from 1000 to 2000000\n" in palisade("model", "show", "rules").stdout
    document = json.loads(palisade("model", "import", file, "--output=json").stdout)
    assert (document["root"], document["ranges"]) == (model.root, model._card["table"]["ranges"])


def test_the_user_sets_any_rule(caplog: pytest.LogCaptureFixture) -> None:
    rules: dict[str, Any] = {
        "income": {"min": None, "max": np.inf},
        "age": {"min": 21, "max": np.int64(120), "codes": [-1, 50]},
        "late_payments": {"missing": True},
        "job": {"missing": False},
    }
    model = import_model(ORIGINAL, rules=rules, **OPTIONS)
    table = model._card["table"]
    assert [column["missing"] for column in table["columns"]] == [False, False, True, False]
    assert table["ranges"] == {
        "age": {"min": 21, "max": 120, "codes": [-1]},
        "late_payments": {"min": 0, "max": 50},
    }
    gaps = SAMPLE["job"].isna().sum()
    assert f"'job': {{'missing': False}},  # refuses {gaps} of the sample's 1000" in caplog.text
    rows = [ROW | {"income": -1e12, "age": -1}, ROW | {"late_payments": None}]
    assert bands(model, rows) == ["declined", "approved"]


def test_a_card_without_limits_has_no_ranges() -> None:
    rules = {name: {"min": None, "max": None} for name in SAMPLE}
    assert "ranges" not in import_model(ORIGINAL, rules=rules, **OPTIONS)._card["table"]


def test_without_ranges_the_card_is_of_protocol_1_and_still_refuses_gaps() -> None:
    rules = {"age": {"missing": True}}
    table = import_model(ORIGINAL, ranges=None, rules=rules, **OPTIONS)._card["table"]
    assert "ranges" not in table
    assert [column["missing"] for column in table["columns"]] == [False, True, False, True]
    table = import_model(ORIGINAL, ranges=None, rules={"age": {"min": 0}}, **OPTIONS)._card["table"]
    assert table["ranges"] == {"age": {"min": 0}}


def test_the_medians_are_those_of_the_rows_that_the_rules_take() -> None:
    model = import_model(ORIGINAL, rules={"age": {"min": 70}}, **OPTIONS)
    assert 70 <= model._card["table"]["baseline"]["age"] < 80


def test_codes_stand_apart_and_a_constant_column_has_no_range() -> None:
    x = pd.DataFrame({"late": [-1, 0, 1, 2] * 10, "age": [-999, 20, 30, 40] * 10, "branch": 7})
    original = make_pipeline(SimpleImputer(missing_values=-1), LinearRegression())
    model = import_model(original.fit(x, range(40)), sample=x, name="codes")
    assert model._card["table"]["ranges"] == {
        "late": {"min": 0, "max": 20, "codes": [-1]},
        "age": {"min": 2, "max": 500, "codes": [-999]},
    }
    found = [each["value"] for each in responses(model, x)]
    np.testing.assert_allclose(found, original.predict(x), rtol=1e-5)


def test_a_limit_that_the_user_widens_is_compared(monkeypatch: pytest.MonkeyPatch) -> None:
    x = pd.DataFrame({"late": [0, 2] * 10})
    original = DecisionTreeClassifier().fit(x, x["late"] > 0)
    predict = DecisionTreeClassifier.predict_proba
    # No threshold of the tree leads the comparison to this difference.
    monkeypatch.setattr(
        DecisionTreeClassifier,
        "predict_proba",
        lambda tree, rows: np.where(rows > 1e8, 0.5, predict(tree, rows)),
    )
    import_model(original, sample=x, name="wide")
    with pytest.raises(PalisadeError, match=r"differs.*1000000000"):
        import_model(original, sample=x, name="wide", rules={"late": {"max": 1e9}})


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"rules": ["age"]}, "the rules are not a mapping"),
        ({"rules": {"Age": {"min": 0}}}, '(?s)rule for "Age".*columns are income, age'),
        ({"rules": {"age": (18, 120)}}, r'"age" is \(18, 120\), and not a mapping'),
        ({"rules": {"age": {"minimum": 18}}}, "'minimum', which is none of min, max"),
        ({"rules": {"age": {"min": 120, "max": 18}}}, "min 120, which is above the max 18"),
        ({"rules": {"age": {"min": "18"}}}, "'18' in place of a finite number"),
        ({"rules": {"age": {"min": np.inf}}}, "inf in place of a finite number"),
        ({"rules": {"age": {"codes": [np.nan]}}}, "nan in place of a finite number"),
        ({"rules": {"age": {"codes": -999}}}, "not a list of numbers"),
        ({"rules": {"age": {"missing": "no"}}}, "not True or False"),
        ({"rules": {"job": {"max": 3}}}, "has a range, but the column holds a category"),
        ({"rules": {"age": {"min": 100}}}, "the rules refuse every row of the sample"),
        ({"baseline": ROW | {"late_payments": -1}}, 'has -1 in the column "late_payments"'),
        ({"baseline": ROW | {"late_payments": None}}, 'has None in the column "late_payments"'),
    ],
)
def test_errors(options: dict[str, Any], message: str) -> None:
    with pytest.raises(PalisadeError, match=message) as caught:
        import_model(ORIGINAL, **OPTIONS | options)
    assert caught.value.code == "input.refused"


def test_a_gap_cannot_be_allowed_where_the_original_takes_none() -> None:
    x = SAMPLE[["age"]]
    original = LogisticRegression().fit(x, x["age"] > 40)
    with pytest.raises(PalisadeError, match='no answer for a row without "age"'):
        import_model(original, sample=x, name="gaps", rules={"age": {"missing": True}})
