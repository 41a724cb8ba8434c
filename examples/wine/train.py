#!/usr/bin/env python3
"""Train the wine example and import it, as a user of scikit-learn would.

    pip install -c .ci/requirements.txt './clients/python[tables]'
    python3 examples/wine/train.py

Writes, beside this script, `wine.onnx`, twenty held-out wines as `samples.npy` and their cultivars as
`labels.txt`. It needs the program `palisade`. Everything is seeded. The tests refer to the
committed files.
"""

import pathlib

import numpy as np
from sklearn.datasets import load_wine
from sklearn.ensemble import RandomForestClassifier
from sklearn.model_selection import train_test_split

import palisade

HERE = pathlib.Path(__file__).resolve().parent
SEED = 20260
SAMPLES = 20


def main():
    wines = load_wine(as_frame=True)
    names = np.array(["barolo", "grignolino", "barbera"])[wines.target]
    x, held, y, truth = train_test_split(
        wines.data, names, test_size=0.3, random_state=SEED, stratify=names
    )
    forest = RandomForestClassifier(n_estimators=30, max_depth=5, random_state=SEED).fit(x, y)
    accuracy = forest.score(held, truth)
    if accuracy < 0.95:
        raise SystemExit(f"accuracy {accuracy:.3f} on the held-out wines")
    print(f"accuracy {accuracy:.3f} on {len(held)} held-out wines")
    palisade.import_model(forest, sample=x, name="wine", file=HERE / "wine.onnx")
    np.save(HERE / "samples.npy", np.ascontiguousarray(held[:SAMPLES]))
    (HERE / "labels.txt").write_text("\n".join(truth[:SAMPLES]) + "\n")


if __name__ == "__main__":
    main()
