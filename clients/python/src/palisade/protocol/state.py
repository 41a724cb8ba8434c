"""The record of a job in the chain's state, and its Merkle proof."""

from __future__ import annotations

from dataclasses import dataclass

from palisade.protocol.digests import sha256
from palisade.protocol.encoding import MalformedError, Reader
from palisade.protocol.keys import read_key

RECORD_BYTES_MAX = 512 + 256 * 65
PROOF_BYTES_MAX = 8 + 256 * 32 + 1 + 64
OUTCOMES = (
    "ok",
    "model_trap",
    "fuel_exhausted",
    "output_too_large",
    "engine_refused",
    "input_not_shown",
)
_PHASES = (
    "queued",
    "queued",
    "commit",
    "reveal",
    "settled",
    "resolved",
    "ambiguous",
    "cancelled",
    "expired",
    "failed",
    "disputed",
)
_LEVELS = ("", "whole_set_")
_FAILURES = ("no_quorum", "declined", "input_unavailable", "cohort_frozen")
ENDS = frozenset({"settled", "resolved", "ambiguous", "cancelled", "expired", "failed"})


def read_outcome(reader: Reader) -> str:
    code = reader.u8()
    if code >= len(OUTCOMES):
        raise MalformedError(f"outcome {code}")
    return OUTCOMES[code]


@dataclass(frozen=True)
class Answer:
    """The answer of a run. Two answers agree if all fields are equal."""

    outcome: str
    result_root: bytes
    fuel: int


@dataclass(frozen=True)
class Amounts:
    """How the price of a job was spent, in upal."""

    locked: int
    held: int
    paid: int
    fee: int
    refunded: int
    burned: int
    compensated: int


@dataclass(frozen=True)
class Seat:
    """A place in the committee of a job: its validator, and the key that signs for it."""

    validator: bytes
    session_key: bytes


@dataclass(frozen=True)
class JobRecord:
    """The record of a job."""

    spec_hash: bytes
    client: bytes
    payer: bytes
    phase: str
    failure: str | None
    """Why a failed job failed."""
    answer: Answer | None
    attempt: int
    committee: int
    """Number of committee seats; seats from this number on belong to the whole set."""
    amounts: Amounts
    seats: tuple[Seat, ...]

    @classmethod
    def read(cls, reader: Reader) -> JobRecord:
        reader.u8()
        spec_hash, client, payer = reader.take(32), reader.take(20), reader.take(20)
        phase, failure = _read_phase(reader)
        answer = reader.optional(
            lambda: Answer(read_outcome(reader), reader.take(32), reader.u64())
        )
        attempt, committee, _submitted, _deadline = (
            reader.u32(),
            reader.u16(),
            reader.u64(),
            reader.u64(),
        )
        amounts = Amounts(*(reader.u64() for _ in range(7)))
        seats = reader.items(lambda: Seat(reader.take(32), read_key(reader)))
        return cls(
            spec_hash,
            client,
            payer,
            phase,
            failure,
            answer,
            attempt,
            committee,
            amounts,
            tuple(seats),
        )


def _read_phase(reader: Reader) -> tuple[str, str | None]:
    phase = _PHASES[reader.variant(len(_PHASES))]
    if phase in ("commit", "reveal"):
        return _LEVELS[reader.variant(len(_LEVELS))] + phase, None
    if phase == "failed":
        return phase, _FAILURES[reader.variant(len(_FAILURES))]
    return phase, None


@dataclass(frozen=True)
class Proof:
    """A Merkle proof: siblings from the root down, then position and value hash of a leaf."""

    siblings: tuple[bytes, ...]
    leaf: tuple[bytes, bytes] | None

    @classmethod
    def read(cls, reader: Reader) -> Proof:
        siblings = reader.items(lambda: reader.take(32))
        leaf = reader.optional(lambda: (reader.take(32), reader.take(32)))
        return cls(tuple(siblings), leaf)

    def check(self, root: bytes, key: bytes, value: bytes) -> None:
        """Raises `MalformedError` unless the key has this value under this root."""
        position = sha256(key)
        if self.leaf != (position, sha256(value)):
            raise MalformedError("proof does not match the key and value")
        if len(self.siblings) > 256:
            raise MalformedError(f"{len(self.siblings)} siblings, at most 256 possible")
        found = sha256(b"JMT::LeafNode" + b"".join(self.leaf))
        bits = int.from_bytes(position, "big")
        for depth in reversed(range(len(self.siblings))):
            sibling = self.siblings[depth]
            is_right = bits >> (255 - depth) & 1
            pair = sibling + found if is_right else found + sibling
            found = sha256(b"JMT::IntrnalNode" + pair)
        if found != root:
            raise MalformedError(f"proof leads to root {found.hex()}, expected {root.hex()}")


def job_key(job: bytes) -> bytes:
    """Returns the key of a job's record in the state."""
    return b"\4\0" + job
