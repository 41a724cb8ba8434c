"""Jobs. All requests for one job have the same idempotency key, so the gateway pays once."""

from __future__ import annotations

import json
import secrets
import threading
import time
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple
from urllib.parse import urlencode

from palisade import tensors
from palisade.arguments import Money, count, upal
from palisade.columnar import Columns, encode_frame
from palisade.deadline import Deadline, in_background
from palisade.errors import JobError, PalisadeError
from palisade.gateway import Gateway, PrivateGateway, Response
from palisade.models import Inputs, Model, arrays_for
from palisade.notices import Notices
from palisade.requests import encode_json, is_worded, worded_request
from palisade.results import Outcome, Result, as_earlier, read_outcomes

PriorityFee = Money | None
Worded = str | Columns
"""The JSON of a text or a row, or the columns in which a row still is."""
_UNFINISHED_MAX = 1_024
# How long a request is repeated while no node takes connections, as during a restart.
_RECONNECT_SECONDS = 10
_RECONNECT_PAUSE_SECONDS = 0.5
_IN_DOUBT = ("api.timeout", "gateway.unreachable", "job.in_doubt", "tx.in_doubt")


@dataclass(frozen=True, repr=False)
class Order:
    """The request for a job."""

    body: bytes
    prices: Mapping[str, int | str] = field(compare=False)
    """A call that differs from a failed one only in these is still a retry."""
    references: Sequence[str | None] = field(compare=False)
    """That of each request in the body."""
    is_list: bool = False
    again: bool = False
    """Whether cases that have a recorded answer are decided anew."""


class RequestList(NamedTuple):
    """It has no object for each request, which the garbage collector would have to visit."""

    parts: Sequence[tuple[Worded, range]]
    """One request, or `Columns` with the positions of some of their rows."""
    references: Sequence[str | None]


class Terms:
    """What the jobs of one call have in common. `Client.submit` explains the arguments."""

    def __init__(
        self,
        outputs: Sequence[str],
        fuel_limit: int | None,
        max_price: Money | None,
        priority_fee: PriorityFee,
        options: Mapping[str, Any],
        *,
        again: bool,
    ) -> None:
        self._again = again
        if isinstance(outputs, str):
            raise PalisadeError("usage", f"outputs must be a list, such as [{outputs!r}]")
        self._prices: dict[str, int | str] = {}
        if max_price is not None:
            self._prices["max_price"] = upal("max_price", max_price)
        if priority_fee == "auto":
            self._prices["priority_fee"] = "auto"
        elif priority_fee is not None:
            self._prices["priority_fee"] = f"{upal('priority_fee', priority_fee)}upal"
        self.options = {**options, "outputs": list(outputs)} if outputs else {**options}
        self._fields: dict[str, Any] = {}
        if fuel_limit is not None:
            self._fields["fuel_limit"] = count("fuel_limit", fuel_limit)

    def order(self, model: Model, inputs: Inputs, reference: str | None = None) -> Order:
        if is_worded(model, inputs):
            return self.order_of_request(model, self.request(model, inputs, reference), reference)
        encoded = [tensors.encode(*each) for each in arrays_for(model, inputs).items()]
        described = {"task": "tensors", "tensors": [it for it, _ in encoded]}
        order = self.order_of_request(
            model, encode_json({**self._with(reference), **described}), reference
        )
        return replace(order, body=b"".join([order.body, b"\n", *(it for _, it in encoded)]))

    def request(self, model: Model, inputs: Inputs, reference: str | None) -> str:
        """Returns the JSON for a text or a row."""
        return encode_json(worded_request(model, inputs, self._with(reference)))

    def order_of_request(self, model: Model, request: str, reference: str | None) -> Order:
        body = _body(model, self._fields, f'"request":{request}')
        return Order(body, self._prices, [reference], again=self._again)

    def order_of_list(self, model: Model, listed: RequestList, offset: int) -> Order:
        """`offset` is the position of the first request among all inputs."""
        body = self.list_body(model, listed, {**self._fields, "offset": offset})
        return Order(body, self._prices, listed.references, is_list=True, again=self._again)

    def list_body(self, model: Model, listed: RequestList, fields: Mapping[str, Any]) -> bytes:
        """Returns a list as the gateway takes it, to check or to run it."""
        frames = [(each, rows) for each, rows in listed.parts if isinstance(each, Columns)]
        if len(frames) == len(listed.parts) and (
            encoded := encode_frame(frames, listed.references)
        ):
            frame, numbers = encoded
            return b"\n".join([_body(model, fields, f'"frame":{frame}'), numbers])
        return _body(model, fields, f'"requests":[{",".join(self.as_json(model, listed))}]')

    def as_json(self, model: Model, listed: RequestList) -> Iterator[str]:
        requests = ((each, at) for each, rows in listed.parts for at in rows)
        for (each, at), reference in zip(requests, listed.references, strict=True):
            yield each if isinstance(each, str) else self.request(model, each.row(at), reference)

    def _with(self, reference: str | None) -> Mapping[str, Any]:
        return self.options if reference is None else {**self.options, "reference": reference}


def _body(model: Model, fields: Mapping[str, Any], members: str) -> bytes:
    return f"{json.dumps({**fields, 'model': model._selector})[:-1]},{members}}}".encode()


class Job:
    """A submitted job. It runs to its end even if nobody waits for it."""

    def __init__(self, gateway: Gateway, order: Order | None, identifier: str = "") -> None:
        self.id = identifier
        """64 digits. It changes if the job is sent again, as after running out of fuel.

        For a job of an interrupted `map`, it may be empty until the job has ended. A recorded
        answer that was not the first of its job has `JOB-INDEX`.
        """
        self._gateway = gateway
        self._order = order
        self._key = secrets.token_hex(16)
        self._lock = threading.Lock()
        self._submission: Future[None] | None = None
        self._submitted: dict[str, Any] = {}
        self._ending: Future[list[Outcome]] | None = None
        self._is_collected = False

    def result(self, timeout: float | None = None) -> Result:
        """Waits up to `timeout` seconds for the verified result. This is safe to repeat.

        Raises `JobError` if the job has ended without one. After any other error, it may still run.
        """
        return self._result(Deadline(timeout))

    def _result(self, deadline: Deadline) -> Result:
        return _require(self._collect(self._start(), deadline)[0])

    def _reopen(self, handed_out: int) -> None:
        """Lets a repeated call find this job, of whose results the caller has only the first."""
        self._is_collected = False
        if handed_out and self._ending and self._order and self._order.is_list:
            outcomes = self._ending.result()
            outcomes[:handed_out] = map(as_earlier, outcomes[:handed_out])

    def _submit(self, deadline: Deadline) -> None:
        """Waits until a node has the job."""
        with self._explaining():
            if self._ending is not None:
                # The request that is under way names the job only at its end.
                if not self._submitted:
                    self._collect(self._start(), deadline)
                return
            if self._submission is None or _needs_retry(self._submission):
                self._submission = in_background(self._request_submission)
            deadline.result(self._submission, "a node to accept the job")
            if self._submitted.get("earlier"):
                # Only the answer says which request of that job this is.
                deadline.result(self._start(), "the recorded answer")

    def _start(self) -> Future[list[Outcome]]:
        """Asks for the result, unless a request for it is under way or has been answered."""
        with self._lock:
            if self._ending is None or _needs_retry(self._ending):
                self._ending = in_background(self._request_result)
            return self._ending

    def _collect(self, ending: Future[list[Outcome]], deadline: Deadline) -> list[Outcome]:
        """Hands the job's end to the caller, after which an equal call is a new job."""
        try:
            with self._explaining():
                result = deadline.result(ending, "the result of the job")
        except PalisadeError as error:
            self._is_collected |= isinstance(error, JobError) or error.code == "answer_not_stored"
            raise
        self._is_collected = True
        return result

    def _request_submission(self) -> None:
        self._submitted = self._request("submit").checked()

    def _request_result(self) -> list[Outcome]:
        if self._submission is not None:
            # It decides which step is next.
            self._submission.exception()
        is_paid = self._submitted and not self._submitted.get("earlier")
        response = self._request("result" if is_paid else "run")
        references = self._order.references if self._order else [None]
        outcomes = read_outcomes(response, self._submitted, references)
        if self._order:
            proof = outcomes[0].proof
            # The job's id alone names its first request, which may be another customer's.
            self.id = proof.id if proof.index and not self._order.is_list else proof.job
        return outcomes

    def _request(self, step: str) -> Response:
        give_up = time.monotonic() + (_RECONNECT_SECONDS if self._gateway.waits_for_nodes else 0)
        response = self._request_once(step)
        while response.document.get("code") == "api.unreachable" and time.monotonic() < give_up:
            time.sleep(_RECONNECT_PAUSE_SECONDS)
            response = self._request_once(step)
        return response

    def _request_once(self, step: str) -> Response:
        order = self._order
        if order is None:
            return self._gateway.request("results", json.dumps({"job": self.id}).encode(), {})
        query = {**order.prices, "step": step}
        if self._submitted.get("max_price") is not None:
            query["max_price"] = self._submitted["max_price"]
        path = f"jobs?{urlencode(query)}"
        # The key is for retries. Without the second header, it would also ask for a new decision.
        headers = {"Idempotency-Key": self._key, "Palisade-Again": str(order.again).lower()}
        response = self._gateway.request(path, order.body, headers)
        self.id = response.document.get("job") or self.id
        return response

    @contextmanager
    def _explaining(self) -> Iterator[None]:
        """Adds the job, and how to continue with it, to an error or an interrupt."""
        try:
            yield
        except PalisadeError as error:
            error.job = self.id or None
            if error.code in _IN_DOUBT:
                error.hint = self._resume_hint()
            raise
        except KeyboardInterrupt as interrupt:
            # Not a subclass: Python would exit with code 1, and a shell's loop would go on.
            interrupt.args = (self._resume_hint(),)
            raise

    def _resume_hint(self) -> str:
        hint = "The job may still run. Repeating the call on this Client does not pay again."
        if self.id and isinstance(self._gateway, PrivateGateway):
            return f'{hint} Another program can call client.job("{self.id}").result().'
        return hint

    def __repr__(self) -> str:
        return f"Job({self.id[:12]})"


class JobPart(Job):
    """One of several requests of a job."""

    def __init__(self, whole: Job, position: int) -> None:
        self._whole = whole
        self._position = position

    def __getattr__(self, name: str) -> Any:
        return getattr(self._whole, name)

    def _result(self, deadline: Deadline) -> Result:
        # The other requests have not reached the caller, so the job is not collected.
        with self._explaining():
            outcomes = deadline.result(self._whole._start(), "the result of the job")
        return _require(outcomes[self._position])


def _require(outcome: Outcome) -> Result:
    if isinstance(outcome, JobError):
        raise outcome
    Notices().show(outcome)
    return outcome


class Jobs:
    """Creates the jobs of a gateway, and lets a repeated call find the job of one that failed."""

    def __init__(self, gateway: Gateway) -> None:
        self.gateway = gateway
        self._unfinished: deque[Job] = deque(maxlen=_UNFINISHED_MAX)
        self._unfinished_map: tuple[object, dict[int, list[Outcome]]] = (None, {})
        # Garbage collection can end an `imap`, which puts back its jobs, while this is held.
        self._lock = threading.RLock()

    def check(self, body: bytes) -> Future[Response]:
        """Has the gateway check a `Terms.list_body`, which costs nothing."""
        return in_background(lambda: self.gateway.request("jobs/check", body, {}))

    def take(self, order: Order) -> Job:
        """Returns an unfinished job for an equal order, or else a new one."""
        with self._lock:
            for job in list(self._unfinished):
                if job._order == order and not job._is_collected:
                    self._unfinished.remove(job)
                    job._order = order
                    return job
        return Job(self.gateway, order)

    def put_back(self, job: Job) -> None:
        """Keeps the job of a call that has failed, unless the caller has learnt its end."""
        if not job._is_collected:
            with self._lock:
                self._unfinished.append(job)

    def take_map(self, requests: object) -> dict[int, list[Outcome]]:
        """Returns the results by job of the last `map` that failed, if it had equal requests."""
        with self._lock:
            earlier, finished = self._unfinished_map
            if earlier != requests:
                return {}
            self._unfinished_map = (None, {})
            return finished

    def put_back_map(self, requests: object, finished: dict[int, list[Outcome]]) -> None:
        with self._lock:
            self._unfinished_map = (requests, finished)

    @contextmanager
    def borrow(self, order: Order) -> Iterator[Job]:
        """Takes a job, and puts it back if the block fails or is interrupted."""
        job = self.take(order)
        try:
            yield job
        except BaseException:
            self.put_back(job)
            raise


def _needs_retry(request: Future[Any]) -> bool:
    return request.done() and not isinstance(request.exception(), JobError | None)
