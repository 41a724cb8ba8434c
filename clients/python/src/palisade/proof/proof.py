"""`Proof`: a statement, its path to a checkpoint, and what the client discloses."""

from __future__ import annotations

from copy import copy
from dataclasses import dataclass, field, replace

from palisade.proof.failure import Failure, NotProvenError, decoding, require
from palisade.proof.file import read_parts, write_parts
from palisade.proof.history import Checkpoint, HistoryPath, StatementPath
from palisade.proof.inputs import read_inputs
from palisade.proof.model import Card, ModelSummary
from palisade.proof.note import Note
from palisade.proof.statement import STATEMENT_VERSION, Statement
from palisade.proof.text import TokenIds
from palisade.proof.vocabulary import Vocabulary
from palisade.protocol.digests import sha256
from palisade.protocol.manifests import Reference
from palisade.protocol.tensors import Tensor, read_agreed


@dataclass(frozen=True, repr=False)
class Proof:
    """A proof whose parts match each other. A forger can make one too: only `verify` tells.

    It starts with nothing disclosed. The constructor and each method that adds a part raise
    `NotProvenError` if the part is not the job's. Names of tensors are the model author's: escape
    them, and do not use them as paths.
    """

    statement: Statement
    path: StatementPath
    leaf: bytes = field(init=False)
    """The hash of its block's leaf in the history."""
    checkpoint: Checkpoint = field(init=False)
    """Where its path leads. Never suggest it to a recipient as the checkpoint to trust."""
    model: ModelSummary | None = field(init=False, default=None)
    outputs: tuple[Tensor, ...] | None = field(init=False, default=None)
    output_blob: bytes | None = field(init=False, default=None)
    inputs: tuple[Tensor, ...] | None = field(init=False, default=None)
    input_file: tuple[bytes, bytes] | None = field(init=False, default=None)
    """The arguments of `with_input`."""
    note: Note | None = field(init=False, default=None)
    excerpt: Vocabulary | bytes | None = field(init=False, default=None)
    """The tokens that the tensors use. They stay encoded if the card is of a later release."""

    def __post_init__(self) -> None:
        history = self.path.history_path(self.statement)
        checkpoint = history and history.checkpoint()
        require(checkpoint and self.statement.version == STATEMENT_VERSION, "statement")
        vars(self).update(leaf=history and history.leaf, checkpoint=checkpoint)

    def __repr__(self) -> str:
        # What is disclosed may be private.
        return f"<Proof of job {self.statement.job.hex()}>"

    @classmethod
    def parse(cls, file: bytes) -> Proof:
        """Reads a proof file; raises `NotProvenError` unless its parts match each other."""
        named, parts = read_parts(file)
        if parts["statement"] and parts["statement"][0] > STATEMENT_VERSION:
            raise NotProvenError(Failure("unknown_version"))
        with decoding("statement"):
            proof = cls(Statement.decode(parts["statement"]), StatementPath.decode(parts["path"]))
        require(proof.checkpoint == named, "statement")
        if "model" in parts:
            with decoding("model"):
                proof = proof.with_model(ModelSummary.decode(parts["model"]))
        if "output" in parts:
            proof = proof.with_output(parts["output"])
        if "input" in parts:
            proof = proof.with_input(parts["input_manifest"], parts["input"])
        if "note" in parts:
            with decoding("note"):
                proof = proof.with_note(Note.decode(parts["note"]))
        return proof._with_excerpt(parts["vocabulary"]) if "vocabulary" in parts else proof

    def to_bytes(self) -> bytes:
        """Returns the proof file."""
        (manifest, bundle), excerpt = self.input_file or (None, None), self.excerpt
        parts = {
            "statement": self.statement.encode(),
            "path": self.path.encode(),
            "model": self.model.encode() if self.model else None,
            "output": self.output_blob,
            "input_manifest": manifest,
            "input": bundle,
            "note": self.note.encode() if self.note else None,
            "vocabulary": excerpt.encode() if isinstance(excerpt, Vocabulary) else excerpt,
        }
        return write_parts(self.checkpoint, parts)

    def with_model(self, model: ModelSummary) -> Proof:
        """Discloses the model's name and card."""
        require(model.reference().model_root() == self.statement.model_root, "model")
        return self._with(model=model)

    def with_output(self, blob: bytes) -> Proof:
        """Discloses the output blob: a salt and the output tensors."""
        with decoding("output"):
            outputs = read_agreed(blob, self.statement.output_root() or b"")
        return self._with(output_blob=blob, outputs=tuple(outputs))

    def with_input(self, manifest: bytes, bundle: bytes) -> Proof:
        """Discloses the input. Its bundle is the job's secret and the elements of its tensors."""
        root = Reference(len(bundle), sha256(manifest)).input_root()
        require(root == self.statement.input_root, "input")
        with decoding("input"):
            return self._with(input_file=(manifest, bundle), inputs=read_inputs(manifest, bundle))

    def with_note(self, note: Note) -> Proof:
        """Discloses the client's note. The input must be disclosed first."""
        require(self.input_file and self.input_file[1].startswith(note.job_secret()), "note")
        return self._with(note=note)

    def with_vocabulary(self, vocabulary: Vocabulary) -> Proof:
        """Adds the tokens that the tensors use. Model, input and output must be disclosed first."""
        card = self.card()
        if card is None:
            raise NotProvenError(Failure("altered", part="vocabulary"))
        with decoding("vocabulary"):
            root, excerpt = vocabulary.narrow(card.vocabulary_size, set(self.token_ids() or ()))
        require(root == card.vocabulary_root, "vocabulary")
        return self._with(excerpt=excerpt)

    def _with_excerpt(self, data: bytes) -> Proof:
        if self.model and self.model.card and self.card() is None:
            return self._with(excerpt=data)
        with decoding("vocabulary"):
            return self.with_vocabulary(Vocabulary.decode(data))

    def without_input(self) -> Proof:
        """Returns the proof without the input, the note, and the tokens only the input uses."""
        proof = self._with(inputs=None, input_file=None, note=None, excerpt=None)
        excerpt = self.excerpt
        return proof.with_vocabulary(excerpt) if isinstance(excerpt, Vocabulary) else proof

    def updated(self, path: HistoryPath) -> Proof | None:
        """Returns the proof for the checkpoint of `path`; `None` unless that is of its block."""
        checkpoint = path.checkpoint()
        if checkpoint is None or (path.index, path.leaf) != (self.path.index, self.leaf):
            return None
        whole = replace(self.path, size=path.size, in_history=tuple(path.siblings))
        return self._with(path=whole, checkpoint=checkpoint)

    def card(self) -> Card | None:
        """Returns the model's card, if it is disclosed and this release can read it."""
        return Card.from_bytes(self.model.card) if self.model else None

    def token_ids(self) -> TokenIds | None:
        """Returns what the model read and wrote; `None` unless the tensors are those of a text."""
        card = self.card()
        return TokenIds.of(card, self.inputs or (), self.outputs or ()) if card else None

    def _with(self, **checked: object) -> Proof:
        # The constructor does not take these parts, so that none can bypass its check.
        proof = copy(self)
        vars(proof).update(checked)
        return proof
