"""The text form of a true proof.

Whatever the sender wrote is quoted, after a bar and on lines that are too short for a terminal to
wrap. So it can pose neither as a line of the verdict nor as a control token.
"""

from __future__ import annotations

import math
import textwrap
from collections.abc import Iterator
from datetime import datetime, timedelta, timezone

from palisade.proof.content import Proven, ShownTensor
from palisade.proof.generation import Candidate, ScoredToken
from palisade.proof.pieces import Piece
from palisade.proof.text import Text

_COLUMNS = 76
_VALUES_MAX = 64
_ENDS = {
    "end_token": "the model ended its answer",
    "overridden": "with an end token, although the model preferred another token",
    "stop_token": "at a token at which the client told the model to stop",
    "max_tokens": "at the client's limit of tokens",
    "unknown": "not by the model, and the proof does not show why",
}


def describe(proven: Proven) -> Iterator[str]:
    """Yields the lines that follow the headline."""
    yield from _content(proven)
    job, model = proven.job, proven.model
    yield f"\nTime        {_time(job.time_ms)}, at height {job.height}"
    yield f"Job         {job.id}"
    yield f"Client      {job.client}"
    yield f"Payer       {job.payer}"
    yield f"Engine      {job.engine}, {job.conformance}"
    yield f"Checkpoint  {proven.checkpoint}"
    yield f"Chain       {proven.chain.id}, which its founders call"
    yield from _barred(_quoted(proven.chain.name))
    if model.name is None:
        yield f"Model       {model.root}"
    else:
        yield f"Model       {model.root}, which its author calls"
        yield from _barred(_quoted(model.name))
    if origin := model.claimed_origin:
        yield f"Precision   {origin.precision}, as its author claims"
        if origin.command:
            yield "Origin      if its author is right, this command prints the model's root:"
            # Without a bar, so that it can be copied. The sender chooses only one plain word of it.
            yield "    " + origin.command.replace(" --", " \\\n      --")
        else:
            yield "Origin      its author names no public source"
    if proven.note is not None:
        yield "\nThe client's note, which is not proven to be true:"
        for entry in sorted(proven.note, key=lambda entry: not entry.name.startswith("metadata.")):
            yield from _barred(f"{_quoted(entry.name)}: {_quoted(entry.value)}")
    if proven.caveats:
        yield "\nKeep in mind:"
    for caveat in proven.caveats:
        yield textwrap.fill(caveat.value, _COLUMNS, initial_indent="- ", subsequent_indent="  ")


def _content(proven: Proven) -> Iterator[str]:
    text = proven.text
    if text and text.read:
        for number, row in enumerate(text.read, 1):
            which = f" text {number}" if len(text.read) > 1 else ""
            yield f"\nThe model read{which}:"
            yield from _pieces(row)
    else:
        yield from _tensors("Input", proven.inputs or [])
    if text and text.written is not None:
        yield from _answer(text)
    elif text and (text.labels or text.entities or text.ranking):
        yield from _decision(text)
    else:
        yield from _tensors("Output", proven.outputs or [])
    if text and text.end:
        yield f"\nEnd         {_ENDS[text.end]}"
    if text and (settings := text.settings):
        sampling = f"temperature {settings.temperature}, top_p {settings.top_p}"
        limits = f"at most {settings.max_tokens} tokens, stop tokens {settings.stop_tokens}"
        yield f"Settings    {sampling}, top_k {settings.top_k}, {limits}"
    if proven.job.outcome != "ok":
        yield "\nThe job ended as:"
        yield from _barred(_quoted(proven.job.outcome))


def _answer(text: Text) -> Iterator[str]:
    if text.scored:
        yield from _confidence("the scored end of the input", text.scored)
    yield "\nThe model wrote:" if text.written else "\nThe model wrote nothing."
    yield from _pieces(text.written or [])
    if not text.tokens:
        return
    overridden = [pair for pair in enumerate(text.tokens, 1) if pair[1].overridden]
    # A schema often overrides punctuation, which must not bury a forced word.
    overridden.sort(key=lambda pair: not _is_word(pair[1].token))
    for number, token in overridden:
        yield f"\nToken {number} overrode the model's own choice:"
        yield from _candidate(token, "written   ")
        yield from _candidate(token.alternatives[0], "preferred ")
    yield from _confidence("the answer", text.tokens)


def _is_word(piece: Piece) -> bool:
    return piece.kind == "text" and any(character.isalnum() for character in piece.text)


def _confidence(subject: str, tokens: list[ScoredToken]) -> Iterator[str]:
    total = sum(token.logprob for token in tokens)
    yield f"\nConfidence in {subject}: {_probability(total)} (log-probability {total:.4f})"
    for token in tokens:
        yield from _candidate(token)
        # The model's own choice is always listed. More mean that the client asked for them.
        for other in token.alternatives if len(token.alternatives) > 1 else ():
            if (other.token, other.logprob) != (token.token, token.logprob):
                yield from _candidate(other, "      or ")


def _candidate(candidate: Candidate, role: str = "") -> Iterator[str]:
    piece = Piece(candidate.token.kind, candidate.token.text.replace("\n", r"\u{a}"))
    return _pieces([piece], f"  {role}{_probability(candidate.logprob):>9} ")


def _decision(text: Text) -> Iterator[str]:
    def shown(score: float) -> str:
        return str(score) if text.activation == "identity" else _percent(score)

    for number, labels in enumerate(text.labels or (), 1):
        yield f"\nLabels of text {number}:"
        for label in labels:
            yield from _barred(_quoted(label.label), f"  {shown(label.score):>9} | ")
    for number, entities in enumerate(text.entities or (), 1):
        yield f"\nEntities in text {number}:{'' if entities else ' none'}"
        for entity in entities:
            yield from _barred(_quoted(entity.label), f"  {shown(entity.score):>9} | ")
            yield from _pieces(entity.text, " " * 13)
    if text.query:
        yield "\nThe query:"
        yield from _pieces(text.query)
    for ranked in text.ranking or ():
        score = shown(ranked.score)
        if text.activation == "identity":
            # Rerank routes return the sigmoid. In this form it cannot overflow.
            score += f" (sigmoid {_percent((1 + math.tanh(ranked.score / 2)) / 2)})"
        yield f"\nRank {ranked.rank}: text {ranked.index + 1}, score {score}"
        yield from _pieces(ranked.document or [])


def _probability(logprob: float) -> str:
    return _percent(math.exp(logprob)) if logprob <= 0 else "invalid"


def _percent(share: float) -> str:
    """Never rounds to 0 or 100, which would claim certainty."""
    if not 0 <= share <= 1:
        return str(share)
    percent = 100 * share
    return "< 0.01 %" if percent < 0.01 else "> 99.99 %" if percent > 99.99 else f"{percent:.2f} %"


def _pieces(pieces: list[Piece], margin: str = "  ") -> Iterator[str]:
    for piece in pieces:
        if piece.kind == "control":
            yield from _barred(piece.text, f"{margin}control token | ")
        else:
            yield from _barred(_quoted(piece.text), f"{margin}| ")


def _tensors(title: str, tensors: list[ShownTensor]) -> Iterator[str]:
    for tensor in tensors:
        values = tensor.values[:_VALUES_MAX]
        some = f", the first {len(values)} of {tensor.count}" if len(values) < tensor.count else ""
        compared = ", equal to yours" if tensor.compared else ""
        yield f"\n{title} {tensor.dtype} {tensor.shape}{compared}{some}:"
        shown = (_quoted(value) if isinstance(value, str) else str(value) for value in values)
        yield from _barred(f"{_quoted(tensor.name)}: {', '.join(shown)}")


def _quoted(text: str) -> str:
    return '"' + text.replace('"', '\\"') + '"'


def _barred(text: str, bar: str = "  | ") -> Iterator[str]:
    for line in text.split("\n"):
        # A character that is not ASCII may take two columns.
        width, start = (_COLUMNS - len(bar)) // (1 if line.isascii() else 2), 0
        while len(line) - start > width:
            end = line.rfind(" ", start, start + width) + 1 or start + width
            yield bar + line[start:end]
            start = end
        yield bar + line[start:]


def _time(time_ms: int) -> str:
    try:
        time = datetime(1970, 1, 1, tzinfo=timezone.utc) + timedelta(milliseconds=time_ms)
    except OverflowError:
        return f"{time_ms} ms after 1970"
    return f"{time:%Y-%m-%d %H:%M:%S} UTC"
