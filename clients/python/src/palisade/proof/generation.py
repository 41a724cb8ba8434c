"""What a model wrote or scored, how likely it found each token, and the client's settings."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

import numpy as np

from palisade.proof.model import Card
from palisade.proof.pieces import Decoder, Piece
from palisade.proof.steering import Steering
from palisade.proof.tensors import SCORES_MAX, check, names, need, shortest, token_ids
from palisade.protocol.tensors import Tensor

End = Literal["end_token", "overridden", "stop_token", "max_tokens", "unknown"]
_INPUT_COUNT = 9
_OUTPUTS = {"tokens", "logprobs", "top_tokens", "top_logprobs"}
# The words with which chat templates open the model's turn.
_TURN_WORDS = {"assistant", "model", "<think>", "</think>"}


@dataclass(frozen=True)
class Settings:
    """The inputs of a generation job besides its prompt."""

    max_tokens: int
    temperature: float
    top_p: float
    top_k: int
    """0 for no limit."""
    sampled: bool
    """Whether the client's random numbers could affect the answer."""
    constrained: bool
    """Whether an automaton limited the tokens that the model could write."""
    stop_tokens: list[int]


@dataclass(frozen=True, slots=True)
class Candidate:
    """A token and the natural logarithm of its probability, before temperature and constraint."""

    token: Piece
    logprob: float


@dataclass(frozen=True, slots=True)
class ScoredToken(Candidate):
    """A token of the job, with the model's confidence in it."""

    overridden: bool
    """Whether it is less likely than the first of the alternatives."""
    alternatives: list[Candidate]
    """The most likely tokens at its position. The first is the model's own choice."""


@dataclass(frozen=True)
class Answer:
    """A generation job in words, without its prompt."""

    written: list[Piece] | None = None
    end: End | None = None
    """`None` also if the job only scored its prompt."""
    settings: Settings | None = None
    tokens: list[ScoredToken] | None = None
    """The generated tokens one by one. `None` unless the client requested all outputs."""
    scored: list[ScoredToken] | None = None
    """The last tokens of the prompt, which the client had scored. They also need the input."""


class Generation:
    """The disclosed tensors of a job. Raises `MalformedError` unless their form is canonical."""

    def __init__(self, card: Card, inputs: Sequence[Tensor], outputs: Sequence[Tensor]) -> None:
        self._card = card
        self._request = request = _Request(inputs) if inputs else None
        self.read = [request.prompt] if request else None
        self._written: list[int] | None = None
        if outputs:
            check(names(outputs) <= _OUTPUTS)
            self._written = token_ids(need(outputs, "tokens", "i64", None).values).tolist()
        self._logprobs = logprobs = _Logprobs(outputs) if names(outputs) == _OUTPUTS else None
        if request and logprobs:
            check(request.scored == logprobs.scored)
            check(max(request.alternatives, 1) == logprobs.columns)

    def output_tokens(self) -> list[int]:
        """Returns the generated tokens and the alternatives, except those of a withheld prompt."""
        ids = list(self._written or ())
        if logprobs := self._logprobs:
            top = logprobs.top_tokens[0 if self._request else logprobs.scored * logprobs.columns :]
            # A model can have more logits than its tokenizer has tokens. Those are shown by id.
            ids += (token_id for token_id in top if token_id < self._card.vocabulary_size)
        return ids

    def is_prefilled(self, decoder: Decoder) -> bool:
        """Whether the model continued the client's text, instead of beginning a turn of its own."""
        if not (self._request and self._written):
            return False
        prompt, end_tokens = self._request.prompt, set(self._card.end_tokens)
        starts = [at for at, token_id in enumerate(prompt) if token_id in end_tokens]
        starts = starts or [at for at, each in enumerate(prompt) if decoder.is_control(each)]
        turn = decoder.pieces(prompt[max(starts, default=0) :])
        text = " ".join(piece.text for piece in turn if piece.kind == "text")
        return any(word[0] not in _TURN_WORDS for word in re.finditer("[^ \n]+", text))

    def answer(self, decoder: Decoder) -> Answer:
        request, written, logprobs = self._request, self._written, self._logprobs
        settings = request.settings if request else None
        if written is None:
            return Answer(settings=settings)
        tokens = logprobs.show(logprobs.scored, written, decoder) if logprobs else None
        scored = None
        if request and logprobs:
            ids = request.prompt[len(request.prompt) - logprobs.scored :]
            scored = logprobs.show(0, ids, decoder)
        end: End | None = "unknown"
        if not written and logprobs and logprobs.scored:
            end = None
        elif written and written[-1] in self._card.end_tokens:
            end = "overridden" if tokens and tokens[-1].overridden else "end_token"
        elif written and settings and written[-1] in settings.stop_tokens:
            end = "stop_token"
        elif settings and settings.max_tokens == len(written):
            end = "max_tokens"
        return Answer(decoder.pieces(written), end, settings, tokens, scored)


class _Request:
    def __init__(self, inputs: Sequence[Tensor]) -> None:
        self.prompt: list[int] = token_ids(need(inputs, "prompt", "i64", 1, None).values).tolist()
        self.scored, self.alternatives = need(inputs, "scoring", "u8", None, None).dims
        (temperature,) = need(inputs, "temperature", "f32", 1).values
        (top_p,) = need(inputs, "top_p", "f32", 1).values
        (top_k,) = need(inputs, "top_k", "i64", 1).values
        random = need(inputs, "random", "f32", None).values
        stop = need(inputs, "stop", "i64", None).values
        # The list must not be empty, so clients add -1, which is not a token.
        stop = stop[stop != -1]
        automaton = need(inputs, "token_classes", "u16", None).dims
        automaton += need(inputs, "transitions", "i16", None, None).dims
        check(len(inputs) == _INPUT_COUNT and self.scored < len(self.prompt))
        check(all(automaton) == any(automaton) and not (stop >> 32).any())
        check(0 <= temperature < np.inf and 0 <= top_p <= 1 and top_k >= 0)
        check(((random >= 0) & (random < 1)).all())
        self.settings = Settings(
            max_tokens=len(random),
            temperature=shortest(temperature),
            top_p=shortest(top_p),
            top_k=int(top_k),
            sampled=Steering(inputs).is_sampled,
            constrained=any(automaton),
            stop_tokens=stop.tolist(),
        )


class _Logprobs:
    """The outputs that have a row for each scored token, and then for each generated one."""

    def __init__(self, outputs: Sequence[Tensor]) -> None:
        top_tokens, (rows, self.columns) = need(outputs, "top_tokens", "i64", None, None)
        self._top = need(outputs, "top_logprobs", "f32", rows, self.columns).values
        self._actual = need(outputs, "logprobs", "f32", rows).values
        self.scored = rows - len(need(outputs, "tokens", "i64", None).values)
        check(self.scored >= 0 and self.columns > 0 and len(self._top) <= SCORES_MAX)
        check(not np.isnan(self._actual).any() and not np.isnan(self._top).any())
        self.top_tokens: list[int] = token_ids(top_tokens).tolist()

    def show(self, first_row: int, ids: list[int], decoder: Decoder) -> list[ScoredToken]:
        """Returns the rows from `first_row` on, which belong to `ids`."""

        def token(row: int, token_id: int) -> ScoredToken:
            top = [
                Candidate(decoder.piece(self.top_tokens[at]), shortest(self._top[at]))
                for at in range(row * self.columns, (row + 1) * self.columns)
            ]
            logprob = shortest(self._actual[row])
            return ScoredToken(decoder.piece(token_id), logprob, logprob < top[0].logprob, top)

        return [token(row, token_id) for row, token_id in enumerate(ids, first_row)]
