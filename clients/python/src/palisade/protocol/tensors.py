"""Conversion between NumPy arrays and the tensors of inputs and results."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import numpy as np

from palisade.protocol.digests import tagged
from palisade.protocol.encoding import MalformedError, Reader

Array = np.ndarray[Any, np.dtype[Any]]
STRING = 8
RESULT_BYTES_MAX = 16 << 20
OUTPUT_STEP_BYTES = 256
OUTPUTS_MAX = 64
_SALT_BYTES = 32
RANK_MAX = 8
# Element types by their ONNX codes. NumPy lacks bf16: its elements are two opaque bytes.
DTYPES: dict[int, tuple[str, str]] = {
    1: ("f32", "<f4"),
    2: ("u8", "|u1"),
    3: ("i8", "|i1"),
    4: ("u16", "<u2"),
    5: ("i16", "<i2"),
    6: ("i32", "<i4"),
    7: ("i64", "<i8"),
    STRING: ("string", "|O"),
    9: ("bool", "|b1"),
    10: ("f16", "<f2"),
    11: ("f64", "<f8"),
    12: ("u32", "<u4"),
    13: ("u64", "<u8"),
    16: ("bf16", "|V2"),
}
# Bits of infinity for each type with NaNs.
_INFINITIES = {1: 0x7F80_0000, 10: 0x7C00, 11: 0x7FF0 << 48, 16: 0x7F80}


def width(dtype: int) -> int:
    """Returns the bytes of one element, of text those of its length."""
    return 4 if dtype == STRING else np.dtype(DTYPES[dtype][1]).itemsize


@dataclass(frozen=True)
class Tensor:
    """A named output: elements in row-major order, little-endian, text after its length as u32."""

    name: str
    dtype: int
    dims: tuple[int, ...]
    elements: bytes

    def array(self) -> Array:
        """Returns the elements as an array; text as an array of `str` objects."""
        if self.dtype != STRING:
            flat: Array = np.frombuffer(self.elements, DTYPES[self.dtype][1]).copy()
        else:
            # The input in somebody's proof need not be UTF-8.
            texts = [text.decode(errors="surrogateescape") for text in _texts(self.elements)]
            flat = np.array(texts, object)
        try:
            return flat.reshape(self.dims)
        except (OverflowError, ValueError) as error:
            raise MalformedError(f"NumPy holds no array of shape {self.dims}") from error


def elements_of(array: Array) -> tuple[int, bytes]:
    """Returns the ONNX code of an array's type, and its encoded elements."""
    if array.dtype.kind in "OUT":
        return STRING, b"".join(_text_element(text) for text in array.ravel())
    little = array.dtype.newbyteorder("<")
    for code, (_, name) in DTYPES.items():
        if code != STRING and np.dtype(name) == little:
            return code, np.ascontiguousarray(array, little).tobytes()
    raise MalformedError(f"element type {array.dtype}; convert it with astype")


def _text_element(text: object) -> bytes:
    if not isinstance(text, str):
        raise MalformedError(f"{type(text).__name__} in an array of text")
    encoded = text.encode()
    return len(encoded).to_bytes(4, "little") + encoded


def _texts(elements: bytes) -> list[bytes]:
    texts, at = [], 0
    while at < len(elements):
        start = at + 4
        at = start + int.from_bytes(elements[at:start], "little")
        texts.append(elements[start:at])
    return texts


def root_of_result(blob: bytes) -> bytes:
    """Returns the root of an output blob; raises `MalformedError` unless it is canonical."""
    read_result(blob)
    return tagged("result", blob)


def read_agreed(blob: bytes, root: bytes) -> list[Tensor]:
    """Decodes the output blob with this root; raises `MalformedError` for any other."""
    found = tagged("result", blob)
    if found != root:
        raise MalformedError(f"the result has root {found.hex()}, the record {root.hex()}")
    return read_result(blob)


def read_result(blob: bytes) -> list[Tensor]:
    """Decodes an output blob; raises `MalformedError` unless it is canonical."""
    if len(blob) > RESULT_BYTES_MAX:
        raise MalformedError(f"{len(blob)} bytes, at most {RESULT_BYTES_MAX} allowed")
    reader = Reader(blob)
    reader.take(_SALT_BYTES)
    count = reader.u16()
    if not 0 < count <= OUTPUTS_MAX:
        raise MalformedError(f"{count} outputs, 1 to {OUTPUTS_MAX} allowed")
    outputs = [_read_tensor(reader) for _ in range(count)]
    padding = reader.rest()
    expected = (len(padding) - len(blob)) % OUTPUT_STEP_BYTES
    if padding != bytes(expected):
        raise MalformedError(f"the records must be followed by exactly {expected} zero bytes")
    return outputs


def _read_tensor(reader: Reader) -> Tensor:
    try:
        name = reader.take(reader.u8()).decode()
    except UnicodeDecodeError as error:
        raise MalformedError("a name that is not UTF-8") from error
    dtype, rank = reader.u8(), reader.u8()
    if not name or dtype not in DTYPES or rank > RANK_MAX:
        raise MalformedError(f"output {name!r} of type {dtype} with {rank} axes")
    dims = tuple(reader.u64() for _ in range(rank))
    fixed = width(dtype)
    for dim in dims:
        fixed *= dim
        if fixed >> 64:
            raise MalformedError(f"no machine holds {dims}")
    if dtype == STRING:
        elements = reader.span(lambda: _skip_texts(reader, fixed // 4))
    else:
        elements = reader.take(fixed)
        _check_form(name, dtype, elements)
    return Tensor(name, dtype, dims, elements)


def _skip_texts(reader: Reader, count: int) -> None:
    for _ in range(count):
        text = reader.take(int.from_bytes(reader.take(4), "little"))
        try:
            text.decode()
        except UnicodeDecodeError as error:
            raise MalformedError("text that is not UTF-8") from error


def _check_form(name: str, dtype: int, elements: bytes) -> None:
    """Refuses bools other than 0 and 1, and NaNs other than the positive quiet one."""
    if dtype == 9:
        is_canonical = not elements.strip(b"\0\1")
    elif infinity := _INFINITIES.get(dtype):
        bits = np.frombuffer(elements, f"<u{width(dtype)}")
        nan = infinity | (infinity >> 1 & ~infinity)
        sign = 1 << (8 * width(dtype) - 1)
        is_canonical = not np.any((bits & (sign - 1) > infinity) & (bits != nan))
    else:
        return
    if not is_canonical:
        raise MalformedError(f"elements of {name!r} are not in canonical form")
