"""Receipts made from parts, signed with the public development keys of the repository's test chain.

Whoever has the keys of all validators can prove anything, so tests reach each check of a receipt.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from palisade.protocol.blocks import Certificate, Header
from palisade.protocol.digests import sha256, tagged
from palisade.protocol.encoding import Reader, items, optional, u8, u16, u32, u64
from palisade.protocol.genesis import Genesis
from palisade.protocol.keys import SecretKey
from palisade.protocol.state import job_key

REPOSITORY = Path(__file__).parents[3]
DATA = REPOSITORY / "cli" / "tests" / "data"
GENESIS = (DATA / "genesis.toml").read_bytes()
CHAIN = Genesis.parse(GENESIS)
SEED = 42
NAMES = ("alice", "bob", "carol", "mallory")


@cache
def dev_key(name: str, role: str) -> SecretKey:
    return SecretKey(tagged("dev-key", u64(SEED), f"{name}/{role}".encode()))


@cache
def signature(key: SecretKey, digest: bytes) -> bytes:
    return key.sign(digest)


CONSENSUS = {(key := dev_key(name, "consensus")).public: key for name in NAMES}
SESSION = {(key := dev_key(name, "session")).public: key for name in NAMES}
IDS = {name: identifier for identifier, name in CHAIN.names.items()}


@dataclass
class Seat:
    """A committee seat: who holds it and what it says. `None` leaves the message out."""

    validator: bytes
    key: bytes
    outcome: int = 0
    root: bytes = b""
    fuel: int = 111_914
    output: bytes = b""
    """The variant of the revealed output with its fields."""
    salt: bytes = sha256(b"salt")
    signer: bytes | None = None
    key_kind: int = 1
    commits: bool = True
    reveals: bool = True


@dataclass
class Link:
    """A block that names these members of the next validator set: id, key, power."""

    height: int
    members: list[tuple[bytes, bytes, int]]

    def encode(self) -> bytes:
        return items(identifier + key + u64(power) for identifier, key, power in self.members)


@dataclass
class Draft:
    """All parts of a receipt that can differ."""

    spec: bytes
    job: bytes
    seats: list[Seat]
    client: bytes = bytes(20)
    phase: bytes = u32(4)
    answer: tuple[int, bytes, int] | None = None
    attempt: int = 0
    committee: int = 3
    amounts: list[int] = field(default_factory=lambda: [30607, 0, 30006, 600, 1, 0, 0])
    siblings: list[bytes] = field(default_factory=lambda: [sha256(b"a"), sha256(b"b")])
    height: int = 300
    round: int = 0
    voters: list[bytes] = field(default_factory=lambda: sorted(CONSENSUS))
    links: list[Link] = field(default_factory=list)
    chain: bytes = CHAIN.id

    def receipt(self) -> dict[str, object]:
        """The members of the file, every part signed by those who should sign it."""
        record = self._record()
        header = self.header(self.height, self._root(record), bytes(32))
        leaf = sha256(job_key(self.job)) + sha256(record)
        return {
            "schema": "palisade.receipt/1",
            "chain_id": self.chain.hex(),
            "job_id": self.job.hex(),
            "spec": self.spec.hex(),
            "commits": [self._commit(n, s).hex() for n, s in enumerate(self.seats) if s.commits],
            "reveals": [self._reveal(n, s).hex() for n, s in enumerate(self.seats) if s.reveals],
            "record": record.hex(),
            "proof": (items(self.siblings) + optional(leaf)).hex(),
            "header": header.hex(),
            "certificate": self.certificate(header, self.height).hex(),
            "trust_path": self.trust_path(),
        }

    def trust_path(self) -> list[dict[str, str]]:
        path = []
        for link in self.links:
            encoded = link.encode()
            header = self.header(link.height, bytes(32), tagged("set", encoded))
            certificate = self.certificate(header, link.height)
            path.append(
                {"header": header.hex(), "certificate": certificate.hex(), "set": encoded.hex()}
            )
        return path

    def header(
        self, height: int, state_root: bytes, next_set: bytes, body: bytes = bytes(32)
    ) -> bytes:
        head = u8(1) + u64(height) + u64(0) + bytes(32) + state_root + body + next_set
        return head + bytes(32 + 4 + 80 + 64)

    def certificate(self, header: bytes, height: int) -> bytes:
        vote = Certificate(height, self.round, Header.read(Reader(header)).id, ())
        parts = []
        for key in self.voters:
            signer = CONSENSUS.get(key) or SESSION[key]
            parts.append(key + signature(signer, vote.vote_digest(self.chain, key)))
        return u64(height) + u32(self.round) + vote.block + items(parts)

    def _record(self) -> bytes:
        answer = None
        if self.answer is not None:
            outcome, root, fuel = self.answer
            answer = u8(outcome) + root + u64(fuel)
        head = u8(1) + tagged("job-spec", self.spec) + self.client * 2 + self.phase
        middle = optional(answer) + u32(self.attempt) + u16(self.committee) + u64(1) + u64(2)
        seats = items(seat.validator + seat.key for seat in self.seats)
        return head + middle + b"".join(map(u64, self.amounts)) + seats

    def _root(self, record: bytes) -> bytes:
        position = sha256(job_key(self.job))
        found = sha256(b"JMT::LeafNode" + position + sha256(record))
        for depth in reversed(range(len(self.siblings))):
            is_right = position[depth // 8] << depth % 8 & 128
            pair = (self.siblings[depth], found) if is_right else (found, self.siblings[depth])
            found = sha256(b"JMT::IntrnalNode" + b"".join(pair))
        return found

    def _message(self, seat: Seat, kind: int, body: bytes) -> bytes:
        key = SESSION[seat.signer or seat.key]
        head = u8(1) + u8(seat.key_kind) + key.public + u64(0) * 3 + b"\0" + u32(kind)
        return head + body + signature(key, tagged("tx", self.chain, head + body))

    def _opening(self, seat: Seat) -> bytes:
        return seat.salt + u8(seat.outcome) + seat.root + bytes(32) + u64(seat.fuel)

    def _commit(self, number: int, seat: Seat) -> bytes:
        place = self.job + u32(self.attempt) + u16(number)
        opening = self._opening(seat)
        digest = tagged("commit", self.chain, place, seat.validator, opening)
        return self._message(seat, 7, place + digest)

    def _reveal(self, number: int, seat: Seat) -> bytes:
        place = self.job + u32(self.attempt) + u16(number)
        return self._message(seat, 8, place + self._opening(seat) + seat.output)


def draft(job: bytes, spec: bytes, blob: bytes, seats: tuple[str, ...] = NAMES[:3]) -> Draft:
    """A settled job of three seats that answered with this output blob."""
    root = tagged("result", sha256(blob), u64(len(blob)))
    output = u32(0) + u64(len(blob)) + blob
    if len(blob) > 4096:
        output = u32(1) + sha256(blob) + u64(len(blob))
    sitting = [
        Seat(IDS[name], dev_key(name, "session").public, root=root, output=output) for name in seats
    ]
    return Draft(spec, job, sitting, answer=(0, root, sitting[0].fuel), committee=len(sitting))


def to_bytes(receipt: dict[str, object]) -> bytes:
    """The one form of a receipt's file."""
    return json.dumps(receipt, separators=(",", ":")).encode() + b"\n"
