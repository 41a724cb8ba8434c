"""Verified receipts."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass
from html import escape
from pathlib import Path

from palisade.amount import Amount
from palisade.errors import PalisadeError, UnprovenError, printable
from palisade.models import Inputs, Model, ModelSource
from palisade.protocol.encoding import MalformedError
from palisade.protocol.genesis import GENESIS_BYTES_MAX, Genesis
from palisade.protocol.identifiers import validator_text
from palisade.protocol.known_set import KnownSet
from palisade.protocol.receipt import RECEIPT_BYTES_MAX, FalseReceiptError, Proven, verify
from palisade.protocol.tensors import RESULT_BYTES_MAX, Array, read_agreed
from palisade.protocol.transactions import fee_min, submit_job
from palisade.transport import Transport
from palisade.trust import Trust

PathOrBytes = str | os.PathLike[str] | bytes


@dataclass(frozen=True)
class Validator:
    """A validator that attested a result. Names are not unique, ids are."""

    id: str
    name: str

    def __repr__(self) -> str:
        return self.name or f"{self.id[:14]}…"


class Receipt:
    """The verified receipt of a job."""

    def __init__(
        self,
        data: bytes,
        trust: Trust,
        result: bytes | None = None,
        transport: Transport | None = None,
        at_start: Sequence[KnownSet] | None = None,
    ) -> None:
        genesis = trust.genesis
        newest = max(trust.known(), key=lambda known: known.header.height, default=None)
        self.checkpoint = None if newest is None else newest.header.checkpoint
        """The block that names the newest validators that were known, as `HEIGHT:HASH`.

        With `None`, only the genesis was trusted, and retired keys could have signed.
        """
        try:
            self.proven: Proven = verify(
                data, genesis, result, lambda header: trust.check(header, transport, at_start)
            )
        except FalseReceiptError as error:
            code = "receipt.malformed" if error.part == "malformed" else "receipt.false"
            hint = "Do not believe the result. Another node may have a true receipt."
            raise UnprovenError(code, error, hint) from None
        self.data = data
        """The file's bytes: `palisade verify receipt` checks them, too."""
        record = self.proven.record
        self.job = self.proven.job.hex()
        self.state = record.phase
        self.outcome = record.answer.outcome if record.answer else None
        self.fuel = record.answer.fuel if record.answer else 0
        self.validators = tuple(_validator(seat.validator, genesis) for seat in record.attesters)
        """Who attested the result, in the order of their calls."""
        self.is_contested = record.is_contested
        """Whether somebody attested another result."""
        self.result = result
        """The output blob, if it is known. It has the salt, without which nobody can check it."""
        self.secret: bytes | None = None
        """The job secret, if this process has submitted the job. `is_for` needs it."""

    @property
    def outputs(self) -> dict[str, Array] | None:
        """Arrays by the names of the model's outputs; `None` without the output blob."""
        return None if self.result is None else self.read(self.result)

    def read(self, result: bytes) -> dict[str, Array]:
        """Decodes an output blob; raises `UnprovenError` unless it is the one agreed on."""
        answer = self.proven.record.answer
        try:
            tensors = read_agreed(result, b"" if answer is None else answer.result_root)
            return {tensor.name: tensor.array() for tensor in tensors}
        except MalformedError as error:
            detail = f"the output is not the one agreed on: {error}"
            raise UnprovenError("blob.digest", detail) from None

    def is_for(self, model: ModelSource, inputs: Inputs, secret: bytes | None = None) -> bool:
        """Returns whether the job ran this model, in a file of this name, on these inputs.

        `secret` is the `secret` of the receipt that the submitting process got.
        """
        secret = secret or self.secret
        if secret is None:
            hint = "Keep result.receipt.secret, and pass it: is_for(model, inputs, secret)."
            raise PalisadeError(
                "input.refused", "nobody can check an input without its secret", hint
            )
        model, spec = Model.of(model), self.proven.spec
        found = model.file.reference, model.input(inputs, secret).reference
        return (spec.model, spec.input) == found

    @property
    def cost(self) -> Amount:
        """What the job cost, with the least fee of the transaction that submitted it."""
        return Amount(self.proven.record.cost + fee_min(submit_job(self.proven.spec.encode())))

    def save(
        self, path: str | os.PathLike[str], result: str | os.PathLike[str] | None = None
    ) -> None:
        """Writes the receipt, which is public, and if `result` is given the output blob there."""
        if result is not None and self.result is None:
            raise PalisadeError("blob.missing", f"job {self.job[:12]} has no output to save")
        Path(path).write_bytes(self.data)
        if result is not None and self.result is not None:
            Path(result).write_bytes(self.result)

    def __repr__(self) -> str:
        names = ", ".join(map(repr, self.validators)) or "nobody"
        return f"Receipt(job {self.job[:12]} {self.state}, attested by {names}, {self.cost})"

    def _repr_html_(self) -> str:
        return f"<code>{escape(repr(self))}</code>"


def _validator(identifier: bytes, genesis: Genesis) -> Validator:
    return Validator(validator_text(identifier), printable(genesis.names.get(identifier, "")))


def verify_receipt(
    receipt: PathOrBytes,
    genesis: PathOrBytes,
    result: PathOrBytes | None = None,
    *,
    checkpoint: str | os.PathLike[str] | None = None,
    url: str | None = None,
    ignore_remembered: bool = False,
) -> Receipt:
    """Verifies a receipt offline, and that `result` is its output blob.

    The first three arguments are paths or the files' bytes. Raises `UnprovenError` for a false
    receipt, and for one that the newest validators that this user has verified have not signed.
    `ignore_remembered` omits that check, and so accepts old receipts and those of retired keys.

    `checkpoint` is a recent block from somebody you trust, whose validators must have signed too:
    a file of `palisade chain checkpoint --to`, or `HEIGHT:HASH` with the `url` of any node.
    """
    trust = Trust(load_genesis(genesis), remembers=not ignore_remembered)
    transport = None if url is None else Transport(url, None)
    if checkpoint is not None:
        trust.pin(checkpoint, transport)
    blob = None if result is None else _bytes(result, RESULT_BYTES_MAX)
    return Receipt(_bytes(receipt, RECEIPT_BYTES_MAX), trust, blob, transport)


def load_genesis(source: PathOrBytes) -> Genesis:
    try:
        return Genesis.parse(_bytes(source, GENESIS_BYTES_MAX))
    except MalformedError as error:
        raise PalisadeError("config.invalid", error) from None


def _bytes(source: PathOrBytes, limit: int) -> bytes:
    """Reads at most one byte more than the limit, which is then refused."""
    if isinstance(source, bytes):
        return source
    try:
        with Path(source).open("rb") as file:
            return file.read(limit + 1)
    except OSError as error:
        raise PalisadeError("file.unreadable", error) from None
