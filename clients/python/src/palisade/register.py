"""Reads the register of a gateway into a DataFrame."""

from __future__ import annotations

import warnings
from collections import defaultdict
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from palisade.arguments import Day, day
from palisade.deadline import Deadline, in_background
from palisade.frames import require_pandas
from palisade.gateway import Gateway
from palisade.models import Model
from palisade.references import Reference, reference_text

if TYPE_CHECKING:
    from pandas import DataFrame, Series

_COLUMNS = ("reference", "time", "model", "decision", "score", "reasons", "error", "state", "id")
_AWAITED = "the register"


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


def read(
    gateway: Gateway, wanted: dict[str, str | None], inputs: bool, deadline: Deadline
) -> DataFrame:
    require_pandas("Client.decisions")
    query = {"filter": wanted, "inputs": bool(inputs)}
    download = in_background(lambda: _download(gateway, query, deadline))
    # The first import takes long, and the gateway can work meanwhile.
    import pandas as pd

    columns, open_jobs = deadline.result(download, _AWAITED)
    if open_jobs:
        warnings.warn("this case has a job that is still open, and has no row yet", stacklevel=3)
    return pd.DataFrame({name: _typed(name, cells) for name, cells in columns.items()}, copy=False)


def _download(
    gateway: Gateway, query: Mapping[str, Any], deadline: Deadline
) -> tuple[dict[str, list[Any]], int]:
    """Returns the cells of each column, and the number of open jobs."""
    columns: dict[str, list[Any]] = defaultdict(list, {name: [] for name in _COLUMNS})
    open_jobs = 0
    for part in gateway.table(query):
        # Otherwise the download would go on after the caller has given up.
        deadline.check(_AWAITED)
        for name, cells in part.get("columns", {}).items():
            columns[name] += cells
        open_jobs = part.get("open_jobs", 0)
    return columns, open_jobs


def _typed(name: str, cells: list[Any]) -> Series[Any]:
    """The columns `time` and `score` have the same types, however few values there are."""
    import numpy as np
    import pandas as pd

    if name == "time":
        seconds = np.array(cells, dtype="int64").astype("datetime64[s]")
        return pd.Series(seconds.astype("datetime64[ms]")).dt.tz_localize("UTC")
    if name == "score":
        return pd.Series(np.array(cells, dtype=float))
    column = pd.Series(cells)
    # With a missing value, pandas takes truth values for objects.
    if column.dtype == object and pd.api.types.infer_dtype(column) == "boolean":
        return column.astype("boolean")
    return column
