"""Inlines the constants that an ONNX file keeps in other files, as exporters do for large models.

The command line does the same, and both must give the same bytes, because another file is another
model. See `engine/onnx-format/src/external.rs`.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import BinaryIO

from palisade.protocol.encoding import MalformedError
from palisade.protocol.onnx_file import text

# By field number, the messages of `onnx.proto` that can contain constants or notes.
_NESTED: dict[str, dict[int, str]] = {
    "Model": {7: "Graph", 25: "Function"},
    "Function": {7: "Node", 11: "Attribute", 12: "ValueInfo"},
    "Graph": {1: "Node", 5: "Tensor", 11: "ValueInfo", 12: "ValueInfo", 13: "ValueInfo"},
    "Node": {5: "Attribute"},
    "Attribute": {5: "Tensor", 6: "Graph"},
    "Tensor": {},
    "ValueInfo": {},
}
# `doc_string` and `metadata_props`, where exporters leave stack traces with local paths.
_NOTES = {
    "Model": {6, 14},
    "Function": {8, 14},
    "Graph": {10, 16},
    "Node": {6, 9},
    "Attribute": {13},
    "Tensor": {12, 16},
    "ValueInfo": {3, 4},
}
_RAW_DATA, _EXTERNAL_DATA, _DATA_LOCATION = 9, 13, 14
_EXTERNAL = 1
_VARINT, _FIXED_64, _DELIMITED, _FIXED_32 = 0, 1, 2, 5
_DEPTH_MAX = 100
_PARTS_MAX = 1 << 22
_ENTRY_BYTES_MAX = 8 << 10


@dataclass(frozen=True)
class ExternalData:
    """Where the elements of a constant are. The model's author chose it: do not trust it."""

    location: str
    """The file's path from the folder of the model."""
    offset: int
    length: int | None
    """In bytes; `None` means up to the end of the file."""


@dataclass(slots=True)
class Span:
    """Consecutive bytes of a file."""

    file: BinaryIO
    start: int
    end: int

    def __len__(self) -> int:
        return self.end - self.start


Locate = Callable[[ExternalData], Span]


def plan_inlining(file: BinaryIO, size: int, locate: Locate) -> list[bytes | Span] | None:
    """Returns the parts of the model with its external data, and without documentation or metadata.

    Returns `None` if it has no external data. Raises `MalformedError`, and what `locate` raises.
    """
    planner = _Planner(file, locate)
    planner.message("Model", 0, size, _DEPTH_MAX)
    has_data = any(isinstance(part, Span) and part.file is not file for part in planner.parts)
    return planner.parts if has_data else None


class _Planner:
    def __init__(self, file: BinaryIO, locate: Locate) -> None:
        self.file, self.locate = file, locate
        self.parts: list[bytes | Span] = []

    def message(self, name: str, at: int, end: int, depth: int) -> None:
        entries: dict[str, str] = {}
        is_external = False
        while at < end:
            if depth == 0 or len(self.parts) > _PARTS_MAX:
                raise MalformedError("the protobuf messages are too many, or nested too deeply")
            number, kind, value, content = self._field(at, end)
            if kind == _DELIMITED and number in _NESTED[name]:
                header = len(self.parts)
                self.parts.append(b"")
                self.message(_NESTED[name][number], content.start, content.end, depth - 1)
                if not content or self.parts[header + 1 :] == [content]:
                    del self.parts[header:]
                    self._keep(at, content.end)
                else:
                    self.parts[header] = _header(number, sum(map(len, self.parts[header:])))
            elif (name, number) == ("Tensor", _EXTERNAL_DATA):
                if len(content) > _ENTRY_BYTES_MAX:
                    raise MalformedError("an entry of external data is too long")
                entry = memoryview(self.file.read(len(content)))
                entries.setdefault(text(entry, 1), text(entry, 2))
            elif (name, number) == ("Tensor", _DATA_LOCATION):
                is_external = (kind, value) == (_VARINT, _EXTERNAL)
            elif number not in _NOTES[name]:
                self._keep(at, content.end)
            at = content.end
        if is_external:
            data = self.locate(_external_data(entries))
            self.parts += [_header(_RAW_DATA, len(data)), data]

    def _keep(self, start: int, end: int) -> None:
        last = self.parts[-1] if self.parts else None
        if isinstance(last, Span) and last.file is self.file and last.end == start:
            last.end = end
        else:
            self.parts.append(Span(self.file, start, end))

    def _field(self, at: int, end: int) -> tuple[int, int, int, Span]:
        """Reads a field's number, wire type and varint, and stops before its content."""
        self.file.seek(at)
        number, kind = divmod(self._varint(), 8)
        value = self._varint() if kind in (_VARINT, _DELIMITED) else 0
        length = {_VARINT: 0, _FIXED_64: 8, _DELIMITED: value, _FIXED_32: 4}.get(kind)
        start = self.file.tell()
        if length is None or start + length > end:
            raise MalformedError("no ONNX file: a field that ends beyond it")
        return number, kind, value, Span(self.file, start, start + length)

    def _varint(self) -> int:
        value = 0
        for shift in range(0, 64, 7):
            for byte in self.file.read(1):
                value |= (byte & 127) << shift
                if byte < 128:
                    return value % (1 << 64)
        raise MalformedError("no ONNX file: a number without end")


def _header(number: int, length: int) -> bytes:
    return _encode_varint(number << 3 | _DELIMITED) + _encode_varint(length)


def _encode_varint(value: int) -> bytes:
    encoded = bytearray()
    while value > 127:
        encoded.append(value & 127 | 128)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)


def _external_data(entries: dict[str, str]) -> ExternalData:
    if "location" not in entries:
        raise MalformedError("external data has no location")
    for key in ("offset", "length"):
        if not re.fullmatch(r"\d{1,18}", entries.get(key, "0"), re.ASCII):
            raise MalformedError(f"the {key} of external data is not a number")
    length = int(entries["length"]) if "length" in entries else None
    return ExternalData(entries["location"], int(entries.get("offset", "0")), length)
