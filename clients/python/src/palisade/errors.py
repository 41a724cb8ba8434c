"""Errors, with a stable `code`, a detail and a hint at what to do next."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from palisade.amount import Amount
    from palisade.job_proof import JobProof
    from palisade.jobs import Result
    from palisade.proof import Failure
    from palisade.protocol.transactions import SignedTransaction

_TEXT_MAX = 2_000
# 502 comes from a proxy whose node is down.
TRY_AGAIN = frozenset({429, 502, 503, 504})


def printable(text: object) -> str:
    """Escapes control characters in text from the network, and limits its length."""
    shown = str(text)[:_TEXT_MAX]
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in shown)


class _NodeHint(str):
    """A node's advice, made printable. It keeps this type when another error takes it over."""

    __slots__ = ()


class PalisadeError(Exception):
    """The base of all errors. `transaction` is `None` if no transaction was sent.

    `code` and `hint` are those of the node's problem document, if a node refused. Errors have no
    cause (`raise ... from None`): a traceback would show its text, which may come from the network.
    """

    is_claim = False
    """Whether it rests on the word of one node, so that another may answer differently."""

    def __init__(self, code: str, detail: object, hint: object = "") -> None:
        self.code, self.detail = code, printable(detail)
        self.hint = hint if isinstance(hint, _NodeHint) else printable(hint)
        super().__init__(self.code, self.detail, self.hint)
        self.request_id: str | None = None
        self.status: int | None = None
        """The HTTP status, if this is a node's answer."""
        self.sent: SignedTransaction | None = None
        """The transaction that was sent. `Client.resend` sends exactly it again."""
        self.is_refusal = False
        """The node says that it did not take the transaction."""
        self.job: str | None = None
        """The id of the job that the transaction asked for."""

    @property
    def transaction(self) -> str | None:
        """The id of the transaction that was sent, and may be in a block."""
        return None if self.sent is None else self.sent.id.hex()

    def __str__(self) -> str:
        lines = [f"{self.detail} ({self.code})", self.hint, self._resume_hint()]
        return "\n".join(line for line in dict.fromkeys(lines) if line)

    def _attach(self, sent: SignedTransaction | None, job: str | None) -> None:
        """Records what was sent. The warning goes into `args` too, which `repr` shows."""
        self.sent, self.job = self.sent or sent, self.job or job
        if self.sent is None:
            return
        warning = self._resume_hint()
        # A node could advise paying again, which is safe only after a recorded refusal.
        if isinstance(self.hint, _NodeHint) and not self.is_refusal:
            self.hint = warning
        self.args = (self.code, self.detail, warning)

    def __reduce__(self) -> tuple[Any, ...]:
        # By default, pickle would call the subclass with `args`, which are those of this class.
        return type(self).__new__, (type(self), *self.args), vars(self)

    def _resume_hint(self) -> str:
        if self.sent is None:
            return ""
        hint = resume_hint(self.sent, self.job)
        if self.is_refusal:
            rest = f"{self.transaction} can come into a block until height {self.sent.valid_until}"
            hint = f"Nothing was paid unless the node's answer is false: transaction {rest}."
        return f"{hint} client.resend(error.sent) sends exactly it again."


class UnavailableError(PalisadeError):
    """The node gave no answer in time, or has no room for the request."""

    last_event_id: str | None = None
    """Where the events that `Client.events` did not get begin: its `after` to resume there."""


class UnprovenError(PalisadeError):
    """The node's answer is malformed or contradicts what the trusted validators have signed."""

    is_claim = True


class ProofError(PalisadeError):
    """A proof file is not proven. `reason` is a stable name, such as `not_in_history`."""

    def __init__(self, failure: Failure, hint: str) -> None:
        super().__init__(f"proof.{failure.verdict}", failure, hint)
        self.reason = failure.code
        self.needed_size = failure.needed_size
        """The size of the checkpoint to ask a trusted source for, if that would decide it."""


class FalseProofError(ProofError):
    """The file contradicts itself, the checkpoint, or what its recipient expects."""


class UndecidedProofError(ProofError):
    """Something is missing, and the message says how to get it. The file may be true or forged."""


class QueueFullError(PalisadeError):
    """The job's queue is full, and the job does not outbid the last one in it."""

    CODE = "job.queue_full"

    def __init__(self, cause: PalisadeError, priority_fee: Amount | None) -> None:
        detail = "the queue is full, so the job was not included"
        if priority_fee is not None:
            detail += f"; a priority fee of {priority_fee} would put it first"
        super().__init__(self.CODE, detail, 'Try again later, or with priority_fee="auto".')
        self.priority_fee = priority_fee
        """The node's suggestion, if it has made one."""
        self.is_refusal = cause.is_refusal
        self._attach(cause.sent, cause.job)


class JobError(PalisadeError):
    """The job ended without a result, as `proof` shows."""

    def __init__(self, proof: JobProof, detail: str, hint: str, cost: Amount, rent: Amount) -> None:
        super().__init__("job.not_paid", detail, hint)
        self.proof = proof
        self.cost = cost
        """What was charged for the job, and for earlier attempts that ran out of fuel."""
        self.rent = rent
        """What the call has paid to register the model."""

    def _resume_hint(self) -> str:
        return f"Job {self.job}, transaction {self.transaction or 'unknown'}."


class MapError(PalisadeError):
    """Some jobs of a `map` gave no result.

    `results` has, in the order of the inputs, each job's `Result` or error, and `None` for an input
    that was never sent.
    """

    def __init__(self, results: Sequence[Result | PalisadeError | None]) -> None:
        errors = [result for result in results if isinstance(result, PalisadeError)]
        self._first = errors[0]
        unsent = sum(result is None for result in results)
        detail = f"{len(errors)} of {len(results)} inputs failed, {unsent} were not sent"
        super().__init__(
            self._first.code, f"{detail}; the first: {self._first.detail}", self._first.hint
        )
        self._attach(self._first.sent, self._first.job)
        self.results = list(results)

    def _resume_hint(self) -> str:
        return self._first._resume_hint()


def resume_hint(sent: SignedTransaction | None, job: str | None) -> str:
    """Describes what may have been paid for, and how to resume it."""
    if sent is None:
        return ""
    identifier = sent.id.hex()
    found = f"Transaction {identifier} may be in a block, or come into one until height"
    ask = f'client.job("{job}").result()' if job else f'client.confirm("{identifier}")'
    return f"{found} {sent.valid_until}. {ask} goes on from here; a new one is paid again."


@contextmanager
def after_sending(sent: SignedTransaction | None, job: str | None) -> Iterator[None]:
    """Adds a transaction that was sent, and the id of its job, to errors raised inside."""
    try:
        yield
    except PalisadeError as error:
        error._attach(sent, job)
        raise
    except KeyboardInterrupt as error:
        # Not a subclass: Python would exit with code 1, and a shell's loop would submit more jobs.
        error.args = (str(error) or resume_hint(sent, job),)
        raise
    except Exception as error:  # noqa: BLE001
        wrapped = PalisadeError("internal", f"{type(error).__name__}: {error}")
        wrapped._attach(sent, job)
        raise wrapped.with_traceback(error.__traceback__) from None


def claim(code: str, detail: str, hint: str) -> PalisadeError:
    """Returns an error that follows from one node's figures, so that the others are asked too."""
    error = PalisadeError(code, detail, hint)
    error.is_claim = True
    return error


def problem(document: Mapping[str, Any], status: int) -> PalisadeError:
    """Converts a node's problem document."""
    kind = UnavailableError if status in TRY_AGAIN else PalisadeError
    detail = f"{document.get('title', status)}: {document.get('detail', '')}"
    hint = _NodeHint(printable(document.get("hint", "")))
    error = kind(printable(document["code"]), detail, hint)
    error.request_id = printable(document.get("request_id", ""))
    error.status, error.is_claim = status, True
    return error
