"""The verified result of a job, and its proof."""

from __future__ import annotations

import json
import warnings
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import accumulate, pairwise
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

import numpy as np

from palisade import private_files, tensors
from palisade.amount import Amount
from palisade.arguments import PathLike, absolute
from palisade.decisions import Decision, Reason, read_decision
from palisade.errors import JobError, PalisadeError, printable
from palisade.gateway import Response, split_json
from palisade.references import file_stem
from palisade.tensors import Array

_FREE = Amount(0)
_RequestPart = tuple[int, str | None, bytes]
"""The arguments of `JobProof._of_request`."""
_decode = json.JSONDecoder().raw_decode


@dataclass(frozen=True)
class Validator:
    """A validator that attested a result."""

    id: str
    name: str
    """The member that runs it, as the proof says. It is empty if no member does."""

    def __repr__(self) -> str:
        return self.name or f"{self.id[:14]}…"


@dataclass(frozen=True)
class JobProof:
    """The proof of a request, which the gateway has verified. `save` writes it for others."""

    job: str
    index: int
    """The position of the request in its job. The proof shows no other."""
    reference: str | None
    """The request's reference. It is `None` if there is none, and after `Client.job`."""
    height: int
    status: Literal["succeeded", "failed"]
    """A job has succeeded if it has answered at least one of its requests without an error."""
    reason: str | None
    """Why the job has failed, such as `requests_failed` or `expired`."""
    fuel: int
    cost: Amount
    """The most that this job costs, or 0 for an earlier answer. After `Client.job`, that lacks the
    fee of its transaction."""
    client_name: str | None
    """The member that asked, if the account belongs to one."""
    listing: str | None
    """The listing by which the job named its model."""
    validators: tuple[Validator, ...]
    """Who attested the result."""
    is_contested: bool
    """Whether somebody attested another result."""
    checkpoint: str
    """The checkpoint with which it verifies offline, as `SIZE:ROOT`."""
    is_request_missing: bool
    """Whether the file has a response without its request. That is so after `Client.job`, because
    nodes do not keep requests."""
    _beginning: bytes = field(repr=False)
    _end: bytes = field(repr=False)
    """The end of the file, which the requests of a job share."""

    @property
    def id(self) -> str:
        """Names the request, as `JOB-INDEX`."""
        return f"{self.job}-{self.index}"

    def to_bytes(self) -> bytes:
        """Returns the proof file. It discloses the request and the answer.

        `palisade proof redact` withholds either. This warns if `is_request_missing`.
        """
        if self.is_request_missing:
            warnings.warn(
                f"the proof of {self.id} lacks its request, so it is not conclusive; "
                "save the proof of the result that run, submit or map has returned",
                stacklevel=2,
            )
        return self._beginning + self._end

    def save(self, path: PathLike) -> Path:
        """Writes `to_bytes` to a file that only its owner can read, and returns that file's path.

        If `path` is a folder, the file in it is named by the reference, as `palisade run` names it.
        If another file has that name, the proof's id is added. Raises `OSError`.
        """
        path = absolute(path)
        content = self.to_bytes()
        if path.is_dir():
            path = self._file_in(path, content)
        # Otherwise the error would name the temporary file.
        if not path.parent.is_dir():
            raise FileNotFoundError(f"there is no folder {path.parent}")
        private_files.replace(path, content)
        return path

    def _of_request(self, index: int, reference: str | None, beginning: bytes) -> JobProof:
        """As `dataclasses.replace`, which takes ten times as long."""
        proof = object.__new__(JobProof)
        vars(proof).update(vars(self), index=index, reference=reference, _beginning=beginning)
        return proof

    def _file_in(self, folder: Path, content: bytes) -> Path:
        short_id = f"{self.job[:12]}-{self.index}"
        if self.reference is None:
            return folder / f"proof-{short_id}.json"
        stem = file_stem(self.reference)
        file = folder / f"{stem}.json"
        # A case can be decided twice, and the second proof must not replace the first.
        is_taken = file.exists() and file.read_bytes() != content
        return folder / f"{stem}~{short_id}.json" if is_taken else file

    def __repr__(self) -> str:
        names = ", ".join(map(repr, self.validators)) or "nobody"
        status = f"{self.status}: {self.reason}" if self.reason else self.status
        return f"JobProof(job {self.job[:12]} {status}, attested by {names}, {self.cost})"


@dataclass(frozen=True)
class Answer:
    """A response. A property raises `PalisadeError` if the response is of another task."""

    response: dict[str, Any]
    """Its JSON, with members such as `ranking`, `entities`, `choices` and `end`."""
    outputs: dict[str, Array]
    """Its tensors by name. Strings are `str` objects."""

    @property
    def decision(self) -> Decision:
        """What the model's policy has decided. The best of `labels` may say the opposite."""
        decision = self._of("classification", "table").get("decision")
        if decision is None:
            hint = "Import the model with a policy, or see the attributes labels and value."
            raise PalisadeError("usage", "a model without a policy makes no decision", hint)
        return read_decision(decision)

    @property
    def reasons(self) -> tuple[Reason, ...]:
        """Up to four columns that counted most against the request, the strongest first.

        It is empty for the most favourable decision, for a model without a baseline, and if the
        model can give no reasons for this row.
        """
        reasons = self._of("classification", "table").get("reasons") or ()
        row = self._row() if reasons else {}
        return tuple(
            Reason(each["column"], row.get(each["column"], ...), each["baseline"])
            for each in reasons
        )

    def _row(self) -> Mapping[str, Any]:
        """The row of the request. It is empty if the request is not at hand."""
        return {}

    @property
    def text(self) -> str:
        """What a language model has written. It is not escaped."""
        return str(self._of("generation")["text"])

    @property
    def labels(self) -> dict[str, float]:
        """The scores of a classifier by label, the best first."""
        response = self._of("classification", "table")
        if response.get("value") is not None:
            raise PalisadeError("usage", "a regressor has no labels", "See the attribute value.")
        return {each["label"]: each["score"] for each in response["labels"]}

    @property
    def value(self) -> float:
        """The number that a regressor gives for a row."""
        if (value := self._of("table")["value"]) is None:
            raise PalisadeError("usage", "a classifier has no value", "See the attribute labels.")
        return float(value)

    @property
    def vector(self) -> Array:
        """The embedding of the text."""
        self._of("embedding")
        return self.outputs["embedding"]

    def _of(self, *tasks: str) -> dict[str, Any]:
        response = self._decoded()
        if (found := response.get("type", "missing")) not in tasks:
            detail = f"the type of this response is {found}, not {' or '.join(tasks)}"
            raise PalisadeError("usage", detail, "See the attributes response and outputs.")
        return response

    def _decoded(self) -> dict[str, Any]:
        return self.response


@dataclass(frozen=True)
class Result(Answer):
    """The verified result of a job."""

    proof: JobProof
    cost: Amount
    """What the job cost, with attempts that ran out of fuel; of a shared job, a share."""
    model_fee: Amount
    """What this call has also paid to push the model, by a node's figures. Usually 0."""
    model_deposit: Amount
    """What it has locked for the model. That returns when the model is removed or dropped."""
    earlier: bool
    """Whether this case had been decided before. It is then the recorded answer, and costs 0."""
    warnings: dict[str, str]
    """What the recipient of its proof is warned of: the message for each code. Usually empty."""

    # The bytes of a response that is decoded only when it is read. This is no field.
    _encoded = b""

    @classmethod
    def _of_bytes(
        cls, encoded: bytes, job: JobProof, request: _RequestPart, cost: Amount, *, earlier: bool
    ) -> Result:
        """A result without tensors, warnings or a model's price, whose other fields are made later.

        The garbage collector would take longer to visit the decoded objects of a large batch than
        everything else that happens to them.
        """
        result = object.__new__(cls)
        assign = object.__setattr__
        assign(result, "_encoded", encoded)
        assign(result, "_job", job)
        assign(result, "_request", request)
        assign(result, "cost", cost)
        assign(result, "earlier", earlier)
        return result

    def _make_field(self, name: str) -> object:
        value: object
        if name == "response":
            value = self._decoded()
        elif name == "proof":
            value = vars(self)["_job"]._of_request(*vars(self)["_request"])
        elif name in ("outputs", "warnings"):
            value = {}
        elif name in ("model_fee", "model_deposit"):
            value = _FREE
        else:
            raise AttributeError(f"'Result' object has no attribute {name!r}", name=name, obj=self)
        return vars(self).setdefault(name, value)

    # A type checker that saw `__getattr__` would accept any misspelt attribute.
    if not TYPE_CHECKING:
        __getattr__ = _make_field

    def _listed_warnings(self) -> Iterable[tuple[str, str]]:
        """As the items of `warnings`, without making that field for each row of a large batch."""
        return () if self._encoded else self.warnings.items()

    def _decoded(self) -> dict[str, Any]:
        return _decode(self._encoded.decode())[0] if self._encoded else self.response

    @property
    def reference(self) -> str | None:
        """The reference that the request was sent with, such as a case number."""
        return self.proof.reference

    def _row(self) -> Mapping[str, Any]:
        request = json.loads(self.proof._beginning + self.proof._end).get("request")
        return json.loads(request)["row"] if request else {}

    def __repr__(self) -> str:
        shown = ", ".join(f"{name}={_describe(array)}" for name, array in self.outputs.items())
        for member in self.response.keys() & {"text", "labels", "value", "ranking", "entities"}:
            if member not in ("labels", "value") or self.response[member] not in (None, []):
                shown = f"{member}={getattr(self, member, self.response[member])!r:.200}"
        if "decision" in self.response:
            shown = "; ".join(map(str, [self.decision, *self.reasons]))
        if self.reference is not None:
            shown = f"{self.reference}: {shown}"
        push = f", model fee {self.model_fee}, deposit {self.model_deposit}"
        paid = "decided earlier" if self.earlier else f"{self.cost}{push if self.model_fee else ''}"
        warned = "".join(f"; warning: {code}" for code in self.warnings)
        return printable(f"Result({shown}; {paid}{warned})")


Outcome = Result | JobError


def as_earlier(outcome: Outcome) -> Outcome:
    """Returns a result for a caller who has had it, and its cost, before."""
    if isinstance(outcome, JobError):
        return outcome
    return replace(outcome, earlier=True, cost=_FREE, model_fee=_FREE, model_deposit=_FREE)


def read_outcomes(
    response: Response, submitted: Mapping[str, Any], references: Sequence[str | None]
) -> list[Outcome]:
    """Converts the gateway's last word on a job. Raises `JobError` if that has no answer at all.

    `submitted` is the gateway's answer to an earlier step, which may have pushed the model.
    `references` has that of each request.
    """
    if "answers" in response.document:
        return list(_read_list(response, submitted, references))
    document = response.document
    rest = response.binary
    receipt = document["receipt"]
    if receipt is None:
        raise response.error()
    earlier = document.get("earlier", False)
    cost = Amount(0 if earlier else receipt["cost"] + receipt["earlier_cost"])
    fee, deposit = _model_price(submitted, [receipt])
    # A job without any answer has one error, which belongs to none of several requests.
    reference = references[0] if len(references) == 1 else None
    if "response_bytes" not in document:
        code = "request.failed" if receipt["has_responses"] else "job.failed"
        error = JobError(code, document["detail"], document["hint"] or "")
        error.proof = _read_proof(receipt, b"", reference)
        error.cost = cost
        error.model_fee = fee
        error.model_deposit = deposit
        raise error
    size = document["response_bytes"]
    proof = _read_proof(receipt, bytes(rest[size:]), reference, document.get("index", 0))
    warned = _read_warnings(document["warnings"])
    return [Result(*_read_answer(bytes(rest[:size])), proof, cost, fee, deposit, earlier, warned)]


def _model_price(
    submitted: Mapping[str, Any], receipts: list[dict[str, Any]]
) -> tuple[Amount, Amount]:
    """The fee and the deposit of a call. The receipts of one order all repeat them."""
    fee, deposit = (
        Amount(submitted.get(name, 0) + max(receipt[name] for receipt in receipts))
        for name in ("model_fee", "model_deposit")
    )
    return fee, deposit


def _read_list(
    response: Response, submitted: Mapping[str, Any], references: Sequence[str | None]
) -> Iterator[Outcome]:
    """The newly decided requests share the cost equally, and the first has the model's price."""
    document = response.document
    receipts = document["receipts"]
    # Two lists for each request would live long enough to cause full garbage collections.
    answers = np.array(document.pop("answers"), np.int64)
    warned = {at: _read_warnings(it) for at, it in enumerate(document.pop("warnings")) if it}
    jobs = [_read_proof(receipt, b"", None) for receipt in receipts]
    ends = accumulate(answers[:, 2:].ravel().tolist(), initial=0)
    parts = [bytes(response.binary[start:end]) for start, end in pairwise(ends)]
    earlier = document["earlier"]
    # A call can have paid for a failed attempt, and then have found that another has answered all.
    payers = [at for at, is_earlier in enumerate(earlier) if not is_earlier] or [0]
    share, remainder = divmod(document["cost"], len(payers))
    shares = [Amount(share + 1)] * remainder + [Amount(share)] * (len(payers) - remainder)
    costs = dict(zip(payers, shares, strict=True))
    model_price = _model_price(submitted, receipts)
    errors = {int(at): detail for at, detail in document["errors"].items()}
    for at, (job, index) in enumerate(zip(*answers[:, :2].T.tolist(), strict=True)):
        encoded = parts[2 * at]
        request = index, references[at], parts[2 * at + 1]
        cost = costs.get(at, _FREE)
        fee, deposit = model_price if at == payers[0] else (_FREE, _FREE)
        if detail := errors.get(at):
            error = JobError("request.failed", detail, "Change this input, and send it again.")
            error.proof = jobs[job]._of_request(*request)
            error.job = error.proof.job
            error.cost = cost
            error.model_fee = fee
            error.model_deposit = deposit
            yield error
            continue
        # Only the elements of tensors follow a line feed.
        if at in warned or fee or deposit or b"\n" in encoded:
            proof = jobs[job]._of_request(*request)
            own = warned.get(at, {})
            yield Result(*_read_answer(encoded), proof, cost, fee, deposit, earlier[at], own)
        else:
            yield Result._of_bytes(encoded, jobs[job], request, cost, earlier=earlier[at])


def _read_warnings(listed: Sequence[Mapping[str, str]]) -> dict[str, str]:
    return {each["code"]: each["message"] for each in listed}


def _read_answer(encoded: bytes) -> tuple[dict[str, Any], dict[str, Array]]:
    answer, elements = split_json(encoded)
    outputs = {}
    for tensor in answer.get("tensors", ()):
        outputs[tensor["name"]], elements = tensors.decode(tensor, elements)
    return answer, outputs


def _read_proof(
    receipt: dict[str, Any], beginning: bytes, reference: str | None, index: int = 0
) -> JobProof:
    return JobProof(
        job=receipt["job"],
        index=index,
        reference=reference,
        height=receipt["height"],
        status=receipt["status"],
        reason=receipt["reason"],
        fuel=receipt["fuel"],
        cost=Amount(receipt["cost"]),
        client_name=receipt["client_name"],
        listing=receipt["listing"],
        validators=tuple(Validator(each["id"], each["name"]) for each in receipt["validators"]),
        is_contested=receipt["is_contested"],
        checkpoint=receipt["checkpoint"],
        is_request_missing=receipt["is_request_missing"],
        _beginning=beginning,
        _end=receipt["proof"].encode(),
    )


def _describe(array: Array) -> str:
    """Formats a short array as its elements, a long one as type and shape."""
    return str(array.tolist()) if array.size <= 8 else f"{array.dtype}{list(array.shape)}"
