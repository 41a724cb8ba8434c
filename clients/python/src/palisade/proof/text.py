"""Reads the tensors of a text model as tokens, and tokens as text.

Text is shown only if it says everything that the tensors do. A mask that hides a word changes the
answer without changing the text, so such a job is shown as tensors.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain

from palisade.proof.caveats import Caveat
from palisade.proof.decision import Decision, Scores
from palisade.proof.generation import Answer, Generation
from palisade.proof.model import Card, Task
from palisade.proof.pieces import Decoder, Piece
from palisade.proof.rows import Rows
from palisade.proof.vocabulary import Token
from palisade.protocol.encoding import MalformedError
from palisade.protocol.tensors import Tensor

# Without a limit, a small file could repeat one long token until memory runs out.
_TEXT_BYTES_PER_TOKEN = 16
_TEXT_BYTES_SPARE = 64 << 10


@dataclass(frozen=True, kw_only=True)
class Text(Decision, Answer):
    """A job in words. What is withheld, or belongs to another task, is `None`."""

    task: Task
    read: list[list[Piece]] | None
    """The prompt, or each row of the input."""


@dataclass(frozen=True)
class TokenIds:
    """The tokens in the disclosed tensors of a job, with their scores."""

    task: Task
    read: list[list[int]] | None
    generation: Generation | None = None
    rows: Rows | None = None
    scores: Scores | None = None

    @classmethod
    def of(cls, card: Card, inputs: Sequence[Tensor], outputs: Sequence[Tensor]) -> TokenIds | None:
        """Returns `None` if a disclosed tensor is not in the canonical form of the card's task."""
        try:
            if card.task == "generation":
                generation = Generation(card, inputs, outputs)
                return cls(card.task, generation.read, generation)
            rows = Rows(inputs, card.task) if inputs else None
            scores = Scores(outputs, card, rows) if outputs and card.task != "embedding" else None
            return cls(card.task, rows.ids if rows else None, rows=rows, scores=scores)
        except MalformedError:
            return None

    def __iter__(self) -> Iterator[int]:
        """Yields the tokens that a proof must have, as often as they occur."""
        in_outputs = self.generation.output_tokens() if self.generation else ()
        return chain(chain.from_iterable(self.read or ()), in_outputs)

    def text(self, tokens: Mapping[int, Token]) -> tuple[Text, list[Caveat]] | None:
        """Returns the text, and the caveats that follow from the words of the input.

        Returns `None` if a token is missing, or the text would be too long.
        """
        if any(token_id not in tokens for token_id in self):
            return None
        excess = sum(len(tokens[token_id].data) - _TEXT_BYTES_PER_TOKEN for token_id in self)
        if excess > _TEXT_BYTES_SPARE:
            return None
        decoder, members, caveats = Decoder(tokens), {}, []
        if self.generation:
            members = vars(self.generation.answer(decoder))
            caveats = [Caveat.PREFILLED] if self.generation.is_prefilled(decoder) else []
        elif self.scores:
            members = vars(self.scores.decision(decoder))
            caveats = list(self.rows.caveats(decoder)) if self.rows else []
        read = [decoder.pieces(row) for row in self.read] if self.read else None
        return Text(task=self.task, read=read, **members), caveats
