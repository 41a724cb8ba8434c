"""Vocabularies: the bytes of each token of a model, in a Merkle tree.

A proof carries only the tokens that its job used, so a verifier needs no tokenizer.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Container, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from palisade.proof.merkle import leaf_hash, node_hash, read_hashes, split
from palisade.protocol.encoding import MalformedError, Reader, decode, items, octets, u8, u32


class Token(NamedTuple):
    """An entry of a vocabulary. Its `data` need not be complete UTF-8."""

    is_control: bool
    data: bytes

    def encode(self) -> bytes:
        return u8(self.is_control) + octets(self.data)


@dataclass(frozen=True)
class Vocabulary:
    """All or some tokens of a model, with one multiproof for them."""

    tokens: tuple[tuple[int, Token], ...]
    """In ascending order of their ids."""
    hashes: tuple[bytes, ...]
    """The hashes of the largest nodes without any of these tokens, from left to right."""

    @classmethod
    def of(cls, tokens: Iterable[Token]) -> Vocabulary:
        """Returns the whole vocabulary in which the id of each token is its position."""
        return cls(tuple(enumerate(tokens)), ())

    @classmethod
    def decode(cls, data: bytes) -> Vocabulary:
        """Raises `MalformedError` unless `data` is the canonical encoding of an excerpt."""

        def read(reader: Reader) -> Vocabulary:
            tokens = reader.items(lambda: (reader.u32(), Token(reader.flag(), reader.octets())))
            return cls(tuple(tokens), read_hashes(reader))

        return decode(data, read, len(data))

    def encode(self) -> bytes:
        tokens = items(u32(token_id) + token.encode() for token_id, token in self.tokens)
        return tokens + items(self.hashes)

    def narrow(self, size: int, wanted: Container[int]) -> tuple[bytes, Vocabulary]:
        """Returns the root, and the excerpt that has only the `wanted` ones of these tokens.

        Raises `MalformedError` if this is not an excerpt of a vocabulary of `size` tokens.
        """
        tokens, hashes = deque(self.tokens), deque(self.hashes)
        kept_tokens: list[tuple[int, Token]] = []
        kept_hashes: list[bytes] = []

        def walk(start: int, end: int) -> bytes:
            tokens_before, hashes_before = len(kept_tokens), len(kept_hashes)
            if not (tokens and start <= tokens[0][0] < end):
                if not hashes:
                    raise MalformedError("a hash of the vocabulary is missing")
                digest = hashes.popleft()
            elif end - start > 1:
                middle = split(start, end)
                digest = node_hash(walk(start, middle), walk(middle, end))
            else:
                if start in wanted:
                    kept_tokens.append(tokens[0])
                digest = leaf_hash(tokens.popleft()[1].encode())
            if len(kept_tokens) == tokens_before:
                kept_hashes[hashes_before:] = [digest]
            return digest

        root = walk(0, size)
        if tokens or hashes:
            raise MalformedError("tokens or hashes have no place in the vocabulary")
        return root, Vocabulary(tuple(kept_tokens), tuple(kept_hashes))
