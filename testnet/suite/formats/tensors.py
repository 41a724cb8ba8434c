"""The input of a job, which is a manifest and a bundle of elements, and its output blob."""

import math
from dataclasses import dataclass
from io import BytesIO

import numpy as np

from formats.encoding import U8, U16, U64, Hash, Record, encode, read, sha256, take

CHUNK_BYTES = 256 << 10
OUTPUT_STEP_BYTES = 256
STRING = 8
# By ONNX code. A string begins with a length of four bytes, and NumPy has no bfloat16.
DTYPES = dict(enumerate(["<f4", "u1", "i1", "<u2", "<i2", "<i4", "<i8", "V4", "?", "<f2"], 1))
DTYPES |= {11: "<f8", 12: "<u4", 13: "<u8", 16: "V2"}


def width(dtype):
    return np.dtype(DTYPES[dtype]).itemsize


@dataclass
class Tensor:
    name: str
    dtype: int
    dims: list[int]
    elements: bytes

    def array(self):
        return np.frombuffer(self.elements, DTYPES[self.dtype]).reshape(self.dims)


def tensors_of(arrays):
    """Converts a dictionary of numeric arrays."""
    codes = {np.dtype(name): code for code, name in DTYPES.items()}
    return [
        Tensor(name, codes[array.dtype], list(array.shape), array.tobytes())
        for name, array in arrays.items()
    ]


@dataclass
class FileDigest(Record):
    whole: Hash
    size: U64
    chunks: list[Hash]

    @classmethod
    def of(cls, data):
        chunks = [sha256(data[at : at + CHUNK_BYTES]) for at in range(0, len(data), CHUNK_BYTES)]
        return cls(sha256(data), len(data), chunks)


@dataclass
class InputManifest(Record):
    version: U8
    # The name, type, shape and offset of each.
    tensors: list[tuple[str, U8, list[U64], U64]]
    file: FileDigest


def write_input(secret, tensors):
    """Returns the manifest and the bundle."""
    bundle, declared = secret, []
    for tensor in tensors:
        declared.append((tensor.name, tensor.dtype, tensor.dims, len(bundle)))
        bundle += tensor.elements
    return InputManifest(1, declared, FileDigest.of(bundle)).encode(), bundle


def read_input(manifest, bundle):
    return [
        Tensor(name, dtype, dims, read_elements(BytesIO(bundle[offset:]), dtype, dims))
        for name, dtype, dims, offset in InputManifest.decode(manifest).tensors
    ]


def write_output(tensors):
    blob = bytes(32) + encode(U16, len(tensors))
    for tensor in tensors:
        name = tensor.name.encode()
        blob += bytes([len(name), *name, tensor.dtype, len(tensor.dims)])
        blob += b"".join(encode(U64, dim) for dim in tensor.dims) + tensor.elements
    return blob + bytes(-len(blob) % OUTPUT_STEP_BYTES)


def read_output(blob):
    stream, tensors = BytesIO(blob), []
    _salt, count = read(tuple[Hash, U16], stream)
    for _ in range(count):
        name, dtype = take(stream, read(U8, stream)).decode(), read(U8, stream)
        dims = [read(U64, stream) for _ in range(read(U8, stream))]
        tensors.append(Tensor(name, dtype, dims, read_elements(stream, dtype, dims)))
    return tensors


def read_elements(stream, dtype, dims):
    if dtype != STRING:
        return take(stream, math.prod(dims) * width(dtype))
    lengths = (take(stream, 4) for _ in range(math.prod(dims)))
    return b"".join(length + take(stream, int.from_bytes(length, "little")) for length in lengths)
