"""Converts the transformers of a pipeline."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
from scipy import sparse
from sklearn import preprocessing
from sklearn.impute import SimpleImputer

from palisade.conversion.arrays import dense, floats, is_same, where_accepted
from palisade.conversion.columns import Table
from palisade.conversion.edges import above, find_edges, fine_grid
from palisade.conversion.features import Computed, Feature, Flow, Formula, Lookup, features_of, join
from palisade.conversion.graph import ROW, Graph
from palisade.conversion.structure import Weight, imputed_columns
from palisade.errors import PalisadeError
from palisade.tensors import Array

_BINS_MAX = 256
# NumPy's function for each operator of ONNX. There is no operator Log1p.
_OPERATORS: dict[str, Any] = {
    "Add": np.add,
    "Sub": np.subtract,
    "Mul": np.multiply,
    "Div": np.divide,
    "Max": np.maximum,
    "Min": np.minimum,
    "Abs": np.abs,
    "Sqrt": np.sqrt,
    "Exp": np.exp,
    "Log": np.log,
    "Log1p": np.log1p,
}
_FUNCTIONS = ("Abs", "Sqrt", "Exp", "Log", "Log1p")
_INEXACT = ("Exp", "Log", "Log1p")

Operation = tuple[Any, ...]
"""An operator, and then its constant if it has one: a number, or one for each feature."""


class Clip(NamedTuple):
    """An output that is an input within bounds, which may be infinite."""

    input: int
    low: float
    high: float
    fill: float
    """The result for a missing value."""


class Steps:
    """Adds transformers to a graph."""

    def __init__(self, table: Table) -> None:
        self.table = table
        self.graph = Graph(len(table.columns))
        self.edges: dict[int, set[float]] = defaultdict(set)
        """For each column, the values at which a step changes its behaviour."""
        self.row = ROW
        is_float32 = np.array([column.is_float32 for column in table.columns])
        if is_float32.any():
            # The original gets these columns rounded.
            rounded = self.graph.cast(self.graph.cast(ROW, np.float32), float)
            self.row = self.graph.add("Where", is_float32, rounded, ROW)

    def inputs(self) -> list[Feature | None]:
        """Returns a feature for each column of the sample, or `None` if the model drops it."""
        features: list[Feature | None] = [None] * self.table.sample.shape[1]
        for at, column in enumerate(self.table.columns):
            feature: Feature = Computed(
                self.row, at, len(self.table.columns), Formula(at, np.array)
            )
            if column.categories:
                values = np.array([*column.categories, *[np.nan] * column.missing], object)
                feature = Lookup(at, np.arange(len(column.categories), dtype=float), values)
            features[self.table.positions[at]] = feature
        return features

    def join(self, features: Sequence[Feature]) -> str:
        return join(self.graph, self.row, features)

    def with_missing(self, column: int, points: Array) -> Array:
        return np.append(points, [np.nan] * self.table.columns[column].missing)

    def convert(self, step: Any, flow: Flow, features: list[Feature]) -> list[Feature]:
        """Returns the outputs of a step whose inputs are `features`."""
        try:
            return self._convert(step, flow, features)
        except Exception as error:
            hint = (
                "Replace it with a step that docs/run/tables.md lists. Or train without it, "
                "and pass what it computes as columns."
            )
            raise refusal(step, error, hint) from error

    def _convert(self, step: Any, flow: Flow, features: list[Feature]) -> list[Feature]:
        output = flow.then(step.transform)
        example = dense(output.example)
        dtype = np.float32 if example.dtype == np.float32 else np.float64
        if type(step) is SimpleImputer:
            return self._read_lookups(output, self._impute(step, features, dtype))
        if (operations := _arithmetic(step, flow.example)) is not None:
            return self._read_lookups(output, self._calculate(features, operations, dtype))
        if (tabulated := self._tabulate(step, flow, features, dtype)) is not None:
            return tabulated
        is_own = not type(step).__module__.startswith("sklearn.")
        if isinstance(step, preprocessing.QuantileTransformer):
            raise NotImplementedError("skl2onnx takes too long to convert its quantiles")
        try:
            matrix = self.graph.embed(step, self.join(features), len(features), dtype)
        except Exception as error:
            if is_own or isinstance(step, preprocessing.FunctionTransformer):
                reason = f"an output combines columns, or has more than {_BINS_MAX} bins"
                raise NotImplementedError(reason) from error
            raise
        return features_of(matrix, example.shape[1])

    def _calculate(
        self, features: Sequence[Feature], operations: Sequence[Operation], dtype: Any
    ) -> list[Feature]:
        """Applies operations to the computed features, and leaves the lookups as they are."""
        places = [at for at, each in enumerate(features) if isinstance(each, Computed)]
        numbers = [each for each in features if isinstance(each, Computed)]
        if not numbers:
            return list(features)
        matrix = self.graph.cast(self.join(numbers), dtype)
        formulas = [
            it.formula and it.formula.then(partial(np.asarray, dtype=dtype)) for it in numbers
        ]
        for operator, *given in operations:
            constants = [np.broadcast_to(it, len(features))[places].astype(dtype) for it in given]
            if operator == "Log1p":
                matrix = self.graph.add("Log", self.graph.add("Add", matrix, 1.0))
            else:
                matrix = self.graph.add(operator, matrix, *constants)
            for at, formula in enumerate(formulas):
                if formula:
                    function = _bound(_OPERATORS[operator], *(it[at] for it in constants))
                    is_exact = formula.is_exact and operator not in _INEXACT
                    formulas[at] = replace(formula.then(function), is_exact=is_exact)
        results = list(features)
        for at, place in enumerate(places):
            results[place] = Computed(matrix, at, len(places), formulas[at])
        return results

    def _fill(
        self, features: Sequence[Feature], missing: float, fills: Array
    ) -> tuple[list[Feature], list[Feature]]:
        """Replaces `missing` in the computed features. Also returns where it has done so."""
        places = [at for at, each in enumerate(features) if isinstance(each, Computed)]
        numbers = [each for each in features if isinstance(each, Computed)]
        filled = list(features)
        marked = list(features)
        if not numbers:
            return filled, marked
        graph = self.graph
        matrix = self.join(numbers)
        if np.isnan(missing):
            is_missing = graph.add("IsNaN", matrix)
        else:
            is_missing = graph.add("Equal", matrix, missing)
        values = floats(fills[places])
        matrix = graph.add("Where", is_missing, values, matrix)
        marks = graph.cast(is_missing, float)
        for at, place in enumerate(places):
            formula = numbers[at].formula
            if formula and not np.isnan(missing):
                self.edges[formula.column].add(missing)
            fill = formula and formula.then(_bound(_replaced, missing, values[at]))
            mark = formula and formula.then(_bound(is_same, np.array(missing)))
            filled[place] = Computed(matrix, at, len(places), fill)
            marked[place] = Computed(marks, at, len(places), mark)
        return filled, marked

    def _impute(self, step: Any, features: list[Feature], dtype: Any) -> list[Feature]:
        """skl2onnx would round the replacements to float32."""
        is_number = isinstance(step.missing_values, int | float)
        missing = float(step.missing_values) if is_number else np.nan
        fills = step.statistics_.astype(dtype) if dtype == np.float32 else step.statistics_
        filled, marked = self._fill(features, missing, fills)
        indicated = step.indicator_.features_ if step.add_indicator else ()
        return [filled[at] for at in imputed_columns(step)] + [marked[at] for at in indicated]

    def _read_lookups(self, output: Flow, features: Sequence[Feature]) -> list[Feature]:
        """Gives each lookup the values that the original has for it in `output`."""
        lookups = {id(it.points): it for it in features if isinstance(it, Lookup)}
        if not lookups:
            return list(features)
        blocks = [
            self.table.variants(it.column, self.with_missing(it.column, it.points))
            for it in lookups.values()
        ]
        ends = np.cumsum([len(block) for block in blocks])
        results = np.split(dense(output(np.vstack(blocks))), ends[:-1])
        tables = dict(zip(lookups, results, strict=True))
        return [
            replace(it, values=tables[id(it.points)][:, at]) if isinstance(it, Lookup) else it
            for at, it in enumerate(features)
        ]

    def _tabulate(
        self, step: Any, flow: Flow, features: list[Feature], dtype: Any
    ) -> list[Feature] | None:
        """Converts a step by its behaviour, if each output is a lookup or a clipped input."""
        columns = [each.column for each in features if each.column is not None]
        # A product looks constant in one factor wherever the other is zero.
        if len(columns) < len(features) or isinstance(step, preprocessing.PolynomialFeatures):
            return None
        output = flow.then(step.transform)
        example = dense(output.example)
        sources: dict[int, int] = {}
        clips: dict[int, Clip] = {}
        grids: dict[int, Array] = {}
        points: dict[int, Array] = {}
        for column in dict.fromkeys(columns):
            own = {at: each for at, each in enumerate(features) if each.column == column}
            computed = [at for at, each in own.items() if isinstance(each, Computed)]
            known = [each.points for each in own.values() if isinstance(each, Lookup)]
            known += [fine_grid(self.table.matrix[:, column], step)] if computed else []
            values = self.with_missing(column, np.unique(np.concatenate(known)))
            matrix = self.table.variants(column, values)
            accepted, results = where_accepted(lambda rows: dense(output(rows)), matrix)
            values = values[accepted]
            varying = np.flatnonzero(~is_same(results, results[:1]).all(axis=0)).tolist()
            if not sources.keys().isdisjoint(varying):
                return None
            sources |= dict.fromkeys(varying, column)
            points[column] = values[~np.isnan(values)]
            if computed:
                grids[column] = points[column]
                inputs = dense(flow(matrix[accepted]))
                for at in varying:
                    found = (_clip_of(each, inputs[:, each], results[:, at]) for each in computed)
                    if clip := next(filter(None, found), None):
                        clips[at] = clip
        binned = [at for at in sources if at not in clips]

        def evaluate(varied: Array, values: Array) -> Array:
            return dense(output(self.table.variants(varied, values)))[:, binned]

        if (edges := find_edges(evaluate, grids, _BINS_MAX - 1) if grids else {}) is None:
            return None
        for column, found_edges in edges.items():
            last = above(found_edges[-1:]) if len(found_edges) else grids[column][:1]
            points[column] = np.append(found_edges, last)
            self.edges[column].update(found_edges.tolist())
        outputs: list[Feature] = []
        clipped = dict(zip(clips, self._clip(features, list(clips.values()), dtype), strict=True))
        for at in range(example.shape[1]):
            source = sources.get(at, columns[0])
            outputs.append(clipped.get(at) or Lookup(source, points[source], np.empty(0)))
        outputs = self._read_lookups(output, outputs)
        # So far only one row was varied. Other rows show whether the step combines columns.
        for at, each in enumerate(outputs):
            if isinstance(each, Lookup):
                expected = each.read(flow.rows[:, each.column])
            else:
                expected = _clipped(clips[at], floats(dense(flow.example)[:, clips[at].input]))
            if not is_same(expected, example[:, at]).all():
                return None
        return outputs

    def _clip(self, features: list[Feature], clips: list[Clip], dtype: Any) -> list[Feature]:
        results = [features[clip.input] for clip in clips]
        for feature, clip in zip(results, clips, strict=True):
            if feature.column is not None:
                self.edges[feature.column].update(filter(np.isfinite, (clip.low, clip.high)))
        lows = np.array([clip.low for clip in clips])
        highs = np.array([clip.high for clip in clips])
        fills = np.array([clip.fill for clip in clips])
        operations = [it for it in (("Max", lows), ("Min", highs)) if np.isfinite(it[1]).any()]
        results = self._calculate(results, operations, dtype)
        return results if np.isnan(fills).all() else self._fill(results, np.nan, fills)[0]


def refusal(step: Any, error: Exception, hint: str) -> PalisadeError:
    reason = str(error).strip().partition("\n")[0]
    detail = f"{type(step).__name__} cannot be converted to ONNX: {reason:.300}"
    return PalisadeError("model.refused", detail, hint)


def _bound(function: Any, *constants: Any) -> Callable[[Array], Array]:
    return lambda values: function(values, *constants)


def _replaced(values: Array, missing: float, fill: float) -> Array:
    return np.where(is_same(values, np.array(missing)), fill, values)


def _clipped(clip: Clip, values: Array) -> Array:
    return np.where(np.isnan(values), clip.fill, np.clip(values, clip.low, clip.high))


def _clip_of(position: int, inputs: Array, outputs: Array) -> Clip | None:
    """Returns the bounds with which the outputs follow from the inputs, if there are any."""
    if pd.api.types.infer_dtype(outputs) not in ("floating", "integer", "mixed-integer-float"):
        return None
    inputs = floats(inputs)
    outputs = floats(outputs)
    is_present = ~np.isnan(inputs)
    if not is_present.any():
        return None
    low = outputs[is_present].min()
    high = outputs[is_present].max()
    # Without a value between the bounds, this is a step from one to the other.
    if not ((low < outputs) & (outputs < high) & is_present).any():
        return None
    low = low if low > inputs[is_present].min() else -np.inf
    high = high if high < inputs[is_present].max() else np.inf
    clip = Clip(position, low, high, next(iter(outputs[~is_present]), np.nan))
    return clip if is_same(_clipped(clip, inputs), outputs).all() else None


def _arithmetic(step: Any, data: Any) -> list[Operation] | None:
    """Returns the operations of a step that is known to work on each value alone."""
    kind = type(step)
    if kind is Weight:
        return [("Mul", step.factor)]
    if kind is preprocessing.FunctionTransformer:
        named: list[Operation] = [(it,) for it in _FUNCTIONS if _OPERATORS[it] is step.func]
        return named or None
    if kind is preprocessing.StandardScaler:
        centre = step.mean_ if step.with_mean else None
        scale = step.scale_
    elif kind is preprocessing.RobustScaler:
        centre = step.center_
        scale = step.scale_
    elif kind is preprocessing.MaxAbsScaler:
        centre = None
        scale = step.scale_
    elif kind is preprocessing.MinMaxScaler:
        return [("Mul", step.scale_), ("Add", step.min_), *_bounds(step, *step.feature_range)]
    else:
        return None
    operations: list[Operation] = [] if centre is None else [("Sub", centre)]
    if scale is not None:
        # For a sparse matrix, scikit-learn multiplies by the inverse, which rounds differently.
        operations.append(("Mul", 1 / scale) if sparse.issparse(data) else ("Div", scale))
    return operations + _bounds(step, -1, 1)


def _bounds(scaler: Any, low: float, high: float) -> list[Operation]:
    return [("Max", low), ("Min", high)] if getattr(scaler, "clip", False) else []
