"""Append-only Merkle trees, as in Certificate Transparency (RFC 9162, section 2.1)."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import reduce
from typing import NamedTuple

from palisade.protocol.digests import sha256
from palisade.protocol.encoding import MalformedError, Reader

PATH_BYTES_MAX = 8 + 64 * 32


def leaf_hash(leaf: bytes) -> bytes:
    return sha256(b"\0" + leaf)


def node_hash(left: bytes, right: bytes) -> bytes:
    return sha256(b"\1" + left + right)


def read_hashes(reader: Reader) -> tuple[bytes, ...]:
    return tuple(reader.items(lambda: reader.take(32)))


def split(start: int, end: int) -> int:
    """Returns where two or more leaves divide: after the largest power of two below their count."""
    return start + (1 << ((end - start - 1).bit_length() - 1))


def _join(roots: Sequence[bytes]) -> bytes:
    return reduce(lambda right, left: node_hash(left, right), reversed(roots))


class Subtree(NamedTuple):
    """A complete subtree of `2**level` leaves, by its position among those of its level."""

    level: int
    position: int


def _covering(start: int, end: int) -> Iterator[Subtree]:
    while start < end:
        level = (end - start).bit_length() - 1
        yield Subtree(level, start >> level)
        start += 1 << level


@dataclass
class Frontier:
    """The roots of the complete subtrees that cover all leaves, largest first."""

    size: int = 0
    roots: list[bytes] = field(default_factory=list)

    @classmethod
    def parse(cls, text: str) -> Frontier:
        """Reads `SIZE:HASH:HASH…`; raises `MalformedError` for other text."""
        if re.fullmatch(r"\+?[0-9]{1,20}(:[0-9a-fA-F]{64}){0,64}", text):
            size, *roots = text.split(":")
            if int(size) < 1 << 64 and int(size).bit_count() == len(roots):
                return cls(int(size), [bytes.fromhex(root) for root in roots])
        raise MalformedError("expected SIZE:HASH:HASH…, with one hash for each set bit of the size")

    def push(self, leaf: bytes) -> None:
        """Adds a leaf by its hash. Subtrees of equal size merge, like the carry in a counter."""
        self.size += 1
        kept = self.size.bit_count() - 1
        self.roots[kept:] = [_join([*self.roots[kept:], leaf])]

    def path_of_next(self) -> tuple[bytes, ...]:
        """Returns the inclusion path of the next leaf, in the tree that ends with that leaf."""
        return tuple(reversed(self.roots))

    def root(self) -> bytes:
        return _join(self.roots) if self.roots else sha256(b"")


def root_of(leaves: Iterable[bytes]) -> bytes:
    """Returns the root of the tree with these leaf hashes."""
    frontier = Frontier()
    for leaf in leaves:
        frontier.push(leaf)
    return frontier.root()


def inclusion_path(index: int, size: int, read: Callable[[Subtree], bytes]) -> tuple[bytes, ...]:
    """Returns the siblings from a leaf upwards. `read` gives the root of a subtree."""
    start, end, path = 0, size, []
    while end - start > 1:
        middle = split(start, end)
        left, right = (start, middle), (middle, end)
        (start, end), sibling = (left, right) if index < middle else (right, left)
        path.append(_join([read(subtree) for subtree in _covering(*sibling)]))
    return tuple(reversed(path))


class PathRoots(NamedTuple):
    """The roots of the tree that ends with a leaf, and of the whole tree."""

    up_to_leaf: bytes
    whole: bytes


def climb(leaf: bytes, index: int, size: int, path: Sequence[bytes]) -> PathRoots | None:
    """Follows an inclusion path; `None` without such a leaf, or if its length is wrong."""
    if not 0 <= index < size < 1 << 64:
        return None
    # Below the level at which the ways to this leaf and to the last one meet, the bits of the
    # index give the side of each sibling. Above it, there are only siblings on the left.
    below = (index ^ (size - 1)).bit_length()
    if len(path) != below + (index >> below).bit_count():
        return None
    up_to_leaf = whole = leaf
    for level, sibling in enumerate(path):
        if level >= below or index >> level & 1:
            up_to_leaf, whole = node_hash(sibling, up_to_leaf), node_hash(sibling, whole)
        else:
            whole = node_hash(whole, sibling)
    return PathRoots(up_to_leaf, whole)
