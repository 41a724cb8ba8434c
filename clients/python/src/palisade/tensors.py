"""NumPy arrays as the binary tensors of the Open Inference Protocol.

Elements are in row-major order and little-endian. A string is UTF-8, after its length in 4 bytes.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

Array = NDArray[Any]
DTYPES: dict[str, np.dtype[Any]] = {
    "BOOL": np.dtype("bool"),
    "UINT8": np.dtype("u1"),
    "UINT16": np.dtype("<u2"),
    "UINT32": np.dtype("<u4"),
    "UINT64": np.dtype("<u8"),
    "INT8": np.dtype("i1"),
    "INT16": np.dtype("<i2"),
    "INT32": np.dtype("<i4"),
    "INT64": np.dtype("<i8"),
    "FP16": np.dtype("<f2"),
    # NumPy has no bfloat16, so its elements are two opaque bytes.
    "BF16": np.dtype("V2"),
    "FP32": np.dtype("<f4"),
    "FP64": np.dtype("<f8"),
    "BYTES": np.dtype("object"),
}
_DATATYPES = {dtype: name for name, dtype in DTYPES.items()}


def encode(name: str, array: Array) -> tuple[dict[str, Any], bytes]:
    """Returns the description and the elements of an array whose type is among `DTYPES`."""
    if array.dtype == object:
        texts = (text.encode() for text in array.flat)
        elements = b"".join(len(text).to_bytes(4, "little") + text for text in texts)
    else:
        elements = array.tobytes()
    description = {
        "name": name,
        "datatype": _DATATYPES[array.dtype],
        "shape": array.shape,
        "parameters": {"binary_data_size": len(elements)},
    }
    return description, elements


def decode(datatype: str, shape: Sequence[int], elements: memoryview) -> Array:
    """Returns a writable array. Strings become `str` objects."""
    if datatype != "BYTES":
        return np.frombuffer(elements, DTYPES[datatype]).reshape(shape).copy()
    texts = []
    while elements:
        end = 4 + int.from_bytes(elements[:4], "little")
        # The input in somebody's proof need not be UTF-8.
        texts.append(str(elements[4:end], "utf-8", "surrogateescape"))
        elements = elements[end:]
    return np.array(texts, object).reshape(shape)
