#!/usr/bin/env python3
"""Train the wine example and export it as ONNX, as a user of scikit-learn would.

    pip install -c .ci/requirements.txt scikit-learn skl2onnx
    python3 examples/wine/train.py

Writes, beside this script, `wine.onnx`, twenty held-out wines as `samples.npy` and their cultivars as
`labels.txt`. Everything is seeded. The committed files are what the tests refer to.
"""

import pathlib

import numpy as np
from sklearn.datasets import load_wine
from sklearn.ensemble import RandomForestClassifier
from sklearn.model_selection import train_test_split
from skl2onnx import to_onnx

HERE = pathlib.Path(__file__).resolve().parent
SEED = 20260
SAMPLES = 20


def main():
    wines = load_wine()
    names = np.array(["barolo", "grignolino", "barbera"])[wines.target]
    x, held, y, truth = train_test_split(
        wines.data.astype(np.float32), names, test_size=0.3, random_state=SEED, stratify=names
    )
    forest = RandomForestClassifier(n_estimators=30, max_depth=5, random_state=SEED).fit(x, y)
    accuracy = forest.score(held, truth)
    if accuracy < 0.95:
        raise SystemExit(f"accuracy {accuracy:.3f} on the held-out wines")
    print(f"accuracy {accuracy:.3f} on {len(held)} held-out wines")
    # The converter's defaults: labels are text, and a ZipMap makes a list of maps of the probabilities.
    model = to_onnx(forest, x[:1])
    (HERE / "wine.onnx").write_bytes(model.SerializeToString(deterministic=True))
    np.save(HERE / "samples.npy", held[:SAMPLES])
    (HERE / "labels.txt").write_text("\n".join(truth[:SAMPLES]) + "\n")


if __name__ == "__main__":
    main()
