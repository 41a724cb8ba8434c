"""The three verdicts, and the reasons for which a proof is not proven.

No message quotes the file. A root or an address from it would lead the recipient to the forger's.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Literal

from palisade.protocol.encoding import MalformedError

Verdict = Literal["proven", "false", "undecided"]
Part = Literal["statement", "model", "output", "input", "note", "vocabulary"]

_PARTS = {
    "statement": "record of the job",
    "model": "description of the model",
    "note": "client's note",
}
_ASK = "ask a source you trust, not the sender, for the checkpoint of size {size}"
_GET = "get it from any copy of the history"
_FALSE = {
    "malformed": "the file is not a proof, or it is damaged",
    "altered": "the {part} in the file does not match its hash",
    "not_in_history": (
        "the job is not in the history of your checkpoint, so it is forged or of another chain"
    ),
    "other_job": "the proof is for another job than the one you expect",
    "other_model": "the proof is for another model than the one you expect",
    "other_input": "the proof is for another input than the one you expect",
}
_UNDECIDED = {
    "unknown_version": (
        "the file needs a newer verifier; get one from a source you trust, not from the sender"
    ),
    "no_checkpoint": _ASK,
    "early_checkpoint": f"the file places the job after your checkpoint; {_ASK}",
    "no_path": f"the path from the job to your checkpoint is missing; {_GET}, or {_ASK}",
    "checkpoints_unlinked": f"the path between your checkpoints is missing; {_GET}",
    "checkpoints_conflict": (
        "your checkpoints contradict each other, so one of their sources is wrong"
    ),
    "input_withheld": "the proof does not disclose the input; ask the sender for one that does",
}


@dataclass(frozen=True)
class Failure:
    """Why a proof is false or undecided."""

    code: str
    """The stable name in JSON, such as `not_in_history`."""
    needed_size: int | None = None
    """The size of the checkpoint that would decide the proof without a path."""
    part: Part | None = None
    """The part that is `altered`."""

    @property
    def verdict(self) -> Verdict:
        return "false" if self.code in _FALSE else "undecided"

    def __str__(self) -> str:
        part = self.part and _PARTS.get(self.part, self.part)
        return (_FALSE | _UNDECIDED)[self.code].format(size=self.needed_size, part=part)


class NotProvenError(MalformedError):
    """A file is not a proof that this release can read, or a part is not its job's."""

    def __init__(self, failure: Failure) -> None:
        super().__init__(failure)
        self.failure = failure


def require(matches: object, part: Part) -> None:
    if not matches:
        raise NotProvenError(Failure("altered", part=part))


@contextmanager
def decoding(part: Part) -> Iterator[None]:
    """Reports a malformed part as altered. The cause is dropped, because it may quote the file."""
    try:
        yield
    except MalformedError:
        raise NotProvenError(Failure("altered", part=part)) from None
