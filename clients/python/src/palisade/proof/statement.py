"""Statements: what the chain records for ever about a job, in the block that decides it."""

from __future__ import annotations

from dataclasses import dataclass

from palisade.proof.merkle import leaf_hash
from palisade.protocol.encoding import Reader, decode, items, optional, text, u8, u16, u32, u64

STATEMENT_VERSION = 1
_BYTES_MAX = 32 << 10


@dataclass(frozen=True)
class JobLimits:
    """The limits that the client set for the run."""

    fuel: int
    output_bytes: int
    memory_bytes: int


@dataclass(frozen=True)
class Run:
    """The result on which the attesters agreed."""

    result_root: bytes
    output_bytes: int
    fuel: int


@dataclass(frozen=True)
class Attester:
    """A validator with its voting power when the job started."""

    validator: bytes
    power: int


@dataclass(frozen=True)
class Statement:
    """How a job ended. Its text is not escaped."""

    version: int
    chain: bytes
    chain_name: str
    is_local: bool
    """Whether this is a development chain, whose keys are public."""
    height: int
    time_ms: int
    job: bytes
    client: bytes
    payer: bytes
    model_root: bytes
    input_root: bytes
    outputs: tuple[str, ...]
    """Names of the requested outputs; empty for all."""
    limits: JobLimits
    engine: int
    conformance: bytes
    outcome: str
    """How the run ended (`ok`, `model_trap`, …), or why there is none (`expired`, …)."""
    run: Run | None
    cost_max: int
    """The most that the job costs its payer in upal, without the transaction's fee."""
    is_contested: bool
    attesters: tuple[Attester, ...]
    total_power: int

    @classmethod
    def decode(cls, data: bytes) -> Statement:
        """Raises `MalformedError` unless `data` is the canonical encoding of a statement."""
        return decode(data, cls._read, _BYTES_MAX)

    @classmethod
    def _read(cls, reader: Reader) -> Statement:
        return cls(
            version=reader.u8(),
            chain=reader.take(32),
            chain_name=reader.text(),
            is_local=reader.flag(),
            height=reader.u64(),
            time_ms=reader.u64(),
            job=reader.take(32),
            client=reader.take(20),
            payer=reader.take(20),
            model_root=reader.take(32),
            input_root=reader.take(32),
            outputs=tuple(reader.items(reader.text)),
            limits=JobLimits(reader.u64(), reader.u64(), reader.u64()),
            engine=reader.u16(),
            conformance=reader.take(32),
            outcome=reader.text(),
            run=reader.optional(lambda: Run(reader.take(32), reader.u32(), reader.u64())),
            cost_max=reader.u64(),
            is_contested=reader.flag(),
            attesters=tuple(reader.items(lambda: Attester(reader.take(32), reader.u64()))),
            total_power=reader.u64(),
        )

    def encode(self) -> bytes:
        limits, run = self.limits, self.run
        parts = [
            u8(self.version) + self.chain + text(self.chain_name) + u8(self.is_local),
            u64(self.height) + u64(self.time_ms) + self.job + self.client + self.payer,
            self.model_root + self.input_root + items(map(text, self.outputs)),
            u64(limits.fuel) + u64(limits.output_bytes) + u64(limits.memory_bytes),
            u16(self.engine) + self.conformance + text(self.outcome),
            optional(run.result_root + u32(run.output_bytes) + u64(run.fuel) if run else None),
            u64(self.cost_max) + u8(self.is_contested),
            items(attester.validator + u64(attester.power) for attester in self.attesters),
            u64(self.total_power),
        ]
        return b"".join(parts)

    def leaf_hash(self) -> bytes:
        """Returns its hash in the tree of its block's statements."""
        return leaf_hash(self.encode())

    def output_root(self) -> bytes | None:
        """Returns the hash of the job's output; `None` unless the model ran to its end."""
        return self.run.result_root if self.run and self.outcome == "ok" else None

    def attested_power(self) -> int:
        return sum(attester.power for attester in self.attesters)
