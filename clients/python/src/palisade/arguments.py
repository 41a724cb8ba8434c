"""Checks of the types of arguments. Which values a chain allows is left to the gateway."""

from __future__ import annotations

import operator
import os
from typing import SupportsIndex

from palisade.errors import PalisadeError

PathLike = str | os.PathLike[str]


def count(name: str, value: SupportsIndex) -> int:
    """Returns a whole number above zero."""
    if not isinstance(value, SupportsIndex) or operator.index(value) < 1:
        raise PalisadeError("usage", f"{name}={value!r} is not a whole number above zero")
    return operator.index(value)


def upal(name: str, value: object) -> int:
    """Returns an amount of money."""
    if not isinstance(value, SupportsIndex) or operator.index(value) < 0:
        hint = f'Give a whole number of upal, or PAL as {name}=Amount.pal("0.5").'
        raise PalisadeError("usage", f"{name}={value!r} is not an amount", hint)
    return int(value)
