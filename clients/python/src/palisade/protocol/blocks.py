"""Block headers, validator sets and commit certificates."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import accumulate

from palisade.proof.history import Checkpoint
from palisade.protocol.digests import tagged
from palisade.protocol.encoding import MalformedError, Reader, decode, items, u8, u16, u32, u64
from palisade.protocol.keys import SIGNATURE_BYTES, read_key, verify

HEADER_BYTES = 365
_U64_MAX = (1 << 64) - 1
_PRECOMMIT = 2


@dataclass(frozen=True)
class Header:
    """The fields of a block header that a client needs."""

    id: bytes
    height: int
    time_ms: int
    parent: bytes
    state_root: bytes
    """Root of the state after the block before."""
    history: Checkpoint
    """The history up to and including the block before."""
    body: bytes
    """Hash of the block's transactions."""
    next_set: bytes
    """Digest of the validator set of the next height."""

    @classmethod
    def read(cls, reader: Reader) -> Header:
        encoded = reader.take(HEADER_BYTES)
        block, fields = tagged("block", encoded), Reader(encoded[1:])
        height, time_ms = fields.u64(), fields.u64()
        parent, state_root, history = fields.take(32), fields.take(32), Checkpoint.read(fields)
        body, next_set = fields.take(32), fields.take(32)
        return cls(block, height, time_ms, parent, state_root, history, body, next_set)


def read_block(data: bytes) -> tuple[Header, list[bytes]]:
    """Returns the header of a block and its signed transactions; raises `MalformedError`."""
    header = decode(data[:HEADER_BYTES], Header.read, HEADER_BYTES)
    body = data[HEADER_BYTES:]
    if tagged("body", body) != header.body:
        raise MalformedError("the transactions are not those that the header names")
    return header, decode(body, lambda reader: list(reader.items(reader.octets)), len(body))


@dataclass(frozen=True)
class Member:
    """A validator of one height; its power is its stake in upal."""

    id: bytes
    key: bytes
    power: int


@dataclass(frozen=True)
class ValidatorSet:
    """The validators of a height in ascending order of id."""

    members: tuple[Member, ...]

    @classmethod
    def read(cls, reader: Reader) -> ValidatorSet:
        def member() -> Member:
            return Member(reader.take(32), read_key(reader), reader.u64())

        return cls(tuple(reader.items(member)))

    def encode(self) -> bytes:
        return items(m.id + m.key + u64(m.power) for m in self.members)

    def digest(self) -> bytes:
        return tagged("set", self.encode())

    def total_power(self) -> int:
        return min(sum(member.power for member in self.members), _U64_MAX)

    def first_call_max(self) -> int:
        """Returns how many of the smallest validators it takes to make a result final."""
        total, powers = self.total_power(), sorted(member.power for member in self.members)
        too_few = sum(3 * power <= total for power in accumulate(powers))
        return min(max(too_few + 1, 2), len(powers))


@dataclass(frozen=True)
class Certificate:
    """Precommits for one block, as pairs of key and signature."""

    height: int
    round: int
    block: bytes
    signatures: tuple[tuple[bytes, bytes], ...]

    @classmethod
    def read(cls, reader: Reader) -> Certificate:
        def part() -> tuple[bytes, bytes]:
            return read_key(reader), reader.take(SIGNATURE_BYTES)

        height, voting_round, block = reader.u64(), reader.u32(), reader.take(32)
        return cls(height, voting_round, block, tuple(reader.items(part)))

    def vote_digest(self, chain: bytes, signer: bytes) -> bytes:
        """Returns the digest of the precommit that this validator signs."""
        head = u8(_PRECOMMIT) + u8(0) + u16(0) + signer + u64(self.height) + u32(self.round)
        return tagged("vote", chain, head, u32(33), b"\1" + self.block)

    def proves(self, header: Header, voters: ValidatorSet, chain: bytes) -> bool:
        """Returns whether more than two thirds of the voters' power have signed the header.

        Signatures of others are ignored. Raises `MalformedError` if the rest is invalid.
        """
        if (self.block, self.height) != (header.id, header.height):
            raise MalformedError("the certificate is for another block")
        powers: dict[bytes, int] = {}
        for member in voters.members:
            powers.setdefault(member.key, member.power)
        power, last = 0, b""
        for signer, signature in self.signatures:
            if signer not in powers:
                continue
            if signer <= last:
                raise MalformedError("signers are not in strictly ascending order")
            last = signer
            if not verify(signer, self.vote_digest(chain, signer), signature):
                raise MalformedError(f"signature of {signer.hex()} does not verify")
            power = min(power + powers[signer], _U64_MAX)
        return power * 3 > voters.total_power() * 2
