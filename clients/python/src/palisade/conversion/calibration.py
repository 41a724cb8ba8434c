"""Converts the calibrators of a `CalibratedClassifierCV`."""

from __future__ import annotations

from typing import Any

import numpy as np

from palisade.conversion.graph import Graph
from palisade.conversion.trees import Tree, search_tree
from palisade.tensors import Array

# scikit-learn adds this to a probability before it takes the logarithm.
_TEMPERATURE_EPSILON = 1e-12


def calibrate(graph: Graph, calibrated: Any, scores: str) -> str:
    """Returns the probabilities of one fold. `scores` is its estimator's margin, if it has one."""
    count = len(calibrated.classes)
    has_margin = hasattr(calibrated.estimator, "decision_function")
    if len(calibrated.estimator.classes_) != count:
        raise NotImplementedError("one of its folds has not seen every class")
    if calibrated.method == "temperature":
        logits = graph.cast(scores, float)
        if not has_margin:
            logits = graph.add("Log", graph.add("Add", logits, _TEMPERATURE_EPSILON))
        elif count == 2:
            logits = graph.add("Mul", logits, np.array([-1.0, 1.0]))
        beta = float(calibrated.calibrators[0].beta_)
        return graph.add("Softmax", graph.add("Mul", logits, beta))
    if count == 2 and not has_margin:
        scores = graph.columns(scores, [1])
    if calibrated.method == "sigmoid":
        slopes = np.array([-each.a_ for each in calibrated.calibrators], float)
        offsets = np.array([-each.b_ for each in calibrated.calibrators], float)
        logits = graph.add("Add", graph.add("Mul", graph.cast(scores, float), slopes), offsets)
        results = graph.add("Sigmoid", logits)
    else:
        results = graph.cast(_isotonic(graph, calibrated.calibrators, scores), float)
    if count == 2:
        return graph.concat([graph.add("Sub", 1.0, results), results])
    total = graph.add("ReduceSum", results, np.array([1]))
    shares = graph.add("Div", results, total)
    return graph.add("Where", graph.add("Equal", total, 0.0), 1 / count, shares)


def _isotonic(graph: Graph, calibrators: list[Any], scores: str) -> str:
    """Interpolates between the points of each calibrator, which has one column of `scores`."""
    scores = graph.cast(scores, calibrators[0].X_thresholds_.dtype)
    scores = graph.add("Max", scores, np.array([each.X_min_ for each in calibrators], float))
    scores = graph.add("Min", scores, np.array([each.X_max_ for each in calibrators], float))
    # A last segment, which is flat, starts at the last point.
    xs = [np.append(it.X_thresholds_, it.X_thresholds_[-1:] + 1) for it in calibrators]
    ys = [np.append(it.y_thresholds_, it.y_thresholds_[-1:]) for it in calibrators]

    # SciPy counts a point to the segment below it in float32, and to the one above it in float64.
    # The results differ in their last bit, which makes the decision if a plateau is on a limit.
    is_float32 = graph.dtypes[scores] == np.float32
    edges = [x[1:-1] if is_float32 else np.nextafter(x[1:-1], -np.inf) for x in xs]

    def of_segment(values: list[Array]) -> str:
        trees = [Tree(at, search_tree(at, edges[at], each)) for at, each in enumerate(values)]
        return graph.trees(scores, trees, len(trees))

    offsets = graph.add("Sub", scores, of_segment([x[:-1] for x in xs]))
    slopes = of_segment([np.diff(y) / np.diff(x) for x, y in zip(xs, ys, strict=True)])
    return graph.add("Add", graph.add("Mul", slopes, offsets), of_segment([y[:-1] for y in ys]))
