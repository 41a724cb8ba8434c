"""Submitted jobs and their results."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from html import escape

from palisade.amount import Amount
from palisade.errors import (
    JobError,
    PalisadeError,
    UnavailableError,
    UnprovenError,
    after_sending,
    printable,
)
from palisade.node import JobTransaction, Node
from palisade.notices import Notices
from palisade.payments import ReplacedError, is_included, send_next, wait_until
from palisade.progress import Progress
from palisade.protocol.known_set import KnownSet
from palisade.protocol.manifests import SECRET_BYTES
from palisade.protocol.receipt import RECEIPT_BYTES_MAX
from palisade.protocol.state import DECIDED
from palisade.protocol.tensors import RESULT_BYTES_MAX, Array
from palisade.protocol.transactions import cancel_job, output_grant
from palisade.receipts import Receipt
from palisade.retry import OUTAGE_SECONDS

TIMEOUT_SECONDS = 600
# How often a job is asked about while the event stream is silent about it.
_CHECK_SECONDS = 5
# The longest wait for the stream, so that progress is shown.
_PAUSE_SECONDS = 0.5
_GRANT_MS = 300_000
_ESTIMATE = "palisade job estimate --model FILE --input FILE.npy says why, for nothing. Of several"
_WHY = f"{_ESTIMATE} inputs, each needs its name: --input NAME=FILE.npy."
_REFUSALS = {
    1: "the file is damaged",
    2: "it uses an operator that the engine lacks",
    3: "it uses an element type that the engine lacks",
    4: "the inputs do not fit",
    5: "it has too many nodes or axes",
}
_FORGOTTEN = "Nodes forget a job when they delete its blocks."
_NO_OUTPUT = "Validators keep an output for a day by default. The job is paid: keep its outputs."
_HINTS = {
    "engine_refused": _WHY,
    "model_trap": _WHY,
    "fuel_exhausted": "Submit it with a larger fuel_limit.",
    "output_too_large": "Choose some with outputs=[NAME, ...]; palisade model run lists the sizes.",
    "expired": "Too few validators took it: palisade chain validators lists them.",
    "not_attested": "Too few validators ran it; palisade job explain JOB says why.",
    "upgrade": "It still ran when the chain was upgraded. Submit it again.",
    "time_exceeded": "The run was too slow for its fuel: palisade job explain JOB lists the seats.",
    "file_missing": "The validators could not fetch model or input in time. Submit it again.",
    "ambiguous": "The validators disagree: palisade job explain JOB lists their answers.",
}


@dataclass(frozen=True)
class Result:
    """The verified result of a job."""

    outputs: dict[str, Array]
    """Arrays by the names of the model's outputs."""
    receipt: Receipt
    cost: Amount
    """What the job cost; of a job with several inputs, the share of this one."""

    def __repr__(self) -> str:
        shown = ", ".join(f"{name}={_describe(array)}" for name, array in self._rows())
        count = len(self.receipt.validators)
        return f"Result({shown}; {self.cost}, attested by {count} validators)"

    def _rows(self) -> list[tuple[str, Array]]:
        return [(printable(name), array) for name, array in self.outputs.items()]

    def _repr_html_(self) -> str:
        rows = "".join(
            f"<tr><th>{escape(name)}</th><td>{escape(_describe(array))}</td></tr>"
            for name, array in self._rows()
        )
        return f"<table>{rows}</table>{self.receipt._repr_html_()}"


def _describe(array: Array) -> str:
    """Formats a short array as its elements, a long one as type and shape."""
    if array.size <= 8:
        return printable(array.tolist())
    return f"{array.dtype}{list(array.shape)}"


class Job:
    """A submitted job. It runs to its end even if nobody waits for it."""

    def __init__(
        self,
        node: Node,
        identifier: str,
        known: Sequence[KnownSet],
        sent: JobTransaction | None = None,
        send: Callable[[], JobTransaction] | None = None,
        notices: Notices | None = None,
    ) -> None:
        self._node, self._send, self._notices = node, send, notices
        self._known = known
        self._next_check = time.monotonic() + _CHECK_SECONDS
        self._height, self._last_block = 0, time.monotonic()
        self._until = math.inf
        self._sent_after_failures = node.failures
        self.id = identifier
        """Another one if another host has used the nonce of the wallet meanwhile."""
        self.sent = sent
        """The transaction that asked for it, if this process sent it."""
        self.state = "sent"
        """What the node said last. Only a receipt proves it."""

    @property
    def transaction(self) -> str | None:
        """The id of that transaction."""
        return None if self.sent is None else self.sent.id.hex()

    def result(self, timeout: float = TIMEOUT_SECONDS) -> Result:
        """Waits until the job is decided, and verifies its receipt. `timeout` is in seconds.

        Raises `JobError` if there is no result, `UnprovenError` if the node's answers prove
        nothing, and `UnavailableError` if the time is over, or if for three minutes it is silent
        or the chain makes no block. Then the job goes on, and can be asked for again.
        """
        with Progress() as progress, after_sending(self.sent, self.id):
            self.within(timeout)
            while (result := self.poll() if self.is_due() else None) is None:
                progress.show(f"job {self.id[:12]} {self.state}")
                pause(self._node, [self])
            return result

    def within(self, timeout: float) -> Job:
        """Lets `poll` raise `UnavailableError` from `timeout` seconds on, and returns the job."""
        self._last_block = time.monotonic()
        self._until = self._last_block + timeout
        return self

    def is_due(self) -> bool:
        """Returns whether `poll` may find something new, as far as the event stream tells."""
        if self._notices is None or self._notices.has(self.id):
            return True
        return not self._notices.keep_open() or time.monotonic() >= min(
            self._next_check, self._until
        )

    def poll(self) -> Result | None:
        """Returns the result, or `None` if the job is not decided. Raises what `result` raises."""
        with after_sending(self.sent, self.id):
            if result := self._announced():
                return result
            self._next_check = time.monotonic() + _CHECK_SECONDS
            height, cause = (
                0,
                UnavailableError("api.timeout", "the chain has made no block for minutes"),
            )
            try:
                height = self._node.height()
                if result := self._found():
                    return result
                self._restore_input()
            except UnavailableError as error:
                self._node.ask_next()
                cause = error
            now = time.monotonic()
            if height > self._height:
                self._height, self._last_block = height, now
            if now >= self._until:
                raise UnavailableError("api.timeout", f"job {self.id[:12]} is {self.state}")
            if now > self._last_block + OUTAGE_SECONDS:
                raise cause
            return None

    def cancel(self) -> None:
        """Cancels the job if it has not started. Its `result` raises `JobError` then."""
        with after_sending(self.sent, self.id):
            wait_until(self._node, self._is_sent)
        send_next(self._node, cancel_job(bytes.fromhex(self.id)))

    def _restore_input(self) -> None:
        """Sends the job again if a node has failed since: it had a small input only in memory."""
        failures = self._node.failures
        if self.sent is not None and failures != self._sent_after_failures:
            with suppress(PalisadeError):
                self._node.post(self.sent)
                self._sent_after_failures = failures

    def _announced(self) -> Result | None:
        """Asks for the receipt that the stream has announced; without one, the job is polled."""
        if self._notices is None or not self._notices.has(self.id):
            return None
        self._notices = None
        try:
            return self._ended()
        except PalisadeError as error:
            if isinstance(error, UnavailableError) or error.code == "job.unknown":
                return None
            raise

    def _found(self) -> Result | None:
        """Returns the result if there is one. The receipt of a job outlives its record."""
        try:
            if not (self._is_included() and self._has_ended()):
                return None
        except PalisadeError as error:
            if error.code != "job.unknown":
                raise
        try:
            return self._ended()
        except PalisadeError as error:
            if error.code == "job.unknown":
                error.hint = _FORGOTTEN
            raise

    def _is_included(self) -> bool:
        """Returns whether a block has the job."""
        if self.state == "sent" and (self._is_known() if self.sent is None else self._is_sent()):
            self.state = "included"
        return self.state != "sent"

    def _is_sent(self) -> bool:
        """Returns whether a block has the transaction, which may have to be signed anew."""
        try:
            return self.sent is None or is_included(self._node, self.sent)
        except ReplacedError:
            if self._send is None:
                raise
            self.sent = self._send()
            self.id = self.sent.job
            return False

    def _is_known(self) -> bool:
        """Returns whether the node knows the job; raises if it is not among what waits either."""
        # Asked for first: what has stopped to wait by then is in a block by the next question.
        has_waiting = self._node.has_waiting()
        try:
            self._node.look_up(f"/v1/jobs/{self.id}")
        except PalisadeError as error:
            if error.code != "job.unknown" or not has_waiting:
                raise
            return False
        return True

    def _has_ended(self) -> bool:
        self.state = printable(self._node.look_up(f"/v1/jobs/{self.id}").get("state"))
        return self.state in DECIDED

    def _ended(self) -> Result | None:
        """Verifies the receipt, which exists from the block after the decision on."""
        path = f"/v1/jobs/{self.id}/receipt"
        try:
            data = self._node.transport.exchange("GET", path, limit=RECEIPT_BYTES_MAX)
        except PalisadeError as error:
            if error.code == "receipt.not_ended":
                return None
            raise
        receipt = Receipt(data, self._node.trust, None, self._node.transport, self._known)
        if receipt.job != self.id:
            raise UnprovenError("receipt.false", "the node sent a receipt of another job")
        if receipt.outcome != "ok":
            raise _failure(receipt)
        self.state = receipt.state
        if self.sent is not None:
            receipt.secret = self.sent.input.data[:SECRET_BYTES]
        return Result(self._outputs(receipt), receipt, receipt.cost)

    def _outputs(self, receipt: Receipt) -> dict[str, Array]:
        """Asks each known node in turn for the output that the receipt proves."""
        node, expires_ms = self._node, int(time.time() * 1_000) + _GRANT_MS
        grant = output_grant(node.wallet.key, node.genesis.id, receipt.proven.job, expires_ms)
        path, headers = f"/v1/jobs/{self.id}/output", {"Palisade-Output-Grant": grant.hex()}
        errors = []
        for transport in node.transports():
            try:
                blob = transport.exchange("GET", path, extra=headers, limit=RESULT_BYTES_MAX)
                outputs = receipt.read(blob)
            except PalisadeError as error:
                error.hint = _NO_OUTPUT if error.code == "blob.missing" else error.hint
                errors.append(error)
            else:
                receipt.result = blob
                return outputs
        # A node that was not available may have it later.
        raise next((error for error in errors if isinstance(error, UnavailableError)), errors[0])

    def __repr__(self) -> str:
        return f"Job({self.id[:12]} {self.state})"


def announced(job: Job) -> Result | None:
    """Returns the result if the event stream has announced it. Raises what `Job.result` raises.

    Unlike `Job.poll`, this never changes the node that is asked, so it may run beside a payment.
    """
    with after_sending(job.sent, job.id):
        return job._announced()


def pause(node: Node, jobs: Collection[Job]) -> None:
    """Waits until one of these jobs may be due: for the event stream, or else for a block."""
    streams = {job._notices for job in jobs}
    notices = streams.pop() if len(streams) == 1 else None
    if notices is not None and notices.keep_open():
        notices.wait([job.id for job in jobs], _PAUSE_SECONDS)
    else:
        time.sleep(node.poll_seconds)


def _failure(receipt: Receipt) -> JobError:
    """Explains why a job has no result, from its receipt."""
    cause = receipt.outcome or receipt.proven.record.failure or receipt.state
    answer = receipt.proven.record.answer
    why = (
        _REFUSALS.get(answer.failure_code() or 0) if answer and cause == "engine_refused" else None
    )
    detail = (
        f"the job ended without a result: {cause}{f', {why}' if why else ''}; {receipt.cost} paid"
    )
    return JobError(receipt, detail, _HINTS.get(cause, ""))
