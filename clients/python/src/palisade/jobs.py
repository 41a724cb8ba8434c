"""Submitted jobs and their results."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from html import escape
from typing import TYPE_CHECKING

from palisade.amount import Amount
from palisade.arguments import seconds
from palisade.confirmation import (
    Confirmation,
    ExpiredError,
    ReplacedError,
    forget_rivals,
    wait_until,
)
from palisade.errors import (
    JobError,
    PalisadeError,
    QueueFullError,
    UnavailableError,
    UnprovenError,
    after_sending,
    printable,
)
from palisade.imports import manifest_at
from palisade.job_proof import JobProof
from palisade.models import summary_of
from palisade.node import JobTransaction, Node
from palisade.notices import Notices
from palisade.payments import send_next
from palisade.progress import Progress
from palisade.proof import Proof, Statement, StatementPath
from palisade.protocol.digests import tagged
from palisade.protocol.documents import decode_member, hex_member
from palisade.protocol.encoding import MalformedError, u8, u32
from palisade.protocol.light_client import LightBlock
from palisade.protocol.tensors import RESULT_BYTES_MAX, Array
from palisade.protocol.transactions import cancel_job, output_grant
from palisade.retry import OUTAGE_SECONDS
from palisade.transport import Transport
from palisade.trust import proving

if TYPE_CHECKING:
    from palisade.submission import Submission

TIMEOUT_SECONDS = 600
# A job may wait half an hour for its start.
_RESULT_SECONDS = 2_400
# A slow validator takes 5 ns for a unit of fuel, and others may have to repeat its run.
_SECONDS_PER_FUEL = 15e-9
# How often a job is asked about while the event stream is silent about it.
_CHECK_SECONDS = 5
# The longest wait for the stream, so that progress is shown.
_PAUSE_SECONDS = 0.5
# How often another node is asked about a job that this one says is not decided.
_DOUBT_SECONDS = 10
_DECIDED = ("final", "settled", "failed", "ambiguous", "cancelled", "expired", "displaced")
_ENGINE_REFUSED = 4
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
    "fuel_exhausted": "Submit it with a larger fuel_limit, or without one.",
    "output_too_large": "Choose some with outputs=[NAME, ...]; palisade model run lists the sizes.",
    "expired": "Too few validators took it: palisade chain validators lists them.",
    "not_attested": "Too few validators ran it; palisade job explain JOB says why.",
    "upgrade": "It still ran when the chain was upgraded. Submit it again.",
    "displaced": 'Other jobs outbid it in a full queue. Submit it with priority_fee="auto".',
    "run_aborted": "It hit a sandbox limit or crashed: palisade job explain JOB says which.",
    "input_missing": "The validators could not fetch the input. Submit it through another node.",
    "ambiguous": "The validators disagree: palisade job explain JOB lists their answers.",
}
_CHARGES = {
    "displaced": "the transaction; its price and its priority fee were refunded",
    "run_aborted": "the whole fuel limit and the loading of the model",
    "input_missing": "the base price, the input and a tenth of the fuel limit",
}
_RESUBMITTED = "A program that waited for it may have sent it again with more: palisade job list."


@dataclass(frozen=True)
class Result:
    """The verified result of a job."""

    outputs: dict[str, Array]
    """Arrays by the names of the model's outputs."""
    proof: JobProof
    cost: Amount
    """What the job cost, with attempts that ran out of fuel; of several inputs, a share."""
    rent: Amount
    """What this call has also paid to register the model, by the node's figures. Usually 0."""

    def __repr__(self) -> str:
        shown = ", ".join(f"{name}={_describe(array)}" for name, array in self._rows())
        count = len(self.proof.validators)
        rent = f" and {self.rent} of rent" if self.rent else ""
        return f"Result({shown}; {self.cost}{rent}, attested by {count} validators)"

    def _rows(self) -> list[tuple[str, Array]]:
        return [(printable(name), array) for name, array in self.outputs.items()]

    def _repr_html_(self) -> str:
        rows = "".join(
            f"<tr><th>{escape(name)}</th><td>{escape(_describe(array))}</td></tr>"
            for name, array in self._rows()
        )
        return f"<table>{rows}</table>{self.proof._repr_html_()}"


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
        sent: JobTransaction | None = None,
        submission: Submission | None = None,
        notices: Notices | None = None,
    ) -> None:
        self._node, self._submission, self._notices = node, submission, notices
        self._may_send = submission is not None
        self._lock = threading.RLock()
        """Held while the job is polled, so that two threads cannot both send it again."""
        self._confirmation = None if sent is None else Confirmation(node, sent)
        self._next_doubt, self._doubts = time.monotonic() + _DOUBT_SECONDS, 0
        self._claims: set[Transport] = set()
        """The nodes that have answered with an error, or with something false."""
        self._next_check = time.monotonic() + _CHECK_SECONDS
        self._heights: dict[Transport, int] = {}
        self._last_block = time.monotonic()
        self._until = math.inf
        self._sent_after_failures = node.failures
        self.id = identifier
        """It changes if the job is sent again: with more fuel, or because its nonce was taken."""
        self.is_pilot = False
        """Whether its fuel limit is a guess, so that other jobs wait to learn from it."""
        self.sent = sent
        """The transaction that asked for it, if this process sent it."""
        self.state = "sent"
        """What the node said last. It is not proven."""

    @property
    def transaction(self) -> str | None:
        """The id of that transaction."""
        return None if self.sent is None else self.sent.id.hex()

    def result(self, timeout: float | None = None) -> Result:
        """Waits until the job is decided, and verifies its result. `timeout` is in seconds.

        The default is 40 minutes, and more for a high fuel limit or a large model.

        A job that exhausts a fuel limit which the client has chosen is sent again with more.

        Raises `JobError` if there is no result, `UnprovenError` if the node's answers prove
        nothing, and `UnavailableError` if the time is over, or if for three minutes it is silent
        or the chain makes no block. Then the job goes on, and can be asked for again.
        """
        with after_sending(self.sent, self.id):
            self.within(timeout)
        with Progress() as progress:
            while (result := self.poll() if self.is_due() else None) is None:
                with after_sending(self.sent, self.id):
                    progress.show(f"job {self.id[:12]} {self.state}")
                    pause(self._node, [self])
            return result

    def within(self, timeout: float | None) -> Job:
        """Lets `poll` raise `UnavailableError` from `timeout` seconds on, and returns the job."""
        if timeout is None:
            spec = self.sent.spec if self.sent else None
            fuel = spec.fuel_limit if spec else self._node.params["job_fuel_max"]
            load_seconds = spec.model.file_bytes >> 22 if spec else 0
            timeout = _RESULT_SECONDS + fuel * _SECONDS_PER_FUEL + load_seconds
        self._last_block = time.monotonic()
        self._until = self._last_block + seconds("timeout", timeout)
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
        with self._lock:
            try:
                return self._poll()
            except (JobError, ReplacedError, ExpiredError) as error:
                self._send_again(error)
                return None

    def _send_again(self, cause: PalisadeError) -> None:
        """Replaces a job that is proven to be over, or never to be paid. Else raises the cause."""
        submission, sent, confirmation = self._submission, self.sent, self._confirmation
        if not (self._may_send and submission and sent and confirmation):
            raise cause
        limit: int | None = sent.spec.fuel_limit
        if isinstance(cause, JobError):
            limit = submission.raised_limit(cause.proof.statement)
        elif isinstance(cause, ExpiredError) and not submission.options.waits_for_queue:
            is_full = confirmation.met_full_queue
            raise submission.queue_full(sent.spec, cause) if is_full else cause from None
        if limit is None:
            raise cause
        # After an interrupt it is unknown whether the job was sent, so then this stays off.
        self._may_send = False
        try:
            sent, self._notices = submission.send(limit)
        except PalisadeError as error:
            if isinstance(error.sent, JobTransaction) and not error.is_refusal:
                self._follow(error.sent)
                raise error from None
            self._may_send = True
            waits = submission.options.waits_for_queue and time.monotonic() < self._until
            if isinstance(error, QueueFullError) and waits:
                return
            if isinstance(cause, JobError):
                cause.hint = f"It was not sent again with more fuel: {error.detail}."
                raise cause from None
            raise error from None
        self._follow(sent)

    def _follow(self, sent: JobTransaction) -> None:
        self.sent, self.id, self.state = sent, sent.job, "sent"
        self._confirmation, self._may_send = Confirmation(self._node, sent), True

    def _poll(self) -> Result | None:
        with after_sending(self.sent, self.id):
            if result := self._announced():
                return result
            self._next_check = time.monotonic() + _CHECK_SECONDS
            height, cause = (
                0,
                UnavailableError("api.timeout", "the chain has made no block for minutes"),
            )
            asked = self._node.transport
            try:
                height = self._node.height()
                if result := self._found() or self._found_elsewhere():
                    return result
                self._restore_input()
                self._claims.clear()
            except UnavailableError as error:
                self._node.ask_next()
                cause = error
            except PalisadeError as error:
                # It stands once every node has said so, or the others have had their turn.
                is_repeated = asked in self._claims
                self._claims.add(asked)
                is_final = is_repeated or len(self._claims) == len(self._node.transports())
                if is_final or not error.is_claim:
                    self._claims.clear()
                    raise
                self._node.ask_next()
                self._next_check = 0
            now = time.monotonic()
            if height > self._heights.get(asked, 0):
                self._heights[asked], self._last_block = height, now
            if now >= self._until:
                raise UnavailableError("api.timeout", f"job {self.id[:12]} is {self.state}")
            if now > self._last_block + OUTAGE_SECONDS:
                raise cause
            return None

    def cancel(self) -> None:
        """Cancels the job if it has not started. Its `result` raises `JobError` then."""
        with self._lock, after_sending(self.sent, self.id):
            self._may_send = False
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
        """Asks for the result that the stream has announced; without one, the job is polled."""
        if self._notices is None or not self._notices.has(self.id):
            return None
        self._notices = None
        try:
            return self._ended()
        except PalisadeError as error:
            if isinstance(error, UnavailableError) or error.is_claim:
                return None
            raise

    def _found(self) -> Result | None:
        """Returns the result if there is one. The statement of a job outlives its record."""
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

    def _found_elsewhere(self) -> Result | None:
        """Asks another node now and then, because this one could withhold the result."""
        others = self._node.transports()[1:]
        if not others or time.monotonic() < self._next_doubt:
            return None
        other, self._doubts = others[self._doubts % len(others)], self._doubts + 1
        try:
            is_decided = other.get(f"/v1/jobs/{self.id}", _PAUSE_SECONDS).get("state") in _DECIDED
            proof = self._proof(other) if is_decided else None
        except PalisadeError:
            proof = None
        self._next_doubt = time.monotonic() + _DOUBT_SECONDS
        if proof is None:
            return None
        self._node.ask_next()
        return self._result(proof)

    def _is_included(self) -> bool:
        """Returns whether a block has the job."""
        if self.state == "sent" and (self._is_known() if self.sent is None else self._is_sent()):
            self.state = "included"
        return self.state != "sent"

    def _is_sent(self) -> bool:
        """Returns whether a block has the transaction."""
        return self._confirmation is None or self._confirmation.is_included()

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
        return self.state in _DECIDED

    def _ended(self) -> Result | None:
        proof = self._proof(self._node.transport)
        return None if proof is None else self._result(proof)

    def _proof(self, transport: Transport) -> Proof | None:
        """Verifies the job's statement, which a node has from the block after the decision on."""
        try:
            answer = transport.get(f"/v1/jobs/{self.id}/statement")
        except PalisadeError as error:
            if error.code == "job.not_decided":
                return None
            raise
        trust = self._node.trust
        with proving("the job's statement"):
            statement = Statement.decode(hex_member(answer, "statement"))
            if (statement.chain, statement.job.hex()) != (trust.genesis.id, self.id):
                raise MalformedError("it is of another job or chain")
            proof = Proof(statement, StatementPath.decode(hex_member(answer, "path")))
            block = decode_member(answer, "light_block", LightBlock.read)
            if proof.checkpoint != block.header.history:
                raise MalformedError("its path does not lead to its header")
            if not trust.follow(block, transport):
                trust.check_prefix(proof.checkpoint, transport)
        if self._submission is not None:
            self._submission.record(statement)
        return proof

    def _result(self, proof: Proof) -> Result:
        genesis, source = self._node.genesis, self.sent.input if self.sent else None
        if self.sent and self.sent.has_rivals:
            forget_rivals(self._node, self.sent)
        proof = self._with_model(proof)
        own, submission = JobProof(proof, genesis, source), self._submission
        cost = Amount(own.cost + (submission.cost_before(proof.statement.job) if submission else 0))
        rent = submission.rent if submission else Amount(0)
        if proof.statement.output_root() is None:
            error = _failure(own, cost, rent)
            if submission is None and own.outcome == "fuel_exhausted":
                error.hint = _RESUBMITTED
            raise error
        self.state = "final"
        proof = self._with_output(proof)
        own = JobProof(proof, genesis, source)
        return Result({each.name: each.array() for each in proof.outputs or ()}, own, cost, rent)

    def _with_model(self, proof: Proof) -> Proof:
        """Adds the model's name, if this process or the node has its manifest."""
        if self.sent is not None:
            return proof.with_model(self.sent.model.summary)
        with suppress(PalisadeError, MalformedError):
            manifest = manifest_at(self._node.transport, proof.statement.model_root.hex())
            return proof.with_model(summary_of(manifest))
        return proof

    def _with_output(self, proof: Proof) -> Proof:
        """Asks each known node in turn for the output that the statement names."""
        node, expires_ms = self._node, int(time.time() * 1_000) + _GRANT_MS
        grant = output_grant(node.wallet.key, node.genesis.id, proof.statement.job, expires_ms)
        path, headers = f"/v1/jobs/{self.id}/output", {"Palisade-Output-Grant": grant.hex()}
        errors: list[PalisadeError] = []
        for transport in node.transports():
            try:
                blob = transport.exchange("GET", path, extra=headers, limit=RESULT_BYTES_MAX)
                return proof.with_output(blob)
            except MalformedError:
                errors.append(UnprovenError("blob.digest", "the output is not the one agreed on"))
            except PalisadeError as error:
                error.hint = _NO_OUTPUT if error.code == "blob.missing" else error.hint
                errors.append(error)
        # A node that was not available may have it later.
        raise next((error for error in errors if isinstance(error, UnavailableError)), errors[0])

    def __repr__(self) -> str:
        return f"Job({self.id[:12]} {self.state})"


def announced(job: Job) -> Result | None:
    """Returns the result if the event stream has announced it. A failed job is left to `poll`.

    Unlike `Job.poll`, this never changes the node that is asked, so it may run beside a payment.
    """
    with suppress(JobError), after_sending(job.sent, job.id):
        return job._announced()
    return None


def peek(node: Node, identifier: str) -> Statement | None:
    """Returns the verified statement of a job, if the node has one just now."""
    with suppress(PalisadeError):
        if proof := Job(node, identifier)._proof(node.transport):
            return proof.statement
    return None


def pause(node: Node, jobs: Collection[Job]) -> None:
    """Waits until one of these jobs may be due: for the event stream, or else for a block."""
    streams = {job._notices for job in jobs}
    notices = streams.pop() if len(streams) == 1 else None
    if notices is not None and notices.keep_open():
        notices.wait([job.id for job in jobs], _PAUSE_SECONDS)
    else:
        time.sleep(node.poll_seconds)


def _failure(proof: JobProof, cost: Amount, rent: Amount) -> JobError:
    """Explains why a job has no result, and what was charged."""
    cause, run = proof.outcome, proof.statement.run
    # The root of a failed run is the hash of its code. There are few codes, so they are tried.
    for code, why in _REFUSALS.items():
        if run and run.result_root == tagged("outcome", u8(_ENGINE_REFUSED), u32(code)):
            cause = f"{cause}, {why}"
    detail = f"the job ended without a result: {cause}; {proof.cost} paid"
    if proof.outcome in _CHARGES:
        detail += f", for {_CHARGES[proof.outcome]}"
    if cost > proof.cost:
        detail += f"; {Amount(cost - proof.cost)} for attempts with less fuel"
    if rent:
        detail += f"; {rent} of rent"
    return JobError(proof, detail, _HINTS.get(proof.outcome, ""), cost, rent)
