"""Chooses the fuel limit of a job whose caller has given none, as the Rust SDK does.

A job occupies validators by its limit, and pays for a part of what it leaves unused. So the limit
follows from the formula in the model's card, or else from the proven fuel of earlier jobs. Without
any, it is the largest of a short job. This package has no engine, so it makes no trial run.
"""

from __future__ import annotations

import math
import threading
from dataclasses import dataclass

from palisade.proof.model import Card
from palisade.protocol.prices import FUEL_STEP, round_down, round_up, short_fuel_max

Shapes = tuple[tuple[int, ...], ...]
"""The shape of each input of a job."""

_SHAPES_MAX = 1_024


@dataclass(frozen=True)
class Bounds:
    """The largest fuel limit of a short job, and that of any job."""

    short: int
    most: int

    @classmethod
    def of(cls, params: dict[str, int], input_bytes: int) -> Bounds:
        short = short_fuel_max(params, input_bytes) or params["short_work_max"]
        most = round_down(params["job_fuel_max"], FUEL_STEP)
        return cls(min(round_up(short, FUEL_STEP), most), most)

    def with_margin(self, fuel: int) -> int:
        """Adds a quarter, but not so much that the margin alone makes the job a long one."""
        limit = round_up(max(1, fuel + fuel // 4), FUEL_STEP)
        return min(limit, self.short if fuel <= self.short else self.most)

    def raised(self, exhausted: int) -> int | None:
        """Returns the limit to try after one that was too low; `None` if there is no higher."""
        return min(max(4 * exhausted, self.short), self.most) if exhausted < self.most else None


@dataclass(frozen=True)
class Estimate:
    """A fuel limit. It is a guess if no earlier job had an input of about this size."""

    limit: int
    is_guess: bool


def card_limit(card: Card | None, shapes: Shapes) -> int | None:
    """Evaluates the formula of a card; `None` if there is none, or it does not fit these inputs."""
    terms = card.fuel if card else ()
    try:
        fuel = sum(each * math.prod(shapes[at][axis] for at, axis in axes) for each, axes in terms)
    except IndexError:
        return None
    limit = round_up(fuel, FUEL_STEP)
    return limit if 0 < limit < 1 << 64 else None


class FuelHistory:
    """The fuel of earlier jobs with one model and one choice of outputs."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._used: dict[Shapes, int] = {}
        self._exhausted: dict[Shapes, int] = {}

    def record(self, shapes: Shapes, outcome: str, fuel: int) -> None:
        """Notes the fuel that a job has used, or the limit that it has exhausted."""
        known = {"ok": self._used, "fuel_exhausted": self._exhausted}.get(outcome)
        if known is None:
            return
        with self._lock:
            known[shapes] = max(fuel, known.pop(shapes, 0))
            if len(known) > _SHAPES_MAX:
                del known[next(iter(known))]

    def exhausted(self, shapes: Shapes) -> int:
        """Returns the highest limit that was too low for these shapes, or 0."""
        return self._exhausted.get(shapes, 0)

    def estimate(self, shapes: Shapes, bounds: Bounds) -> Estimate:
        with self._lock:
            if shapes in self._used:
                return Estimate(bounds.with_margin(self._used[shapes]), is_guess=False)
            if shapes in self._exhausted:
                limit = bounds.raised(self._exhausted[shapes]) or bounds.most
                return Estimate(limit, is_guess=True)
            # After sorting, the highest fuel of each size comes last, and stays.
            by_size = dict(sorted((_size(each), fuel) for each, fuel in self._used.items()))
        return _from_nearest(by_size, _size(shapes), bounds)


def _size(shapes: Shapes) -> int:
    return max(1, sum(map(math.prod, shapes)))


def _from_nearest(used: dict[int, int], size: int, bounds: Bounds) -> Estimate:
    """Estimates from the fuel of the next smaller and the next larger input."""
    below = max((each for each in used if each <= size), default=None)
    above = min((each for each in used if each >= size), default=None)
    if below and above and below < above:
        weighted = used[below] * (above - size) + used[above] * (size - below)
        fuel, is_guess = weighted // (above - below), False
    elif above:
        fuel, is_guess = used[above], 4 * above > 5 * size
    elif below:
        # Attention grows with the square of the length, so more than the proportion is reserved.
        fuel = used[below] * size // below * min(size, 2 * below) // below
        is_guess = 4 * size > 5 * below
    else:
        return Estimate(bounds.short, is_guess=True)
    return Estimate(bounds.with_margin(fuel), is_guess)
