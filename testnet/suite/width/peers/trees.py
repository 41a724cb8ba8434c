"""Decisions by XGBoost, with its SHAP values as reasons."""

import functools
import json
import pathlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

import numpy as np
import pandas as pd
import xgboost

from width.peers.database import store_decisions

BANDS = {"approved": 0, "referred": 0.4, "declined": 0.6}
REASONS_MAX = 4
Reasons = Literal["with reasons", "without reasons"]


@functools.cache
def load(file: pathlib.Path) -> xgboost.Booster:
    return xgboost.Booster({"nthread": 1}, model_file=file)


@dataclass(frozen=True)
class Trees:
    file: pathlib.Path
    reasons: Reasons
    database: pathlib.Path | None

    def decide(self, cases: pd.DataFrame) -> pd.DataFrame:
        """Returns the `reference`, `score`, `answer` and `reasons` of each case."""
        rows = cases.drop(columns="reference").astype({"housing": "category"})
        scores = load(self.file).inplace_predict(rows)
        limits = np.array(list(BANDS.values()), np.float32)
        bands = np.searchsorted(limits, scores, side="right") - 1
        reasons = np.full(len(rows), "", object)
        if self.reasons == "with reasons" and bands.any():
            reasons[bands > 0] = self.explain(rows[bands > 0])
        columns = {
            "reference": cases["reference"].tolist(),
            "score": scores.tolist(),
            "answer": np.array(list(BANDS))[bands].tolist(),
            "reasons": reasons.tolist(),
        }
        if self.database is not None:
            store_decisions(self.database, self.file.stem, zip(*columns.values(), strict=True))
        return pd.DataFrame(columns)

    def explain(self, rows: pd.DataFrame) -> list[str]:
        matrix = xgboost.DMatrix(rows, enable_categorical=True, nthread=1)
        # The last column is the bias.
        shares = load(self.file).predict(matrix, pred_contribs=True)[:, :-1]
        strongest = np.argsort(-shares)[:, :REASONS_MAX]
        return [";".join(names) for names in rows.columns.to_numpy()[strongest]]

    def decide_file(self, file: pathlib.Path) -> str:
        """Returns the decisions as CSV."""
        if file.suffix == ".xlsx":
            cases = pd.read_excel(file, engine="calamine", dtype={"reference": str})
        else:
            cases = pd.read_csv(file, dtype={"reference": str})
        return str(self.decide(cases).to_csv(index=False))

    def decide_calls(self, bodies: Sequence[bytes]) -> str:
        """Decides the bodies of `:predict` together, and returns the decisions as JSON."""
        calls = [json.loads(body) for body in bodies]
        cases = pd.DataFrame([row for call in calls for row in call["instances"]])
        references = [reference for call in calls for reference in call["references"]]
        return str(self.decide(cases.assign(reference=references)).to_json(orient="records"))
