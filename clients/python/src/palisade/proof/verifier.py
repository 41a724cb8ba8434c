"""Decides whether a proof is true, by the checkpoints that its recipient trusts."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from palisade.proof.caveats import Caveat
from palisade.proof.content import Chain, ClaimedOrigin, Job, Model, NoteEntry, Proven, ShownTensor
from palisade.proof.escape import escape, escape_lines
from palisade.proof.failure import Failure, NotProvenError
from palisade.proof.history import Checkpoint, HistoryPath
from palisade.proof.merkle import Frontier
from palisade.proof.proof import Proof
from palisade.proof.report import Report
from palisade.proof.steering import Steering
from palisade.proof.vocabulary import Vocabulary
from palisade.protocol.tensors import Tensor

FindPath = Callable[[int, Checkpoint], HistoryPath | None]


@dataclass(frozen=True)
class Expected:
    """What the recipient expects a proof to be about."""

    job: bytes | None = None
    model: bytes | None = None
    """The model's root. Without it, a proof shows only that *some* model gave this answer."""
    inputs: Sequence[Tensor] = ()
    """Tensors that must be among the job's inputs, bit for bit."""

    def check(self, proof: Proof) -> Failure | None:
        """Returns the first difference, whether or not the proof is true."""
        if self.job not in (None, proof.statement.job):
            return Failure("other_job")
        if self.model not in (None, proof.statement.model_root):
            return Failure("other_model")
        if any(tensor not in (proof.inputs or ()) for tensor in self.inputs):
            return Failure("other_input" if proof.inputs else "input_withheld")
        return None


def verify(
    proof: Proof | bytes,
    checkpoints: Iterable[Checkpoint],
    expected: Expected | None = None,
    find_path: FindPath | None = None,
) -> Report:
    """Verifies a proof, or the bytes of its file, against checkpoints that the recipient trusts.

    They must be consistent with each other, and at least one must include the job.
    `find_path(index, checkpoint)` asks anybody for the path of a leaf. A wrong answer counts as
    none. It is not called if the only checkpoint is the proof's own.
    """
    try:
        proof = proof if isinstance(proof, Proof) else Proof.parse(proof)
    except NotProvenError as error:
        return Report(error.failure)
    trusted, expected = sorted(set(checkpoints), reverse=True), expected or Expected()
    failure = _check_history(proof, trusted, find_path)
    if failure and failure.verdict == "false":
        return Report(failure)
    return Report(expected.check(proof) or failure or _proven(proof, trusted, expected))


def _check_history(
    proof: Proof, trusted: list[Checkpoint], find_path: FindPath | None
) -> Failure | None:
    """`trusted` begins with the newest checkpoint."""
    index, size = proof.path.index, proof.checkpoint.size
    if not trusted:
        return Failure("no_checkpoint", size)
    newest, *older = trusted

    def true_path(index: int) -> HistoryPath | None:
        path = find_path(index, newest) if find_path else None
        return path if path and path.index == index and path.checkpoint() == newest else None

    for checkpoint in older:
        if checkpoint.size == newest.size:
            is_prefix = False
        elif checkpoint.size == 0:
            is_prefix = checkpoint == Checkpoint.of(Frontier())
        elif path := true_path(checkpoint.size - 1):
            is_prefix = checkpoint == path.prefix_of(newest)
        else:
            return Failure("checkpoints_unlinked")
        if not is_prefix:
            return Failure("checkpoints_conflict")
    if proof.checkpoint in trusted:
        return None
    if index >= newest.size:
        return Failure("early_checkpoint", size)
    path = true_path(index)
    if path is None and all(other.size != size for other in trusted):
        return Failure("no_path", size)
    return None if path and path.leaf == proof.leaf else Failure("not_in_history")


def _proven(proof: Proof, trusted: list[Checkpoint], expected: Expected) -> Proven:
    statement, model, note = proof.statement, proof.model, proof.note
    inputs, outputs, excerpt, ids = proof.inputs, proof.outputs, proof.excerpt, proof.token_ids()
    words = ids.text(dict(excerpt.tokens)) if ids and isinstance(excerpt, Vocabulary) else None
    text, text_caveats = words or (None, [])
    is_confirmed, has_answer = expected.model is not None, statement.output_root() is not None
    entries = note.entries if note else ()
    # A sender must not get rid of the caveats on a text by withholding the model.
    may_be_text = not model or model.card
    steering, noted = Steering(), set()
    if may_be_text and has_answer:
        steering = Steering(inputs or (), outputs or (), proof.card())
        noted = {name for name, _ in entries}
    lacks_confidence = not steering.overridden or (text and text.tokens is None)
    applies = {
        Caveat.LOCAL_CHAIN: statement.is_local,
        Caveat.EARLIER_CHECKPOINT: trusted[-1].size <= proof.path.index,
        Caveat.UNCONFIRMED_MODEL: not is_confirmed,
        Caveat.INPUT_WITHHELD: has_answer and not inputs,
        Caveat.OUTPUT_WITHHELD: has_answer and not outputs,
        Caveat.SOME_OUTPUTS: has_answer and statement.outputs,
        Caveat.NOT_TEXT: may_be_text and (inputs or outputs) and not text,
        Caveat.SAMPLED: steering.is_sampled,
        Caveat.CONSTRAINED: steering.is_constrained,
        Caveat.CONSTRAINT_UNCHECKED: steering.is_constrained,
        Caveat.CONSTRAINT_MISMATCH: not steering.is_constrained and "constraint" in noted,
        Caveat.OVERRIDDEN: steering.overridden and steering.overridden.count,
        Caveat.CONFIDENCE_WITHHELD: steering.has_written and lacks_confidence,
        Caveat.SCORED: steering.is_scored,
        Caveat.CUT_OFF: steering.is_cut_off,
        Caveat.PAST_END: steering.is_past_end,
        Caveat.SPLIT_UNCHECKED: text and text.read,
        Caveat.TRUNCATED: "truncated" in noted,
        Caveat.PART: "part" in noted,
        Caveat.NOTE: note,
    }
    name = escape(model.name) if model else None
    origin = ClaimedOrigin.of(proof.card())
    shown_note = [NoteEntry(escape(name), escape_lines(value)) for name, value in entries]
    return Proven(
        checkpoint=str(trusted[0]),
        chain=Chain(statement.chain.hex(), escape(statement.chain_name), statement.is_local),
        job=Job.of(statement),
        model=Model(statement.model_root.hex(), is_confirmed, name, is_confirmed, origin),
        inputs=[ShownTensor.of(tensor, expected.inputs) for tensor in inputs] if inputs else None,
        outputs=[ShownTensor.of(tensor) for tensor in outputs] if outputs else None,
        text=text,
        overridden=steering.overridden,
        note=shown_note if note else None,
        caveats=[caveat for caveat in Caveat if applies.get(caveat) or caveat in text_caveats],
    )
