"""Hashes, and the canonical encoding, which is derived from type annotations."""

import hashlib
from dataclasses import dataclass
from io import BytesIO
from typing import Annotated, Self, get_args, get_origin

# The annotation of a type with a fixed width is its number of bytes.
U8 = Annotated[int, 1]
U16 = Annotated[int, 2]
U32 = Annotated[int, 4]
U64 = Annotated[int, 8]
Address = Annotated[bytes, 20]
Hash = Annotated[bytes, 32]
PublicKey = Annotated[bytes, 33]
Signature = Annotated[bytes, 64]


def sha256(data):
    return hashlib.sha256(data).digest()


def tagged(purpose, *parts):
    return sha256(2 * sha256(f"palisade/{purpose}/v1".encode()) + b"".join(parts))


def encode(kind, value):
    """`kind` is a type above, `bytes`, `str`, a `Record`, or a list, tuple or option of these."""
    origin = get_origin(kind)
    arguments = get_args(kind)
    if origin is Annotated:
        return value.to_bytes(arguments[1], "big") if arguments[0] is int else value
    if origin is list:
        return encode(U64, len(value)) + b"".join(encode(arguments[0], item) for item in value)
    if origin is tuple:
        return b"".join(encode(*pair) for pair in zip(arguments, value, strict=True))
    if type(None) in arguments:
        return b"\0" if value is None else b"\1" + encode(arguments[0], value)
    if kind is bytes:
        return encode(U64, len(value)) + value
    if kind is str:
        return encode(bytes, value.encode())
    return value.encode()


def read(kind, stream):
    """Reads what `encode` writes from a `BytesIO`. Raises `ValueError` if that ends early."""
    origin = get_origin(kind)
    arguments = get_args(kind)
    if origin is Annotated:
        data = take(stream, arguments[1])
        return int.from_bytes(data, "big") if arguments[0] is int else data
    if origin is list:
        return [read(arguments[0], stream) for _ in range(read(U64, stream))]
    if origin is tuple:
        return tuple(read(item, stream) for item in arguments)
    if type(None) in arguments:
        return read(arguments[0], stream) if read(U8, stream) else None
    if kind is bytes:
        return take(stream, read(U64, stream))
    if kind is str:
        return read(bytes, stream).decode()
    return kind.read(stream)


def take(stream, length):
    if stream.tell() + length > len(stream.getvalue()):
        raise ValueError(f"no {length} bytes at offset {stream.tell()}")
    return stream.read(length)


@dataclass
class Record:
    """A dataclass that is encoded as its fields, in their order."""

    @classmethod
    def read(cls, stream) -> Self:
        return cls(*(read(field, stream) for field in cls.__annotations__.values()))

    @classmethod
    def decode(cls, data) -> Self:
        """Reads the record with which `data` begins."""
        return read(cls, BytesIO(data))

    def encode(self):
        fields = type(self).__annotations__.items()
        return b"".join(encode(kind, getattr(self, name)) for name, kind in fields)
