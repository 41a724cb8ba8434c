"""Amounts of money."""

from __future__ import annotations

from contextlib import suppress
from decimal import Decimal
from typing import SupportsIndex

UPAL_PER_PAL = 1_000_000


class Amount(int):
    """An amount in upal, shown in PAL: `Amount(1_500_000)` is 1.5 PAL."""

    def __new__(cls, upal: SupportsIndex) -> Amount:
        # `int` would round 0.5 down to nothing.
        if not isinstance(upal, SupportsIndex):
            raise TypeError(
                f"Amount takes a whole number of upal; for PAL, use Amount.pal({upal!r})"
            )
        return super().__new__(cls, upal)

    @classmethod
    def pal(cls, pal: str | float | Decimal) -> Amount:
        """Converts PAL; raises `ValueError` for a fraction of an upal, or for no number."""
        with suppress(ArithmeticError, ValueError):
            upal = Decimal(str(pal).upper().removesuffix("PAL")) * UPAL_PER_PAL
            if upal == int(upal):
                return cls(int(upal))
        raise ValueError(f"{pal} is no number of PAL with six decimals at most, such as 1.5")

    def __repr__(self) -> str:
        sign = "-" if self < 0 else ""
        (whole, rest) = divmod(abs(self), UPAL_PER_PAL)
        return f"{sign}{whole}.{rest:06}".rstrip("0").rstrip(".") + " PAL"

    __str__ = __repr__
