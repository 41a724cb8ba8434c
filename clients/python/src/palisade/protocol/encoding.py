"""The canonical encoding.

Integers are big-endian and of fixed width; text, lists and byte strings follow their length as a
u64; an optional value follows a byte that is 0 or 1; an enum begins with its variant as a u32.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TypeVar

T = TypeVar("T")


class MalformedError(ValueError):
    """The bytes are not the encoding of the expected value."""


def u8(value: int) -> bytes:
    return value.to_bytes(1, "big")


def u16(value: int) -> bytes:
    return value.to_bytes(2, "big")


def u32(value: int) -> bytes:
    return value.to_bytes(4, "big")


def u64(value: int) -> bytes:
    return value.to_bytes(8, "big")


def octets(value: bytes) -> bytes:
    """Encodes a byte string: its length, then its bytes."""
    return u64(len(value)) + value


def text(value: str) -> bytes:
    return octets(value.encode())


def items(values: Iterable[bytes]) -> bytes:
    """Encodes a list of encoded values: their count, then the values."""
    encoded = list(values)
    return u64(len(encoded)) + b"".join(encoded)


def optional(value: bytes | None) -> bytes:
    return b"\0" if value is None else b"\1" + value


class Reader:
    """Reads values from the front of a byte string; raises `MalformedError` where it ends early."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def take(self, length: int) -> bytes:
        end = self._at + length
        if end > len(self._data):
            raise MalformedError(f"ends {end - len(self._data)} bytes early")
        taken = self._data[self._at : end]
        self._at = end
        return taken

    def _number(self, width: int) -> int:
        return int.from_bytes(self.take(width), "big")

    def u8(self) -> int:
        return self._number(1)

    def u16(self) -> int:
        return self._number(2)

    def u32(self) -> int:
        return self._number(4)

    def u64(self) -> int:
        return self._number(8)

    def octets(self) -> bytes:
        return self.take(self.u64())

    def text(self) -> str:
        try:
            return self.octets().decode()
        except UnicodeDecodeError as error:
            raise MalformedError("text that is not UTF-8") from error

    def items(self, read: Callable[[], T]) -> list[T]:
        # Each value takes a byte at least, so a false count ends with the data.
        return [read() for _ in range(self.u64())]

    def flag(self) -> bool:
        flag = self.u8()
        if flag > 1:
            raise MalformedError(f"{flag} where 0 or 1 belongs")
        return flag == 1

    def optional(self, read: Callable[[], T]) -> T | None:
        return read() if self.flag() else None

    def variant(self, count: int) -> int:
        """Reads the variant of an enum that has `count` of them."""
        found = self.u32()
        if found >= count:
            raise MalformedError(f"variant {found} of {count}")
        return found

    def span(self, read: Callable[[], object]) -> bytes:
        """Returns the bytes that `read` reads."""
        start = self._at
        read()
        return self._data[start : self._at]

    def rest(self) -> bytes:
        return self.take(len(self._data) - self._at)


def decode(data: bytes, read: Callable[[Reader], T], limit: int) -> T:
    """Reads a value that takes all of `data`, which may have `limit` bytes."""
    if len(data) > limit:
        raise MalformedError(f"{len(data)} bytes, at most {limit} allowed")
    reader = Reader(data)
    value = read(reader)
    if trailing := len(reader.rest()):
        raise MalformedError(f"{trailing} trailing bytes")
    return value
