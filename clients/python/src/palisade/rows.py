"""Puts several inputs of a `map` into one job, along their first axis, and splits its outputs."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise

import numpy as np

from palisade.amount import Amount
from palisade.errors import PalisadeError, printable
from palisade.jobs import Result
from palisade.models import InputFile, Inputs, Model, as_array, describe
from palisade.protocol.tensors import Array

_APART = "Leave out per_job, so that each input is a job of its own."


@dataclass(frozen=True)
class Group:
    """The input of one job."""

    file: InputFile
    rows: Sequence[int] = ()
    """The length of the first axis of each of its inputs; empty if it has only one."""

    @property
    def inputs(self) -> int:
        return max(1, len(self.rows))

    def split(self, result: Result) -> list[Result]:
        """Returns a result for each input. They share proof and cost; the first has the rent."""
        if not self.rows:
            return [result]
        total, ends = sum(self.rows), [0, *accumulate(self.rows)]
        for name, array in result.outputs.items():
            if array.shape[:1] != (total,):
                detail = f"output {printable(name)} has shape {list(array.shape)}, not {total} rows"
                error = PalisadeError("model.refused", detail, _APART)
                error.job = result.proof.job
                raise error
        shares = [result.cost * at // len(self.rows) for at in range(len(ends))]
        parts = zip(pairwise(ends), pairwise(shares), strict=True)
        return [
            Result(
                {name: array[start:end] for name, array in result.outputs.items()},
                result.proof,
                Amount(upper - lower),
                Amount(0 if at else result.rent),
            )
            for at, ((start, end), (lower, upper)) in enumerate(parts)
        ]


def groups(
    model: Model,
    inputs: Iterable[Inputs],
    outputs: Sequence[str],
    per_job: int,
    note: Mapping[str, str] | None,
) -> list[Group]:
    """Encodes all inputs, `per_job` of them in each group. Raises unless all fit the model."""
    chosen = model.chosen(outputs)
    if per_job > 1:
        for port in (*model.inputs, *chosen):
            if port.dims is not None and (not port.dims or port.dims[0].length is not None):
                raise PalisadeError(
                    "model.refused", f"{describe(port)} has no free first axis", _APART
                )
    given, files = list(inputs), []
    for at, arrays in enumerate(given):
        try:
            files.append(model.input(arrays, note=note))
        except PalisadeError as error:
            raise PalisadeError(error.code, f"inputs[{at}]: {error.detail}") from None
    if per_job == 1:
        return [Group(file) for file in files]
    return [
        _joined(model, given[at : at + per_job], at, note) for at in range(0, len(given), per_job)
    ]


def _joined(
    model: Model, inputs: Sequence[Inputs], first: int, note: Mapping[str, str] | None
) -> Group:
    named = [model.named(arrays) for arrays in inputs]
    columns: dict[str, list[Array]] = {
        port.name: [as_array(port, arrays[port.name]) for arrays in named] for port in model.inputs
    }
    try:
        joined = {name: np.concatenate(column) for name, column in columns.items()}
        (rows,) = {tuple(map(len, column)) for column in columns.values()}
    except ValueError:
        detail = f"inputs[{first}:{first + len(inputs)}] cannot be joined along their first axis"
        raise PalisadeError("input.refused", detail, _APART) from None
    return Group(model.input(joined, note=note), rows)
