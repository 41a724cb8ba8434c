"""Converts estimators, and the wrappers around them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial, reduce
from typing import Any, Literal

import numpy as np
from scipy import sparse
from sklearn import ensemble, linear_model, svm
from sklearn.calibration import CalibratedClassifierCV
from sklearn.discriminant_analysis import LinearDiscriminantAnalysis
from sklearn.linear_model._base import LinearClassifierMixin, LinearModel

from palisade.conversion.arrays import dense, floats
from palisade.conversion.calibration import calibrate
from palisade.conversion.columns import Table
from palisade.conversion.features import Feature, Flow, Lookup, features_of
from palisade.conversion.forests import Forest, forest_of, library_of, native_categories
from palisade.conversion.original import Original
from palisade.conversion.policy import CutOff, Policy
from palisade.conversion.steps import Steps, refusal
from palisade.conversion.structure import STACKS, VOTES, follow, members_of, unwrap
from palisade.conversion.thresholds import Threshold, settle_thresholds
from palisade.errors import PalisadeError
from palisade.tensors import Array

# These rows go through each step. They show its types, and whether it combines columns.
_EXAMPLE_ROWS = 500
_LOGISTIC = (linear_model.LogisticRegression, LinearDiscriminantAnalysis)
_BAGS = (ensemble.BaggingClassifier, ensemble.BaggingRegressor)
# A score that is lower by this factor is still lower when both are rounded to float32.
_DISTINCT_IN_FLOAT32 = 1 - 2.0**-22

Method = Literal["predict", "predict_proba", "decision_function"]


class Converter:
    """Builds the graph of one model."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self.steps = Steps(table)
        self._graph = self.steps.graph
        self.thresholds: list[Threshold] = []
        """Those of all trees."""
        self._has_fractions = False
        """Whether scores are shares of votes or of rows, which are often all but equal."""

    def convert(self, original: Original, policy: Policy | None) -> Any:
        flow = Flow(
            lambda rows: original.data(self._table.frame(rows)), self._table.matrix[:_EXAMPLE_ROWS]
        )
        if not original.classes:
            value = self._model(original.model, flow, self.steps.inputs(), "predict")
            return self._graph.finish(value, "value", 1)
        scores = self._model(original.model, flow, self.steps.inputs(), "predict_proba")
        if self._graph.dtypes[scores] == np.float64:
            if policy and policy.cut_off:
                scores = self._keep_below(scores, policy.cut_off)
            elif not policy and self._has_fractions:
                scores = self._keep_order(scores)
        return self._graph.finish(scores, "scores", len(original.classes))

    def _keep_below(self, scores: str, cut_off: CutOff) -> str:
        """Keeps a score that is just below the cut-off from being rounded up to the limit."""
        thresholds = np.where(np.arange(2) == cut_off.label, cut_off.threshold, -np.inf)
        lowered = self._graph.add("Min", scores, float(cut_off.below))
        is_below = self._graph.add("Less", scores, thresholds)
        return self._graph.add("Where", is_below, lowered, scores)

    def _keep_order(self, scores: str) -> str:
        """Keeps a score that is just below the highest from being rounded up to it."""
        add = self._graph.add
        highest = add("ReduceMax", scores, np.array([1]))
        lowered = add("Min", scores, add("Mul", highest, _DISTINCT_IN_FLOAT32))
        return add("Where", add("Less", scores, highest), lowered, scores)

    def _model(self, model: Any, flow: Flow, features: list[Any], method: Method) -> str:
        """Returns a matrix with what this method of the model returns."""
        steps, final, _ = unwrap(model)
        flow, features = follow(steps, flow, features, self.steps.convert)
        try:
            if isinstance(final, CalibratedClassifierCV):
                return self._calibrated(final, flow, features)
            if isinstance(final, VOTES):
                votes = [self._model(it, flow, features, method) for it in members_of(final)]
                return self._mean(votes, final._weights_not_none)
            if isinstance(final, STACKS):
                return self._stack(final, flow, features, method)
            if isinstance(final, _BAGS):
                return self._bag(final, flow, features, method)
            if forest := forest_of(final):
                return self._forest(final, forest, flow, features, method)
            return self._other(final, features, method)
        except PalisadeError:
            raise
        except Exception as error:
            hint = "Train an estimator that docs/run/tables.md lists."
            raise refusal(final, error, hint) from error

    def _mean(self, matrices: Sequence[str], weights: Sequence[float] | None = None) -> str:
        graph = self._graph
        dtype = np.result_type(*(graph.dtypes[each] for each in matrices))
        terms = [graph.cast(each, dtype if weights is None else float) for each in matrices]
        if weights is not None:
            terms = [graph.add("Mul", *it) for it in zip(terms, map(float, weights), strict=True)]
        total = reduce(partial(graph.add, "Add"), terms)
        divisor = len(terms) if weights is None else np.sum(weights)
        return total if divisor == 1 else graph.add("Div", total, float(divisor))

    def _calibrated(self, model: Any, flow: Flow, features: list[Feature]) -> str:
        self._has_fractions |= model.method == "isotonic"
        results = []
        for each in model.calibrated_classifiers_:
            has_margin = hasattr(each.estimator, "decision_function")
            method: Method = "decision_function" if has_margin else "predict_proba"
            scores = self._model(each.estimator, flow, features, method)
            results.append(calibrate(self._graph, each, scores))
        return self._mean(results)

    def _stack(self, model: Any, flow: Flow, features: list[Feature], method: Method) -> str:
        class_count = len(getattr(model, "classes_", ()))
        inputs: list[Feature] = []
        for member, member_method in zip(model.estimators_, model.stack_method_, strict=True):
            if class_count and member_method == "predict":
                raise NotImplementedError("it stacks predicted classes, and not scores")
            matrix = self._model(member, flow, features, member_method)
            if class_count == 2 and member_method == "predict_proba":
                inputs += features_of(matrix, 2)[1:]
            else:
                inputs += features_of(matrix, class_count if class_count > 2 else 1)
        inputs += features if model.passthrough else []
        return self._model(model.final_estimator_, flow.then(model.transform), inputs, method)

    def _bag(self, model: Any, flow: Flow, features: list[Feature], method: Method) -> str:
        class_count = len(getattr(model, "classes_", ()))
        results = []
        for member, indices in zip(model.estimators_, model.estimators_features_, strict=True):
            if len(getattr(member, "classes_", ())) != class_count:
                raise NotImplementedError("one of its estimators has not seen every class")
            part = flow.then(partial(_select, indices=indices))
            results.append(self._model(member, part, [features[at] for at in indices], method))
        return self._mean(results)

    def _forest(
        self, model: Any, forest: Forest, flow: Flow, features: list[Feature], method: Method
    ) -> str:
        graph = self._graph
        example = dense(flow.example)
        features = list(features)
        if categories := native_categories(model, flow.example):
            example = example.astype(object)
        for at, known in categories.items():
            if not isinstance(lookup := features[at], Lookup):
                raise NotImplementedError("a column of categories is computed from several others")
            features[at] = replace(lookup, values=_codes(lookup.values, known))
            example[:, at] = _codes(example[:, at], known)
        features, thresholds = settle_thresholds(self.steps, forest, features, floats(example))
        self.thresholds += thresholds
        matrix = self.steps.join(features)
        if library_of(model) == "xgboost" and sparse.issparse(flow.example):
            # A sparse matrix leaves out its zeros, so XGBoost takes them as missing.
            matrix = graph.add("Where", graph.add("Equal", matrix, 0.0), np.nan, matrix)
        matrix = graph.cast(matrix, forest.dtype)
        if not np.isnan(forest.missing):
            is_missing = graph.add("Equal", matrix, float(forest.missing))
            matrix = graph.add("Where", is_missing, np.nan, matrix)
        margin = graph.trees(matrix, forest.trees, forest.target_count)
        if forest.divisor != 1:
            self._has_fractions = True
            margin = graph.add("Div", margin, float(forest.divisor))
        if method == "decision_function":
            return margin
        if forest.gain != 1:
            margin = graph.add("Mul", margin, float(forest.gain))
        result = self._link(forest.link, margin)
        is_binary = method == "predict_proba" and forest.target_count == 1
        return self._both_classes(result) if is_binary else result

    def _link(self, link: str | None, margin: str) -> str:
        graph = self._graph
        if link is None or graph.dtypes[margin] == np.float64:
            return graph.add(link, margin) if link else margin

        # This is XGBoost. Its roundings are repeated, because a calibration can magnify them.
        def exp(matrix: str) -> str:
            return graph.cast(graph.add("Exp", graph.cast(matrix, float)), np.float32)

        if link == "Sigmoid":
            return graph.add("Div", 1.0, graph.add("Add", exp(graph.add("Neg", margin)), 1.0))
        if link == "Exp":
            return exp(margin)
        powers = exp(graph.add("Sub", margin, graph.add("ReduceMax", margin, np.array([1]))))
        total = graph.add("ReduceSum", graph.cast(powers, float), np.array([1]))
        return graph.add("Div", powers, graph.cast(total, np.float32))

    def _both_classes(self, probability: str) -> str:
        return self._graph.concat([self._graph.add("Sub", 1.0, probability), probability])

    def _other(self, model: Any, features: list[Feature], method: Method) -> str:
        graph = self._graph
        matrix = self.steps.join(features)
        class_count = len(getattr(model, "classes_", ()))
        is_logistic = isinstance(model, _LOGISTIC) and class_count == 2
        if method == "predict":
            is_linear = isinstance(model, LinearModel)
        else:
            has_margin = isinstance(model, LinearClassifierMixin)
            is_linear = is_logistic or (has_margin and method == "decision_function")
        if is_linear:
            weights = dense(model.coef_).reshape(-1, len(features)).T.astype(float)
            margin = graph.add("MatMul", graph.cast(matrix, float), weights)
            margin = graph.add("Add", margin, np.asarray(model.intercept_, float))
            if method == "predict_proba":
                return self._both_classes(graph.add("Sigmoid", margin))
            return margin
        if method == "decision_function":
            raise NotImplementedError("its decision_function is not supported")
        # The operators of ONNX for support vector machines are defined in float32.
        is_svm = type(model).__module__.startswith(svm.__name__)
        result = graph.embed(model, matrix, len(features), np.float32 if is_svm else np.float64)
        return graph.add("Reshape", result, np.array([-1, class_count or 1]))


def _codes(values: Array, known: Sequence[Any]) -> Array:
    codes = {value: code for code, value in enumerate(known)}
    return np.array([codes.get(value, np.nan) for value in values], float)


def _select(data: Any, indices: Array) -> Any:
    return (data.tocsr() if sparse.issparse(data) else dense(data))[:, indices]
