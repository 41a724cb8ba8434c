"""What a proof discloses of a model: its name, and the card that says what its tensors mean."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from palisade.protocol.digests import sha256
from palisade.protocol.encoding import MalformedError, Reader, decode, octets, text, u64
from palisade.protocol.manifests import Reference

Task = Literal["embedding", "generation"]
_TASKS: dict[int, Task] = {1: "embedding", 2: "generation"}
_CARD_VERSION = 1
_CARD_BYTES_MAX = 32 << 10


@dataclass(frozen=True)
class ModelSummary:
    """What a model's root commits to directly. `manifest` is the SHA-256 of its whole manifest."""

    file_bytes: int
    name: str
    licence: str
    card: bytes
    manifest: bytes

    @classmethod
    def decode(cls, data: bytes) -> ModelSummary:
        """Raises `MalformedError` unless `data` is the canonical encoding of a summary."""

        def read(reader: Reader) -> ModelSummary:
            return cls(reader.u64(), reader.text(), reader.text(), reader.octets(), reader.take(32))

        return decode(data, read, _CARD_BYTES_MAX + 1_024)

    def encode(self) -> bytes:
        labels = text(self.name) + text(self.licence)
        return u64(self.file_bytes) + labels + octets(self.card) + self.manifest

    def reference(self) -> Reference:
        """Returns the reference by which jobs name this model."""
        return Reference(self.file_bytes, sha256(self.encode()))


@dataclass(frozen=True)
class Card:
    """The card of a text model. It is the word of the model's author."""

    task: Task
    vocabulary_size: int
    vocabulary_root: bytes
    end_tokens: tuple[int, ...]

    @classmethod
    def from_bytes(cls, data: bytes) -> Card | None:
        """Returns `None` unless this release knows the card. Proofs then show tensors."""

        def read(reader: Reader) -> Card:
            version, task = reader.u8(), reader.u8()
            if version != _CARD_VERSION or task not in _TASKS:
                raise MalformedError("an unknown kind of card")
            size, root, end_tokens = reader.u32(), reader.take(32), reader.items(reader.u32)
            # The terms of the fuel formula, which a verifier does not use.
            reader.items(lambda: (reader.u64(), reader.items(lambda: reader.take(2))))
            return cls(_TASKS[task], size, root, tuple(end_tokens))

        try:
            return decode(data, read, _CARD_BYTES_MAX)
        except MalformedError:
            return None
