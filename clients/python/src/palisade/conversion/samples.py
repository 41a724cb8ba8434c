"""The import keeps rows in pandas, and gives them to a model in the kind of frame that it knows."""

from __future__ import annotations

from typing import Any

import numpy as np
import pandas as pd

from palisade.conversion.arrays import is_polars
from palisade.errors import PalisadeError


def to_pandas(sample: Any) -> pd.DataFrame:
    """Keeps each `None`, which pandas would make NaN: scikit-learn tells the two apart."""
    if isinstance(sample, pd.DataFrame):
        return sample
    if is_polars(sample) and hasattr(sample, "get_columns"):
        return pd.DataFrame({it.name: _from_polars(it) for it in sample.get_columns()})
    if hasattr(type(sample), "columns"):
        detail = f"the sample is a {type(sample).__module__}.{type(sample).__name__}"
        hint = "Pass a DataFrame of pandas or Polars, or a matrix."
        raise PalisadeError("input.refused", detail, hint)
    matrix = np.atleast_2d(sample)
    if matrix.dtype != object:
        return pd.DataFrame(matrix)
    columns = (pd.Series(values, dtype=object) for values in matrix.T)
    return pd.DataFrame(
        {at: it if it.hasnans else it.infer_objects() for at, it in enumerate(columns)}
    )


def _from_polars(column: Any) -> pd.Series:
    if column.dtype.is_float():
        return pd.Series(column.to_numpy())
    return pd.Series(column.to_list(), dtype=object)


def to_polars(frame: pd.DataFrame, like: Any) -> Any:
    """Returns the rows with the types of the Polars frame `like`. Made-up numbers stay floats."""
    import polars as pl

    columns = []
    for name, values in frame.items():
        own = like[name]
        if values.dtype.kind == "f":
            uses_nan = own.dtype.is_float() and own.is_nan().any() and not own.null_count()
            columns.append(pl.Series(own.name, values.to_numpy(), nan_to_null=not uses_nan))
            continue
        cells = values.astype(object).where(values.notna(), None).tolist()
        dtype = own.dtype
        if isinstance(dtype, pl.Enum):
            # The model may know more categories than the sample's type has.
            names = dict.fromkeys([*dtype.categories, *cells])
            dtype = pl.Enum([each for each in names if each is not None])
        columns.append(pl.Series(own.name, cells, dtype=dtype))
    return pl.DataFrame(columns)
