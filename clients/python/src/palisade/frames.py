"""Makes DataFrames of records. The rest of the package works without pandas."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any

from palisade.errors import PalisadeError

if TYPE_CHECKING:
    from pandas import DataFrame


def require_pandas(function: str) -> None:
    if not find_spec("pandas"):
        hint = "Install pandas, or this package with its extra, as ./clients/python[tables]."
        raise PalisadeError("package.missing", f"{function} needs pandas", hint)


def frame_of(rows: Iterable[Mapping[str, Any]], columns: Sequence[str]) -> DataFrame:
    """The columns `time` and `score` have the same types, however few values there are."""
    import pandas as pd

    cells = ([row[column] for column in columns] for row in rows)
    frame = pd.DataFrame(cells, columns=list(columns))
    frame["time"] = pd.to_datetime(frame["time"], utc=True, format="ISO8601").dt.as_unit("ms")
    frame["score"] = frame["score"].astype(float)
    return frame
