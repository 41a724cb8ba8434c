"""A validator set that a client has verified, and the rule by which it moves on.

A header is correct if members with more than a third of the known set's power have signed it,
because one of them is honest. Heights prove nothing, since a forger chooses them.
"""

from __future__ import annotations

import json
from dataclasses import dataclass

from palisade.protocol.blocks import HEADER_BYTES, SET_BYTES_MAX, Certificate, Header, ValidatorSet
from palisade.protocol.documents import read_json
from palisade.protocol.encoding import MalformedError, decode
from palisade.protocol.receipt import ProvenHeader

FILE_BYTES_MAX = 2 * SET_BYTES_MAX + 4096
_SCHEMA = "palisade.checkpoint/1"


@dataclass(frozen=True)
class KnownSet:
    """A trusted header with the validator set of the height after it."""

    header: Header
    voters: ValidatorSet

    @classmethod
    def parse(cls, data: bytes, chain: bytes) -> KnownSet:
        """Reads a checkpoint file; raises `ValueError`."""
        file = read_json(data)
        if (file.get("schema"), file.get("chain_id")) != (_SCHEMA, chain.hex()):
            raise MalformedError(f"not a checkpoint file of chain {chain.hex()}")
        header = decode(bytes.fromhex(str(file.get("header"))), Header.read, HEADER_BYTES)
        voters = decode(bytes.fromhex(str(file.get("set"))), ValidatorSet.read, SET_BYTES_MAX)
        if voters.digest() != header.next_set:
            raise MalformedError("the validator set is not the one that its header names")
        return cls(header, voters)

    @classmethod
    def last_of(cls, proven: ProvenHeader) -> KnownSet | None:
        """Returns the set at which a trust path ends; `None` if that is the genesis."""
        return cls(proven.links[-1].header, proven.links[-1].voters) if proven.links else None

    def encode(self, chain: bytes) -> bytes:
        """Returns the checkpoint file."""
        parts = {"chain_id": chain, "header": self.header.encoded, "set": self.voters.encode()}
        file = {"schema": _SCHEMA} | {name: data.hex() for name, data in parts.items()}
        return json.dumps(file, separators=(",", ":")).encode() + b"\n"

    def follow(self, proven: ProvenHeader) -> KnownSet | None:
        """Returns the newest set that is known after a header.

        Returns `None` unless this set, or a successor that it has signed for, has signed it.
        """
        known = self
        for link in proven.links:
            if link.header.height > known.header.height and known._has_signed(link.certificate):
                known = KnownSet(link.header, link.voters)
        if known.header != proven.header and not known._has_signed(proven.certificate):
            return None
        # A link keeps only the signatures of the set before it, which may be too few for this one.
        # Its set is genuine all the same if the header names it too.
        last = KnownSet.last_of(proven)
        if (
            last is not None
            and last.header.height > self.header.height
            and last.header.next_set == proven.header.next_set
        ):
            return KnownSet(proven.header, last.voters)
        return known

    def _has_signed(self, certificate: Certificate) -> bool:
        """The signatures must have been verified."""
        signers = {signer for signer, _ in certificate.signatures}
        power = sum(member.power for member in self.voters.members if member.key in signers)
        return power * 3 > self.voters.total_power()
