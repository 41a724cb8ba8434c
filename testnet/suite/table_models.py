"""The table models that the benchmarks beside this file share, and rows for them."""

import pathlib
import pickle
from typing import Any

import lightgbm
import local_net
import numpy as np
import pandas as pd
from sklearn.compose import make_column_transformer
from sklearn.ensemble import GradientBoostingClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder

NARROW_COLUMNS = 12
WIDE_COLUMNS = 200
CREDIT_POLICY = {"score": "bad", "approved": 0, "referred": 0.15, "declined": 0.30}


def credit_model() -> tuple[Any, pd.DataFrame]:
    """Returns the pipeline of the book's credit decision, and its loans."""
    loans = pd.read_csv(local_net.ROOT / "examples/credit/loans.csv")
    risk = loans.pop("risk")
    words = ["housing", "purpose", "checking", "savings", "employed"]
    columns = make_column_transformer((OneHotEncoder(), words), remainder="passthrough")
    pipeline = make_pipeline(columns, GradientBoostingClassifier(random_state=0))
    return pipeline.fit(loans, risk), loans


def applicants(count: int, columns: int, prefix: str = "") -> pd.DataFrame:
    """Amounts, ratios with all their digits, and one category. `prefix` begins the references."""
    random = np.random.default_rng(count)
    frame = pd.DataFrame(
        {
            f"value_{at}": random.integers(0, 90_000, count) if at % 2 else random.random(count)
            for at in range(columns - 1)
        }
    )
    kinds = ["own", "rent", "free"]
    more: dict[str, Any] = {"housing": pd.Categorical(random.choice(kinds, count), kinds)}
    if prefix:
        more["reference"] = [f"{prefix}-{number}" for number in range(count)]
    return frame.assign(**more)


def training_data(columns: int) -> tuple[pd.DataFrame, pd.Series]:
    """Returns applicants, and whether each is bad."""
    frame = applicants(2_000, columns)
    noise = np.random.default_rng(0).normal(0, 0.5, len(frame))
    is_bad = frame.value_0 - frame.value_2 + 0.3 * (frame.housing == "rent") + noise > 0
    # onnxmltools takes no truth values as classes.
    return frame, is_bad.astype(int)


def trained(columns: int, trees: int, folder: pathlib.Path) -> tuple[Any, pd.DataFrame]:
    """Returns a classifier and a sample. All processes that name this folder get the same."""
    file = folder / f"{columns}-{trees}.pickle"
    frame, is_bad = training_data(columns)
    if not file.exists():
        # A tree sees only a few columns, so that training takes seconds.
        options: dict[str, Any] = {
            "learning_rate": 0.02,
            "colsample_bytree": NARROW_COLUMNS / columns,
        }
        model = lightgbm.LGBMClassifier(n_estimators=trees, n_jobs=1, verbose=-1, **options)
        file.write_bytes(pickle.dumps(model.fit(frame, is_bad)))
    return pickle.loads(file.read_bytes()), frame
