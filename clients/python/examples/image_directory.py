"""Classify the images of a directory, a job for each, and save the proofs beside them.

    palisade testnet up --detach
    pip install -c .ci/requirements.txt pillow
    python clients/python/examples/image_directory.py MODEL.onnx DIRECTORY

The model takes an image as f32[N, 1, height, width], with grey levels from 0 to 1.
"""

import sys
from pathlib import Path

import numpy as np
from PIL import Image

from palisade import Client

WIDTH = 8
HEIGHT = 8


def read(path: Path) -> np.ndarray:
    grey = Image.open(path).convert("L").resize((WIDTH, HEIGHT))
    return np.asarray(grey, np.float32)[None, None] / 255


paths = sorted(Path(sys.argv[2]).glob("*.png"))
results = Client.testnet().map(sys.argv[1], map(read, paths))
for path, result in zip(paths, results, strict=True):
    result.proof.save(path.with_suffix(".proof.json"))
    print(path.name, result.outputs["label"], result.cost)
