"""Reads the tensors of a job's input from its manifest and bundle."""

from __future__ import annotations

from functools import partial

from palisade.protocol.encoding import MalformedError, Reader, decode
from palisade.protocol.manifests import SECRET_BYTES, InputTensor, input_manifest
from palisade.protocol.tensors import DTYPES, RANK_MAX, STRING, Tensor, width

_MANIFEST_BYTES_MAX = 320 << 10
_BUNDLE_BYTES_MAX = 64 << 20
_TENSORS_MAX = 256
_NAME_BYTES_MAX = 255


def read_inputs(manifest: bytes, bundle: bytes) -> tuple[Tensor, ...]:
    """Raises `MalformedError` unless the manifest is valid and describes exactly this bundle."""
    declared = decode(manifest, _read_declared, _MANIFEST_BYTES_MAX)
    # Encoding it again checks its version, and the length and all hashes of the bundle.
    if input_manifest(declared, bundle) != manifest:
        raise MalformedError("the manifest is of another bundle")
    if not 0 < len({tensor.name for tensor in declared}) == len(declared) <= _TENSORS_MAX:
        raise MalformedError("no tensors, too many, or a repeated name")
    return decode(bundle, partial(_read_tensors, declared), _BUNDLE_BYTES_MAX)


def read_string(reader: Reader) -> bytes:
    """Reads an element of a tensor of strings."""
    return reader.take(int.from_bytes(reader.take(4), "little"))


def _read_declared(reader: Reader) -> list[InputTensor]:
    def read() -> InputTensor:
        name, dtype, dims = reader.text(), reader.u8(), tuple(reader.items(reader.u64))
        has_name = 0 < len(name.encode()) <= _NAME_BYTES_MAX
        if not has_name or dtype not in DTYPES or len(dims) > RANK_MAX:
            raise MalformedError("an invalid name, type or rank")
        return InputTensor(name, dtype, dims, reader.u64())

    reader.u8()
    declared = reader.items(read)
    reader.rest()
    return declared


def _read_tensors(declared: list[InputTensor], reader: Reader) -> tuple[Tensor, ...]:
    offset, tensors = len(reader.take(SECRET_BYTES)), []
    for tensor in declared:
        if tensor.offset != offset:
            raise MalformedError("a gap or an overlap")
        elements = reader.span(partial(_skip_elements, tensor, reader))
        tensors.append(Tensor(tensor.name, tensor.dtype, tensor.dims, elements))
        offset += len(elements)
    return tuple(tensors)


def _skip_elements(tensor: InputTensor, reader: Reader) -> None:
    length = width(tensor.dtype)
    for dim in tensor.dims:
        length *= dim
        if length >> 64:
            raise MalformedError("too many elements")
    if tensor.dtype == STRING:
        for _ in range(length // 4):
            read_string(reader)
    else:
        reader.take(length)
