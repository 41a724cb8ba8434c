"""Follows the present of a chain without executing its blocks.

A client holds one trusted header with a validator set, and has one rule: more than two thirds of
that set prove a header. This module has no clock, so its caller must limit the header's age.
"""

from __future__ import annotations

from dataclasses import dataclass

from palisade.proof.history import Checkpoint, block_leaf
from palisade.proof.merkle import Frontier, read_hashes
from palisade.protocol.blocks import Certificate, Header, ValidatorSet
from palisade.protocol.encoding import MalformedError, Reader, u64
from palisade.protocol.genesis import Genesis


def _read_next_set(reader: Reader, header: Header) -> ValidatorSet:
    voters = ValidatorSet.read(reader)
    if voters.digest() != header.next_set:
        raise MalformedError("the validator set is not the one that its header names")
    return voters


@dataclass(frozen=True)
class LightBlock:
    """A header with its commit certificate, and the validator set of the next height."""

    header: Header
    certificate: Certificate
    next_set: ValidatorSet

    @classmethod
    def read(cls, reader: Reader) -> LightBlock:
        header = Header.read(reader)
        return cls(header, Certificate.read(reader), _read_next_set(reader, header))


@dataclass(frozen=True)
class CheckpointBlock:
    """The last block of a checkpoint, which is computed from it by hashes alone."""

    header: Header
    checkpoint: Checkpoint
    next_set: ValidatorSet

    @classmethod
    def read(cls, reader: Reader) -> CheckpointBlock:
        header, results_root = Header.read(reader), reader.take(32)
        history = Frontier(reader.u64(), list(read_hashes(reader)))
        if history.size.bit_count() != len(history.roots):
            raise MalformedError("the hashes of a frontier do not fit its size")
        history.push(block_leaf(header.id, results_root))
        return cls(header, Checkpoint.of(history), _read_next_set(reader, header))


@dataclass(frozen=True)
class TrustedHeader:
    """What a client keeps of the newest header that it has verified."""

    chain: bytes
    height: int
    time_ms: int
    history: Checkpoint
    """The newest checkpoint that is known to be true. It covers all blocks below `height`."""
    voters: ValidatorSet

    @classmethod
    def of_genesis(cls, genesis: Genesis) -> TrustedHeader:
        return cls(genesis.id, 0, genesis.time_ms, genesis.history, genesis.voters)

    @classmethod
    def of_checkpoint(
        cls, genesis: Genesis, checkpoint: Checkpoint, last: CheckpointBlock
    ) -> TrustedHeader:
        """Trusts the validators after a checkpoint. `last` may come from anybody."""
        if last.checkpoint != checkpoint:
            raise MalformedError(f"the block is not the last one of the checkpoint {checkpoint}")
        if genesis.history.size + last.header.height != checkpoint.size:
            raise MalformedError(f"the checkpoint {checkpoint} ends with a block of another chain")
        return cls(genesis.id, last.header.height, last.header.time_ms, checkpoint, last.next_set)

    @classmethod
    def read(cls, reader: Reader) -> TrustedHeader:
        chain, height, time_ms = reader.take(32), reader.u64(), reader.u64()
        return cls(chain, height, time_ms, Checkpoint.read(reader), ValidatorSet.read(reader))

    def encode(self) -> bytes:
        head = self.chain + u64(self.height) + u64(self.time_ms)
        return head + self.history.encode() + self.voters.encode()

    def follow(self, block: LightBlock) -> TrustedHeader | None:
        """Returns the newer of both headers; `None` if too few of this set have signed the block.

        Raises `MalformedError` if its certificate is invalid.
        """
        new = block.header
        if not block.certificate.proves(new, self.voters, self.chain):
            return None
        if new.height <= self.height:
            return self
        return TrustedHeader(self.chain, new.height, new.time_ms, new.history, block.next_set)
