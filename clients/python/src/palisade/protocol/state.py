"""The records of accounts and parameters in the chain's state, and their Merkle paths."""

from __future__ import annotations

from dataclasses import dataclass

from palisade.protocol.digests import sha256
from palisade.protocol.encoding import MalformedError, Reader

PARAMS_KEY = b"\5\1"
_EMPTY = b"SPARSE_MERKLE_PLACEHOLDER_HASH__"


@dataclass(frozen=True)
class StatePath:
    """Siblings from the root down, then position and value hash of the leaf at which they end."""

    siblings: tuple[bytes, ...]
    leaf: tuple[bytes, bytes] | None

    @classmethod
    def read(cls, reader: Reader) -> StatePath:
        siblings = reader.items(lambda: reader.take(32))
        leaf = reader.optional(lambda: (reader.take(32), reader.take(32)))
        return cls(tuple(siblings), leaf)

    def check(self, root: bytes, key: bytes, value: bytes | None) -> None:
        """Raises `MalformedError` unless the key has this value, or none, under this root."""
        position = sha256(key)
        # A key is absent if its path ends in an empty subtree, or in the leaf of another key.
        shown = self.leaf[1] if self.leaf and self.leaf[0] == position else None
        if shown != (None if value is None else sha256(value)):
            raise MalformedError("the path does not match the key and value")
        if len(self.siblings) > 256:
            raise MalformedError(f"{len(self.siblings)} siblings, at most 256 possible")
        found = sha256(b"JMT::LeafNode" + b"".join(self.leaf)) if self.leaf else _EMPTY
        bits = int.from_bytes(position, "big")
        for depth in reversed(range(len(self.siblings))):
            sibling = self.siblings[depth]
            is_right = bits >> (255 - depth) & 1
            pair = sibling + found if is_right else found + sibling
            found = sha256(b"JMT::IntrnalNode" + pair)
        if found != root:
            raise MalformedError(f"the path leads to root {found.hex()}, expected {root.hex()}")


def account_key(address: bytes) -> bytes:
    return b"\1\0" + address


def account_nonce(record: bytes | None) -> int:
    """Returns the nonce of an account's next transaction."""
    if record is None:
        return 0
    reader = Reader(record)
    _version, _balance = reader.u8(), reader.u64()
    return reader.u64()


def changed_params(record: bytes | None) -> dict[str, int]:
    """Returns the parameters that proposals have set."""
    reader = Reader(record or b"")
    _version = reader.u8()
    return dict(reader.items(lambda: (reader.text(), reader.u64())))
