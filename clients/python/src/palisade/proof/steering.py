"""The signs that a client influenced a generated answer.

A sender can withhold any part of a proof, and a client can give any input an odd form. So each sign
is read from as few tensors as possible, whether or not the job can be shown as text.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from palisade.proof.model import Card
from palisade.proof.tensors import find
from palisade.protocol.tensors import Tensor


@dataclass(frozen=True)
class Overridden:
    """`count` of the `total` generated tokens were less likely than the model's own choice."""

    count: int
    total: int


class Steering:
    """The signs in the disclosed tensors of a job. What is withheld is empty."""

    def __init__(
        self,
        inputs: Sequence[Tensor] = (),
        outputs: Sequence[Tensor] = (),
        card: Card | None = None,
    ) -> None:
        chance = (find(inputs, name, "f32", None) for name in ("temperature", "random"))
        self.is_sampled = any(found and (found.values != 0).any() for found in chance)
        automaton = (each for each in inputs if each.name in ("token_classes", "transitions"))
        self.is_constrained = any(any(tensor.dims) for tensor in automaton)
        self.has_written = self.is_scored = self.is_cut_off = self.is_past_end = False
        self.overridden: Overridden | None = None
        if not (tokens := find(outputs, "tokens", "i64", None)):
            return
        (total,) = tokens.dims
        self.has_written = total > 0
        if logprobs := find(outputs, "logprobs", "f32", None):
            (rows,) = logprobs.dims
            self.is_scored = rows > total
            top = find(outputs, "top_logprobs", "f32", rows, None)
            if top and top.dims[1] > 0 and rows >= total:
                is_lower = logprobs.values < top.values[:: top.dims[1]]
                self.overridden = Overridden(int(is_lower[rows - total :].sum()), total)
        if card:
            ends = np.isin(tokens.values, card.end_tokens)
            # A job that only scores a text has no answer to cut off.
            self.is_cut_off = not (ends[-1] if total else self.is_scored)
            self.is_past_end = bool(ends[:-1].any())
