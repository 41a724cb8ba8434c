"""Rows of a table share jobs, and each has its own result, reference and proof."""

from __future__ import annotations

import pickle
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest
from sklearn.compose import make_column_transformer
from sklearn.ensemble import RandomForestClassifier
from sklearn.linear_model import Ridge
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OrdinalEncoder

from palisade import Client, Job, MapError, Model, PalisadeError, import_model, verify
from support import Net, paid_for

RANDOM = np.random.default_rng(1)
COUNT = 2_500
FRAME = pd.DataFrame(
    {
        "id": [f"customer {number}" for number in range(COUNT)],
        "age": RANDOM.integers(18, 80, COUNT),
        "income": np.where(np.arange(COUNT) % 10 == 1, np.nan, RANDOM.lognormal(10, 1, COUNT)),
        "housing": RANDOM.choice(["own", "rent"], COUNT),
    }
)
RISK = FRAME["age"] / 30 + (FRAME["housing"] == "rent") + RANDOM.normal(size=COUNT)
ORIGINAL = make_pipeline(
    make_column_transformer(("passthrough", ["age", "income"]), (OrdinalEncoder(), ["housing"])),
    RandomForestClassifier(5, max_depth=6, random_state=0),
).fit(FRAME, np.where(RISK > 2, "declined", "approved"))
ROW = {"age": 41, "income": 52_000, "housing": "rent"}


@pytest.fixture(scope="module")
def model(palisade_session_net: Net) -> Model:
    imported = import_model(ORIGINAL, sample=FRAME[:200], name="rows")
    palisade_session_net.run("model", "push", "rows")
    return imported


def test_every_form_of_a_row_is_the_same_request(client: Client, model: Model) -> None:
    row = {"age": int(FRAME["age"][1]), "income": None, "housing": FRAME["housing"][1]}
    expected = dict(zip(ORIGINAL.classes_, ORIGINAL.predict_proba(FRAME[1:2])[0], strict=True))
    forms = [row, row | {"id": 7, "income": pd.NA}, FRAME.iloc[1], FRAME[1:2], list(row.values())]
    for job in [client.submit(model, form) for form in forms]:
        result = job.result()
        assert result.labels == pytest.approx(expected, abs=1e-6)
        file = result.proof.to_bytes()
        proven = verify(file, checkpoint=result.proof.checkpoint, model=model)
        assert (proven.request["row"], proven.labels) == (row, result.labels)
    with pytest.raises(PalisadeError, match="attribute labels"):
        _ = result.value


def test_a_regressor_on_a_matrix(client: Client) -> None:
    x = np.random.default_rng(2).normal(size=(50, 3))
    original = Ridge().fit(x, x @ [1, 2, 3])
    model = import_model(original, sample=x, name="regressor")
    results = client.map(model, x)
    assert [it.value for it in results] == pytest.approx(original.predict(x), abs=1e-5)
    assert [it.model_fee > 0 for it in results] == [True] + [False] * 49
    assert client.run(model, x[7]).value == results[7].value
    assert repr(results[7]).startswith(f"Result(value={results[7].value};")
    with pytest.raises(PalisadeError, match="attribute value"):
        _ = results[7].labels


def test_mistakes_name_the_column_and_cost_nothing(net: Net, client: Client, model: Model) -> None:
    mistakes: list[tuple[dict[str, Any], str]] = [
        (ROW | {"housing": "boat"}, "housing"),
        ({"age": 41, "housing": "rent"}, "income"),
        (ROW | {"age": "41"}, "age"),
        (ROW | {"age": np.inf}, "age"),
        (ROW | {"housing": ["rent"]}, "housing"),
    ]
    before = net.balance(client.address)
    for row, column in mistakes:
        with pytest.raises(PalisadeError, match=rf"\b{column}\b"):
            client.run(model, row)
        for position in (1, 5):
            with pytest.raises(PalisadeError, match=rf"inputs\[{position}\].*\b{column}\b"):
                client.map(model, [ROW] * position + [row, ROW], per_job=2)
    with pytest.raises(PalisadeError, match=r"use client\.map"):
        client.run(model, FRAME)
    assert net.balance(client.address) == before


def test_an_index_named_reference_gives_the_references(client: Client, model: Model) -> None:
    frame = FRAME[:2].assign(reference=[114, 115]).set_index("reference")
    assert [result.reference for result in client.map(model, frame)] == ["114", "115"]
    assert client.run(model, frame.iloc[[1]]).reference == "115"
    assert client.map(model, frame.rename_axis("other"))[0].reference is None


def test_each_row_has_its_own_proof(net: Net, client: Client, model: Model, tmp_path: Path) -> None:
    before = net.balance(client.address)
    results = client.map(model, FRAME, references=[f"case {at}" for at in range(COUNT)])
    jobs = {result.proof.job for result in results}
    assert (len(jobs), len({result.proof.id for result in results})) == (3, COUNT)
    paid = sum(map(paid_for, results))
    assert before - net.balance(client.address) == paid
    scores = [result.labels["declined"] for result in results]
    assert scores == pytest.approx(ORIGINAL.predict_proba(FRAME)[:, 1], abs=1e-6)
    assert max(len(result.proof.to_bytes()) for result in results) <= 4_000
    for at in (0, 1_023, 1_024, COUNT - 1):
        proof = results[at].proof
        file = tmp_path / f"{at}.json"
        proof.save(file)
        proven = verify(file, checkpoint=proof.checkpoint, model=model, job=proof.id)
        assert proven.request["reference"] == f"case {at}"
        assert proven.request["row"] == FRAME.drop(columns="id").iloc[at].to_dict()
        assert proven.response == results[at].response == client.run(model, FRAME.iloc[at]).response
        net.run("verify", file, f"--checkpoint={net.url}", "--model=rows", "--rerun")
    assert client.job(proof.id).result().response == results[-1].response


def test_a_result_that_nobody_has_read_is_copied_whole(client: Client, model: Model) -> None:
    result = client.map(model, FRAME[:3], references=["copy 0", "copy 1", "copy 2"])[2]
    copy = pickle.loads(pickle.dumps(result))
    assert copy == replace(result) == result
    assert (copy.reference, copy.outputs, copy.warnings, copy.model_fee) == ("copy 2", {}, {}, 0)
    assert copy.labels == client.run(model, FRAME.iloc[2]).labels
    assert not hasattr(copy, "label")


def test_a_map_that_timed_out_is_paid_once(net: Net, client: Client, model: Model) -> None:
    before = net.balance(client.address)
    with net.paused(slice(1, None)), pytest.raises(MapError) as caught:
        client.map(model, FRAME[:6], per_job=2, timeout=3)
    second = caught.value.results[1]
    assert isinstance(second, Job)
    alone = second.result()
    results = client.map(model, FRAME[:6], per_job=2)
    assert results[1].proof.id == alone.proof.id
    paid = sum(map(paid_for, results))
    assert before - net.balance(client.address) == paid
