"""Measures what decisions and reasons cost, with the credit model of the book on a testnet of four.

    PYTHONPATH=clients/python/src python3 testnet/suite/reasons.py PALISADE

Prints a Markdown table with the median of three rounds. The CPU time is that of all four nodes together.
"""

import argparse
import os
import pathlib
import statistics
import tempfile
import time

import local_net
import pandas as pd
from palisade import Client, import_model
from sklearn.compose import make_column_transformer
from sklearn.ensemble import GradientBoostingClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder

POLICY = {"score": "bad", "approved": 0, "referred": 0.15, "declined": 0.30}
ROWS = 20_000
ROUNDS = 3


def train():
    loans = pd.read_csv(local_net.ROOT / "examples/credit/loans.csv")
    risk = loans.pop("risk")
    words = ["housing", "purpose", "checking", "savings", "employed"]
    columns = make_column_transformer((OneHotEncoder(), words), remainder="passthrough")
    return make_pipeline(columns, GradientBoostingClassifier(random_state=0)).fit(loans, risk), loans


def measure(net, client, model, rows):
    """Returns rows a second, and the validators' microseconds of processor time for a row."""
    cpu_before = net.cpu_seconds()
    start = time.perf_counter()
    for result in client.map(model, rows, no_references=True):
        result.proof.to_bytes()
    seconds = time.perf_counter() - start
    return len(rows) / seconds, 1e6 * (net.cpu_seconds() - cpu_before) / len(rows)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("palisade", type=pathlib.Path)
    given = parser.parse_args()
    kinds = {"scores": {}, "decision and reasons": {"policy": POLICY}}
    pipeline, loans = train()
    with tempfile.TemporaryDirectory() as home:
        os.environ |= {"PALISADE": str(given.palisade.resolve()), "XDG_DATA_HOME": home, "XDG_STATE_HOME": home}
        with local_net.running(given.palisade) as net, Client.testnet(directory=net.folder) as client:
            print("| |rows a second through `map`|CPU of all nodes for a row|\n|---|--:|--:|")
            for at, (kind, options) in enumerate(kinds.items()):
                model = import_model(pipeline, sample=loans, name=f"credit-{at}", **options)
                client.map(model, loans[:10], no_references=True)
                batches = (loans.sample(ROWS, replace=True, random_state=seed) for seed in range(ROUNDS))
                rounds = [measure(net, client, model, rows) for rows in batches]
                rate, cpu = map(statistics.median, zip(*rounds, strict=True))
                print(f"|{kind}|{rate:,.0f}|{cpu:.0f} µs|", flush=True)


if __name__ == "__main__":
    main()
