"""The history: one Merkle tree with a leaf for each committed block.

statement -> results root -> leaf = block id ‖ results root -> checkpoint
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from palisade.proof.merkle import (
    PATH_BYTES_MAX,
    Frontier,
    Subtree,
    climb,
    inclusion_path,
    leaf_hash,
    read_hashes,
)
from palisade.proof.statement import Statement
from palisade.protocol.encoding import MalformedError, Reader, decode, items, u64


@dataclass(frozen=True, order=True)
class Checkpoint:
    """The first `size` blocks of a history, by their root. Its text form is `SIZE:ROOT`."""

    size: int
    root: bytes

    @classmethod
    def of(cls, history: Frontier) -> Checkpoint:
        return cls(history.size, history.root())

    @classmethod
    def parse(cls, text: str) -> Checkpoint:
        """Reads `SIZE:ROOT`; raises `MalformedError` for other text."""
        found = re.fullmatch("(0|[1-9][0-9]{0,19}):([0-9a-fA-F]{64})", text)
        if not found or int(found[1]) >> 64:
            raise MalformedError("expected SIZE:ROOT, a number of blocks and 64 hexadecimal digits")
        return cls(int(found[1]), bytes.fromhex(found[2]))

    @classmethod
    def read(cls, reader: Reader) -> Checkpoint:
        return cls(reader.u64(), reader.take(32))

    def encode(self) -> bytes:
        return u64(self.size) + self.root

    def __str__(self) -> str:
        return f"{self.size}:{self.root.hex()}"


def block_leaf(block: bytes, results_root: bytes) -> bytes:
    """Returns the hash of a block's leaf in the history."""
    return leaf_hash(block + results_root)


@dataclass(frozen=True)
class HistoryPath:
    """A leaf of the history with its siblings, from the leaf upwards. Anybody may supply it."""

    index: int
    size: int
    leaf: bytes
    siblings: Sequence[bytes]

    @classmethod
    def read(cls, index: int, size: int, read: Callable[[Subtree], bytes]) -> HistoryPath:
        """Returns the path of a leaf below `size`. `read` gives the root of a subtree."""
        return cls(index, size, read(Subtree(0, index)), inclusion_path(index, size, read))

    def checkpoint(self) -> Checkpoint | None:
        """Returns the checkpoint to which it leads; `None` if it is malformed."""
        # With other lengths, a node could move bytes from the leaf to its sibling.
        if any(len(digest) != 32 for digest in (self.leaf, *self.siblings)):
            return None
        roots = climb(self.leaf, self.index, self.size, self.siblings)
        return None if roots is None else Checkpoint(self.size, roots.whole)

    def prefix_of(self, trusted: Checkpoint) -> Checkpoint | None:
        """Returns the checkpoint that ends with this leaf, if the path leads to `trusted`."""
        roots = climb(self.leaf, self.index, self.size, self.siblings)
        if roots is None or self.checkpoint() != trusted:
            return None
        return Checkpoint(self.index + 1, roots.up_to_leaf)


@dataclass(frozen=True)
class StatementPath:
    """The way from a statement to a checkpoint: through the tree of its block, then the history."""

    position: int
    count: int
    in_block: tuple[bytes, ...]
    block: bytes
    index: int
    size: int
    in_history: tuple[bytes, ...]

    @classmethod
    def decode(cls, data: bytes) -> StatementPath:
        """Raises `MalformedError` unless `data` is the canonical encoding of a path."""

        def place(reader: Reader) -> tuple[int, int, tuple[bytes, ...]]:
            return reader.u64(), reader.u64(), read_hashes(reader)

        def read(reader: Reader) -> StatementPath:
            return cls(*place(reader), reader.take(32), *place(reader))

        return decode(data, read, 4 * 8 + 32 + 2 * PATH_BYTES_MAX)

    def encode(self) -> bytes:
        in_block = u64(self.position) + u64(self.count) + items(self.in_block)
        return in_block + self.block + u64(self.index) + u64(self.size) + items(self.in_history)

    def history_path(self, statement: Statement) -> HistoryPath | None:
        """Returns the part in the history; `None` if the part in the block is malformed."""
        results = climb(statement.leaf_hash(), self.position, self.count, self.in_block)
        if results is None:
            return None
        leaf = block_leaf(self.block, results.whole)
        return HistoryPath(self.index, self.size, leaf, self.in_history)
