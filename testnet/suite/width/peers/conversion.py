"""A LightGBM model, converted by onnxmltools and compared in onnxruntime."""

import pathlib
from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from onnxmltools import convert_lightgbm
from onnxmltools.convert.common.data_types import FloatTensorType

from width.peers import runtime

# As for an import.
DIFFERENCE_MAX = 1e-4


def convert(model: Any, sample: pd.DataFrame, file: pathlib.Path) -> NDArray[Any]:
    """Saves the export, and returns the original's scores of the second class."""
    row = FloatTensorType([None, sample.shape[1]])
    export = convert_lightgbm(model, initial_types=[("row", row)], zipmap=False)
    file.write_bytes(export.SerializeToString())
    matrix = sample.assign(housing=sample["housing"].cat.codes).to_numpy(np.float32)
    exported = runtime.run(file, matrix, None)["probabilities"][:, 1]
    original: NDArray[Any] = model.predict_proba(sample)[:, 1]
    # The export compares in float32, so a few rows may pass a threshold on its other side.
    assert np.mean(abs(exported - original) < DIFFERENCE_MAX) > 0.99
    return original
