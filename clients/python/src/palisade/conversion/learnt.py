"""Holds the sample against what the model has learnt: its categories, and the form of a gap.

Many models answer for a category that they have never seen, so their answers do not show a slip.
"""

from __future__ import annotations

import logging
from typing import Any

import numpy as np
import pandas as pd

from palisade.conversion.arrays import dense, is_same
from palisade.conversion.columns import Column, Table
from palisade.conversion.original import Original
from palisade.conversion.structure import gap_of
from palisade.errors import PalisadeError
from palisade.tensors import Array

_LOG = logging.getLogger("palisade")
_UNLEARNT = (
    'The model has not learnt %.200s in the column "%s". Requests cannot have these values, and '
    "the import leaves out the rows of the sample that do: %d."
)


def learnt_rows(original: Original) -> Array:
    """Returns which rows of the sample have no other categories than the model knows."""
    table = Table(original.sample, original.usage.read)
    is_kept = np.ones(len(table.matrix), bool)
    for at, column in enumerate(table.columns):
        if column.type != "category" or (learnt := _learnt(original, table, at)) is None:
            continue
        codes = [code for code, each in enumerate(column.categories) if each not in learnt]
        is_unlearnt = np.isin(table.matrix[:, at], codes)
        if is_unlearnt.any():
            unlearnt = [column.categories[code] for code in codes]
            _LOG.warning(_UNLEARNT, unlearnt, column.name, is_unlearnt.sum())
            is_kept &= ~is_unlearnt
        if not is_kept.any():
            detail = "each row of the sample has a category that the model has not learnt"
            hint = f'Pass rows of the training data, and check the column "{column.name}".'
            raise PalisadeError("input.refused", detail, hint)
    return is_kept


def _learnt(original: Original, table: Table, at: int) -> set[Any] | None:
    """Returns `None` if no part of the model lists categories for this column."""
    usage = original.usage
    position = table.positions[at]
    if (known := usage.read[position]) is not None:
        special = usage.codes | usage.placeholders
        return {*known, *(value for origin, value in special if origin == position)}
    # A step of the user's may clean the column first. What reaches the encoder is what counts.
    categories = np.array(table.columns[at].categories, object)
    verdicts = []
    for flow, inputs in usage.indirect:
        rows = table.variants(at, np.arange(len(categories)))
        data = dense(flow(original.data(table.frame(rows))))
        for place, listed in inputs.items():
            if not is_same(data[:, place], data[:1, place]).all():
                verdicts.append(pd.Series(data[:, place], dtype=object).isin(listed).to_numpy())
    return set(categories[np.any(verdicts, axis=0)]) if verdicts else None


def settle_gaps(original: Original, table: Table) -> None:
    """Sets whether each column may be missing, and in which form the original then gets it."""
    for at, (position, column) in enumerate(zip(table.positions, table.columns, strict=True)):
        if "None" in original.usage.gaps[position]:
            column.gap = None
        can_be_given = _check_gaps(original, position, column)
        row = table.frame(table.variants(at, np.array([np.nan])))
        column.missing = bool(column.sample.hasnans) or (can_be_given and original.accepts(row))


def _check_gaps(original: Original, position: int, column: Column) -> bool:
    """Returns whether the user's kind of frame can hold a gap in the form that the model knows."""
    learnt = original.usage.gaps[position]
    is_text = any(isinstance(each, str) for each in original.usage.read[position] or ())
    if not (learnt and is_text):
        return True
    if unlearnt := set(map(gap_of, column.sample[column.sample.isna()])) - learnt:
        detail = (
            f'the sample has {min(unlearnt)} for a missing value in the column "{column.name}", '
            f"and the model knows only {min(learnt)}"
        )
        hint = "Pass the kind of frame that it was fitted on: Polars has None, and pandas NaN."
        raise PalisadeError("input.refused", detail, hint)
    return "None" in learnt or not original.takes_polars
