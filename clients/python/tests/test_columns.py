"""A frame reaches the gateway as columns, and each row is the same case as its dictionary."""

from __future__ import annotations

from typing import Any

import numpy as np
import pandas as pd
import polars as pl
import pytest
from sklearn.tree import DecisionTreeRegressor

from palisade import BadRowsError, Client, Model, import_model
from support import Net

COLUMNS: dict[str, list[Any]] = {
    "count": [3, 2**53 + 1, -7, 0],
    "ratio": [0.1, None, -0.0, 1e-7],
    "large": [1e16, 2.5, 52_000.0, 1.0],
    "gaps": [1, None, 3, 4],
}


@pytest.fixture(scope="module")
def model(palisade_session_net: Net) -> Model:
    sample = pd.DataFrame(COLUMNS).clip(upper=100)
    original = DecisionTreeRegressor(max_depth=1, random_state=0).fit(sample, [0, 1, 0, 1])
    imported = import_model(original, sample=sample, name="columns", ranges=None)
    palisade_session_net.run("model", "push", "columns")
    return imported


def test_every_kind_of_column_gives_the_same_cases(client: Client, model: Model) -> None:
    rows = [dict(zip(COLUMNS, row, strict=True)) for row in zip(*COLUMNS.values(), strict=True)]
    references = [f"kinds-{at}" for at in range(len(rows))]
    expected = [it.proof.to_bytes() for it in client.map(model, rows, references=references)]
    frame = pd.DataFrame(COLUMNS)
    forms: list[Any] = [
        frame,
        frame.astype({"gaps": "Int8", "ratio": "Float64"}),
        pl.DataFrame(COLUMNS),
        # In one job: slices whose columns have other types, and a dictionary among frames.
        [frame[:2], frame[2:]],
        [frame[:2], rows[2], frame[3:]],
    ]
    for form in forms:
        results = client.map(model, form, references=references)
        assert [it.proof.to_bytes() for it in results] == expected
    matrix = client.map(model, frame.to_numpy()[2:], references=references[2:])
    assert [it.proof.to_bytes() for it in matrix] == expected[2:]


def test_a_bad_cell_refuses_only_its_row(client: Client, model: Model) -> None:
    frame = pd.DataFrame(COLUMNS).assign(large=[1, np.inf, 1, 1])
    note = pd.Series(["", "", "\ud800", ""], dtype=object)
    for inputs, bad in [(frame, [1]), (frame.assign(note=note), [1, 2])]:
        with pytest.raises(BadRowsError, match=r"inputs\[1\].*large") as caught:
            client.map(model, inputs)
        assert [row.position for row in caught.value.rows] == bad


def test_the_jobs_of_a_long_batch_grow(client: Client, model: Model) -> None:
    results = client.map(model, np.arange(4 * 4_100).reshape(-1, 4))
    assert [at for at, it in enumerate(results) if it.proof.index == 0] == [0, 1_024, 2_048, 4_096]
