"""Checks of arguments."""

from __future__ import annotations

import operator
import re
from contextlib import suppress
from numbers import Real
from typing import SupportsIndex

from palisade.errors import PalisadeError
from palisade.protocol.encoding import MalformedError
from palisade.protocol.identifiers import parse_address, parse_validator

HASH = "[0-9a-fA-F]{64}"


def whole(what: str, value: SupportsIndex, least: int, most: int) -> int:
    """Returns a whole number from `least` to `most`; raises `PalisadeError` for anything else."""
    number = operator.index(value) if hasattr(value, "__index__") else least - 1
    if not least <= number <= most:
        taken = f"this chain takes whole numbers from {least} to {most}"
        raise PalisadeError("usage", f"{what}: {value}, {taken}")
    return number


def seconds(what: str, value: object) -> float:
    """Returns a time limit of zero or more; raises `PalisadeError` for anything else."""
    with suppress(OverflowError):
        if isinstance(value, Real) and float(value) >= 0:
            return float(value)
    hint = "Give zero or more seconds, or math.inf for no limit."
    raise PalisadeError("usage", f"{what}: {value!r} is not a time limit", hint)


def flag(what: str, value: object) -> bool:
    """Returns `True` or `False`; raises `PalisadeError` for anything else."""
    if not isinstance(value, bool):
        raise PalisadeError("usage", f"{what}: {value!r} is neither True nor False")
    return value


def account_bytes(address: str) -> bytes:
    """Returns the bytes of `pal1…`; raises `PalisadeError` for mistyped text."""
    try:
        return parse_address(address)
    except MalformedError as error:
        raise PalisadeError("account.malformed", error) from None


def job_bytes(identifier: str) -> bytes:
    """Returns the bytes of a job's id; raises `PalisadeError` for mistyped text."""
    if not re.fullmatch(HASH, identifier):
        detail = f"{identifier!r}: an id has 64 hexadecimal digits"
        raise PalisadeError("job.unknown", detail, "palisade job list")
    return bytes.fromhex(identifier)


def validator_bytes(identifier: str) -> bytes:
    """Returns the bytes of `palval1…`; raises `PalisadeError` for mistyped text."""
    try:
        return parse_validator(identifier)
    except MalformedError as error:
        hint = "client.stake.validators() lists the ids."
        raise PalisadeError("validator.unknown", error, hint) from None
