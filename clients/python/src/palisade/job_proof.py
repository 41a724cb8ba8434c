"""The proof of a client's own job."""

from __future__ import annotations

import os
from dataclasses import dataclass
from html import escape
from pathlib import Path

from palisade.amount import Amount
from palisade.errors import PalisadeError, printable
from palisade.files import replace_file
from palisade.models import InputFile
from palisade.proof import Proof
from palisade.protocol.genesis import Genesis
from palisade.protocol.identifiers import validator_text
from palisade.protocol.transactions import job_fee


@dataclass(frozen=True)
class Validator:
    """A validator that attested a result. Names are not unique, ids are."""

    id: str
    name: str

    def __repr__(self) -> str:
        return self.name or f"{self.id[:14]}…"


class JobProof:
    """The proof of a job, which the client has verified. `save` writes it for somebody else."""

    def __init__(self, proof: Proof, genesis: Genesis, source: InputFile | None) -> None:
        self._proof, self._input = proof, source
        self.statement = statement = proof.statement
        """All that the chain has recorded about the job."""
        self.job, self.height = statement.job.hex(), statement.height
        self.outcome = printable(statement.outcome)
        """`ok`, or why there is no result, such as `fuel_exhausted` or `cancelled`."""
        self.fuel = statement.run.fuel if statement.run else 0
        self.cost = Amount(statement.cost_max + job_fee(statement.outputs))
        """The most that the job costs, with the least fee of the transaction that submitted it."""
        self.validators = tuple(
            Validator(validator_text(each), printable(genesis.names.get(each, "")))
            for each in (attester.validator for attester in statement.attesters)
        )
        """Who attested the result, in the order of their calls."""
        self.is_contested = statement.is_contested
        """Whether somebody attested another result."""
        self.checkpoint = str(proof.checkpoint)
        """The checkpoint with which it verifies offline, as `SIZE:ROOT`."""

    def to_bytes(self, *, with_input: bool = False) -> bytes:
        """Returns the proof file. It discloses the outputs, and on request input and note."""
        if not with_input:
            return self._proof.to_bytes()
        if self._input is None:
            detail = "the input is only known to the Job that submit has returned"
            raise PalisadeError("blob.missing", detail, "Save this proof without it.")
        proof, note = (
            self._proof.with_input(self._input.manifest, self._input.data),
            self._input.note,
        )
        return (proof.with_note(note) if note else proof).to_bytes()

    def save(self, path: str | os.PathLike[str], *, with_input: bool = False) -> None:
        """Writes `to_bytes` to a file that only its owner can read. Raises `OSError`."""
        replace_file(Path(path), self.to_bytes(with_input=with_input))

    def __repr__(self) -> str:
        names = ", ".join(map(repr, self.validators)) or "nobody"
        return f"JobProof(job {self.job[:12]} {self.outcome}, attested by {names}, {self.cost})"

    def _repr_html_(self) -> str:
        return f"<code>{escape(repr(self))}</code>"
