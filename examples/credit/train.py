#!/usr/bin/env python3
"""Trains the scorecard that `palisade testnet up --example` lists, and imports it with its policy.

    pip install -c .ci/requirements.txt './clients/python[tables]'
    python3 examples/credit/train.py

Writes `credit.onnx` beside this script. It needs the program `palisade`, which includes that file
at its next build. The README and the quickstart show what the committed file answers.
"""

import pathlib

import pandas as pd
from sklearn.compose import make_column_transformer
from sklearn.linear_model import LogisticRegression
from sklearn.model_selection import cross_val_score
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler

import palisade

HERE = pathlib.Path(__file__).resolve().parent
# Few columns, so that an application fits on a command line.
NUMBERS = ["amount", "months"]
WORDS = ["checking", "savings"]
POLICY = {"score": "bad", "approved": 0, "referred": 0.15, "declined": 0.30}
# The commonest approved applicant has "no account", which would make a puzzling reason.
BASELINE = {"amount": 2000, "months": 12, "checking": "high", "savings": "1000 or more"}


def main():
    loans = pd.read_csv(HERE / "loans.csv")
    rows = loans[NUMBERS + WORDS]
    columns = make_column_transformer((StandardScaler(), NUMBERS), (OneHotEncoder(), WORDS))
    scorecard = make_pipeline(columns, LogisticRegression())
    area = cross_val_score(scorecard, rows, loans["risk"], scoring="roc_auc").mean()
    print(f"area under the ROC curve, on held-out loans: {area:.2f}")
    scorecard.fit(rows, loans["risk"])
    file = HERE / "credit.onnx"
    palisade.import_model(
        scorecard, sample=rows, name="credit", policy=POLICY, baseline=BASELINE, file=file
    )


if __name__ == "__main__":
    main()
