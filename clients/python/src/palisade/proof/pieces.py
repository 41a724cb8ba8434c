"""Decodes token ids to escaped text."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import groupby
from typing import Literal

from palisade.proof.escape import escape, escape_lines
from palisade.proof.vocabulary import Token


@dataclass(frozen=True, slots=True)
class Piece:
    """A part of a text. Show the two kinds so that no text can look like a control token."""

    kind: Literal["text", "control"]
    text: str


class Decoder:
    """Decodes with the tokens that a proof has."""

    def __init__(self, tokens: Mapping[int, Token]) -> None:
        self._tokens = tokens
        self._pieces = {
            token_id: Piece("control", escape(data))
            if is_control
            else Piece("text", escape_lines(data))
            for token_id, (is_control, data) in tokens.items()
            if data
        }

    def piece(self, token_id: int) -> Piece:
        """A token without bytes would be invisible, so it is shown by its id."""
        return self._pieces.get(token_id) or Piece("control", f"#{token_id}")

    def is_control(self, token_id: int) -> bool:
        return self.piece(token_id).kind == "control"

    def pieces(self, ids: Iterable[int]) -> list[Piece]:
        """Joins adjacent tokens of text."""
        pieces: list[Piece] = []
        for is_control, run in groupby(ids, self.is_control):
            if is_control:
                pieces += map(self.piece, run)
            else:
                data = b"".join(self._tokens[token_id].data for token_id in run)
                pieces.append(Piece("text", escape_lines(data)))
        return pieces
