"""Reads inputs and outputs from the Protocol Buffers encoding of an ONNX file."""

from __future__ import annotations

import mmap
from collections.abc import Iterator
from itertools import islice

from palisade.protocol.encoding import MalformedError
from palisade.protocol.manifests import Axis, Port
from palisade.protocol.tensors import DTYPES, RANK_MAX

INPUTS_MAX = 256
MODEL_OUTPUTS_MAX = 1_024
_RELEASED_BYTES_MIN = 4 << 10
Value = int | memoryview | bytes


def _varint(data: memoryview, at: int) -> tuple[int, int]:
    value = shift = 0
    while at < len(data) and shift < 70:
        byte = data[at]
        value |= (byte & 127) << shift
        at, shift = at + 1, shift + 7
        if byte < 128:
            return value & (1 << 64) - 1, at
    raise MalformedError("no ONNX file: a number without end")


def fields(data: memoryview) -> Iterator[tuple[int, Value]]:
    """Yields the fields of a message with their numbers; those of fixed width are `bytes`."""
    at = 0
    while at < len(data):
        key, at = _varint(data, at)
        kind = key & 7
        if kind == 0:
            number, at = _varint(data, at)
            yield key >> 3, number
            continue
        length = {1: 8, 5: 4}.get(kind)
        if kind == 2:
            length, at = _varint(data, at)
        if length is None or at + length > len(data):
            raise MalformedError("no ONNX file: a field that ends beyond it")
        value = data[at : at + length]
        yield key >> 3, value if kind == 2 else bytes(value)
        at += length


def _all(data: memoryview, number: int) -> Iterator[memoryview]:
    return (v for n, v in fields(data) if n == number and isinstance(v, memoryview))


def _last(data: memoryview, number: int) -> memoryview | None:
    found = None
    for found in _all(data, number):  # noqa: B007
        pass
    return found


def _number(data: memoryview, number: int) -> int:
    values = [value for n, value in fields(data) if n == number and isinstance(value, int)]
    return values[-1] if values else 0


def text(data: memoryview, number: int) -> str:
    """Returns a field with text, or an empty one; raises `MalformedError` unless it is UTF-8."""
    try:
        return bytes(_last(data, number) or b"").decode()
    except UnicodeDecodeError as error:
        raise MalformedError("no ONNX file: a name that is not UTF-8") from error


def _axis(data: memoryview) -> Axis:
    length = _number(data, 1)
    return Axis(length if 0 < length < 1 << 63 else None)


def _port(data: memoryview) -> Port:
    declared = _last(data, 2)
    tensor = None if declared is None else _last(declared, 1)
    if tensor is None:
        return Port(text(data, 1), None, None)
    code, shape = _number(tensor, 1), _last(tensor, 2)
    dims = None if shape is None else tuple(map(_axis, islice(_all(shape, 1), RANK_MAX + 1)))
    return Port(text(data, 1), code if code in DTYPES else None, dims)


def ports(file: bytes | mmap.mmap) -> tuple[list[Port], list[Port]]:
    """Returns the inputs and outputs of an ONNX file in its order.

    Constants that old files list among the inputs are left out. Raises `MalformedError` if this is
    no ONNX file, keeps constants in other files, or has an input that is no tensor or too many.
    """
    graph = _last(memoryview(file), 7)
    if graph is None:
        raise MalformedError("no ONNX file: it has no graph")

    def members(number: int) -> Iterator[memoryview]:
        for found, value in fields(graph):
            if isinstance(value, memoryview):
                if found == number:
                    yield value
                # The system maps the weights around each byte that is read.
                is_large = len(value) >= _RELEASED_BYTES_MIN and hasattr(mmap, "MADV_DONTNEED")
                if is_large and isinstance(file, mmap.mmap):
                    file.madvise(mmap.MADV_DONTNEED)

    constants = set()
    for constant in members(5):
        if _number(constant, 14) == 1:
            raise MalformedError("constants are in other files; give the path or onnx.load(path)")
        constants.add(text(constant, 8))
    declared = (value for value in members(11) if text(value, 1) not in constants)
    inputs = list(map(_port, islice(declared, INPUTS_MAX + 1)))
    if len(inputs) > INPUTS_MAX:
        raise MalformedError(f"it has more than {INPUTS_MAX} inputs")
    for port in inputs:
        if port.dtype is None:
            raise MalformedError(
                f"input {port.name!r} is declared without the element type of a tensor"
            )
    outputs = list(map(_port, islice(members(12), MODEL_OUTPUTS_MAX + 1)))
    if len(outputs) > MODEL_OUTPUTS_MAX:
        raise MalformedError(f"it has more than {MODEL_OUTPUTS_MAX} outputs")
    return inputs, outputs
