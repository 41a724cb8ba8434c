"""Reads the tensors of a text model as tokens, and tokens as text.

Text is shown only if it says everything that the tensors do. A mask that hides a word changes the
answer without changing the text, so such a job is shown as tensors.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, groupby
from typing import Literal

import numpy as np

from palisade.proof.escape import escape, escape_lines
from palisade.proof.model import Card, Task
from palisade.proof.vocabulary import Token
from palisade.protocol.encoding import MalformedError
from palisade.protocol.tensors import DTYPES, Array, Tensor

End = Literal["end_token", "stop_token", "max_tokens", "unknown"]
# Without a limit, a small file could repeat one long token until memory runs out.
_TEXT_BYTES_PER_TOKEN = 16
_TEXT_BYTES_SPARE = 64 << 10
_GENERATION_OUTPUTS = {"tokens", "logprobs", "top_tokens", "top_logprobs"}


@dataclass(frozen=True, slots=True)
class Piece:
    """A part of a text. Show the two kinds so that no text can look like a control token."""

    kind: Literal["text", "control"]
    text: str


@dataclass(frozen=True)
class Settings:
    """The inputs of a generation job besides its prompt."""

    max_tokens: int
    temperature: float
    top_p: float
    sampled: bool
    """Whether the client's random numbers could affect the answer."""
    stop_tokens: list[int]


@dataclass(frozen=True)
class Text:
    """The decoded tokens of a job."""

    task: Task
    read: list[list[Piece]] | None
    """The prompt, or each row of an embedding job; `None` if the input is withheld."""
    written: list[Piece] | None
    end: End | None
    settings: Settings | None


@dataclass
class TokenIds:
    """The tokens in the disclosed tensors of a job."""

    card: Card
    read: list[list[int]] | None = None
    written: list[int] | None = None
    settings: Settings | None = None

    @classmethod
    def of(
        cls, card: Card, inputs: Sequence[Tensor] | None, outputs: Sequence[Tensor] | None
    ) -> TokenIds | None:
        """Returns `None` if a disclosed tensor is not in the canonical form of the card's task."""
        ids = cls(card)
        try:
            _check(card.task in ("embedding", "generation"))
            if inputs and card.task == "embedding":
                ids.read = _embedded_rows(inputs)
            elif inputs:
                ids.read, ids.settings = _prompt_and_settings(inputs)
            if outputs and card.task == "generation":
                _check(all(output.name in _GENERATION_OUTPUTS for output in outputs))
                ids.written = _token_ids(_find(outputs, "tokens", "i64", 1))
        except MalformedError:
            return None
        return ids

    def __iter__(self) -> Iterator[int]:
        return chain(chain.from_iterable(self.read or ()), self.written or ())

    def text(self, tokens: Mapping[int, Token]) -> Text | None:
        """Returns `None` if a token is missing, or the text would be too long."""
        if any(token_id not in tokens for token_id in self):
            return None
        excess = sum(len(tokens[token_id].data) - _TEXT_BYTES_PER_TOKEN for token_id in self)
        if excess > _TEXT_BYTES_SPARE:
            return None
        # A token without bytes would be invisible, so it is shown by its id.
        controls = {
            token_id: Piece("control", escape(token.data) or f"#{token_id}")
            for token_id, token in tokens.items()
            if token.is_control or not token.data
        }

        def decode(ids: list[int]) -> list[Piece]:
            pieces: list[Piece] = []
            for is_control, run in groupby(ids, lambda token_id: token_id in controls):
                if is_control:
                    pieces += (controls[token_id] for token_id in run)
                else:
                    data = b"".join(tokens[token_id].data for token_id in run)
                    pieces.append(Piece("text", escape_lines(data)))
            return pieces

        read = None if self.read is None else [decode(row) for row in self.read]
        written = None if self.written is None else decode(self.written)
        return Text(self.card.task, read, written, self.end(), self.settings)

    def end(self) -> End | None:
        """Returns why generation ended."""
        written, settings = self.written, self.settings
        if written is None:
            return None
        if written and written[-1] in self.card.end_tokens:
            return "end_token"
        if written and settings and written[-1] in settings.stop_tokens:
            return "stop_token"
        return "max_tokens" if settings and settings.max_tokens == len(written) else "unknown"


def shortest(single: np.float32) -> float:
    """Returns the number with the fewest digits that identify an f32."""
    return float(np.format_float_scientific(single))


def _embedded_rows(inputs: Sequence[Tensor]) -> list[list[int]]:
    ids, mask = _find(inputs, "input_ids", "i64", 2), _find(inputs, "attention_mask", "i64", 2)
    _check(ids.size and len(inputs) <= 3 and all(other.dims == ids.shape for other in inputs))
    _check(len(inputs) == 2 or not _find(inputs, "token_type_ids", "i64", 2).any())
    counts = (mask == 1).sum(axis=1)
    is_token = np.arange(ids.shape[1]) < counts[:, None]
    _check(counts.all() and (mask == is_token).all() and not ids[~is_token].any())
    return [_token_ids(row[:count]) for row, count in zip(ids, counts, strict=True)]


def _prompt_and_settings(inputs: Sequence[Tensor]) -> tuple[list[list[int]], Settings]:
    prompt, stop = _find(inputs, "prompt", "i64", 2), _find(inputs, "stop", "i64", 1)
    temperature, top_p = _find(inputs, "temperature", "f32", 1), _find(inputs, "top_p", "f32", 1)
    random = _find(inputs, "random", "f32", 1)
    # The answer of a job that asks for scores is in its numbers, which a text does not show.
    _check(_find(inputs, "scoring", "u8", 2).shape == (0, 0))
    _check(len(inputs) == 6 and prompt.size and len(prompt) == len(temperature) == len(top_p) == 1)
    _check(0 <= temperature[0] < np.inf and 0 <= top_p[0] <= 1)
    _check(((random >= 0) & (random < 1)).all())
    settings = Settings(
        max_tokens=len(random),
        temperature=shortest(temperature[0]),
        top_p=shortest(top_p[0]),
        sampled=bool(temperature[0] > 0 or random.any()),
        # The list must not be empty, so clients add -1, which is not a token.
        stop_tokens=_token_ids(stop[stop != -1]),
    )
    return [_token_ids(prompt[0])], settings


def _find(tensors: Sequence[Tensor], name: str, dtype: str, rank: int) -> Array:
    for tensor in tensors:
        if (tensor.name, DTYPES[tensor.dtype][0], len(tensor.dims)) == (name, dtype, rank):
            return tensor.array()
    raise MalformedError(f"no tensor {name}")


def _token_ids(ids: Array) -> list[int]:
    # The engine would count a negative id from the end of the vocabulary.
    _check(not (ids >> 32).any())
    return list(ids.tolist())


def _check(is_canonical: object) -> None:
    if not is_canonical:
        raise MalformedError("not the canonical form of a text")
