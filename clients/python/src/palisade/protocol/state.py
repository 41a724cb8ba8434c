"""The records of jobs and parameters in the chain's state, and their Merkle proofs."""

from __future__ import annotations

from dataclasses import dataclass

from palisade.protocol.digests import sha256, tagged
from palisade.protocol.encoding import MalformedError, Reader, decode, u8, u32

RECORD_BYTES_MAX = 512 + 256 * 185
PROOF_BYTES_MAX = 8 + 256 * 32 + 1 + 64
OUTCOMES = (
    "ok",
    "model_trap",
    "fuel_exhausted",
    "output_too_large",
    "engine_refused",
    "input_not_shown",
)
_PHASES = ("queued", "running", "final", "settled", "failed", "ambiguous", "cancelled", "expired")
_FAILURES = ("file_missing", "time_exceeded", "not_attested", "upgrade")
DECIDED = frozenset(_PHASES[2:])
"""The phases in which a job has a receipt."""
_SEAT_STATES = ("open", "attested", "declined", "missed", "dropped", "overdue", "released")
_DECLINE_REASONS = range(1, 10)
_U64_MAX = (1 << 64) - 1


@dataclass(frozen=True)
class Answer:
    """The answer of a run. Two answers agree if all fields are equal."""

    outcome: str
    result_root: bytes
    output_bytes: int
    fuel: int
    trace_hash: bytes

    @classmethod
    def read(cls, reader: Reader) -> Answer:
        code = reader.u8()
        if code >= len(OUTCOMES):
            raise MalformedError(f"outcome {code}")
        return cls(OUTCOMES[code], reader.take(32), reader.u32(), reader.u64(), reader.take(32))

    def failure_code(self) -> int | None:
        """Returns the detail of a run that failed. There are few codes, so they are tried."""
        outcome = u8(OUTCOMES.index(self.outcome))
        roots = ((code, tagged("outcome", outcome, u32(code))) for code in range(256))
        return next((code for code, root in roots if root == self.result_root), None)


@dataclass(frozen=True)
class Amounts:
    """How the price of a job was spent, in upal."""

    locked: int
    held: int
    paid: int
    fee: int
    refunded: int
    burned: int


@dataclass(frozen=True)
class Seat:
    """A validator's task to run a job, and the answer that it has attested."""

    validator: bytes
    stake: int
    answer: Answer | None

    @classmethod
    def read(cls, reader: Reader) -> Seat:
        validator, stake = reader.take(32), reader.u64()
        _called, _deadline = reader.u64(), reader.u64()
        answer = None
        match _SEAT_STATES[reader.variant(len(_SEAT_STATES))]:
            case "attested":
                answer, _seal, _height = Answer.read(reader), reader.take(32), reader.u64()
            case "declined" if reader.u8() not in _DECLINE_REASONS:
                raise MalformedError("not a reason to decline")
            case "dropped":
                _verdict = reader.u64()
        _paid = reader.u64()
        return cls(validator, stake, answer)


@dataclass(frozen=True)
class JobRecord:
    """The record of a job."""

    spec_hash: bytes
    client: bytes
    phase: str
    failure: str | None
    """Why a failed job failed."""
    answer: Answer | None
    is_contested: bool
    total_stake: int
    amounts: Amounts
    seats: tuple[Seat, ...]

    @classmethod
    def read(cls, reader: Reader) -> JobRecord:
        _version, spec_hash = reader.u8(), reader.take(32)
        client, _payer = reader.take(20), reader.take(20)
        phase = _PHASES[reader.variant(len(_PHASES))]
        failure = _FAILURES[reader.variant(len(_FAILURES))] if phase == "failed" else None
        answer = reader.optional(lambda: Answer.read(reader))
        is_contested = reader.variant(2) == 1
        _work, _submitted, _queue_rank = reader.u64(), reader.u64(), reader.u64()
        _decided, _due = reader.optional(reader.u64), reader.u64()
        total_stake, _first_call = reader.u64(), reader.u16()
        amounts = Amounts(*(reader.u64() for _ in range(6)))
        seats = tuple(reader.items(lambda: Seat.read(reader)))
        return cls(
            spec_hash, client, phase, failure, answer, is_contested, total_stake, amounts, seats
        )

    @property
    def attesters(self) -> list[Seat]:
        """The seats that have attested the final answer."""
        return [seat for seat in self.seats if seat.answer and seat.answer == self.answer]

    @property
    def cost(self) -> int:
        """What the job costs in upal, without the fee of its transaction."""
        return max(0, self.amounts.locked - self.amounts.refunded)

    def is_supported(self) -> bool:
        """Returns whether the job has an answer if its phase needs one, with enough stake."""
        if self.phase not in ("final", "settled"):
            return self.answer is None
        stake = min(sum(seat.stake for seat in self.attesters), _U64_MAX)
        if len(self.attesters) < 2:
            return 3 * stake > 2 * self.total_stake
        return (2 if self.is_contested else 3) * stake > self.total_stake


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


def changed_params(root: bytes, record: bytes, path: bytes) -> dict[str, int]:
    """Returns the parameters that proposals have set; raises `MalformedError` for a false proof."""
    decode(path, Proof.read, PROOF_BYTES_MAX).check(root, b"\5\1", record)
    reader = Reader(record)
    _version = reader.u8()
    return dict(reader.items(lambda: (reader.text(), reader.u64())))
