"""Proposals, votes and the guardian's pause."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from palisade.arguments import account_bytes, flag, validator_bytes, whole
from palisade.errors import PalisadeError
from palisade.node import U64_MAX, Node, objects
from palisade.payments import pay
from palisade.protocol.digests import sha256
from palisade.protocol.encoding import items, text, u8, u32, u64
from palisade.protocol.transactions import pause, propose, vote


@dataclass(frozen=True)
class Action:
    """What a proposal does if it passes. Each class method makes one kind."""

    encoded: bytes

    @classmethod
    def set_params(cls, **values: int) -> Action:
        """Sets parameters, each to between half and double its value."""
        return cls(u32(0) + items(text(name) + _u64(name, it) for name, it in values.items()))

    @classmethod
    def schedule_upgrade(
        cls, height: int, protocol: int, binary_hashes: Iterable[str], conformance: str
    ) -> Action:
        """Schedules an upgrade, with the values of `palisade upgrade describe`."""
        version = u32(whole("protocol", protocol, 1, (1 << 32) - 1))
        hashes = items(map(_hash, binary_hashes))
        return cls(u32(1) + _u64("height", height) + version + hashes + _hash(conformance))

    @classmethod
    def set_guardian(cls, addresses: Iterable[str], threshold: int, blocks: int) -> Action:
        """Lets `threshold` of these accounts pause once, within this many blocks."""
        guardian = items(map(account_bytes, addresses)) + u8(whole("threshold", threshold, 2, 7))
        return cls(u32(2) + guardian + _u64("blocks", blocks))

    @classmethod
    def cancel_upgrade(cls) -> Action:
        """Cancels the pending upgrade."""
        return cls(u32(3))

    @classmethod
    def cancel_slashes(cls, *validators: str) -> Action:
        """Cancels the held slashes for wrong results of these validators."""
        return cls(u32(4) + items(map(validator_bytes, validators)))

    @classmethod
    def set_pause(cls, blocks: int) -> Action:
        """Pauses new jobs for this many blocks. Zero ends a pause."""
        return cls(u32(5) + _u64("blocks", blocks))


class Governance:
    """`Client.gov`. What is read is the node's word, in the documents of its API.

    What is sent returns the id of its transaction, once a block has it.
    """

    def __init__(self, node: Node) -> None:
        self._node = node

    def status(self) -> dict[str, Any]:
        """Returns `protocol`, `upgrade`, `paused_until` and `guardian`."""
        return self._get("/v1/governance")

    def proposals(self) -> list[dict[str, Any]]:
        """Returns the proposals with `id`, `action`, `state` and tally, newest first."""
        return objects(self._get("/v1/proposals"), "proposals")

    def proposal(self, number: int) -> dict[str, Any]:
        """Returns a proposal with its `voters`."""
        return self._get(f"/v1/proposals/{whole('number', number, 1, U64_MAX)}")

    def propose(self, action: Action, reasons: str = "") -> str:
        """Opens a vote, as an operator. Only the hash of `reasons` is sent, so publish them."""
        text_hash = sha256(reasons.encode()) if reasons else bytes(32)
        return pay(self._node, propose(action.encoded, text_hash)).id.hex()

    def vote(self, number: int, *, yes: bool) -> str:
        """Casts or changes the vote of the validator that the wallet operates."""
        body = vote(whole("number", number, 1, U64_MAX), yes=flag("yes", yes))
        return pay(self._node, body).id.hex()

    def pause(self) -> str:
        """Asks for a pause of new jobs, as one of the guardian's addresses."""
        return pay(self._node, pause()).id.hex()

    def _get(self, path: str) -> dict[str, Any]:
        return self._node.repeat(lambda: self._node.look_up(path))


def _u64(what: str, value: int) -> bytes:
    return u64(whole(what, value, 0, U64_MAX))


def _hash(digits: str) -> bytes:
    if not re.fullmatch("[0-9a-fA-F]{64}", digits):
        raise PalisadeError("gov.bad_action", f"{digits!r}: a hash has 64 hexadecimal digits")
    return bytes.fromhex(digits)
