"""Verifies a proof that somebody has sent. It trusts only its arguments, and writes nothing."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np

from palisade import proof as pure
from palisade.arguments import HASH, job_bytes
from palisade.errors import FalseProofError, PalisadeError, UndecidedProofError
from palisade.files import PathOrBytes, bytes_of
from palisade.models import Inputs, Model, ModelSource, as_array
from palisade.proof import Checkpoint, Expected, Failure, HistoryPath, Proof, Report, Text
from palisade.protocol.encoding import MalformedError
from palisade.protocol.tensors import Array, Tensor, elements_of
from palisade.retry import Backoff, Clock
from palisade.sources import CheckpointSource, HistorySource, Location

# How long a trusted server may lag behind the node that has made a new proof.
_LAG_SECONDS = 3


@dataclass(frozen=True, repr=False)
class Verified:
    """What a true proof shows. `print` gives the whole verdict, with its caveats.

    Unlike that verdict, the names and text in `inputs`, `outputs` and `note` are not escaped.
    """

    job: str
    checkpoint: str
    """The newest trusted checkpoint, as `SIZE:ROOT`."""
    inputs: dict[str, Array] | None
    """`None` if the sender withholds them."""
    outputs: dict[str, Array] | None
    """`None` if the sender withholds them, or if the job ended without a result."""
    note: dict[str, str]
    """The client's own words. If a name occurs twice, its values are joined by a newline."""
    caveats: tuple[str, ...]
    """The codes of what the proof does not show, such as `cut_off`. A program must check them."""
    report: Report
    """`report.proven` has chain, time, payer, model, decoded text and caveats."""

    @property
    def text(self) -> Text | None:
        """The job of a text model in words: its answer with confidences, labels or ranking."""
        return self.report.proven.text if self.report.proven else None

    def __str__(self) -> str:
        return str(self.report)

    def __repr__(self) -> str:
        return f"<{self.report.headline}>"


def verify(
    file: PathOrBytes,
    *,
    checkpoint: str | Sequence[str] = (),
    history: Location | Sequence[Location] = (),
    model: ModelSource | None = None,
    job: str | None = None,
    inputs: Inputs | None = None,
    ca: Location | None = None,
) -> Verified:
    """Verifies a proof file, given by its path or bytes. It returns only if the proof is true.

    `checkpoint` is `SIZE:ROOT` from somebody you trust, never from the sender, or the https://
    address of such a source. Several must be consistent. `history` is any node, mirror or folder of
    tiles; it is needed if `checkpoint` is neither an address nor the one that the proof names.

    `model` (as for `Client.run`, or its root in 64 digits), `job` and `inputs` say what you expect.
    Without `model`, a proof shows only that *some* model gave this answer. Inputs are compared bit
    for bit. `ca` is a PEM file with the authorities to trust for `https`.

    Raises `FalseProofError`, or `UndecidedProofError` with what is missing.
    """
    sources, proof = _Sources(checkpoint, history, ca), _read(file)
    own, root = None, None
    if isinstance(model, str) and re.fullmatch(HASH, model):
        root = bytes.fromhex(model)
    elif model is not None:
        # The job may have run the same file under another name.
        own, theirs = Model.of(model), proof.model
        named = own.file_named(theirs.name, theirs.licence) if theirs else own.file
        root = named.reference.model_root()
    tensors = () if inputs is None else _tensors(inputs, own, proof)
    proven = sources.check(proof, Expected(None if job is None else job_bytes(job), root, tensors))
    if own and own.file.reference.model_root() != root:
        proven = replace(proven, model=replace(proven.model, name_confirmed=False))
    values: dict[str, list[str]] = {}
    for name, value in proof.note.entries if proof.note else ():
        values.setdefault(name, []).append(value)
    return Verified(
        job=proof.statement.job.hex(),
        checkpoint=proven.checkpoint,
        inputs=_arrays(proof.inputs),
        outputs=_arrays(proof.outputs),
        note={name: "\n".join(lines) for name, lines in values.items()},
        caveats=tuple(caveat.code for caveat in proven.caveats),
        report=Report(proven),
    )


def update_proof(
    file: PathOrBytes,
    *,
    checkpoint: str | Sequence[str],
    history: Location | Sequence[Location] = (),
    ca: Location | None = None,
) -> bytes:
    """Returns the same proof for another checkpoint, with which it then verifies offline.

    Arguments and errors are those of `verify`.
    """
    sources, proof = _Sources(checkpoint, history, ca), _read(file)
    newest = Checkpoint.parse(sources.check(proof, Expected()).checkpoint)
    if newest == proof.checkpoint:
        return proof.to_bytes()
    path = sources.path(proof.path.index, newest)
    if path and (updated := proof.updated(path)):
        return updated.to_bytes()
    raise _error(Failure("no_path", proof.checkpoint.size), sources.problems)


class _Sources:
    """The sources of one verification, and why some of them have failed."""

    def __init__(
        self,
        checkpoint: str | Sequence[str],
        history: Location | Sequence[Location],
        ca: Location | None,
    ) -> None:
        texts = [checkpoint] if isinstance(checkpoint, str) else checkpoint
        locations = [history] if isinstance(history, str | os.PathLike) else history
        self._trusted = [CheckpointSource(text, ca) for text in texts]
        self._histories = [HistorySource(location, ca) for location in locations]
        self._histories += [source.history for source in self._trusted if not source.literal]
        self.problems: list[str] = []

    def check(self, proof: Proof, expected: Expected) -> pure.Proven:
        trusted = [self._fetch(source, proof) for source in self._trusted]
        result = pure.verify(proof, trusted, expected, self.path).result
        if isinstance(result, Failure):
            raise _error(result, self.problems)
        return result

    def path(self, index: int, checkpoint: Checkpoint) -> HistoryPath | None:
        for source in self._histories:
            try:
                return source.path(index, checkpoint)
            except PalisadeError as error:
                self.problems.append(error.detail)
        return None

    def _fetch(self, source: CheckpointSource, proof: Proof) -> Checkpoint:
        """Every server must have the job, or a false one could append it to the true history."""
        backoff, size = Backoff(Clock(), _LAG_SECONDS), proof.checkpoint.size
        while True:
            try:
                checkpoint = source.fetch()
            except PalisadeError as error:
                raise _error(Failure("no_checkpoint", size), [error.detail]) from None
            if source.literal or checkpoint.size > proof.path.index:
                return checkpoint
            if not backoff.wait():
                problem = f"{source.text} has only {checkpoint.size} blocks"
                raise _error(Failure("early_checkpoint", size), [problem])


def _read(file: PathOrBytes) -> Proof:
    try:
        return Proof.parse(bytes_of(file, pure.PROOF_BYTES_MAX))
    except pure.NotProvenError as error:
        raise _error(error.failure) from None


def _error(failure: Failure, problems: Sequence[str] = ()) -> PalisadeError:
    if failure.verdict == "false":
        return FalseProofError(failure, "Do not believe anything that the file says.")
    hint = "The file may be true or forged. Pass what is missing as checkpoint= or history=."
    return UndecidedProofError(failure, ". ".join([*problems, hint]))


def _tensors(inputs: Inputs, model: Model | None, proof: Proof) -> list[Tensor]:
    """Lists get their type from the recipient's model. The sender's type could round them."""
    ports = {port.name: port for port in model.inputs} if model else {}
    if not isinstance(inputs, Mapping):
        names = list(ports) or [tensor.name for tensor in proof.inputs or ()]
        if len(names) > 1:
            raise PalisadeError("input.refused", "there are several inputs, which need their names")
        inputs = {"".join(names): inputs}
    tensors = []
    for name, value in inputs.items():
        try:
            array = as_array(ports[name], value) if name in ports else np.asarray(value)
            dtype, elements = elements_of(array)
        except ValueError as error:
            raise PalisadeError("input.refused", error) from None
        tensors.append(Tensor(name, dtype, array.shape, elements))
    return tensors


def _arrays(tensors: Sequence[Tensor] | None) -> dict[str, Array] | None:
    try:
        return None if tensors is None else {tensor.name: tensor.array() for tensor in tensors}
    except MalformedError as error:
        raise PalisadeError("output.refused", error, "palisade verify shows it.") from None
