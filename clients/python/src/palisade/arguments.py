"""Checks of the types of arguments. Which values a chain allows is left to the gateway."""

from __future__ import annotations

import operator
import os
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from typing import SupportsIndex
from urllib.parse import urlsplit

from palisade.amount import Amount
from palisade.errors import PalisadeError

PathLike = str | os.PathLike[str]
Money = int | str
"""A text with its unit such as `"0.5 PAL"`, an `Amount`, or a whole number of upal."""
Day = date | str
"""A day in UTC, as a date or as `"2027-03-31"`."""


def count(name: str, value: SupportsIndex) -> int:
    """Returns a whole number above zero, which the gateway reads as an integer of 64 bits."""
    if not isinstance(value, SupportsIndex) or operator.index(value) < 1:
        raise PalisadeError("usage", f"{name}={value!r} is not a whole number above zero")
    if operator.index(value) >> 64:
        raise PalisadeError("usage", f"{name}={value!r} is too large")
    return operator.index(value)


def upal(name: str, value: object) -> int:
    """Returns an amount of `Money`. A float is refused, or 1.0 would be a million times 1."""
    amount = -1
    text = str(value).strip().lower()
    with suppress(ValueError):
        if isinstance(value, SupportsIndex) and not isinstance(value, bool):
            amount = operator.index(value)
        elif text.endswith("upal"):
            amount = int(text.removesuffix("upal"))
        elif text.endswith("pal"):
            amount = int(Amount.pal(text))
        elif isinstance(value, float | Decimal | str) and (meant := Amount.pal(text)) >= 0:
            raise PalisadeError(
                "usage", f"{name}={value!r} has no unit", f'Write {name}="{meant}".'
            )
    if not 0 <= amount < 1 << 64:
        hint = f'Give PAL with up to six decimals, such as {name}="0.5 PAL".'
        raise PalisadeError("usage", f"{name}={value!r} is not an amount", hint)
    return amount


def day(name: str, value: object) -> str:
    """Returns a `Day` as YYYY-MM-DD. A moment is refused, unless it is a midnight in UTC."""
    if isinstance(value, datetime):
        if value.time() == time() and value.utcoffset() in (None, timedelta()):
            return value.date().isoformat()
    elif isinstance(value, date):
        return value.isoformat()
    elif isinstance(value, str):
        with suppress(ValueError):
            return date.fromisoformat(value).isoformat()
    hint = f'Periods are whole days in UTC. Give a date, or write {name}="2027-03-31".'
    raise PalisadeError("usage", f"{name}={value!r} is not a day", hint)


def absolute(path: PathLike) -> Path:
    """Resolves a leading `~` too, as a shell would."""
    return Path(os.path.expanduser(path)).absolute()  # noqa: PTH111


def existing_file(name: str, value: object, wanted: str) -> Path:
    """Returns the absolute path of a file. `wanted` describes that file in the error."""
    if not (isinstance(value, str | os.PathLike) and os.path.exists(absolute(value))):  # noqa: PTH110
        # The content of a key file, given in place of its path, must not reach a log.
        shown = "of that name" if "{" in str(value) or "\n" in str(value) else value
        raise PalisadeError(
            "file.unreadable", f"{name}: there is no file {shown}", f"Give the path of {wanted}."
        )
    return absolute(value)


def authority(value: object) -> Path | None:
    """Returns the file of the argument `ca`."""
    return None if value is None else existing_file("ca", value, "a PEM file with certificates")


def http_address(value: object, example: str) -> str:
    """Returns the address of a server."""
    with suppress(ValueError):
        parts = urlsplit(str(value))
        if parts.path.rstrip("/").endswith("/v1"):
            raise PalisadeError("usage", f"url={value!r} ends in /v1", "Leave that out.")
        if parts.scheme in ("http", "https") and parts.hostname and parts.port != 0:
            return str(value).rstrip("/")
    hint = f"Give it with its scheme, such as {example}."
    raise PalisadeError("usage", f"url={value!r} is not an address", hint)
