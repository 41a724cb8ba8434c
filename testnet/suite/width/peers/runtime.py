"""An ONNX file in onnxruntime, on one thread."""

import functools
import pathlib
from typing import Any

import numpy as np
import onnxruntime
from numpy.typing import NDArray

from width.peers.database import store_answers


@functools.cache
def session(file: pathlib.Path) -> onnxruntime.InferenceSession:
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    options.log_severity_level = 3
    return onnxruntime.InferenceSession(file, options)


def run(
    model: pathlib.Path, array: NDArray[Any], database: pathlib.Path | None
) -> dict[str, NDArray[Any]]:
    """Runs a model that has one input."""
    opened = session(model)
    names = [output.name for output in opened.get_outputs()]
    outputs = opened.run(names, {opened.get_inputs()[0].name: array})
    store_answers(database, [b"".join(output.tobytes() for output in outputs)])
    return dict(zip(names, outputs, strict=True))


def run_file(
    model: pathlib.Path, file: pathlib.Path, database: pathlib.Path | None
) -> dict[str, NDArray[Any]]:
    return run(model, np.load(file), database)
