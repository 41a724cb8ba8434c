"""The scores of a model that classifies or ranks, with their labels and texts."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise

import numpy as np

from palisade.proof.escape import escape
from palisade.proof.model import Card
from palisade.proof.pieces import Decoder, Piece
from palisade.proof.rows import Rows
from palisade.proof.tensors import SCORES_MAX, check, names, need, shortest
from palisade.protocol.encoding import MalformedError
from palisade.protocol.tensors import Array, Tensor

# A report repeats a label with each score, so a long one could expand a small file.
_LABEL_BYTES_MAX = 4 << 20
# The label of a token that belongs to no entity.
_OUTSIDE = "O"


@dataclass(frozen=True, slots=True)
class Label:
    """A label of the model's card, with its score for one text."""

    label: str
    score: float


@dataclass(frozen=True, slots=True)
class Entity:
    """Adjacent tokens with one label, as the `simple` strategy of `transformers` groups them."""

    text: list[Piece]
    label: str
    """Without `B-` or `I-`."""
    score: float
    """The mean over its tokens."""


@dataclass(frozen=True, slots=True)
class Ranked:
    """A document's place in a ranking."""

    rank: int
    """From 1. Equal scores share a rank, because the client chose the order of the rows."""
    index: int
    """Its row of the input, from 0."""
    score: float
    document: list[Piece] | None
    """The row after the query, or all of it if the queries differ."""


@dataclass(frozen=True)
class Decision:
    """What a model that classifies or ranks decided."""

    activation: str | None = None
    """`softmax`, `sigmoid`, or `identity`, with which the scores are not probabilities."""
    labels: list[list[Label]] | None = None
    """Classification: all labels for each row, best first."""
    entities: list[list[Entity]] | None = None
    """Token classification: the entities of each row. `None` if the input is withheld."""
    query: list[Piece] | None = None
    """Reranking: the first text of the rows, if it is the same in all."""
    ranking: list[Ranked] | None = None
    """Reranking: all rows, best first."""


class Scores:
    """The output `scores`. Raises `MalformedError` unless it is finite and fits card and input."""

    def __init__(self, outputs: Sequence[Tensor], card: Card, rows: Rows | None) -> None:
        if not card.head or not (labels := card.head.labels):
            raise MalformedError("the card has no labels")
        count, length = (len(rows.ids), rows.padded_length) if rows else (None, None)
        shape = (count, length) if card.task == "token-classification" else (count,)
        values, dims = need(outputs, "scores", "f32", *shape, len(labels))
        shown = dims[0] * dims[1]
        check(names(outputs) <= {"logits", "scores"} and np.isfinite(values).all())
        check(0 < shown <= SCORES_MAX and (len(labels) == 1 or card.task != "reranking"))
        check(shown * max(len(label.encode()) for label in labels) <= _LABEL_BYTES_MAX)
        self._task, self._activation, self._rows = card.task, card.head.activation, rows
        self._labels, self._values = [escape(label) for label in labels], values.reshape(dims)

    def decision(self, decoder: Decoder) -> Decision:
        activation, rows = self._activation, self._rows
        if self._task == "classification":
            labels = [
                [Label(self._labels[at], score) for at, score in _best_first(row)]
                for row in self._values
            ]
            return Decision(activation, labels=labels)
        if self._task == "reranking":
            query = decoder.pieces(rows.query) if rows and rows.query else None
            return Decision(activation, query=query, ranking=list(self._ranking(decoder)))
        if not rows:
            return Decision(activation)
        pairs = zip(rows.ids, self._values, strict=True)
        entities = [list(self._entities(ids, scores, decoder)) for ids, scores in pairs]
        return Decision(activation, entities=entities)

    def _ranking(self, decoder: Decoder) -> Iterator[Ranked]:
        rows = self._rows
        ranks: dict[float, int] = {}
        for place, (index, score) in enumerate(_best_first(self._values[:, 0]), 1):
            document = decoder.pieces(rows.ids[index][len(rows.query or ()) :]) if rows else None
            yield Ranked(ranks.setdefault(score, place), index, score, document)

    def _entities(self, ids: list[int], scores: Array, decoder: Decoder) -> Iterator[Entity]:
        labels = [self._labels[at] for at in scores.argmax(axis=1)]
        kinds = [label[2:] if label.startswith(("B-", "I-")) else label for label in labels]
        first, last = int(decoder.is_control(ids[0])), len(ids) - decoder.is_control(ids[-1])
        starts = [
            at
            for at in range(first, last)
            if at == first or kinds[at] != kinds[at - 1] or labels[at].startswith("B-")
        ]
        for start, end in pairwise([*starts, last]):
            if kinds[start] != _OUTSIDE:
                # Unlike `sum`, this adds strictly in order, as the other verifiers do.
                total = scores[start:end].max(axis=1).cumsum(dtype=np.float64)[-1]
                mean = shortest(np.float32(total / (end - start)))
                yield Entity(decoder.pieces(ids[start:end]), kinds[start], mean)


def _best_first(scores: Array) -> list[tuple[int, float]]:
    return sorted(enumerate(map(shortest, scores)), key=lambda pair: -pair[1])
