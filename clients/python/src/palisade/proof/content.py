"""What a true proof shows, ready to be printed.

All strings are escaped. Only a `Piece` of text and the value of a `NoteEntry` can have line feeds.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from palisade.proof.caveats import Caveat
from palisade.proof.escape import escape
from palisade.proof.inputs import read_string
from palisade.proof.model import Card
from palisade.proof.statement import Statement
from palisade.proof.steering import Overridden
from palisade.proof.tensors import shortest
from palisade.proof.text import Text
from palisade.protocol.encoding import Reader
from palisade.protocol.identifiers import address_text, validator_text
from palisade.protocol.tensors import DTYPES, Tensor

_VALUES_MAX = 1_024


@dataclass(frozen=True)
class Chain:
    """The chain that ran the job. Its `name` is what its founders call it."""

    id: str
    name: str
    local: bool


@dataclass(frozen=True)
class ShownAttester:
    """A validator that signed the result."""

    validator: str
    power: int


@dataclass(frozen=True)
class Job:
    """The members of a `Statement`, in their text forms."""

    id: str
    height: int
    time_ms: int
    client: str
    payer: str
    engine: int
    conformance: str
    outcome: str
    input_root: str
    result_root: str | None
    requested_outputs: list[str]
    fuel: int | None
    fuel_limit: int
    output_bytes_limit: int
    memory_bytes_limit: int
    cost_max_upal: int
    contested: bool
    attesters: list[ShownAttester]
    total_power: int

    @classmethod
    def of(cls, statement: Statement) -> Job:
        run = statement.run
        return cls(
            id=statement.job.hex(),
            height=statement.height,
            time_ms=statement.time_ms,
            client=address_text(statement.client),
            payer=address_text(statement.payer),
            engine=statement.engine,
            conformance=statement.conformance.hex(),
            outcome=escape(statement.outcome),
            input_root=statement.input_root.hex(),
            result_root=run.result_root.hex() if run else None,
            requested_outputs=[escape(name) for name in statement.outputs],
            fuel=run.fuel if run else None,
            fuel_limit=statement.limits.fuel,
            output_bytes_limit=statement.limits.output_bytes,
            memory_bytes_limit=statement.limits.memory_bytes,
            cost_max_upal=statement.cost_max,
            contested=statement.is_contested,
            attesters=[
                ShownAttester(validator_text(attester.validator), attester.power)
                for attester in statement.attesters
            ],
            total_power=statement.total_power,
        )


@dataclass(frozen=True)
class ClaimedFile:
    name: str
    sha256: str


@dataclass(frozen=True)
class ClaimedOrigin:
    """The origin in a model's card. The proof shows only that its author wrote it."""

    precision: str
    recipe: int
    repository: str | None
    commit: str | None
    command: str | None
    """If the claim is true, it prints the model's root. `None` without a public source."""
    files: list[ClaimedFile]

    @classmethod
    def of(cls, card: Card | None) -> ClaimedOrigin | None:
        if card is None or (origin := card.origin) is None:
            return None
        command = origin.import_command(card.task)
        repository, commit = command and origin.repository, command and origin.commit
        files = [ClaimedFile(escape(name), digest.hex()) for name, digest in origin.files]
        return cls(origin.precision, origin.recipe, repository, commit, command, files)


@dataclass(frozen=True)
class Model:
    """The model that ran. It is `confirmed` if it is the one that the recipient expects."""

    root: str
    confirmed: bool
    name: str | None
    name_confirmed: bool
    claimed_origin: ClaimedOrigin | None


@dataclass(frozen=True)
class ShownTensor:
    """A tensor with the first 1,024 of its `count` elements, in row-major order."""

    name: str
    dtype: str
    shape: list[int]
    count: int
    values: Sequence[int | float | str]
    compared: bool
    """Whether all of it was compared with the recipient's own tensor."""

    @classmethod
    def of(cls, tensor: Tensor, expected: Sequence[Tensor] = ()) -> ShownTensor:
        dtype, count = DTYPES[tensor.dtype][0], math.prod(tensor.dims)
        values = _first_values(tensor, min(count, _VALUES_MAX))
        return cls(escape(tensor.name), dtype, list(tensor.dims), count, values, tensor in expected)


def _first_values(tensor: Tensor, count: int) -> Sequence[int | float | str]:
    dtype, layout = DTYPES[tensor.dtype]
    if dtype == "string":
        reader = Reader(tensor.elements)
        return [escape(read_string(reader)) for _ in range(count)]
    values = np.frombuffer(tensor.elements, {"bool": "u1", "bf16": "<u2"}.get(dtype, layout), count)
    if dtype == "bf16":
        values = (values.astype(np.uint32) << 16).view(np.float32)
    if dtype in ("bf16", "f16", "f32"):
        return [shortest(value) for value in values.astype(np.float32)]
    return list(values.tolist())


@dataclass(frozen=True, slots=True)
class NoteEntry:
    """An entry of the client's note. The model did not read it."""

    name: str
    value: str


@dataclass(frozen=True)
class Proven:
    """What a true proof shows. A part that it does not disclose is `None`."""

    checkpoint: str
    """The newest of the recipient's checkpoints."""
    chain: Chain
    job: Job
    model: Model
    inputs: list[ShownTensor] | None
    outputs: list[ShownTensor] | None
    text: Text | None
    """The same tensors as text, if the model has a card and they have its canonical form."""
    overridden: Overridden | None
    """`None` unless the outputs are generated tokens with their log-probabilities."""
    note: list[NoteEntry] | None
    caveats: list[Caveat]
