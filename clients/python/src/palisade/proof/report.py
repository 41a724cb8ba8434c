"""`Report`: the verdict on a proof, in the form that all verifiers give."""

from __future__ import annotations

import math
from dataclasses import dataclass, fields, is_dataclass
from typing import Any

from palisade.proof.caveats import WARNINGS, Caveat
from palisade.proof.content import Proven
from palisade.proof.display import describe
from palisade.proof.failure import Failure, Verdict
from palisade.proof.pieces import Piece


@dataclass(frozen=True, repr=False)
class Report:
    """The verdict on a proof. It is true only if proven, and `str(report)` is safe to print."""

    result: Proven | Failure

    @property
    def proven(self) -> Proven | None:
        """What the proof shows. Only a proven report says anything about the job."""
        return self.result if isinstance(self.result, Proven) else None

    @property
    def failure(self) -> Failure | None:
        return self.result if isinstance(self.result, Failure) else None

    @property
    def verdict(self) -> Verdict:
        return self.failure.verdict if self.failure else "proven"

    @property
    def headline(self) -> str:
        """The verdict and its warnings. No word of it comes from the file."""
        if self.proven:
            return _headline(self.proven)
        return f"{self.verdict.capitalize()}: {self.failure}."

    def to_json(self) -> dict[str, Any]:
        """Returns the report's members as `palisade verify --output json` prints them."""
        return {
            "verdict": self.verdict,
            "headline": self.headline,
            "reason": self.failure and self.failure.code,
            "needed_size": self.failure and _json(self.failure.needed_size),
            **(_json(self.proven) or {}),
        }

    def __bool__(self) -> bool:
        return self.proven is not None

    def __str__(self) -> str:
        return "\n".join([self.headline, *(describe(self.proven) if self.proven else ())])

    def __repr__(self) -> str:
        return f"<Report {self.headline}>"


def _headline(proven: Proven) -> str:
    caveats = proven.caveats
    place = " on a local test chain" if proven.chain.local else ""
    model = "the expected model" if proven.model.confirmed else "an unconfirmed model"
    if proven.outputs and proven.inputs:
        event = "gave this answer to this input"
    elif proven.outputs:
        event = "gave this answer. The input is withheld, so the answer may have been forced"
    elif Caveat.OUTPUT_WITHHELD in caveats:
        event = "gave an answer that is not disclosed"
    else:
        event = "gave no answer in this job"
    counts = vars(proven.overridden) if proven.overridden else {}
    warnings = (WARNINGS[caveat].format(**counts) for caveat in caveats if caveat in WARNINGS)
    return " ".join([f"Proven{place}: {model} {event}.", *warnings])


def _json(value: object) -> Any:
    match value:
        case Piece(kind, text):
            return {kind: text}
        case Caveat():
            return {"code": value.code, "text": value.value}
        case list():
            return [_json(item) for item in value]
        # Readers that use doubles would change such a number.
        case int() if abs(value) >= 1 << 53:
            return str(value)
        case float() if not math.isfinite(value):
            return "NaN" if math.isnan(value) else str(value)
    if is_dataclass(value):
        return {field.name: _json(getattr(value, field.name)) for field in fields(value)}
    return value
