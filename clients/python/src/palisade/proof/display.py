"""The text form of a true proof.

Whatever the sender wrote is quoted, on lines that begin with a bar and are too short for a terminal
to wrap. So it can pose neither as a line of the verdict nor as a control token.
"""

from __future__ import annotations

import textwrap
from collections.abc import Iterator
from datetime import datetime, timedelta, timezone

from palisade.proof.content import Proven, ShownTensor
from palisade.proof.text import Piece

_COLUMNS = 76
_VALUES_MAX = 64
_ENDS = {
    "end_token": "the model ended its answer",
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
        for entry in proven.note:
            yield from _barred(f"{_quoted(entry.name)}: {_quoted(entry.value)}")
    if proven.caveats:
        yield "\nKeep in mind:"
    for caveat in proven.caveats:
        yield textwrap.fill(caveat.value, _COLUMNS, initial_indent="- ", subsequent_indent="  ")


def _content(proven: Proven) -> Iterator[str]:
    text = proven.text
    if text and text.read:
        for row in text.read:
            yield from _pieces("The model read:", row)
    else:
        yield from _tensors("Input", proven.inputs or [])
    if text and text.written is not None:
        yield from _pieces("The model wrote:", text.written)
    else:
        yield from _tensors("Output", proven.outputs or [])
    if text and text.end:
        yield f"\nEnd         {_ENDS[text.end]}"
    if text and (settings := text.settings):
        sampling = f"temperature {settings.temperature}, top_p {settings.top_p}"
        limits = f"at most {settings.max_tokens} tokens, stop tokens {settings.stop_tokens}"
        yield f"Settings    {sampling}, {limits}"
    if proven.job.outcome != "ok":
        yield "\nThe job ended as:"
        yield from _barred(_quoted(proven.job.outcome))


def _pieces(title: str, pieces: list[Piece]) -> Iterator[str]:
    yield f"\n{title}"
    for piece in pieces:
        if piece.kind == "control":
            yield from _barred(piece.text, "  control token | ")
        else:
            yield from _barred(_quoted(piece.text))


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
