"""The verified result of a job, and its proof."""

from __future__ import annotations

import tempfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from palisade import tensors
from palisade.amount import Amount
from palisade.arguments import PathLike
from palisade.errors import JobError, PalisadeError, printable
from palisade.gateway import Response, split_json
from palisade.tensors import Array


@dataclass(frozen=True)
class Validator:
    """A validator that attested a result. Names are not unique, ids are."""

    id: str
    name: str

    def __repr__(self) -> str:
        return self.name or f"{self.id[:14]}…"


@dataclass(frozen=True)
class JobProof:
    """The proof of a job, which the gateway has verified. `save` writes it for somebody else."""

    job: str
    height: int
    outcome: str
    """`ok`, or why the job has no response, such as `fuel_exhausted`."""
    fuel: int
    cost: Amount
    """The most that this job costs. After `Client.job`, that lacks the fee of its transaction."""
    validators: tuple[Validator, ...]
    """Who attested the result."""
    is_contested: bool
    """Whether somebody attested another result."""
    checkpoint: str
    """The checkpoint with which it verifies offline, as `SIZE:ROOT`."""
    _file: bytes = field(repr=False)
    _file_with_input: bytes = field(repr=False)

    def to_bytes(self, *, with_input: bool = False) -> bytes:
        """Returns the proof file. It discloses the answer, and `with_input` the request."""
        if with_input and not self._file_with_input:
            detail = "only the results of run, submit and map have their input"
            raise PalisadeError("blob.missing", detail, "Save this proof without it.")
        return self._file_with_input if with_input else self._file

    def save(self, path: PathLike, *, with_input: bool = False) -> None:
        """Writes `to_bytes` to a file that only its owner can read. Raises `OSError`."""
        with tempfile.TemporaryDirectory(dir=Path(path).parent) as folder:
            file = Path(folder, "proof")
            file.write_bytes(self.to_bytes(with_input=with_input))
            file.chmod(0o600)
            file.replace(path)

    def __repr__(self) -> str:
        names = ", ".join(map(repr, self.validators)) or "nobody"
        return f"JobProof(job {self.job[:12]} {self.outcome}, attested by {names}, {self.cost})"


@dataclass(frozen=True)
class Answer:
    """A response. A property raises `PalisadeError` if the response is of another task."""

    response: dict[str, Any]
    """Its JSON, with members such as `ranking`, `entities`, `choices` and `end`."""
    outputs: dict[str, Array]
    """Its tensors by name. Strings are `str` objects."""

    @property
    def text(self) -> str:
        """What a language model has written. It is not escaped."""
        return str(self._of("generation")["text"])

    @property
    def labels(self) -> dict[str, float]:
        """The scores of a classifier by label, the best first."""
        return {each["label"]: each["score"] for each in self._of("classification")["labels"]}

    @property
    def vector(self) -> Array:
        """The embedding of the text."""
        self._of("embedding")
        return self.outputs["embedding"]

    def _of(self, task: str) -> dict[str, Any]:
        if (found := self.response.get("type", "missing")) != task:
            detail = f"the type of this response is {found}, not {task}"
            raise PalisadeError("usage", detail, "See the attributes response and outputs.")
        return self.response


@dataclass(frozen=True)
class Result(Answer):
    """The verified result of a job."""

    proof: JobProof
    cost: Amount
    """What the job cost, with attempts that ran out of fuel; of joined inputs, a share."""
    rent: Amount
    """What this call has also paid to register the model, by a node's figures. Usually 0."""

    def __repr__(self) -> str:
        shown = ", ".join(f"{name}={_describe(array)}" for name, array in self.outputs.items())
        for member in self.response.keys() & {"text", "labels", "ranking", "entities"}:
            shown = f"{member}={getattr(self, member, self.response[member])!r:.200}"
        rent = f" and {self.rent} of rent" if self.rent else ""
        return printable(f"Result({shown}; {self.cost}{rent})")


def read_result(response: Response, earlier_rent: int) -> Result:
    """Converts the gateway's last word on a job. Raises `JobError` if that has no answer."""
    document, rest = response.document, response.binary
    receipt = document["receipt"]
    if receipt is None:
        raise response.error()
    cost = Amount(receipt["cost"] + receipt["earlier_cost"])
    rent = Amount(receipt["rent"] + earlier_rent)
    if "response_bytes" not in document:
        detail = f"the job ended without a result: {receipt['outcome']}; {cost} was charged"
        error = JobError("job.not_paid", detail, document["hint"] or "")
        if receipt["outcome"] == "ok":
            error = JobError("request.failed", document["detail"], error.hint)
        error.proof, error.cost, error.rent = _read_proof(receipt, b""), cost, rent
        raise error
    size, outputs = document["response_bytes"], {}
    answer, elements = split_json(bytes(rest[:size]))
    for tensor in answer.get("tensors", ()):
        outputs[tensor["name"]], elements = tensors.decode(tensor, elements)
    return Result(answer, outputs, _read_proof(receipt, bytes(rest[size:])), cost, rent)


def _read_proof(receipt: dict[str, Any], file_with_input: bytes) -> JobProof:
    return JobProof(
        job=receipt["job"],
        height=receipt["height"],
        outcome=receipt["outcome"],
        fuel=receipt["fuel"],
        cost=Amount(receipt["cost"]),
        validators=tuple(Validator(each["id"], each["name"]) for each in receipt["validators"]),
        is_contested=receipt["is_contested"],
        checkpoint=receipt["checkpoint"],
        _file=receipt["proof"].encode(),
        _file_with_input=file_with_input,
    )


def _describe(array: Array) -> str:
    """Formats a short array as its elements, a long one as type and shape."""
    return str(array.tolist()) if array.size <= 8 else f"{array.dtype}{list(array.shape)}"
