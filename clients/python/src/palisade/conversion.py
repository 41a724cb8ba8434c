"""Converts a fitted pipeline to an ONNX graph, one step at a time.

A step that depends on categories alone is not converted but *tabulated*: the fitted step runs on
every category, and the graph looks its results up. That is exact for any imputer or encoder.
Numbers keep the precision that they have in the pipeline, because XGBoost's thresholds are values
of the training data, which the smallest error moves to the other side.

Decision trees are read here, because general converters get some of them wrong (ADR 122). skl2onnx
converts all other steps.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby, pairwise
from typing import Any, NamedTuple

import numpy as np
import onnx
import pandas as pd
from onnx import helper, numpy_helper
from scipy import sparse
from skl2onnx import to_onnx
from sklearn import ensemble, preprocessing, tree
from sklearn.compose import ColumnTransformer
from sklearn.impute import SimpleImputer
from sklearn.pipeline import FeatureUnion, Pipeline
from sklearn.utils import _safe_indexing

from palisade.errors import PalisadeError
from palisade.rows import is_frame, row_of
from palisade.tensors import Array

_OPSETS = {"": 18, "ai.onnx.ml": 3}
_FUNCTIONS: dict[Any, str] = {np.log: "Log", np.sqrt: "Sqrt", np.exp: "Exp", np.abs: "Abs"}
_AVERAGED = (
    ensemble.RandomForestClassifier,
    ensemble.RandomForestRegressor,
    ensemble.ExtraTreesClassifier,
    ensemble.ExtraTreesRegressor,
)
_HISTOGRAM = (ensemble.HistGradientBoostingClassifier, ensemble.HistGradientBoostingRegressor)
# The ONNX operator that turns the sum of the leaves into the result, by the name of an objective.
_LINKS = {
    "Sigmoid": "binary:logistic reg:logistic binary cross_entropy LogitLink",
    "Softmax": "multi:softprob multi:softmax multiclass MultinomialLogit",
    "Exp": "count:poisson reg:gamma reg:tweedie poisson gamma tweedie LogLink",
}


class Original:
    """A fitted model, called in the way that its sample suggests."""

    def __init__(self, model: Any, sample: Any) -> None:
        self.model = model
        self.is_booster = type(model).__name__ == "Booster"
        names = list(getattr(model, "feature_names_in_", ()))
        if is_frame(sample):
            self.takes_frames = True
            if not isinstance(sample, pd.DataFrame):
                sample = pd.DataFrame({name: sample[name].to_list() for name in sample.columns})
            self.sample = sample[names] if names and set(names) <= set(sample) else sample
        else:
            self.sample = pd.DataFrame(np.atleast_2d(sample)).infer_objects()
            # LightGBM invents these names if it is trained without any.
            self.takes_frames = len(names) == self.sample.shape[1] and names[0] != "Column_0"
            self.sample.columns = names if self.takes_frames else [f"x{at}" for at in self.sample]
        if self.sample.empty or not self.sample.columns.is_unique:
            detail = "the sample is empty, or two of its columns have the same name"
            raise PalisadeError("input.refused", detail, "Pass rows of the training data.")
        self.classes: list[Any] = np.asarray(getattr(model, "classes_", ()), object).tolist()
        if self.is_booster and (forest := _forest_of(model)):
            count = {"Sigmoid": 2, "Softmax": len(forest.base)}.get(forest.link, 0)
            self.classes = list(range(count))
        elif self.classes and not hasattr(model, "predict_proba"):
            detail = f"{type(_split(model)[1]).__name__} has no predict_proba"
            hint = "Train a classifier that gives probabilities, such as LogisticRegression."
            raise PalisadeError("model.refused", detail, hint)

    def data(self, frame: pd.DataFrame) -> Any:
        return frame if self.takes_frames else frame.to_numpy()

    def predict(self, frame: pd.DataFrame) -> tuple[Array, Array]:
        """Returns the probabilities or the value of each row, and the index of its class."""
        data = self.data(frame)
        is_xgboost = self.is_booster and _library_of(self.model) == "xgboost"
        predicted = self.model.inplace_predict(data) if is_xgboost else self.model.predict(data)
        if self.classes and not self.is_booster:
            indices = np.array([self.classes.index(each) for each in np.ravel(predicted).tolist()])
            return np.asarray(self.model.predict_proba(data), float), indices
        results = np.asarray(predicted, float).reshape(len(frame), -1)
        if self.classes and results.shape[1] == 1:
            results = np.hstack([1 - results, results])
        return results, results.argmax(axis=1)

    def accepts(self, frame: pd.DataFrame) -> bool:
        try:
            return bool(np.isfinite(self.predict(frame)[0]).all())
        except (TypeError, ValueError):
            return False


@dataclass
class Column:
    """A column of the card, with its values in the sample."""

    name: str
    sample: pd.Series
    type: str
    categories: list[Any]
    """Empty for a number. A boolean has `[False, True]`."""
    missing: bool = False

    @classmethod
    def of(cls, sample: pd.Series, known: Sequence[Any] | None) -> Column:
        """`known` is the model's categories for this column, if it has any."""
        name, seen = str(sample.name), sample.dropna().unique().tolist()
        kind = pd.api.types.infer_dtype([*seen, *(known or ())])
        # An encoder knows the values of a boolean column with missing values as 0 and 1.
        is_boolean = kind == "boolean" or pd.api.types.infer_dtype(seen) == "boolean"
        if is_boolean and sample.dtype.name != "category":
            return cls(name, sample, "boolean", [False, True])
        is_number = kind in ("integer", "floating", "mixed-integer-float", "decimal", "empty")
        if is_number and known is None and sample.dtype.name != "category":
            return cls(name, sample, "number", [])
        values = [row_of({name: each}, ())[name] for each in (*(known or ()), *seen)]
        return cls(name, sample, "category", list(dict.fromkeys(values)))

    def card(self) -> dict[str, Any]:
        categories = {"categories": self.categories} if self.type == "category" else {}
        return {"name": self.name, "type": self.type, **categories, "missing": self.missing}

    def encode(self) -> Array:
        """Returns the sample as the graph takes it: a category as its index, missing as NaN."""
        codes = {value: at for at, value in enumerate(self.categories)}
        values = self.sample.astype(object).where(self.sample.notna(), np.nan)
        return np.array([codes.get(value, value) for value in values], float)

    def decode(self, numbers: Array) -> Any:
        """The inverse of `encode`, in the type that the original model expects."""
        dtype = self.sample.dtype
        if self.type == "number":
            return numbers.astype(np.float32 if dtype.name.lower() == "float32" else float)
        # scikit-learn tells None from NaN, so use what the sample uses.
        absent = next(iter(self.sample[self.sample.isna()]), np.nan)
        codes = np.nan_to_num(numbers, nan=-1).astype(int)
        values = pd.Series(np.array([*self.categories, absent], object)[codes], dtype=object)
        if dtype.name == "category":
            # The sample's categories keep their codes.
            kept = dtype.categories.to_list()
            added = [each for each in self.categories if each not in kept]
            dtype = pd.CategoricalDtype(kept + added, dtype.ordered) if added else dtype
        elif isinstance(dtype, np.dtype) and dtype.kind in "biu" and (codes < 0).any():
            dtype = float
        return values.astype(dtype)


class Table:
    """The columns that a model reads. The sample may have more, which the model drops."""

    def __init__(self, sample: pd.DataFrame, read: Mapping[int, Sequence[Any] | None]) -> None:
        if len(read) > 1024:
            detail = f"the model reads {len(read)} columns, and the limit is 1,024"
            raise PalisadeError("model.refused", detail, "Train it with fewer columns.")
        self.sample, self.positions = sample, sorted(read)
        self.columns = [Column.of(sample.iloc[:, at], read[at]) for at in self.positions]
        self.matrix: Array = np.column_stack([column.encode() for column in self.columns])

    def frame(self, matrix: Array) -> pd.DataFrame:
        """Returns rows of the graph's input as the original model takes them."""
        filler = self.sample.iloc[[0] * len(matrix)].reset_index(drop=True)
        series = dict(filler.items())
        for column, numbers in zip(self.columns, matrix.T, strict=True):
            series[column.sample.name] = column.decode(numbers)
        return pd.DataFrame(series)

    def variants(self, at: int, row: int = 0) -> Array:
        """Returns a row of the sample with each category of a column, and last with it missing."""
        column = self.columns[at]
        values = [*range(len(column.categories)), *[np.nan] * column.missing]
        matrix: Array = self.matrix[[row] * len(values)]
        matrix[:, at] = values
        return matrix


class Feature(NamedTuple):
    """Where a column of a step's input comes from."""

    tensor: str | None
    """A float64 matrix of the graph, or `None` if the column is tabulated."""
    at: int
    """The position in that matrix, or that of the table's column on which it depends."""


Visit = Callable[[Any, Any, list[Any]], list[Any]]


def _walk(step: Any, data: Any, features: list[Any], visit: Visit) -> list[Any]:
    """Follows the columns of `data`, for which `features` stand, through a transformer.

    `visit(step, data, features)` is called for each step that computes something.
    """
    if isinstance(step, Pipeline):
        for _, each in step.steps:
            features = _walk(each, data, features, visit)
            data = data if each in (None, "passthrough") else each.transform(data)
        return features
    if isinstance(step, ColumnTransformer):
        found = []
        for name, each, selection in step.transformers_:
            if each != "drop" and (indices := step._transformer_to_input_indices[name]):
                part = _safe_indexing(data, selection, axis=1)
                found += _walk(each, part, [features[at] for at in indices], visit)
        return found
    if isinstance(step, FeatureUnion):
        parts = (each for _, each in step.transformer_list if each != "drop")
        return [feature for each in parts for feature in _walk(each, data, features, visit)]
    if hasattr(step, "get_support"):
        return [features[at] for at in step.get_support(indices=True)]
    is_function = type(step) is preprocessing.FunctionTransformer
    if step in (None, "passthrough") or (is_function and step.func is None):
        return features
    return visit(step, data, features)


def _split(model: Any) -> tuple[list[Any], Any]:
    """Returns the transformers of a model, and its final estimator."""
    if hasattr(model, "best_estimator_"):
        return _split(model.best_estimator_)
    if isinstance(model, Pipeline):
        steps, final = _split(model.steps[-1][1])
        # The samplers of imbalanced-learn act only in training.
        before = (each for _, each in model.steps[:-1] if hasattr(each, "transform"))
        return [*before, *steps], final
    # HistGradientBoosting encodes its categories with a ColumnTransformer of its own.
    return [step] if (step := getattr(model, "_preprocessor", None)) else [], model


def _follow(model: Any, data: Any, features: list[Any], visit: Visit) -> tuple[Any, Any, list[Any]]:
    """Returns the final estimator, the data that it gets, and the features of that data."""
    steps, final = _split(model)

    def skip_validation(step: Any, data: Any, features: list[Any]) -> list[Any]:
        function = getattr(getattr(step, "func", None), "func", None)
        is_check = getattr(function, "__name__", "") == "check_array"
        return features if is_check else visit(step, data, features)

    for step in steps:
        features, data = _walk(step, data, features, skip_validation), step.transform(data)
    return final, data, features


def columns_read(model: Any, data: Any) -> dict[int, list[Any] | None]:
    """Returns the position of each column that the model reads, with the categories it knows."""
    read: dict[int, list[Any] | None] = {}
    placeholders: set[tuple[int | None, Any]] = set()

    def note(origins: list[int | None], categories: dict[int, Any]) -> None:
        for at, origin in enumerate(origins):
            if origin is not None:
                read.setdefault(origin, None)
            if origin is not None and at in categories:
                known = [it for it in categories[at] if not pd.isna(it)]
                known = [it for it in known if (origin, it) not in placeholders]
                read[origin] = [*(read[origin] or ()), *known]

    def visit(step: Any, data: Any, origins: list[int | None]) -> list[int | None]:
        note(origins, dict(enumerate(getattr(step, "categories_", ()))))
        kept = []
        if isinstance(step, SimpleImputer):
            kept = [origins[at] for at in _imputed(step)]
            if step.strategy == "constant" and step.statistics_.dtype == object:
                placeholders.update(zip(origins, step.statistics_, strict=True))
        return kept + [None] * (step.transform(data).shape[1] - len(kept))

    final, data, origins = _follow(model, data, list(range(data.shape[1])), visit)
    note(origins, _native_categories(final, data))
    return read


def _imputed(imputer: Any) -> list[int]:
    """An imputer drops the columns that were always missing in training."""
    return [at for at, value in enumerate(imputer.statistics_) if not pd.isna(value)]


def _array(data: Any) -> Array:
    array = np.asarray(data.toarray() if sparse.issparse(data) else data)
    return array.reshape(len(array), -1)


def _floats(array: Array) -> Array:
    return np.where(pd.isna(array), np.nan, array).astype(float)


def _is_same(a: Array, b: Array) -> Array:
    a, b = (np.where(pd.isna(each), np.nan, each) for each in (a, b))
    return np.asarray((a == b) | (pd.isna(a) & pd.isna(b)))


def _arithmetic(step: Any) -> list[tuple[Any, ...]] | None:
    """Returns the operators, with their constants, of a step that works on each value alone."""
    kind = type(step)
    if kind is preprocessing.StandardScaler:
        return [("Sub", step.mean_)] * step.with_mean + [("Div", step.scale_)] * step.with_std
    if kind is preprocessing.RobustScaler:
        centre = [("Sub", step.center_)] * step.with_centering
        return centre + [("Div", step.scale_)] * step.with_scaling
    if kind is preprocessing.MinMaxScaler:
        clip = [("Clip", *step.feature_range)] * step.clip
        return [("Mul", step.scale_), ("Add", step.min_), *clip]
    if kind is preprocessing.MaxAbsScaler:
        return [("Div", step.scale_)] + [("Clip", -1, 1)] * getattr(step, "clip", False)
    if kind is preprocessing.FunctionTransformer and step.func is np.log1p:
        return [("Add", 1), ("Log",)]
    if kind is preprocessing.FunctionTransformer and step.func in _FUNCTIONS:
        return [(_FUNCTIONS[step.func],)]
    return None


def _refusal(step: Any, error: Exception) -> PalisadeError:
    reason = str(error).strip().partition("\n")[0]
    detail = f"{type(step).__name__} cannot be converted to ONNX: {reason:.300}"
    hint = "Replace this step, or apply it to the data before both training and client.run."
    return PalisadeError("model.refused", detail, hint)


class Converter:
    """Builds the graph of one model."""

    def __init__(self, table: Table) -> None:
        self.table = table
        self.nodes: list[Any] = []
        self.constants: list[Any] = []
        # These rows go through the pipeline: the variants of each categorical column, for the
        # tables, and some of the sample, which show whether a step combines several columns.
        blocks = {at: table.variants(at) for at, it in enumerate(table.columns) if it.categories}
        self.matrix = np.vstack([*blocks.values(), table.matrix[:500]])
        ends = np.cumsum([len(block) for block in blocks.values()], dtype=int)
        self.variants = {
            at: slice(end - len(blocks[at]), end) for at, end in zip(blocks, ends, strict=True)
        }

    def convert(self, model: Any, data: Any, label_count: int) -> Any:
        """`data` is `self.matrix` as the model takes it. A regressor has no labels."""
        features: list[Feature | None] = [None] * data.shape[1]
        for at, position in enumerate(self.table.positions):
            features[position] = Feature(None if at in self.variants else "row", at)
        final, data, features = _follow(model, data, features, self._transform)
        try:
            result = self._predict(final, data, features, label_count)
        except Exception as error:
            raise _refusal(final, error) from error
        name, width = ("scores", label_count) if label_count else ("value", 1)
        result = self._add("Reshape", self._cast(result, np.float32), np.array([-1, width]))
        self.nodes.append(helper.make_node("Identity", [result], [name]))
        shape: list[str | int] = ["N", len(self.table.columns)]
        row = helper.make_tensor_value_info("row", onnx.TensorProto.DOUBLE, shape)
        output = helper.make_tensor_value_info(name, onnx.TensorProto.FLOAT, ["N", width])
        graph = helper.make_graph(self.nodes, "table", [row], [output], self.constants)
        opsets = [helper.make_opsetid(*each) for each in _OPSETS.items()]
        return helper.make_model(graph, opset_imports=opsets, ir_version=8)

    def _transform(self, step: Any, data: Any, features: list[Feature]) -> list[Feature]:
        try:
            if type(step) is SimpleImputer:
                return self._impute(step, data, features)
            output = _array(step.transform(data))
            if tabulated := self._tabulate(step, output, features):
                return tabulated
            dtype = np.float32 if output.dtype == np.float32 else np.float64
            tensor = self._cast(self._join(_array(data), features), dtype)
            if (operators := _arithmetic(step)) is None:
                tensor = self._embed(step, tensor, len(features), dtype)
            for operator, *constants in operators or ():
                tensor = self._add(operator, tensor, *(np.array(it, dtype) for it in constants))
        except Exception as error:
            raise _refusal(step, error) from error
        tensor = self._cast(tensor, np.float64)
        return [Feature(tensor, at) for at in range(output.shape[1])]

    def _tabulate(self, step: Any, output: Array, features: list[Feature]) -> list[Feature] | None:
        """Finds the one categorical column on which each output of a step depends, if it can."""
        if any(it.tensor for it in features) or isinstance(step, preprocessing.PolynomialFeatures):
            return None
        sources = np.full(output.shape[1], features[0].at)
        for at in {feature.at for feature in features}:
            table = output[self.variants[at]]
            sources[~_is_same(table, table[:1]).all(axis=0)] = at
        for at in set(sources):
            codes = np.nan_to_num(self.matrix[:, at], nan=-1).astype(int)
            values = output[:, sources == at]
            if not _is_same(values[self.variants[at]][codes], values).all():
                return None
        return [Feature(None, int(at)) for at in sources]

    def _impute(self, step: Any, data: Any, features: list[Feature]) -> list[Feature]:
        """skl2onnx would round the replacements to float32."""
        indicated = step.indicator_.features_ if step.add_indicator else ()
        numbers = [at for at, feature in enumerate(features) if feature.tensor]
        filled = is_missing = ""
        if numbers:
            tensor = self._join(_array(data)[:, numbers], [features[at] for at in numbers])
            if pd.isna(step.missing_values):
                is_missing = self._add("IsNaN", tensor)
            else:
                is_missing = self._add("Equal", tensor, np.array(step.missing_values, float))
            dtype = _array(step.transform(data)).dtype
            values = step.statistics_[numbers].astype(np.float32 if dtype == np.float32 else float)
            filled = self._add("Where", is_missing, values.astype(float), tensor)
            is_missing = self._cast(is_missing, np.float64)
        return [
            Feature(name, numbers.index(at)) if features[at].tensor else features[at]
            for name, positions in ((filled, _imputed(step)), (is_missing, indicated))
            for at in positions
        ]

    def _predict(self, model: Any, data: Any, features: list[Any], label_count: int) -> str:
        array = np.array(_array(data), object) if _native_categories(model, data) else _array(data)
        for at, categories in _native_categories(model, data).items():
            codes = {value: code for code, value in enumerate(categories)}
            array[:, at] = [codes.get(value, np.nan) for value in data.iloc[:, at]]
        tensor = self._join(array, features)
        if forest := _forest_of(model):
            if _library_of(model) == "xgboost" and sparse.issparse(data):
                forest.absent.append(0)
            return self._trees(forest, tensor, label_count)
        # The operators of ONNX for trees and support vector machines are defined in float32.
        is_linear = type(model).__module__.startswith("sklearn.linear_model")
        dtype = np.float64 if is_linear else np.float32
        return self._embed(model, tensor, len(features), dtype)

    def _trees(self, forest: Forest, tensor: str, label_count: int) -> str:
        tensor = self._cast(self._cast(tensor, forest.precision), np.float64)
        for value in forest.absent:
            is_absent = self._add("Equal", tensor, np.array(forest.precision(value), float))
            tensor = self._add("Where", is_absent, np.array(np.nan), tensor)
        sums = self._add(
            "TreeEnsembleRegressor", tensor, domain="ai.onnx.ml", **forest.attributes()
        )
        result = self._add(forest.link, sums)
        if label_count == 2 and len(forest.base) == 1:
            rest = self._add("Sub", np.array(1, np.float32), result)
            return self._add("Concat", rest, result, axis=1)
        return result

    def _embed(self, step: Any, tensor: str, width: int, dtype: type[np.generic]) -> str:
        """Adds what skl2onnx makes of a step. A classifier's last output is its probabilities."""
        if isinstance(step, preprocessing.QuantileTransformer):
            raise NotImplementedError("skl2onnx takes too long to convert its quantiles")
        options = {id(step): {"zipmap": False}} if hasattr(step, "predict_proba") else None
        try:
            example = np.zeros((1, width), dtype)
            model = to_onnx(step, example, name="step", options=options, target_opset=_OPSETS)
            onnx.shape_inference.infer_shapes(model, check_type=True, strict_mode=True)
        except Exception:
            if dtype is np.float32:
                raise
            # Some of its converters work in float32 only.
            return self._embed(step, tensor, width, np.float32)
        tensor = self._cast(tensor, dtype)
        graph = onnx.compose.add_prefix(model, f"step{len(self.nodes)}_").graph
        self.nodes += [helper.make_node("Identity", [tensor], [graph.input[0].name]), *graph.node]
        self.constants += graph.initializer
        return str(graph.output[-1].name)

    def _join(self, array: Array, features: Sequence[Feature]) -> str:
        """Returns the features as one float64 matrix. `array` has their values in `self.matrix`."""
        parts = []
        runs = groupby(enumerate(features), lambda it: it[1].tensor or it[1].at)
        for source, run in runs:
            positions, members = zip(*run, strict=True)
            if isinstance(source, str):
                indices = np.array([member.at for member in members])
                parts.append(self._add("Gather", source, indices, axis=1))
            else:
                table = _floats(array[self.variants[source]][:, positions])
                parts.append(self._look_up(source, table))
        return self._add("Concat", *parts, axis=1)

    def _look_up(self, column: int, table: Array) -> str:
        """`table` has a row for each category, and a last one for missing if that is allowed."""
        code = self._add("Gather", "row", np.array(column), axis=1)
        code = self._add("Where", self._add("IsNaN", code), np.array(len(table) - 1.0), code)
        code = self._cast(code, np.int64)
        if np.isin(table, (0, 1)).all() and (table.sum(axis=0) == 1).all():
            # The table of a one-hot encoding would grow with the square of its categories.
            code = self._add("Unsqueeze", code, np.array([1]))
            return self._cast(self._add("Equal", code, table.argmax(axis=0)), np.float64)
        return self._add("Gather", table, code)

    def _cast(self, tensor: str, dtype: type[np.generic]) -> str:
        return self._add("Cast", tensor, to=helper.np_dtype_to_tensor_dtype(np.dtype(dtype)))

    def _add(self, operator: str, *inputs: str | Array, **attributes: Any) -> str:
        """Adds a node, and returns the name of its output. An array becomes a constant."""
        names = []
        for each in inputs:
            names.append(each if isinstance(each, str) else f"constant{len(self.constants)}")
            if not isinstance(each, str):
                self.constants.append(numpy_helper.from_array(each, names[-1]))
        output = f"{operator}{len(self.nodes)}"
        self.nodes.append(helper.make_node(operator, names, [output], **attributes))
        return output


@dataclass(frozen=True)
class Branch:
    feature: int
    test: float | list[int]
    """A row goes left if its value is at most this threshold, or one of these categories."""
    left: int
    right: int
    missing: int
    """The child for NaN."""


Leaf = dict[int, float]
"""What a leaf adds to each of the sums."""
Tree = list[Branch | Leaf]
"""The root is first, and children are positions in the list."""


@dataclass
class Forest:
    """The result is `link(base + the leaves that a row reaches)`."""

    trees: list[Tree]
    base: list[float]
    link: str
    precision: type[np.floating[Any]]
    """The type to which the library rounds a value before it compares it."""
    absent: list[float] = field(default_factory=list)
    """Values that count as missing, besides NaN."""

    def attributes(self) -> dict[str, Any]:
        """Returns the attributes of a `TreeEnsembleRegressor`."""
        nodes: list[tuple[Any, ...]] = []
        votes: list[tuple[Any, ...]] = []
        for number, each in enumerate(self.trees):
            # The operator has no sets, so a set becomes a chain of tests that share their children.
            sizes = [
                len(it.test) if isinstance(it, Branch) and isinstance(it.test, list) else 1
                for it in each
            ]
            ids = np.cumsum([0, *sizes]).tolist()
            for node, (first, end) in zip(each, pairwise(ids), strict=True):
                if not isinstance(node, Branch):
                    nodes.append((number, first, 0, "LEAF", 0, 0, 0, 0))
                    votes += [(number, first, *vote) for vote in node.items()]
                    continue
                mode = "BRANCH_EQ" if isinstance(node.test, list) else "BRANCH_LEQ"
                for at, value in enumerate(np.atleast_1d(node.test), first):
                    children = ids[node.left], at + 1 if at + 1 < end else ids[node.right]
                    is_left = int(node.missing == node.left)
                    nodes.append((number, at, node.feature, mode, *children, is_left, value))
        names = ["treeids", "nodeids", "featureids", "modes", "truenodeids", "falsenodeids"]
        names = [f"nodes_{name}" for name in (*names, "missing_value_tracks_true", "values")]
        names += [f"target_{name}" for name in ("treeids", "nodeids", "ids", "weights")]
        lists = [*zip(*nodes, strict=True), *zip(*votes, strict=True)]
        found: dict[str, Any] = dict(zip(names, lists, strict=True), base_values=self.base)
        for name in ("nodes_values", "target_weights", "base_values"):
            found[f"{name}_as_tensor"] = numpy_helper.from_array(np.array(found.pop(name), float))
        return {**found, "n_targets": len(self.base)}


def _library_of(model: Any) -> str:
    """Recognises XGBoost and LightGBM without importing them, since neither need be installed."""
    modules = {kind.__module__.partition(".")[0] for kind in type(model).__mro__}
    return next((name for name in ("xgboost", "lightgbm") if name in modules), "sklearn")


def _forest_of(model: Any) -> Forest | None:
    """Returns `None` for any other kind of model."""
    if _library_of(model) == "xgboost":
        return _xgboost(model)
    if _library_of(model) == "lightgbm":
        return _lightgbm(model)
    if isinstance(model, _HISTOGRAM):
        return _histogram(model)
    if isinstance(model, _AVERAGED):
        return _averaged([each.tree_ for each in model.estimators_])
    return _averaged([model.tree_]) if isinstance(model, tree.BaseDecisionTree) else None


def _native_categories(model: Any, data: Any) -> dict[int, list[Any]]:
    """For each column that XGBoost or LightGBM encodes itself, its categories in order of code."""
    dtypes = enumerate(getattr(data, "dtypes", ()))
    found = {at: dtype.categories.to_list() for at, dtype in dtypes if dtype.name == "category"}
    if _library_of(model) == "lightgbm":
        known = getattr(model, "booster_", model).pandas_categorical or ()
        return dict(zip(found, known, strict=False))
    if _library_of(model) != "xgboost" or not found:
        return {}
    # Before version 3.1, XGBoost stores no categories, and uses the codes of the data.
    stored = _learner(model)["gradient_booster"].get("model", {}).get("cats", {}).get("enc", ())
    for at, each in enumerate(stored):
        if at in found and "offsets" in each:
            text = bytes(byte % 256 for byte in each["values"])
            # XGBoost cuts other names at the wrong bytes, so the data's categories must do.
            if text.isascii():
                found[at] = [text[start:end].decode() for start, end in pairwise(each["offsets"])]
        elif at in found:
            found[at] = each["values"]
    return found


def _link(objective: str) -> str:
    return next((link for link, names in _LINKS.items() if objective in names.split()), "Identity")


def _averaged(trees: list[Any]) -> Forest:
    def read(nodes: Any) -> Tree:
        weights = nodes.value[:, 0] / len(trees)
        arrays = nodes.feature, nodes.threshold, nodes.children_left, nodes.children_right
        missing = np.where(nodes.missing_go_to_left, nodes.children_left, nodes.children_right)
        branches = map(Branch, *(array.tolist() for array in (*arrays, missing)))
        return [
            branch if branch.left >= 0 else {at: it for at, it in enumerate(leaf) if it or at == 0}
            for branch, leaf in zip(branches, weights.tolist(), strict=True)
        ]

    return Forest(list(map(read, trees)), [0.0] * trees[0].value.shape[2], "Identity", np.float32)


def _histogram(model: Any) -> Forest:
    def read(node: Any, bitsets: Any, target: int) -> Branch | Leaf:
        if node["is_leaf"]:
            return {target: node["value"]}
        test, left, right = node["num_threshold"], int(node["left"]), int(node["right"])
        if node["is_categorical"]:
            bits = np.unpackbits(bitsets[node["bitset_idx"]].view("u1"), bitorder="little")
            test = np.flatnonzero(bits).tolist() or [-1]
        missing = left if node["missing_go_to_left"] else right
        return Branch(int(node["feature_idx"]), test, left, right, missing)

    trees = [
        [read(node, each.raw_left_cat_bitsets, target) for node in each.nodes]
        for iteration in model._predictors
        for target, each in enumerate(iteration)
    ]
    link = _link(type(model._loss.link).__name__)
    return Forest(trees, model._baseline_prediction.ravel().tolist(), link, np.float64)


def _learner(model: Any) -> Any:
    """The format is https://xgboost.readthedocs.io/en/stable/tutorials/saving_model.html."""
    booster = model.get_booster() if hasattr(model, "get_booster") else model
    return json.loads(booster.save_raw("json"))["learner"]


def _xgboost(model: Any) -> Forest:
    def read(nodes: Any, target: int) -> Tree:
        values = np.array(nodes["split_conditions"], np.float32)
        # XGBoost tests `x < value`, which is `x <=` the float32 below it.
        tests = np.nextafter(values, np.float32(-np.inf)).tolist()
        keys = ("categories_nodes", "categories_segments", "categories_sizes")
        for at, start, size in zip(*(nodes[key] for key in keys), strict=True):
            tests[at] = nodes["categories"][start : start + size] or [-1]
        found: Tree = []
        for at, test in enumerate(tests):
            left, right = nodes["left_children"][at], nodes["right_children"][at]
            missing = left if nodes["default_left"][at] else right
            # The categories of a set go right.
            children = (right, left) if isinstance(test, list) else (left, right)
            branch = Branch(nodes["split_indices"][at], test, *children, missing)
            found.append(branch if left >= 0 else {target: float(values[at])})
        return found

    learner = _learner(model)
    if (booster := learner["gradient_booster"])["name"] != "gbtree":
        raise NotImplementedError(f"the booster is {booster['name']}, and not gbtree")
    stored, parameters = booster["model"], learner["learner_model_param"]
    trees = list(map(read, stored["trees"], stored["tree_info"]))
    # After early stopping, an estimator predicts with its best trees, and a Booster with all.
    if hasattr(model, "get_booster") and hasattr(model, "best_iteration"):
        trees = trees[: stored["iteration_indptr"][model.best_iteration + 1]]
    link = _link(learner["objective"]["name"])
    base = np.resize(json.loads(parameters["base_score"]), max(int(parameters["num_class"]), 1))
    if link in ("Sigmoid", "Exp"):
        base = np.log(base / (1 - base) if link == "Sigmoid" else base)
    missing = getattr(model, "missing", np.nan)
    return Forest(trees, base.tolist(), link, np.float32, [] if np.isnan(missing) else [missing])


def _lightgbm(model: Any) -> Forest:
    def read(root: Any, target: int) -> Tree:
        found: Tree = []
        queue = [root]
        for node in queue:
            if "leaf_value" in node:
                found.append({target: node["leaf_value"] * scale})
                continue
            test, left, right = node["threshold"], len(queue), len(queue) + 1
            queue += node["left_child"], node["right_child"]
            if node["decision_type"] == "==":
                test, is_left = [int(code) for code in str(test).split("||")], False
            else:
                # A feature that was never missing in training treats NaN as zero.
                is_left = test >= 0 if node["missing_type"] == "None" else node["default_left"]
            missing = left if is_left else right
            found.append(Branch(node["split_feature"], test, left, right, missing))
        return found

    # After early stopping, this has the best trees only.
    dump = getattr(model, "booster_", model).dump_model()
    targets, roots = dump["num_tree_per_iteration"], dump["tree_info"]
    objective, *options = dump.get("objective", "custom").split()
    scale = targets / len(roots) if dump["average_output"] else 1.0
    scale *= next((float(it[8:]) for it in options if it.startswith("sigmoid:")), 1.0)
    trees = [read(root["tree_structure"], at % targets) for at, root in enumerate(roots)]
    return Forest(trees, [0.0] * targets, _link(objective), np.float64)
