"""Manifests, which describe the file of a model or of an input by its hashes."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from typing import Protocol

from palisade.protocol.digests import sha256, tagged
from palisade.protocol.encoding import Reader, decode, items, octets, optional, text, u8, u32, u64

CHUNK_BYTES = 256 << 10
MODEL_BYTES_MAX = 16 << 30
MANIFEST_BYTES_MAX = 2_304 << 10
FREE_AXIS_MAX = 64 << 20
LABEL_BYTES_MAX = 64
SECRET_BYTES = 32
_VERSION = 1


class Contents(Protocol):
    """The bytes of a file, in memory or on disk."""

    def __len__(self) -> int: ...

    def __getitem__(self, part: slice, /) -> bytes: ...


@dataclass(frozen=True)
class FileDigest:
    """The SHA-256 of a file, its length, and the SHA-256 of each chunk in which it is uploaded."""

    whole: bytes
    size: int
    chunks: list[bytes]

    @classmethod
    def of(cls, data: Contents) -> FileDigest:
        whole, chunks = hashlib.sha256(), []
        for at in range(0, len(data), CHUNK_BYTES):
            chunk = data[at : at + CHUNK_BYTES]
            whole.update(chunk)
            chunks.append(sha256(chunk))
        return cls(whole.digest(), len(data), chunks)

    def encode(self) -> bytes:
        return self.whole + u64(self.size) + items(self.chunks)


@dataclass(frozen=True)
class Reference:
    """How a job names a model or input: length of the file, SHA-256 of summary or manifest."""

    file_bytes: int
    manifest: bytes

    def encode(self) -> bytes:
        return u64(self.file_bytes) + self.manifest

    def model_root(self) -> bytes:
        return tagged("model", self.encode())

    def input_root(self) -> bytes:
        return tagged("input", self.encode())


@dataclass(frozen=True)
class Axis:
    """A declared axis: its length, or `None` for one that each job chooses."""

    length: int | None

    def __str__(self) -> str:
        return "N" if self.length is None else str(self.length)

    def encode(self) -> bytes:
        return u32(1) + u64(FREE_AXIS_MAX) if self.length is None else u32(0) + u64(self.length)


@dataclass(frozen=True)
class Port:
    """An input or output as the model's file declares it: `dims` is `None` without a shape."""

    name: str
    dtype: int | None
    dims: tuple[Axis, ...] | None


def model_manifest(
    name: str, licence: str, file: FileDigest, inputs: list[Port], outputs: list[Port]
) -> bytes:
    """Encodes the manifest of an ONNX file. `name` and `licence` have at most 64 bytes."""
    any_shape = [u32(2)]

    def taken(port: Port) -> bytes:
        dims = any_shape if port.dims is None else [axis.encode() for axis in port.dims]
        return text(port.name) + u8(port.dtype or 0) + items(dims)

    def given(port: Port) -> bytes:
        dtype = None if port.dtype is None else u8(port.dtype)
        rank = None if port.dims is None or len(port.dims) > 8 else u8(len(port.dims))
        return text(port.name) + optional(dtype) + optional(rank)

    no_card = octets(b"")
    head = u8(_VERSION) + u32(0) + text(name) + text(licence) + no_card
    return head + file.encode() + items(map(taken, inputs)) + items(map(given, outputs))


def read_model_manifest(manifest: bytes) -> tuple[FileDigest, list[Port], list[Port]]:
    """Returns the file, inputs and outputs that a manifest describes; raises `MalformedError`."""

    def read(reader: Reader) -> tuple[FileDigest, list[Port], list[Port]]:
        def axis() -> Axis | None:
            if (kind := reader.variant(3)) == 2:
                return None
            length = reader.u64()
            return Axis(length if kind == 0 else None)

        def taken() -> Port:
            name, dtype, dims = reader.text(), reader.u8(), reader.items(axis)
            return Port(name, dtype, None if None in dims else tuple(filter(None, dims)))

        def given() -> Port:
            name, dtype = reader.text(), reader.optional(reader.u8)
            rank = reader.optional(reader.u8)
            return Port(name, dtype, None if rank is None else (Axis(None),) * rank)

        _head = reader.u8(), reader.u32(), reader.text(), reader.text(), reader.octets()
        file = FileDigest(reader.take(32), reader.u64(), reader.items(lambda: reader.take(32)))
        return file, reader.items(taken), reader.items(given)

    return decode(manifest, read, MANIFEST_BYTES_MAX)


@dataclass(frozen=True)
class InputTensor:
    """A tensor of an input, with the offset of its elements in the file."""

    name: str
    dtype: int
    dims: tuple[int, ...]
    offset: int

    def encode(self) -> bytes:
        dims = items(u64(dim) for dim in self.dims)
        return text(self.name) + u8(self.dtype) + dims + u64(self.offset)


def input_manifest(tensors: list[InputTensor], bundle: bytes) -> bytes:
    """Encodes the manifest of an input, whose file has the job secret and all elements."""
    declared = items(tensor.encode() for tensor in tensors)
    return u8(_VERSION) + declared + FileDigest.of(bundle).encode()


def input_reference(manifest: bytes, file: bytes) -> Reference:
    return Reference(len(file), sha256(manifest))
