"""Bodies of the Open Inference Protocol with binary tensors, as tritonclient sends by default."""

import json
from collections.abc import Mapping
from typing import Any

import numpy as np
from numpy.typing import NDArray

Arrays = Mapping[str, NDArray[Any]]
TYPES = {"FP32": "<f4", "FP64": "<f8", "INT64": "<i8"}
NAMES = {np.dtype(dtype): name for name, dtype in TYPES.items()}
LENGTH_BYTES = 4


def encode(arrays: Arrays) -> tuple[bytes, dict[str, str]]:
    """Returns the body and the headers of a request for binary outputs."""
    elements = [elements_of(array) for array in arrays.values()]
    inputs = [
        {
            "name": name,
            "datatype": NAMES.get(array.dtype, "BYTES"),
            "shape": array.shape,
            "parameters": {"binary_data_size": len(data)},
        }
        for (name, array), data in zip(arrays.items(), elements, strict=True)
    ]
    head = json.dumps({"inputs": inputs, "parameters": {"binary_data_output": True}}).encode()
    headers = {
        "Content-Type": "application/octet-stream",
        "Inference-Header-Content-Length": str(len(head)),
    }
    return b"".join([head, *elements]), headers


def elements_of(array: NDArray[Any]) -> bytes:
    if array.dtype in NAMES:
        return array.tobytes()
    texts = [text.encode() for text in array.flat]
    return b"".join(len(text).to_bytes(LENGTH_BYTES, "little") + text for text in texts)


def decode(body: bytes) -> Arrays:
    # In Latin-1 a character is a byte, so the JSON ends where the elements begin.
    head, at = json.JSONDecoder().raw_decode(body.decode("latin-1"))
    arrays = {}
    for output in head["outputs"]:
        data = body[at : at + output["parameters"]["binary_data_size"]]
        at += len(data)
        dtype = TYPES.get(output["datatype"])
        flat = texts_of(data) if dtype is None else np.frombuffer(data, dtype)
        arrays[output["name"]] = flat.reshape(output["shape"])
    return arrays


def texts_of(data: bytes) -> NDArray[Any]:
    texts = []
    end = 0
    while end < len(data):
        start = end + LENGTH_BYTES
        end = start + int.from_bytes(data[end:start], "little")
        texts.append(data[start:end].decode())
    return np.array(texts, object)
