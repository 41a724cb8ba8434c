"""What a proof discloses of a model: its name, and the card that says what its tensors mean."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Literal, get_args

from palisade.protocol.digests import sha256
from palisade.protocol.encoding import MalformedError, Reader, decode, octets, text, u64
from palisade.protocol.manifests import Reference

Task = Literal["embedding", "generation", "classification", "reranking", "token-classification"]
_TASKS: dict[int, Task] = dict(enumerate(get_args(Task), 1))
_ACTIVATIONS = {0: "identity", 1: "softmax", 2: "sigmoid"}
_PRECISIONS = {1: "f32", 2: "int8", 3: "int4"}
_NAME = "[A-Za-z0-9][A-Za-z0-9._-]{0,95}"
_OPTION = re.compile("--pooling (mean|cls|last-token)|--tokens-max [0-9]{1,10}|--no-chat-template")
_OPTIONS_MAX = 3
_CARD_VERSION = 1
_CARD_BYTES_MAX = 128 << 10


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
class Head:
    """The labels of a model that classifies or ranks, and how its scores follow from its logits."""

    labels: tuple[str, ...]
    activation: str

    @classmethod
    def read(cls, reader: Reader) -> Head:
        return cls(tuple(reader.items(reader.text)), _named(reader, _ACTIVATIONS))


@dataclass(frozen=True)
class Origin:
    """The files from which a model was built, according to its author. Strings are untrusted."""

    repository: str
    commit: str
    precision: str
    recipe: int
    options: tuple[str, ...]
    files: tuple[tuple[str, bytes], ...]
    """The name and SHA-256 of each."""

    @classmethod
    def read(cls, reader: Reader) -> Origin:
        source = reader.text(), reader.text(), _named(reader, _PRECISIONS), reader.u32()
        options = tuple(reader.items(reader.text))
        return cls(*source, options, tuple(reader.items(lambda: (reader.text(), reader.take(32)))))

    def import_command(self, task: Task) -> str | None:
        """Returns the command that imports the model again, if it is safe to paste into a shell."""
        is_repository = re.fullmatch(f"{_NAME}(/{_NAME})?", self.repository)
        if not (is_repository and re.fullmatch("[0-9a-f]{40}", self.commit)):
            return None
        if len(self.options) > _OPTIONS_MAX or not all(map(_OPTION.fullmatch, self.options)):
            return None
        command = (
            f"palisade model import {self.repository} --revision {self.commit} --task {task} "
            f"--precision {self.precision} --recipe {self.recipe} --name claimed"
        )
        return " ".join([command, *self.options])


def _named(reader: Reader, names: dict[int, str]) -> str:
    if (code := reader.u8()) not in names:
        raise MalformedError("an unknown kind of card")
    return names[code]


@dataclass(frozen=True)
class Card:
    """The card of a text model. It is the word of the model's author."""

    task: Task
    vocabulary_size: int
    vocabulary_root: bytes
    end_tokens: tuple[int, ...]
    fuel: tuple[tuple[int, list[tuple[int, int]]], ...]
    """The terms of the fuel formula: a coefficient, and the (input, axis) of each factor."""
    head: Head | None
    origin: Origin | None

    @classmethod
    def from_bytes(cls, data: bytes) -> Card | None:
        """Returns `None` unless this release knows the card. Proofs then show tensors."""

        def read(reader: Reader) -> Card:
            version, task = reader.u8(), reader.u8()
            if version != _CARD_VERSION or task not in _TASKS:
                raise MalformedError("an unknown kind of card")
            size, root, end_tokens = reader.u32(), reader.take(32), reader.items(reader.u32)
            fuel = reader.items(
                lambda: (reader.u64(), reader.items(lambda: (reader.u8(), reader.u8())))
            )
            head = reader.optional(lambda: Head.read(reader))
            origin = reader.optional(lambda: Origin.read(reader))
            return cls(_TASKS[task], size, root, tuple(end_tokens), tuple(fuel), head, origin)

        try:
            return decode(data, read, _CARD_BYTES_MAX)
        except MalformedError:
            return None
