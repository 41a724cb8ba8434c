"""The texts, or pairs of texts, that a model embeds, classifies or ranks."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import numpy as np

from palisade.proof.caveats import Caveat
from palisade.proof.model import Task
from palisade.proof.pieces import Decoder
from palisade.proof.tensors import check, names, need, token_ids
from palisade.protocol.tensors import Array, Tensor


class Rows:
    """The input of such a model. Raises `MalformedError` unless its form is canonical."""

    def __init__(self, inputs: Sequence[Tensor], task: Task) -> None:
        shape = need(inputs, "input_ids", "i64", None, None).dims
        check(all(shape) and names(inputs) <= {"input_ids", "attention_mask", "token_type_ids"})

        def read(name: str) -> Array:
            return token_ids(need(inputs, name, "i64", *shape).values).reshape(shape)

        ids, mask, positions = read("input_ids"), read("attention_mask"), np.arange(shape[1])
        counts = (mask == 1).sum(axis=1)
        is_token = positions < counts[:, None]
        check(counts.all() and (mask == is_token).all() and not ids[~is_token].any())
        self._task, self.padded_length = task, shape[1]
        self.ids: list[list[int]] = [
            row[:count].tolist() for row, count in zip(ids, counts, strict=True)
        ]
        firsts = [_first_text(row) for row in self.ids]
        self.query = firsts[0] if all(first == firsts[0] for first in firsts) else None
        """The first text of each row, if it is the same in all."""
        self._has_unmarked_pair = False
        if "token_type_ids" in names(inputs):
            types = read("token_type_ids")
            is_second = is_token & (positions >= np.array([[len(first)] for first in firsts]))
            self._has_unmarked_pair = (types != (is_second & (task != "embedding"))).any()
            # Some tokenizers mark no pairs, so all zeros are shown as text too, with a caveat.
            check(not (self._has_unmarked_pair and types.any()))

    def caveats(self, decoder: Decoder) -> Iterator[Caveat]:
        ranks = self._task == "reranking"

        def is_usual(row: list[int]) -> bool:
            is_framed = len(row) > 1 and decoder.is_control(row[0]) and decoder.is_control(row[-1])
            return is_framed and not (ranks and _first_text(row) == row)

        if self._has_unmarked_pair or not all(map(is_usual, self.ids)):
            yield Caveat.UNUSUAL_INPUT
        if ranks and self.query is None:
            yield Caveat.DIFFERENT_QUERIES


def _first_text(row: list[int]) -> list[int]:
    """Cuts `[CLS] a [SEP] b [SEP]` after the first separator: the token that ends the row."""
    return row[: row.index(row[-1], 1) + 1] if len(row) > 1 else row
