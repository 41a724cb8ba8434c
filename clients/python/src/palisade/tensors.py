"""NumPy arrays as the tensors of requests and responses.

Elements are in row-major order and little-endian. A string is UTF-8, after its length in 4 bytes.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any

import numpy as np
from numpy.typing import NDArray

Array = NDArray[Any]
DTYPES: dict[str, np.dtype[Any]] = {
    "bool": np.dtype("bool"),
    "u8": np.dtype("u1"),
    "u16": np.dtype("<u2"),
    "u32": np.dtype("<u4"),
    "u64": np.dtype("<u8"),
    "i8": np.dtype("i1"),
    "i16": np.dtype("<i2"),
    "i32": np.dtype("<i4"),
    "i64": np.dtype("<i8"),
    "f16": np.dtype("<f2"),
    # NumPy has no bfloat16, so its elements are two opaque bytes.
    "bf16": np.dtype("V2"),
    "f32": np.dtype("<f4"),
    "f64": np.dtype("<f8"),
    "string": np.dtype("object"),
}
_NAMES = {dtype: name for name, dtype in DTYPES.items()}


def encode(name: str, array: Array) -> tuple[dict[str, Any], bytes]:
    """Returns the description and the elements of an array whose type is among `DTYPES`."""
    if array.dtype == object:
        texts = (text.encode() for text in array.flat)
        elements = b"".join(len(text).to_bytes(4, "little") + text for text in texts)
    else:
        elements = array.tobytes()
    return {"name": name, "dtype": _NAMES[array.dtype], "shape": array.shape}, elements


def decode(tensor: Mapping[str, Any], rest: memoryview) -> tuple[Array, memoryview]:
    """Returns a described tensor as a writable array, and the bytes after its elements."""
    dtype = DTYPES[tensor["dtype"]]
    shape = tensor["shape"]
    if dtype.kind != "O":
        end = math.prod(shape) * dtype.itemsize
        return np.frombuffer(rest[:end], dtype).reshape(shape).copy(), rest[end:]
    texts: list[str] = []
    while rest and len(texts) < math.prod(shape):
        end = 4 + int.from_bytes(rest[:4], "little")
        # The input in somebody's proof need not be UTF-8.
        texts.append(str(rest[4:end], "utf-8", "surrogateescape"))
        rest = rest[end:]
    return np.array(texts, object).reshape(shape), rest
