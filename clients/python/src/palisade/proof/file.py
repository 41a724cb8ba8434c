"""The proof file: one JSON object whose members are all strings, most of them in base64."""

from __future__ import annotations

import json
import re
from base64 import b64decode, b64encode
from collections.abc import Mapping

from palisade.proof.failure import Failure, NotProvenError
from palisade.proof.history import Checkpoint

PROOF_BYTES_MAX = 256 << 20
_SCHEMA_FAMILY = "palisade.proof/"
_SCHEMA = "palisade.proof/1"
_MEMBERS_MAX = 32
_PLAIN = re.compile("[A-Za-z0-9+/=:._]*")
_REQUIRED = {"statement", "path"}
_PARTS = _REQUIRED | {"model", "output", "input_manifest", "input", "note", "vocabulary"}


def read_parts(file: bytes) -> tuple[Checkpoint, dict[str, bytes]]:
    """Returns the checkpoint that a file names and its binary parts, or raises `NotProvenError`."""
    code = "malformed"
    try:
        members = _members(file)
        schema = members.pop("schema", "")
        if schema == _SCHEMA:
            named = Checkpoint.parse(members.pop("checkpoint", ""))
            is_paired = ("input_manifest" in members) == ("input" in members)
            if is_paired and _REQUIRED <= members.keys() <= _PARTS:
                return named, {name: _base64(text) for name, text in members.items()}
        elif schema.startswith(_SCHEMA_FAMILY):
            code = "unknown_version"
    except ValueError:
        pass
    raise NotProvenError(Failure(code))


def write_parts(checkpoint: Checkpoint, parts: Mapping[str, bytes | None]) -> bytes:
    members = {"schema": _SCHEMA, "checkpoint": str(checkpoint)}
    members |= {name: b64encode(part).decode() for name, part in parts.items() if part is not None}
    return json.dumps(members, indent=2).encode() + b"\n"


def _members(file: bytes) -> dict[str, str]:
    # No allowed string has a comma or a bracket. So counting them refuses nesting before it takes
    # memory, and reveals a repeated name, of which the parser would keep only the last.
    count = file.count(b",") + 1
    if len(file) > PROOF_BYTES_MAX or count > _MEMBERS_MAX or file.count(b"{") != 1 or b"[" in file:
        raise ValueError("not one flat object")
    # `int` would take quadratic time for a long number.
    members = json.loads(file.decode("ascii"), parse_int=float)
    if not isinstance(members, dict) or len(members) != count:
        raise ValueError("not an object with distinct names")
    texts = (*members, *members.values())
    if not all(isinstance(text, str) and _PLAIN.fullmatch(text) for text in texts):
        raise ValueError("not a member of a proof")
    return members


def _base64(text: str) -> bytes:
    data = b64decode(text)
    if b64encode(data).decode() != text:
        raise ValueError("not canonical base64")
    return data
