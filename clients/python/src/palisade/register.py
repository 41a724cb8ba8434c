"""Reads the register of a gateway, page by page."""

from __future__ import annotations

import warnings
from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING, Any

from palisade.arguments import Day, day
from palisade.deadline import Deadline, in_background
from palisade.frames import frame_of, require_pandas
from palisade.gateway import Gateway
from palisade.models import Model
from palisade.references import Reference, reference_text

if TYPE_CHECKING:
    from pandas import DataFrame

_COLUMNS = ("reference", "time", "model", "decision", "score", "reasons", "error", "state", "id")
# The most that the gateway allows.
_PAGE_ROWS = 1_000


def search_filter(
    reference: Reference | None,
    start: Day | None,
    end: Day | None,
    model: str | Model | None,
    decision: str | None,
) -> dict[str, str | None]:
    return {
        "reference": None if reference is None else reference_text(reference),
        "from": None if start is None else day("start", start),
        "to": None if end is None else day("end", end),
        "model": model.root if isinstance(model, Model) else model,
        "decision": decision,
    }


def read(gateway: Gateway, wanted: dict[str, str | None], deadline: Deadline) -> DataFrame:
    require_pandas("Client.decisions")
    rows = []
    for page in _pages(gateway, wanted, deadline):
        rows += [{**row, "model": row["model_name"] or row["model"]} for row in page["data"]]
    if page["open_jobs"]:
        warnings.warn("this case has a job that is still open, and has no row yet", stacklevel=3)
    return frame_of(reversed(rows), _COLUMNS)


def _pages(
    gateway: Gateway, wanted: dict[str, str | None], deadline: Deadline
) -> Iterator[dict[str, Any]]:
    """Yields at least one page. The newest rows come first."""
    after = None
    while True:
        query = {"filter": wanted, "after": after, "limit": _PAGE_ROWS}
        page = deadline.result(in_background(partial(gateway.search, query)), "the register")
        yield page
        if not page["has_more"]:
            return
        after = page["last_id"]
