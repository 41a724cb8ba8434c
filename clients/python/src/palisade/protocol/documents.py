"""JSON documents of nodes and of files."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any, TypeVar

from palisade.protocol.encoding import MalformedError, Reader, decode

# More than the longest answer has. A parsed value takes up to twenty times its text's memory.
_VALUES_MAX = 1 << 16
# More than a light block of 256 validators takes.
PART_BYTES_MAX = 64 << 10

T = TypeVar("T")


def read_json(data: bytes) -> dict[str, Any]:
    """Parses a JSON object; raises `MalformedError` for anything else, or too many values."""
    if sum(map(data.count, (b",", b"[", b"{"))) > _VALUES_MAX:
        raise MalformedError(f"JSON of more than {_VALUES_MAX} values")
    try:
        document = json.loads(data)
    except (ValueError, RecursionError) as error:
        raise MalformedError(f"no JSON: {error}") from error
    if not isinstance(document, dict):
        raise MalformedError("no JSON object")
    return document


def hex_member(document: dict[str, Any], name: str) -> bytes:
    """Returns the bytes of a hexadecimal member; raises `MalformedError` for anything else."""
    try:
        return bytes.fromhex(document[name])
    except (KeyError, TypeError, ValueError) as error:
        raise MalformedError(f"the answer has no hexadecimal member {name}") from error


def decode_member(document: dict[str, Any], name: str, read: Callable[[Reader], T]) -> T:
    """Reads the canonical encoding in a hexadecimal member; raises `MalformedError`."""
    return decode(hex_member(document, name), read, PART_BYTES_MAX)
