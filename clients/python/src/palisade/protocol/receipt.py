"""Receipts, which prove the result and the cost of a job.

The chain of proof, each link checked here without asking anybody:

    genesis -> certified headers that name validators -> certificate -> header -> state root
            -> Merkle proof -> record of the job, with its attesters -> result root -> outputs
"""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar

from palisade.protocol.blocks import (
    CERTIFICATE_BYTES_MAX,
    HEADER_BYTES,
    SET_BYTES_MAX,
    Certificate,
    Header,
    ValidatorSet,
)
from palisade.protocol.documents import read_json
from palisade.protocol.encoding import MalformedError, Reader, decode
from palisade.protocol.genesis import Genesis
from palisade.protocol.state import (
    DECIDED,
    PROOF_BYTES_MAX,
    RECORD_BYTES_MAX,
    JobRecord,
    Proof,
    job_key,
)
from palisade.protocol.tensors import read_agreed
from palisade.protocol.transactions import SPEC_BYTES_MAX, JobSpec, spec_hash

RECEIPT_BYTES_MAX = 32 << 20
_SCHEMA = "palisade.receipt/1"
_TEXTS = ("schema", "chain_id", "job_id", "spec", "record", "proof", "header", "certificate")
_LINK = ("header", "certificate", "set")

T = TypeVar("T")


class FalseReceiptError(MalformedError):
    """The receipt is malformed or false. `part` names the check that failed."""

    def __init__(self, part: str, reason: object) -> None:
        super().__init__(f"{part}: {reason}")
        self.part = part


@dataclass(frozen=True)
class Proven:
    """What a receipt proves of a job."""

    job: bytes
    record: JobRecord
    spec: JobSpec


@dataclass(frozen=True)
class Link:
    """A header of a trust path, with the validator set of the height after it."""

    header: Header
    certificate: Certificate
    voters: ValidatorSet


@dataclass(frozen=True)
class ProvenHeader:
    """A header whose path from the genesis has valid signatures. They may be of retired keys."""

    links: tuple[Link, ...]
    header: Header
    certificate: Certificate


def verify(
    data: bytes,
    genesis: Genesis,
    result: bytes | None = None,
    check_signers: Callable[[ProvenHeader], object] | None = None,
) -> Proven:
    """Verifies a receipt against a genesis, and an output blob against the receipt.

    Raises `FalseReceiptError` naming the first part that does not hold: `malformed`, `trust`,
    `certificate`, `inclusion`, `attestations` or `result`. `check_signers` is called after the
    first three, and may raise.
    """
    receipt = _parse(data)
    certified = _certified(receipt, genesis, is_block=False)
    if check_signers is not None:
        check_signers(certified)
    proven = _part("inclusion", lambda: _included(receipt, certified.header))
    if not proven.record.is_supported():
        reason = "the attestations in the record do not support its answer"
        raise FalseReceiptError("attestations", reason)
    if result is not None:
        _part("result", lambda: _check_result(proven.record, result))
    return proven


def verify_header(data: bytes, genesis: Genesis) -> ProvenHeader:
    """Verifies the proof of a block's header, whose parts are those of a receipt.

    Raises `FalseReceiptError`.
    """
    try:
        proof = read_json(data)
    except MalformedError as error:
        raise FalseReceiptError("malformed", error) from error
    if not _has_texts(proof, ("chain_id", "header", "certificate")) or not _has_path(proof):
        raise FalseReceiptError("malformed", "the members are not those of a proof")
    return _certified(proof, genesis, is_block=True)


def _certified(proof: dict[str, Any], genesis: Genesis, *, is_block: bool) -> ProvenHeader:
    header, links = _part("trust", lambda: _trusted(proof, genesis, is_block=is_block))
    voters, text = links[-1].voters if links else genesis.voters, proof["certificate"]
    certificate = _part("certificate", lambda: _certify(header, text, voters, genesis.id))
    return ProvenHeader(links, header, certificate)


def _part(name: str, check: Callable[[], T]) -> T:
    """Names the part in which a check fails."""
    try:
        return check()
    except ValueError as error:
        raise FalseReceiptError(name, error) from error


def _parse(data: bytes) -> dict[str, Any]:
    """Parses the file, which must be one line of JSON in its canonical form."""
    if len(data) > RECEIPT_BYTES_MAX:
        raise FalseReceiptError(
            "malformed", f"{len(data)} bytes, at most {RECEIPT_BYTES_MAX} allowed"
        )
    try:
        receipt = read_json(data)
        if not _has_shape(receipt):
            raise MalformedError("the members are not those of a receipt")
        if receipt["schema"] != _SCHEMA:
            raise MalformedError(f"schema {json.dumps(receipt['schema'])}, expected {_SCHEMA}")
        text = json.dumps(receipt, separators=(",", ":"), ensure_ascii=False) + "\n"
        if text.encode() != data or data != data.lower():
            raise MalformedError("not the canonical encoding")
    except ValueError as error:
        raise FalseReceiptError("malformed", error) from error
    return receipt


def _has_shape(receipt: dict[str, Any]) -> bool:
    """The members of a receipt have one order, unlike those of the API's responses."""
    if tuple(receipt) != (*_TEXTS, "trust_path") or not _has_path(receipt):
        return False
    is_ordered = all(tuple(link) == _LINK for link in receipt["trust_path"])
    return is_ordered and _has_texts(receipt, _TEXTS)


def _has_texts(value: dict[str, Any], names: tuple[str, ...]) -> bool:
    return all(isinstance(value.get(name), str) for name in names)


def _has_path(value: dict[str, Any]) -> bool:
    """Returns whether a document has a trust path."""
    path = value.get("trust_path")
    return isinstance(path, list) and all(
        isinstance(link, dict) and _has_texts(link, _LINK) for link in path
    )


def _trusted(
    receipt: dict[str, Any], genesis: Genesis, *, is_block: bool
) -> tuple[Header, tuple[Link, ...]]:
    """Follows the trust path from the genesis to the set that certifies the header.

    Validators of an earlier height may have signed several blocks of this one. All have the true
    state root, but which is committed, only the set decides that the header before names.
    """
    if receipt["chain_id"] != genesis.id.hex():
        raise MalformedError(
            f"the receipt is for chain {receipt['chain_id']}, the genesis for {genesis.id.hex()}"
        )
    voters, height, links = genesis.voters, 0, []
    for link in receipt["trust_path"]:
        header = _decode("header of the path", link["header"], Header.read, HEADER_BYTES)
        if header.height <= height:
            raise MalformedError(
                f"the header of height {header.height} does not follow height {height}"
            )
        certificate = _certify(header, link["certificate"], voters, genesis.id)
        following = _decode("set of the path", link["set"], ValidatorSet.read, SET_BYTES_MAX)
        if following.digest() != header.next_set:
            raise MalformedError("a set of the path is not the one its header names")
        voters, height = following, header.height
        links.append(Link(header, certificate, voters))
    last = _decode("header", receipt["header"], Header.read, HEADER_BYTES)
    if last.height <= height:
        raise MalformedError(f"the path ends at {height}, the header is at {last.height}")
    if is_block and last.height != height + 1:
        raise MalformedError(
            f"the path ends at height {height}, not at the parent of height {last.height}"
        )
    if is_block and links and links[-1].header.id != last.parent:
        raise MalformedError("the path ends at another block than the header's parent")
    return last, tuple(links)


def _bytes(text: str) -> bytes:
    # `fromhex` skips spaces, which no receipt has.
    if not text.isalnum():
        raise MalformedError("not hexadecimal") if text else MalformedError("empty")
    return bytes.fromhex(text)


def _decode(name: str, text: str, read: Callable[[Reader], T], limit: int) -> T:
    """Decodes a member of the receipt, which errors name."""
    try:
        return decode(_bytes(text), read, limit)
    except ValueError as error:
        raise MalformedError(f"{name}: {error}") from error


def _certify(header: Header, certificate: str, voters: ValidatorSet, chain: bytes) -> Certificate:
    parsed = _decode("certificate", certificate, Certificate.read, CERTIFICATE_BYTES_MAX)
    parsed.check(header, voters, chain)
    return parsed


def _included(receipt: dict[str, Any], header: Header) -> Proven:
    job = _decode("job_id", receipt["job_id"], lambda reader: reader.take(32), 32)
    record = _decode("record", receipt["record"], JobRecord.read, RECORD_BYTES_MAX)
    proof = _decode("proof", receipt["proof"], Proof.read, PROOF_BYTES_MAX)
    proof.check(header.state_root, job_key(job), _bytes(receipt["record"]))
    if record.phase not in DECIDED:
        raise MalformedError(f"the job is still {record.phase}")
    spec = _decode("spec", receipt["spec"], JobSpec.read, SPEC_BYTES_MAX + 4)
    if spec_hash(_bytes(receipt["spec"])) != record.spec_hash:
        raise MalformedError("the job specification is not the one in the record")
    return Proven(job, record, spec)


def _check_result(record: JobRecord, blob: bytes) -> None:
    if record.answer is None or record.answer.outcome != "ok":
        raise MalformedError("the job has no result")
    read_agreed(blob, record.answer.result_root)
