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
from palisade.gateway import Response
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
    """`ok`, or why there is no result, such as `fuel_exhausted`."""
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
        """Returns the proof file. It discloses the outputs, and on request input and note."""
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
class Result:
    """The verified result of a job."""

    outputs: dict[str, Array]
    """Arrays by the names of the model's outputs. Strings are `str` objects."""
    proof: JobProof
    cost: Amount
    """What the job cost, with attempts that ran out of fuel; of joined inputs, a share."""
    rent: Amount
    """What this call has also paid to register the model, by a node's figures. Usually 0."""

    def __repr__(self) -> str:
        shown = ", ".join(f"{name}={_describe(array)}" for name, array in self.outputs.items())
        rent = f" and {self.rent} of rent" if self.rent else ""
        return printable(f"Result({shown}; {self.cost}{rent})")


def read_result(response: Response, earlier_rent: int) -> Result:
    """Converts the gateway's last word on a job. Raises `JobError` if that has no outputs."""
    document, rest = response.document, response.binary
    receipt = document["receipt"]
    if receipt is None:
        raise response.error()
    cost = Amount(receipt["cost"] + receipt["earlier_cost"])
    rent = Amount(receipt["rent"] + earlier_rent)
    if "outputs" not in document:
        detail = f"the job ended without a result: {receipt['outcome']}; {cost} was charged"
        error = JobError("job.not_paid", detail, document["hint"])
        error.proof, error.cost, error.rent = _read_proof(receipt, b""), cost, rent
        raise error
    outputs = {}
    for tensor in document["outputs"]:
        size = tensor["parameters"]["binary_data_size"]
        outputs[tensor["name"]] = tensors.decode(tensor["datatype"], tensor["shape"], rest[:size])
        rest = rest[size:]
    return Result(outputs, _read_proof(receipt, bytes(rest)), cost, rent)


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
