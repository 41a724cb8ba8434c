"""What a model with a policy decides, and why."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from types import EllipsisType
from typing import Any, Literal

from palisade.errors import printable

Value = str | float | None


@dataclass(frozen=True)
class Policy:
    """How a model turns one score into a decision."""

    label: str | None
    """The label whose probability is the score, or `None` for a regressor's value."""
    bands: dict[str, float | None]
    """Each outcome with its lower limit, which it includes, from the most favourable to the least.
    The band of the lowest scores has `None`."""

    def __str__(self) -> str:
        bands = (name if low is None else f"{name} from {low}" for name, low in self.bands.items())
        return printable(f"{_subject(self.label)}: {', '.join(bands)}")


@dataclass(frozen=True)
class Decision:
    """The outcome that a model's policy gives to a request. It is part of the proof."""

    band: str
    """The outcome, such as `declined`."""
    label: str | None
    """The label whose probability is the score, or `None` for a regressor's value."""
    score: float
    limit: float
    """The limit to the next more favourable band, or the only one of the most favourable band."""
    favourable: Literal["low", "high"]
    """Which scores are favourable."""
    bands: dict[str, float | None]
    """As in `Policy`."""

    def __eq__(self, other: object) -> bool:
        # False would approve everybody, and True would make different decisions equal to one text.
        if isinstance(other, str):
            raise TypeError(f"a Decision is not a string: write decision.band == {other!r}")
        return vars(self) == vars(other) if isinstance(other, Decision) else NotImplemented

    def __str__(self) -> str:
        score = f"{_subject(self.label)} is {self.score}"
        return printable(f"{self.band}: {score}, and the limit is {self.limit}")

    def __repr__(self) -> str:
        return f"Decision({self})"


@dataclass(frozen=True)
class Reason:
    """A column that has moved the score in the unfavourable direction."""

    column: str
    value: Value | EllipsisType
    """The request's value. `None` is a missing value, and `...` means that the proof lacks the
    request."""
    baseline: Value
    """The value in the model's baseline, with which the request was compared."""

    def __str__(self) -> str:
        value = "" if self.value is ... else f": {self.value!r}"
        return printable(f"{self.column}{value}, compared with {self.baseline!r}")

    def __repr__(self) -> str:
        return f"Reason({self})"


def read_policy(policy: Mapping[str, Any]) -> Policy:
    """Converts the JSON of a card's policy, or the same members of a decision."""
    return Policy(policy.get("label"), {band["name"]: band.get("from") for band in policy["bands"]})


def read_decision(decision: Mapping[str, Any]) -> Decision:
    """Converts the JSON of a response's decision."""
    policy = read_policy(decision)
    band = decision["band"]
    favourable = decision["favourable"]
    worse = max(list(policy.bands).index(band), 1)
    # Of two neighbours, the band with the higher scores has the limit between them.
    limit = decision["bands"][worse if favourable == "low" else worse - 1]["from"]
    return Decision(band, policy.label, decision["score"], limit, favourable, policy.bands)


def _subject(label: str | None) -> str:
    return "the value" if label is None else f'the score for "{label}"'
