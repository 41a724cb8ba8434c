"""Errors, with a stable `code`, a detail and a hint at what to do next."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from palisade.amount import Amount
    from palisade.jobs import Job
    from palisade.results import JobProof, Result

# For these codes, the binary's own hints name options of the command line.
_HINTS = {
    "api.unreachable": "Check that the node runs, and its address. A retry does not pay again.",
    "job.price_limit": 'Nothing was sent. Raise max_price, as in "0.5 PAL"; an int counts upal.',
    "model.price_too_high": 'Allow it with client.push(model, max_price="99 PAL"), or your amount.',
    "config.invalid": "Check that file. chain= takes the network's genesis.toml.",
    "key.unknown": 'Give wallet=FILE, or the name of a key, such as a testnet\'s "client-1".',
    "records.retention": 'Nothing was paid. Give the Client a period, such as keep="10y" or '
    'keep="forever", or run `palisade database retention PERIOD` on that database.',
    "key.password": "The password is missing or wrong. Pass it as password=, without a line end.",
}
_SKIP = "Correct them, or pass skip_bad_rows=True to decide the others."
# A traceback with a million lines would block a notebook.
_LISTED_ROWS_MAX = 1_000


def printable(text: object) -> str:
    """Escapes the control characters in text that somebody else has chosen."""
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in str(text))


class PalisadeError(Exception):
    """The base of all errors."""

    def __init__(self, code: str, detail: object, hint: object = "") -> None:
        self.code = printable(code)
        """A stable name, such as `job.price_limit`."""
        self.detail = printable(detail)
        self.hint = printable(_HINTS.get(code, hint))
        self.job: str | None = None
        """The id of the job, if one is known to have been signed. It may be paid for."""
        super().__init__(self.code, self.detail)

    def __str__(self) -> str:
        return f"{self.detail} ({self.code})\n{self.hint}".rstrip()

    def __reduce__(self) -> tuple[Any, ...]:
        # By default, pickle would call the subclass with `args`, which are those of this class.
        return type(self).__new__, (type(self), *self.args), vars(self)


class UnavailableError(PalisadeError):
    """The call's `timeout` has passed, or the gateway or the nodes cannot serve it now."""


class UnprovenError(PalisadeError):
    """The nodes' answers do not follow from what the trusted validators have signed."""


class QueueFullError(PalisadeError):
    """The network's queue is full, and the job does not outbid the last one in it."""


class RetentionError(PalisadeError):
    """Nobody has said how long the database keeps records, so the job was not sent."""


class JobError(PalisadeError):
    """The response is an error (`request.failed`), or the job has none at all (`job.failed`)."""

    proof: JobProof
    cost: Amount
    """What was charged for the job, and for earlier attempts that ran out of fuel."""
    model_fee: Amount
    """What the call has paid to push the model."""
    model_deposit: Amount
    """What it has locked for the model."""


class BadRowError(PalisadeError):
    """One of the inputs of a `map` does not fit the model, so it was not sent."""

    def __init__(
        self, position: int, label: object, reference: str | None, cause: str, hint: str
    ) -> None:
        name = f"inputs[{position}]"
        if label is not None and not (isinstance(label, int) and label == position):
            name += f", index {label!r:.80}"
        if reference is not None:
            name += f", case {reference!r:.80}"
        super().__init__("input.refused", f"{name}: {cause}", hint)
        self.position = position
        """It counts from 0, through all chunks."""
        self.label = label
        """The row's label in the index of pandas, or `None`."""
        self.reference = reference


class BadRowsError(PalisadeError):
    """Inputs of a `map` do not fit the model. The message has a line for each."""

    def __init__(self, rows: Sequence[BadRowError]) -> None:
        hints = [*dict.fromkeys(row.hint for row in rows if row.hint), _SKIP]
        super().__init__("input.refused", rows[0].detail, " ".join(hints))
        self.rows = list(rows)
        """The error of each bad row, in order."""

    def __str__(self) -> str:
        lines = [f"  {row.detail}" for row in self.rows[:_LISTED_ROWS_MAX]]
        if more := len(self.rows) - len(lines):
            lines.append(f"  and {more:,} more, which error.rows has")
        counted = "1 input is" if len(self.rows) == 1 else f"{len(self.rows):,} inputs are"
        return "\n".join([f"{counted} refused ({self.code}):", *lines, self.hint])


class MapError(PalisadeError):
    """Some inputs of a `map` have no result. The code is that of the first failure."""

    def __init__(
        self, cause: PalisadeError, results: Sequence[Result | Job | PalisadeError | None]
    ) -> None:
        hint = "See error.results. Repeating the call runs only the jobs that gave no Result."
        is_refused = cause.code == "invalid_value"
        super().__init__(cause.code, cause.detail, cause.hint if is_refused else hint)
        self.job = cause.job
        self.results = list(results)
        """For each input its `Result`, its error, its running `Job`, or `None` if not sent.

        After `imap`, it has only the inputs that were read and not yet handed out.
        """


class PalisadeWarning(UserWarning):
    """A proof has a warning, or a `map` has skipped rows."""


class ProofError(PalisadeError):
    """A proof file is not proven."""

    reason: str
    """A stable name, such as `not_in_history`."""
    needed_size: int | None
    """The size of the checkpoint to ask a trusted source for, if that would decide it."""


class FalseProofError(ProofError):
    """The file contradicts itself, the checkpoint, or what its recipient expects."""


class UndecidedProofError(ProofError):
    """Something is missing, and the message says how to get it. The file may be true or forged."""
