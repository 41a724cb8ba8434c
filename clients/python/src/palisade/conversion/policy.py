"""The policy and the baseline of a card."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from numbers import Real
from typing import Any, NamedTuple

import numpy as np

from palisade.conversion.columns import Column, Table
from palisade.errors import PalisadeError
from palisade.rows import row_of
from palisade.tensors import Array

_BANDS_MAX = 8
_NAME_BYTES_MAX = 64
# The baseline is public, so it must not be the data of a few people.
_FAVOURABLE_ROWS_MIN = 20
_MEDIAN_DIGITS = 3
_FORM = (
    "Name the score, and then each band with its lower limit, the most favourable first: "
    '{"score": "bad", "approved": 0, "referred": 0.15, "declined": 0.3}.'
)
BASELINE_HINT = "Give a favourable row as baseline=, or baseline=None for a model without reasons."


class CutOff(NamedTuple):
    """The original predicts the class with the index `label` from a probability of `threshold`."""

    label: int
    threshold: float
    limit: np.float32
    """The lowest score of the export that stands for this class."""

    @property
    def below(self) -> np.float32:
        return np.float32(np.nextafter(self.limit, np.float32(-np.inf)))


@dataclass(frozen=True)
class Policy:
    label: str | None
    """`None` for the value of a regressor."""
    position: int
    """The place of the score among the model's results."""
    bands: dict[str, np.float32]
    """From the most favourable to the least, with their lower limits. The lowest is -inf."""
    cut_off: CutOff | None

    @classmethod
    def parse(
        cls, given: Mapping[str, Any], labels: Sequence[str], cut_off: CutOff | None, results: Array
    ) -> Policy:
        """Reads the argument of `import_model`. It must include the model's own cut-off.

        `results` has the model's probabilities or value for each row of the sample.
        """
        if not isinstance(given, Mapping):
            raise _refused("is not a mapping")
        label = None if given.get("score") is None else str(given["score"])
        if labels and label not in labels:
            raise _refused(f'needs a "score" that is one of the labels {list(labels)}')
        if label is not None and not labels:
            raise _refused('has a "score", but a regressor has only its value')
        limits = {name: limit for name, limit in given.items() if name != "score"}
        if not 2 <= len(limits) <= _BANDS_MAX:
            raise _refused(f"needs 2 to {_BANDS_MAX} bands, and has {len(limits)}")
        for name, limit in limits.items():
            if not isinstance(name, str) or not 1 <= len(name.encode()) <= _NAME_BYTES_MAX:
                raise _refused(f"has a band whose name is not 1 to 64 bytes of text: {name!r}")
            if not isinstance(limit, Real) or isinstance(limit, bool) or np.isnan(float(limit)):
                raise _refused(f'has {limit!r} as the limit of "{name}", which is no number')
        bands = {name: np.float32(limit) for name, limit in limits.items()}
        position = labels.index(label) if label is not None else 0
        if cut_off:
            own = [
                it for it in bands if bands[it] in (cut_off.limit, np.float32(cut_off.threshold))
            ]
            if position != cut_off.label or not own or bands[own[0]] == min(bands.values()):
                detail = "the policy lacks the model's own cut-off"
                hint = (
                    f'Give it "score": "{labels[cut_off.label]}" and a band from '
                    f"{cut_off.threshold!r}, or import the estimator without its cut-off."
                )
                raise PalisadeError("input.refused", detail, hint)
            bands[own[0]] = cut_off.limit
        steps = np.diff(list(bands.values()))
        if not ((steps > 0).all() or (steps < 0).all()):
            raise _refused("has limits that neither rise nor fall from band to band")
        lowest = min(bands, key=lambda name: float(bands[name]))
        for name, limit in bands.items():
            if name != lowest and not (0 < limit <= 1 if labels else np.isfinite(limit)):
                allowed = "a probability above 0" if labels else "finite"
                raise _refused(f'has {limit} as the limit of "{name}", which is not {allowed}')
        scores = results[:, position].astype(np.float32)
        # The card leaves the lowest band open, so a limit that scores fall below would be ignored.
        # It is the mark of a policy that is written with upper limits. Zero stands for no limit.
        floor = bands[lowest]
        is_undercut = floor > 0 if labels else (scores < floor).any()
        if is_undercut and floor != 0:
            detail = f'the policy has no band for scores below {floor!s}, where "{lowest}" starts'
            start = "0" if labels else "-math.inf"
            hint = f"Give each band its lower limit, not its upper one, and the lowest {start}."
            raise PalisadeError("input.refused", detail, hint)
        highest = max(bands, key=lambda name: float(bands[name]))
        is_own = cut_off is not None and bands[highest] == cut_off.limit
        if labels and bands[highest] == 1 and not is_own and not (scores == 1).any():
            raise _refused(f'starts "{highest}" at a probability of 1, which no row reaches')
        return cls(label, position, bands | {lowest: np.float32(-np.inf)}, cut_off)

    @classmethod
    def of_cut_off(cls, cut_off: CutOff, labels: Sequence[str], scores: Array) -> Policy:
        """The bands are the two classes. `scores` has the probabilities of the sample.

        Nothing in the model says which class is favourable. It is taken to be the more probable
        one, because defaults and frauds are the exception.
        """
        if not 0 < cut_off.limit <= 1:
            detail = f"with a cut-off of {cut_off.threshold}, the model always gives one class"
            hint = "Choose a cut-off above 0 and at most 1."
            raise PalisadeError("model.refused", detail, hint)
        order = np.argsort(-scores.mean(axis=0), kind="stable").tolist()
        bands = {labels[at]: np.float32(-np.inf) for at in order}
        bands[labels[cut_off.label]] = cut_off.limit
        return cls(labels[cut_off.label], cut_off.label, bands, cut_off)

    def card(self) -> dict[str, Any]:
        bands = [
            {"name": name, "from": float(str(limit)) if np.isfinite(limit) else None}
            for name, limit in self.bands.items()
        ]
        return {"bands": bands} if self.label is None else {"label": self.label, "bands": bands}

    def shares(self, choices: Array) -> str:
        """Says how many of these decisions each band has, the most favourable first."""
        counts = np.bincount(choices, minlength=len(self.bands)).tolist()
        return ", ".join(
            f'"{name}" {100 * count / len(choices):.1f} % ({count})'
            for name, count in zip(self.bands, counts, strict=True)
        )

    def decide(self, results: Array, classes: Array) -> Array:
        """Returns the index of each row's band, from what the original has predicted."""
        scores = results[:, self.position].astype(np.float32)
        if cut_off := self.cut_off:
            reached = np.maximum(scores, cut_off.limit)
            scores = np.where(classes == cut_off.label, reached, np.minimum(scores, cut_off.below))
        limits = np.array(list(self.bands.values()))
        order = np.argsort(limits)
        return np.asarray(order[np.searchsorted(limits[order], scores, side="right") - 1])


def _refused(reason: str) -> PalisadeError:
    return PalisadeError("input.refused", f"the policy {reason}", _FORM)


def median_baseline(table: Table, favourable: Array) -> Array:
    """Returns the medians and commonest categories of some rows, as a row of the graph's input."""
    if len(favourable) < _FAVOURABLE_ROWS_MIN:
        detail = (
            f"a baseline needs {_FAVOURABLE_ROWS_MIN} rows with the most favourable decision, "
            f"and the sample has {len(favourable)}"
        )
        raise PalisadeError("input.refused", detail, f"Pass a larger sample. Or: {BASELINE_HINT}")
    return np.array(list(map(_middle, table.columns, favourable.T)), float)


def _middle(column: Column, values: Array) -> float:
    present = np.sort(values[~np.isnan(values)])
    if 2 * len(present) < len(values):
        return np.nan
    if column.categories:
        return float(Counter(present.tolist()).most_common(1)[0][0])
    # The mean of the two middle values could be 2.5 children.
    median = float(present[(len(present) - 1) // 2])
    is_large = abs(median) >= 10 ** (_MEDIAN_DIGITS - 1)
    return float(round(median)) if is_large else float(f"{median:.{_MEDIAN_DIGITS}g}")


def given_baseline(table: Table, baseline: Any) -> Array:
    """Returns the user's row as a row of the graph's input. It may have further columns."""
    names = [column.name for column in table.columns]
    unread = [str(name) for name in getattr(baseline, "keys", list)() if str(name) not in names]
    row = row_of(baseline, names, unread)
    return np.array([_encode(column, row) for column in table.columns], float)


def _encode(column: Column, row: Mapping[str, Any]) -> float:
    if column.name not in row:
        detail = f'the baseline lacks the column "{column.name}"'
        raise PalisadeError("input.refused", detail, "Give it a value for each column.")
    value = row[column.name]
    if value is None:
        return np.nan
    if value in column.categories:
        return column.categories.index(value)
    if not column.categories and isinstance(value, int | float):
        return value
    allowed = f"one of {column.categories!r:.200}" if column.categories else "a number"
    detail = f'the baseline has {value!r} in the column "{column.name}"'
    raise PalisadeError("input.refused", detail, f"Give it {allowed}.")
