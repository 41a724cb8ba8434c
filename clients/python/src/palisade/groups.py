"""Divides the checked inputs of a `map` among jobs."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from palisade.amount import Amount
from palisade.checked import LIST_BYTES_MAX, Checked, Packer, positions_of, request_list
from palisade.errors import JobError, PalisadeError
from palisade.jobs import Job, JobPart, Order, Terms
from palisade.models import Model, arrays_for
from palisade.results import Outcome, Result

Entry = Result | Job | PalisadeError | None
_APART = "Leave out per_job, so that each input is a job of its own."
# How many requests share the first job by default, and how many any job. Small jobs spread a short
# batch over the validators. In the largest, a job's own cost no longer matters.
_TEXTS_PER_JOB = (16, 256)
_PER_JOB = {
    "table": (1_024, 4_096),
    "embedding": _TEXTS_PER_JOB,
    "classification": _TEXTS_PER_JOB,
    "token-classification": _TEXTS_PER_JOB,
}


def requests_per_job(model: Model, per_job: int | None, position: int = 0) -> int:
    """By default, a job that begins at `position` is as large as all before it."""
    least, most = _PER_JOB.get(model.task, (1, 1))
    return per_job or min(max(position, least), most)


def groups_of(
    model: Model, inputs: Iterable[Checked], per_job: int | None, terms: Terms
) -> Iterator[Group]:
    """Texts and rows share jobs by default, and arrays only with `per_job`."""

    def limits(first: Checked) -> tuple[int, float]:
        if first.arrays is None:
            return requests_per_job(model, per_job, first.positions[0]), LIST_BYTES_MAX
        return per_job or 1, math.inf

    packer = Packer(limits)
    for each in inputs:
        is_worded = each.arrays is None
        if packer.waiting and (packer.waiting[0].arrays is None) != is_worded:
            if (per_job or 1) > 1:
                raise PalisadeError("usage", "per_job cannot join arrays with texts", _APART)
            yield _group(model, packer.take(), per_job, terms)
        if not is_worded and each.has_references and (per_job or 1) > 1:
            detail = "arrays that per_job joins have one proof, and so one reference"
            raise PalisadeError("usage", detail, _APART)
        for full in packer.add(each):
            yield _group(model, full, per_job, terms)
    if packer.waiting:
        yield _group(model, packer.take(), per_job, terms)


def _group(model: Model, inputs: Sequence[Checked], per_job: int | None, terms: Terms) -> Group:
    positions = positions_of(inputs)
    first = inputs[0]
    if first.arrays is None:
        listed = request_list(inputs)
        if requests_per_job(model, per_job, first.positions[0]) > 1:
            return Group(terms.order_of_list(model, listed, first.positions[0]), positions)
        (request,) = terms.as_json(model, listed)
        return Group(terms.order_of_request(model, request, first.references[0]), positions)
    if len(inputs) == 1:
        return Group(terms.order(model, first.arrays, first.references[0]), positions)
    arrays = [each.arrays for each in inputs if each.arrays is not None]
    columns = {name: [each[name] for each in arrays] for name in arrays[0]}
    try:
        joined = arrays_for(model, {name: np.concatenate(it) for name, it in columns.items()})
        (rows,) = {tuple(map(len, column)) for column in columns.values()}
    except (ValueError, PalisadeError):
        detail = f"these inputs cannot be joined along their first axis for {model}"
        raise PalisadeError("input.refused", detail, _APART) from None
    return Group(terms.order(model, joined), positions, rows)


@dataclass(eq=False)
class Group:
    """The inputs that share one job."""

    order: Order
    positions: Sequence[int]
    """That of each input among all. Those of skipped rows are left out."""
    rows: Sequence[int] = ()
    """If arrays are joined, the length of each one's first axis."""
    entries: Sequence[Entry] = field(init=False)
    """What is known so far about each input."""
    job: Job | None = None
    """Unless it has failed."""
    is_answered: bool = False

    def __post_init__(self) -> None:
        self.entries = [None] * len(self.positions)

    def begin(self, job: Job) -> None:
        self.job = job
        self.entries = [job] * len(self.entries)

    def shown_entries(self) -> Sequence[Entry]:
        """As `entries`, with the job of each request in place of the one that they share."""
        if self.order.is_list and self.job and not self.is_answered:
            return [JobPart(self.job, at) for at in range(len(self.entries))]
        return self.entries

    def fail(self, error: PalisadeError) -> None:
        self.job = None
        self.entries = [error] * len(self.entries)

    def end(self, outcomes: list[Outcome]) -> None:
        first = outcomes[0]
        self.entries = self._split(first) if self.rows and isinstance(first, Result) else outcomes
        self.is_answered = True
        for position, outcome in zip(self.positions, outcomes, strict=False):
            if isinstance(outcome, JobError):
                # The gateway counts without the skipped rows.
                outcome.detail = re.sub(r"^inputs\[\d+\]", f"inputs[{position}]", outcome.detail)

    def _split(self, result: Result) -> list[Result]:
        """Returns a result for each input. They share proof and cost.

        The first has the model's fee and deposit.
        """
        for name, array in result.outputs.items():
            if array.shape[:1] != (sum(self.rows),):
                detail = f"output {name} has shape {list(array.shape)}, not {sum(self.rows)} rows"
                error = PalisadeError("model.refused", detail, _APART)
                error.job = result.proof.job
                raise error
        share, remainder = divmod(result.cost, len(self.rows))
        results = []
        start = 0
        for at, rows in enumerate(self.rows):
            outputs = {name: array[start : start + rows] for name, array in result.outputs.items()}
            part = replace(result, outputs=outputs, cost=Amount(share + (at < remainder)))
            if at:
                part = replace(part, model_fee=Amount(0), model_deposit=Amount(0))
            results.append(part)
            start += rows
        return results
