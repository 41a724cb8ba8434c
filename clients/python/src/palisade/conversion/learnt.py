"""Holds the sample against what the model has learnt: its categories, and the form of a gap.

Many models answer for a category that they have never seen, so their answers do not show a slip.
"""

from __future__ import annotations

import logging
from copy import copy
from dataclasses import replace
from itertools import product
from typing import Any

import numpy as np
import pandas as pd

from palisade.conversion.arrays import dense, is_same, rejections
from palisade.conversion.columns import Column, Table
from palisade.conversion.features import Flow
from palisade.conversion.original import Original
from palisade.conversion.structure import Gap, gap_of
from palisade.errors import PalisadeError
from palisade.tensors import Array

_LOG = logging.getLogger("palisade")
_MADE_UP = "a category that no model knows"
_UNLEARNT = (
    'The model has not learnt %.200s in the column "%s". Requests cannot have these values, and '
    "the import leaves out the rows of the sample that do: %d."
)


def learnt_rows(original: Original) -> Array:
    """Returns which rows of the sample have no other categories than the model knows."""
    original.usage.read |= _passed_codes(original)
    table = Table(original.sample, original.usage.read)
    is_kept = np.ones(len(table.matrix), bool)
    for at, column in enumerate(table.columns):
        if column.type != "category":
            continue
        learnt = _learnt(original, table, at)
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


def _passed_codes(original: Original) -> dict[int, list[Any]]:
    """Returns the categories of the columns of numbers that reach an encoder through other steps.

    A step that clips or bins its numbers makes any of them valid, so only those count that pass on
    values above the sample's. They may still replace some codes by others.
    """
    table = Table(original.sample, original.usage.read)
    numbers = [at for at, column in enumerate(table.columns) if column.type == "number"]
    found: dict[int, list[Any]] = {}
    for at, (flow, inputs) in product(numbers, original.usage.indirect):
        seen = np.unique(table.matrix[:, at][~np.isnan(table.matrix[:, at])])
        beyond = np.ceil(seen.max(initial=0)) + np.array([1, 1000])
        try:
            passed = _through(flow, original, table, at, beyond)
        except rejections():
            continue
        for place, listed in inputs.items():
            if is_same(passed[:, place], beyond).all():
                is_valid = _is_listed(_through(flow, original, table, at, seen)[:, place], listed)
                codes = [*filter(pd.notna, listed), *seen[is_valid].tolist()]
                found.setdefault(table.positions[at], []).extend(codes)
    return found


def _learnt(original: Original, table: Table, at: int) -> set[Any]:
    """Returns all of the sample's categories if no part of the model says which it knows."""
    usage = original.usage
    position = table.positions[at]
    if (known := usage.read[position]) is not None:
        special = usage.codes | usage.placeholders
        return {*known, *(value for origin, value in special if origin == position)}
    # A step of the user's may clean the column first. What reaches the encoder is what counts.
    categories = np.array(table.columns[at].categories, object)
    verdicts = []
    for flow, inputs in usage.indirect:
        data = _through(flow, original, table, at, np.arange(len(categories)))
        for place, listed in inputs.items():
            if not is_same(data[:, place], data[:1, place]).all():
                verdicts.append(_is_listed(data[:, place], listed))
    is_learnt = np.any(verdicts, axis=0) if verdicts else np.ones(len(categories), bool)
    return set(categories[is_learnt & ~_is_unmapped(original, table, at)])


def _is_unmapped(original: Original, table: Table, at: int) -> Array:
    """Returns which categories a step makes a missing value, as it does with any that it lacks.

    That is how `Series.map` and a cast to fixed categories treat an unknown one.
    """
    column = table.columns[at]
    none = np.zeros(len(column.categories), bool)
    if not all(isinstance(each, str) for each in column.categories):
        return none
    wider = copy(table)
    wider.columns = list(table.columns)
    wider.columns[at] = replace(column, categories=[*column.categories, _MADE_UP])
    verdicts: list[Array] = []
    for flow in original.usage.unlisted:
        try:
            data = _through(flow, original, wider, at, np.arange(len(column.categories) + 1))
        except rejections():
            continue
        is_missing = pd.isna(data)
        is_mapping = is_missing[-1] & ~is_missing.all(axis=0)
        verdicts += list(is_missing[:-1, is_mapping].T)
    # One of several mappings may well know only some of the categories.
    return np.all(verdicts, axis=0) if verdicts else none


def _through(flow: Flow, original: Original, table: Table, at: int, values: Array) -> Array:
    """Returns what the flow makes of one row with each of these values in the column."""
    return dense(flow(original.data(table.frame(table.variants(at, values)))))


def _is_listed(values: Array, listed: Any) -> Array:
    return np.asarray(pd.Series(values, dtype=object).isin(listed))


def settle_gaps(original: Original, table: Table) -> None:
    """Sets whether each column may be missing, and in which form the original then gets it."""
    # A call of the original takes long for a wide table, and most models take all gaps or none.
    numbers = np.flatnonzero([column.type == "number" for column in table.columns])
    gaps = table.variants(numbers, np.full(len(numbers), np.nan))
    takes_any_number = len(numbers) > 1 and original.accepts(table.frame(gaps))
    for at, (position, column) in enumerate(zip(table.positions, table.columns, strict=True)):
        learnt = original.usage.gaps_of(position)
        if "None" in learnt:
            column.gap = None
        if not any(isinstance(each, str) for each in column.categories):
            can_be_given = True
        elif original.usage.read[position] is None:
            can_be_given = _check_passed_gaps(original, table, at)
        else:
            can_be_given = _check_gaps(original, column, learnt)
        if column.sample.hasnans or (takes_any_number and column.type == "number"):
            column.missing = True
        else:
            row = table.frame(table.variants(at, np.array([np.nan])))
            column.missing = can_be_given and original.accepts(row)


def _check_gaps(original: Original, column: Column, learnt: set[Gap]) -> bool:
    """Returns whether the user's kind of frame can hold a gap in the form that the model knows."""
    if not learnt:
        return True
    forms = set(map(gap_of, column.sample[column.sample.isna()]))
    if len(forms) > 1:
        detail = f'the sample has both None and NaN in the column "{column.name}"'
        hint = "The model tells them apart, and a request cannot. Train it with one of them."
        raise PalisadeError("input.refused", detail, hint)
    if unlearnt := forms - learnt:
        raise _other_gap(column, min(unlearnt))
    return "None" in learnt or not original.takes_polars


def _check_passed_gaps(original: Original, table: Table, at: int) -> bool:
    """As `_check_gaps`, for texts that reach their encoder through other steps."""
    column = table.columns[at]
    if (unlearnt := _unlearnt_gap(original, table, at)) is None:
        return True
    if column.sample.hasnans:
        raise _other_gap(column, unlearnt)
    column.gap = None
    return _unlearnt_gap(original, table, at) is None


def _unlearnt_gap(original: Original, table: Table, at: int) -> Gap | None:
    """Returns the form in which a gap reaches an encoder that knows only the other."""
    for flow, inputs in original.usage.indirect:
        try:
            present, absent = _through(flow, original, table, at, np.array([0, np.nan]))
        except rejections():
            continue
        for place, listed in inputs.items():
            learnt = set(map(gap_of, filter(pd.isna, listed)))
            is_passed = pd.isna(absent[place]) and not pd.isna(present[place])
            if is_passed and learnt and gap_of(absent[place]) not in learnt:
                return gap_of(absent[place])
    return None


def _other_gap(column: Column, form: Gap) -> PalisadeError:
    detail = (
        f'the sample has {form} for a missing value in the column "{column.name}", '
        f"and the model knows only {'NaN' if form == 'None' else 'None'}"
    )
    hint = "Pass the kind of frame that it was fitted on: Polars has None, and pandas NaN."
    return PalisadeError("input.refused", detail, hint)
