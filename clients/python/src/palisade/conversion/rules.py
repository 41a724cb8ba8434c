"""What a row may hold: the defaults from the sample, and the user's changes to them."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from numbers import Real
from typing import Any, Literal

import numpy as np

from palisade.conversion.columns import Column, Table
from palisade.conversion.ranges import default_limits, find_codes
from palisade.errors import PalisadeError
from palisade.rows import row_of
from palisade.tensors import Array

_KEYS = ("min", "max", "codes", "missing")
_FORM = (
    "Give a column the rules that should differ from its defaults, and None for no limit: "
    '{"age": {"min": 18, "max": None, "codes": [-999], "missing": True}}.'
)


@dataclass(frozen=True)
class Rule:
    """The values that a column takes. A side without a limit is infinite."""

    missing: bool
    low: float = -math.inf
    high: float = math.inf
    codes: tuple[float, ...] = ()
    """They lie outside the limits."""

    @property
    def edges(self) -> Array:
        """The limits and the codes."""
        return np.array([*filter(math.isfinite, (self.low, self.high, *self.codes))], float)

    def accepts(self, values: Array) -> Array:
        """Picks rows of the sample for the import. Requests are checked by the engine."""
        is_within = (self.low <= values) & (values <= self.high) | np.isin(values, self.codes)
        return np.where(np.isnan(values), self.missing, is_within)

    def range(self) -> dict[str, Any]:
        """The entry in the card's `ranges`, which is empty if the column needs none."""
        limits = {"min": self.low, "max": self.high}
        entry: dict[str, Any] = {key: _json(it) for key, it in limits.items() if math.isfinite(it)}
        return entry | ({"codes": list(map(_json, self.codes))} if self.codes else {})

    def __str__(self) -> str:
        """As the user would write it."""
        return str(self.range() | {"missing": self.missing})


def _json(number: float) -> Any:
    return row_of({"": number}, ())[""]


def choose_rules(
    table: Table,
    given: Any,
    ranges: Literal["sample"] | None,
    model_codes: Collection[tuple[Any, Any]],
) -> list[Rule]:
    """Returns a rule for each column. `given` and `ranges` are the arguments of `import_model`.

    `model_codes` has the values that the model takes as missing, with their places in the sample.
    """
    if not isinstance(given, Mapping | None):
        raise PalisadeError("input.refused", "the rules are not a mapping", _FORM)
    changes = {str(name): change for name, change in (given or {}).items()}
    names = [column.name for column in table.columns]
    if unknown := [name for name in changes if name not in names]:
        detail = f'there is a rule for "{unknown[0]}", but the model reads no such column'
        raise PalisadeError("input.refused", detail, f"Its columns are {', '.join(names):.500}.")
    rules = []
    for position, column, values in zip(
        table.positions, table.columns, table.matrix.T, strict=True
    ):
        known = [code for at, code in model_codes if at == position and isinstance(code, Real)]
        change = changes.get(column.name, {})
        if ranges is None and isinstance(change, Mapping):
            change = {"min": None, "max": None, **change}
        rules.append(_rule(column, values, change, known))
    return rules


def _rule(column: Column, values: Array, change: Any, model_codes: list[Any]) -> Rule:
    if not isinstance(change, Mapping):
        raise _refused(column, f"is {change!r:.80}, and not a mapping")
    if unknown := [key for key in change if key not in _KEYS]:
        raise _refused(column, f"has {unknown[0]!r}, which is none of {', '.join(_KEYS)}")
    missing = change.get("missing", np.isnan(values).any())
    if not isinstance(missing, bool | np.bool_):
        raise _refused(column, f'has {missing!r:.80} as "missing", and not True or False')
    if missing and not column.missing:
        detail = f'the model has no answer for a row without "{column.name}"'
        hint = 'Leave out "missing", or train the model with an imputer for this column.'
        raise PalisadeError("input.refused", detail, hint)
    if column.type != "number":
        if any(change.get(key) is not None for key in ("min", "max", "codes")):
            raise _refused(column, f"has a range, but the column holds a {column.type}")
        return Rule(bool(missing))

    present = values[~np.isnan(values)]
    given_codes = _given_codes(column, change.get("codes"))
    # The sample has the code as it is rounded to the column's type.
    rounded = column.decode(np.array(given_codes, float)).astype(float)
    others = present[~np.isin(present, [*model_codes, *rounded])]
    found_codes = [*present[np.isin(present, model_codes)], *find_codes(others)]
    low, high = default_limits(others[~np.isin(others, found_codes)])
    low = _limit(column, change.get("min", low), -math.inf)
    high = _limit(column, change.get("max", high), math.inf)
    if low > high:
        raise _refused(column, f"has the min {_json(low)}, which is above the max {_json(high)}")
    codes = {*given_codes, *rounded} if "codes" in change else set(found_codes)
    outside = sorted(float(code) for code in codes if not low <= code <= high)
    return Rule(bool(missing), low, high, tuple(outside))


def _given_codes(column: Column, codes: Any) -> list[float]:
    if not isinstance(codes, Collection | None) or isinstance(codes, str | bytes | Mapping):
        raise _refused(column, f'has {codes!r:.80} as "codes", and not a list of numbers')
    return [] if codes is None else [_number(column, code) for code in codes]


def _limit(column: Column, value: Any, open_end: float) -> float:
    is_open = value is None or (isinstance(value, Real) and value == open_end)
    return open_end if is_open else _number(column, value)


def _number(column: Column, value: Any) -> float:
    if isinstance(value, bool) or not isinstance(value, Real) or not math.isfinite(value):
        raise _refused(column, f"has {value!r:.80} in place of a finite number")
    return float(value)


def _refused(column: Column, reason: str) -> PalisadeError:
    return PalisadeError("input.refused", f'the rule for "{column.name}" {reason}', _FORM)
