"""A small lender's model with a policy. Only its column `job` has gaps."""

from __future__ import annotations

import numpy as np
import pandas as pd
from sklearn.compose import make_column_transformer
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder
from sklearn.tree import DecisionTreeClassifier

from palisade import Model, import_model
from support import Net

DECLINED = {"income": 52_000, "late_payments": 4, "job": "clerk"}


def applications(prefix: str, count: int) -> pd.DataFrame:
    random = np.random.default_rng(count)
    jobs = ["clerk", "nurse", "Bäcker", None]
    return pd.DataFrame(
        {
            "reference": [f"{prefix}-{number}" for number in range(count)],
            "income": random.integers(10_000, 200_000, count),
            "late_payments": random.integers(0, 6, count),
            "job": [jobs[number % 4] for number in range(count)],
        }
    )


def import_lender(net: Net, name: str) -> Model:
    """Three late payments or more are declined."""
    sample = applications("sample", 500).drop(columns="reference")
    columns = make_column_transformer((OneHotEncoder(), ["job"]), remainder="passthrough")
    pipeline = make_pipeline(columns, DecisionTreeClassifier(random_state=0))
    pipeline.fit(sample, np.where(sample["late_payments"] > 2, "bad", "good"))
    policy: dict[str, str | float] = {"score": "bad", "approved": 0, "declined": 0.5}
    model = import_model(pipeline, sample=sample, name=name, policy=policy)
    net.run("model", "push", name)
    return model
