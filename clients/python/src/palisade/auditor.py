"""Checks a lender's exports against the chain, by running `palisade audit`."""

from __future__ import annotations

import json
import os
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any

from palisade.arguments import Day, PathLike, absolute, authority, day, existing_file
from palisade.deadline import Deadline
from palisade.errors import PalisadeError, printable
from palisade.frames import frame_of, require_pandas
from palisade.models import ModelSource, name_or_path
from palisade.private_files import temporary_folder
from palisade.process import Process

if TYPE_CHECKING:
    from pandas import DataFrame

_COLUMNS = (
    *("status", "reference", "time", "model", "decision", "score", "detail", "account", "id"),
    *("case", "choice", "warnings"),
)
# With these errors, the audit has a verdict.
_FINDINGS = ("audit.failed", "audit.erased")


def audit(
    exports: PathLike | Iterable[PathLike],
    *,
    models: ModelSource | Iterable[ModelSource],
    start: Day,
    end: Day | None = None,
    member: str | None = None,
    accounts: str | Iterable[str] = (),
    ignore_models: ModelSource | Iterable[ModelSource] = (),
    approved_days: Iterable[tuple[ModelSource, Day | None, Day | None]] = (),
    questions: Mapping[str, ModelSource | Iterable[ModelSource]] | None = None,
    accept: Mapping[str, ModelSource | Iterable[ModelSource]] | None = None,
    checkpoint: str | None = None,
    nodes: str | Iterable[str] = (),
    report: PathLike | None = None,
    sample: int | None = None,
    ca: PathLike | None = None,
    timeout: float | None = None,
) -> DataFrame:
    """Checks that `exports` show every request that `member` has made in a period.

    `exports` are files of the register or of `palisade decisions export`. `start` and `end` are
    days in UTC, and both are included; without `end`, the period runs up to the checkpoint. On a
    chain without members, give the addresses of `accounts` instead of `member`.

    `models` are those that you have approved, each as for `Client.run`. A job with any other model
    is a gap, unless that is among `ignore_models`. `sample` requests are run again on this machine,
    with the models whose files you give.

    Three arguments say more about models that are among `models`:

    - `approved_days=[(model, first, last)]` approves one only from and until these days in UTC.
      Both are included, either may be `None`, and a model may have several periods.
    - `questions={"spam": [v1, v2], "abuse": other}` says which answer the same question, and so
      must agree on each case. It is the command's `--question`.
    - `accept={"shortened_input": model}` makes a warning about the sender's settings no finding
      for one model or several.

    `checkpoint` is `SIZE:ROOT` from somebody you trust, or the https:// address of such a source.
    `nodes` are the addresses from which the period is fetched, and need no trust. Both default to
    those of your home or testnet. `ca` is a PEM file with the authorities to trust for HTTPS.
    `report` is a new HTML file to write, which gets a CSV file beside it.

    Returns a row for each request, and one for each job of which no request is known. The columns
    are `status`, `reference`, `time`, `model`, `decision`, `score`, `detail`, `account`, `id`,
    `case` (the reference without tags), `choice` (the decision, best label or choices) and
    `warnings`.

    `attrs` is what `palisade audit --output json` prints, and also has the findings that are no
    rows, such as `differing_cases`. Its `verdict` is `clean`, `failed`, or `only_erased` if erased
    records are the only gaps. Unless the audit is clean, its `headline` is issued as a warning.

    Raises a `PalisadeError` if there is no verdict. Its code is `audit.undecided` if the checkpoint
    ends too early or contradicts the nodes, if jobs may be those of a listing whose root is
    unknown, if models differ on a case and `questions` lacks one of them, or if the sender has no
    job at all. After `timeout` seconds it is `UnavailableError`.
    """
    require_pandas("audit")
    deadline = Deadline(timeout)
    values = {
        "member": member,
        "from": day("start", start),
        "to": None if end is None else day("end", end),
        "checkpoint": checkpoint,
        "api": ",".join(_each(nodes)) or None,
        "report": None if report is None else absolute(report),
        "sample": sample,
        "ca": authority(ca),
    }
    accounts = list(_each(accounts))
    if member is None and not accounts:
        hint = 'Give member="bank.example", or accounts=[ADDRESS] on a chain without members.'
        raise PalisadeError("usage", "an audit needs the sender whose decisions it checks", hint)
    exports = _at_least_one("exports", exports, "the path of an export")
    models = _at_least_one("models", models, "the models that you have approved")
    arguments = [str(existing_file("exports", it, "an export")) for it in exports]
    arguments += [f"--{name}={value}" for name, value in values.items() if value is not None]
    arguments += [f"--account={account}" for account in accounts]
    with ExitStack() as stack:

        def places(sources: Any) -> list[str]:
            return [str(stack.enter_context(name_or_path(it))) for it in _each(sources)]

        arguments += _approvals(models, approved_days, places)
        arguments += [f"--ignore-model={place}" for place in places(ignore_models)]
        for question, sources in (questions or {}).items():
            arguments += [f"--question={question}={place}" for place in places(sources)]
        for warning, sources in (accept or {}).items():
            arguments += [f"--accept={place}={warning}" for place in places(sources)]
        folder = stack.enter_context(temporary_folder())
        rows = Path(folder, "rows.jsonl")
        document = _run([*arguments, f"--rows={rows}"], deadline)
        with rows.open("rb") as lines:
            # A process that is killed while it reads then leaves nothing behind.
            rows.unlink()
            frame = frame_of(map(json.loads, lines), _COLUMNS)
    frame.attrs = document
    if document["verdict"] != "clean":
        warnings.warn(printable(document["headline"]), stacklevel=2)
    return frame


def _approvals(
    models: list[ModelSource],
    approved_days: Iterable[tuple[ModelSource, Day | None, Day | None]],
    places: Callable[[ModelSource], list[str]],
) -> list[str]:
    """Returns `--model` for each period of each model."""
    periods: list[list[str]] = [[] for _ in models]
    for model, first, last in approved_days:
        if model not in models:
            detail = f"approved_days names {model!r:.200}, which is not among models"
            raise PalisadeError("usage", detail, "Name it in the same way in both.")
        days = ["" if it is None else day("approved_days", it) for it in (first, last)]
        periods[models.index(model)].append("@" + "..".join(days))
    return [
        f"--model={place}{period}"
        for model in models
        for place in places(model)
        for period in periods[models.index(model)] or [""]
    ]


def _each(given: Any) -> Iterator[Any]:
    """Yields the items of an argument that takes one value or several."""
    if isinstance(given, str | bytes | os.PathLike) or not isinstance(given, Iterable):
        yield given
    else:
        yield from given


def _at_least_one(name: str, given: Any, wanted: str) -> list[Any]:
    items = [] if given is None else list(_each(given))
    if not items:
        raise PalisadeError("usage", f"{name} is empty", f"Give {wanted}.")
    return items


def _run(arguments: list[str], deadline: Deadline) -> dict[str, Any]:
    process = Process(["audit", *arguments, "--exit-with-stdin"])
    try:
        failure = deadline.result(process.failure, "the audit")
        if failure is not None and failure.code not in _FINDINGS:
            raise failure
        return dict(deadline.result(process.document, "the audit"))
    finally:
        process.stop()
