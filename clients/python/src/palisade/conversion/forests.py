"""Reads the trees of scikit-learn, XGBoost and LightGBM."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

import numpy as np
from sklearn import ensemble, tree
from sklearn.dummy import DummyClassifier, DummyRegressor

from palisade.conversion.arrays import is_polars
from palisade.conversion.trees import Branch, Node, Tree, pruned
from palisade.tensors import Array

_AVERAGED = (
    ensemble.RandomForestClassifier,
    ensemble.RandomForestRegressor,
    ensemble.ExtraTreesClassifier,
    ensemble.ExtraTreesRegressor,
)
_BOOSTED = (ensemble.GradientBoostingClassifier, ensemble.GradientBoostingRegressor)
_HISTOGRAM = (ensemble.HistGradientBoostingClassifier, ensemble.HistGradientBoostingRegressor)
# The ONNX operator that turns the sum of the leaves into the result, by the name of an objective.
_LINKS = {
    "Sigmoid": "binary:logistic reg:logistic binary cross_entropy LogitLink HalfLogitLink",
    "Softmax": "multi:softprob multi:softmax multiclass MultinomialLogit",
    "Exp": "count:poisson reg:gamma reg:tweedie poisson gamma tweedie LogLink",
}
# LightGBM reads a value of at most this magnitude as zero.
_LIGHTGBM_ZERO = float(np.float32(1e-35))


@dataclass
class Forest:
    """The margin is the sum of the leaves over `divisor`, and the result `link(gain * margin)`.

    The trees are in the order in which the library adds them, so that the sums have the same bits.
    """

    trees: list[Tree]
    target_count: int
    link: str | None = None
    divisor: float = 1
    gain: float = 1
    dtype: type[np.floating[Any]] = np.float64
    """The type in which the library compares and adds."""
    missing: float = np.nan
    """The value that counts as missing, besides NaN."""


def library_of(model: Any) -> str:
    """Recognises XGBoost and LightGBM without importing them, since neither need be installed."""
    modules = {kind.__module__.partition(".")[0] for kind in type(model).__mro__}
    return next((name for name in ("xgboost", "lightgbm") if name in modules), "sklearn")


def forest_of(model: Any) -> Forest | None:
    """Returns `None` for any other kind of model."""
    if library_of(model) == "xgboost":
        return _xgboost(model)
    if library_of(model) == "lightgbm":
        return _lightgbm(model)
    if isinstance(model, _HISTOGRAM):
        return _histogram(model)
    if isinstance(model, _BOOSTED):
        return _boosted(model)
    if isinstance(model, ensemble.AdaBoostClassifier):
        return _adaboost(model)
    if isinstance(model, _AVERAGED):
        return _averaged([each.tree_ for each in model.estimators_])
    return _averaged([model.tree_]) if isinstance(model, tree.BaseDecisionTree) else None


def native_categories(model: Any, data: Any) -> dict[int, list[Any]]:
    """For each column that XGBoost or LightGBM encodes itself, its categories in order of code."""
    if is_polars(data):
        return _polars_categories(model, data) if library_of(model) == "xgboost" else {}
    dtypes = enumerate(getattr(data, "dtypes", ()))
    found = {at: dtype.categories.to_list() for at, dtype in dtypes if dtype.name == "category"}
    if library_of(model) == "lightgbm":
        known = getattr(model, "booster_", model).pandas_categorical or ()
        return dict(zip(found, known, strict=False))
    if library_of(model) != "xgboost" or not found:
        return {}
    # Before version 3.1, XGBoost stores no categories, and uses the codes of the data.
    for at, each in enumerate(_stored_categories(model)):
        if at in found:
            found[at] = _xgboost_names(each, found[at]) if "offsets" in each else each["values"]
    return found


def xgboost_feature_types(model: Any) -> list[str]:
    """Returns "c" for each category, or nothing if the model was trained without any types."""
    booster = model.get_booster() if hasattr(model, "get_booster") else model
    return list(booster.feature_types or ())


def _stored_categories(model: Any) -> Any:
    return _learner(model)["gradient_booster"].get("model", {}).get("cats", {}).get("enc", ())


def _polars_categories(model: Any, data: Any) -> dict[int, list[Any]]:
    """XGBoost gets these names through Arrow, whose offsets count bytes. LightGBM takes none."""
    found = {}
    for at, each in enumerate(_stored_categories(model)):
        if each.get("offsets") and not data.dtypes[at].is_numeric():
            text = bytes(byte % 256 for byte in each["values"])
            found[at] = [text[start:end].decode() for start, end in pairwise(each["offsets"])]
    return found


def _xgboost_names(stored: Any, offered: Sequence[str]) -> list[str]:
    """XGBoost counts the characters of its names, and stores as many bytes of their UTF-8.

    So the last names are cut short if any is not ASCII. They are completed from those `offered`.
    """
    data = bytes(byte % 256 for byte in stored["values"])
    text = data.decode(errors="ignore")
    spans = list(pairwise(stored["offsets"]))
    if len(data) > stored["offsets"][-1] or len(text) == len(data):
        return [text[start:end] for start, end in spans]
    names: list[str] = []
    for start, end in spans:
        name = text[start:end]
        if len(name) < end - start:
            fitting = [it for it in offered if len(it) == end - start and it.startswith(name)]
            fitting = [it for it in fitting if it not in names]
            if not fitting:
                raise ValueError(f'no category of the sample completes XGBoost\'s "{name}…"')
            # pandas sorts categories unless it is given an order.
            name = min(fitting) if names == sorted(names) else fitting[0]
        names.append(name)
    return names


def _link(objective: str) -> str | None:
    return next((link for link, names in _LINKS.items() if objective in names.split()), None)


def _constants(values: Array) -> list[Tree]:
    return [Tree(target, value) for target, value in enumerate(np.ravel(values).tolist())]


def _edges_of_rounded(thresholds: Array) -> list[float]:
    """For each threshold, the largest float64 that is at most the threshold once it is float32."""
    nearest = thresholds.astype(np.float32)
    low = np.where(nearest > thresholds, np.nextafter(nearest, np.float32(-np.inf)), nearest)
    middle = (low.astype(float) + np.nextafter(low, np.float32(np.inf))) / 2
    edges = np.where(middle.astype(np.float32) > low, np.nextafter(middle, -np.inf), middle)
    return list(edges.tolist())


def _scikit_learn(nodes: Any, leaves: Array) -> Node:
    """`leaves` has a value for each node."""
    features = nodes.feature.tolist()
    edges = _edges_of_rounded(nodes.threshold)
    lefts = nodes.children_left.tolist()
    rights = nodes.children_right.tolist()
    missing = nodes.missing_go_to_left.astype(bool).tolist()

    def read(at: int) -> Node:
        if lefts[at] < 0:
            return float(leaves[at])
        left = read(lefts[at])
        return pruned(Branch(features[at], edges[at], left, read(rights[at]), missing[at]))

    return read(0)


def _averaged(members: list[Any]) -> Forest:
    count = members[0].value.shape[2]
    trees = [
        Tree(target, _scikit_learn(nodes, nodes.value[:, 0, target]))
        for nodes in members
        for target in range(count)
    ]
    return Forest(trees, count, divisor=len(members))


def _boosted(model: Any) -> Forest:
    if not isinstance(model.init_, DummyClassifier | DummyRegressor | str):
        raise NotImplementedError("its `init` is an estimator")
    base = model._raw_predict_init(np.zeros((1, model.n_features_in_), np.float32))
    trees = [
        Tree(target, _scikit_learn(each.tree_, model.learning_rate * each.tree_.value[:, 0, 0]))
        for stage in model.estimators_
        for target, each in enumerate(stage)
    ]
    link = type(model._loss.link).__name__
    gain = 2 if link == "HalfLogitLink" else 1
    return Forest(_constants(base) + trees, base.size, _link(link), gain=gain)


def _adaboost(model: Any) -> Forest:
    """Each tree gives its weight to the class that it predicts, and takes it from the others."""
    if not isinstance(model.estimator_, tree.BaseDecisionTree):
        raise NotImplementedError("its estimators are not decision trees")
    count = len(model.classes_)
    trees = []
    for each, weight in zip(model.estimators_, model.estimator_weights_, strict=False):
        predicted = each.tree_.value[:, 0].argmax(axis=1)
        for target, label in enumerate([1] if count == 2 else range(count)):
            votes = np.where(predicted == label, weight, -weight / (count - 1))
            trees.append(Tree(target, _scikit_learn(each.tree_, votes)))
    total = model.estimator_weights_.sum()
    if count == 2:
        return Forest(trees, 1, "Sigmoid", divisor=total / 2)
    return Forest(trees, count, "Softmax", divisor=total, gain=1 / (count - 1))


def _histogram(model: Any) -> Forest:
    def read(predictor: Any, at: int) -> Node:
        node = predictor.nodes[at]
        if node["is_leaf"]:
            return float(node["value"])
        test = node["num_threshold"]
        if node["is_categorical"]:
            bitset = predictor.raw_left_cat_bitsets[node["bitset_idx"]]
            bits = np.unpackbits(bitset.view("u1"), bitorder="little")
            test = np.flatnonzero(bits).tolist() or [-1]
        left = read(predictor, node["left"])
        right = read(predictor, node["right"])
        return Branch(int(node["feature_idx"]), test, left, right, bool(node["missing_go_to_left"]))

    trees = [
        Tree(target, read(each, 0))
        for iteration in model._predictors
        for target, each in enumerate(iteration)
    ]
    base = model._baseline_prediction
    return Forest(_constants(base) + trees, base.size, _link(type(model._loss.link).__name__))


def _learner(model: Any) -> Any:
    """The format is https://xgboost.readthedocs.io/en/stable/tutorials/saving_model.html."""
    booster = model.get_booster() if hasattr(model, "get_booster") else model
    return json.loads(booster.save_raw("json"))["learner"]


def _xgboost_tree(nodes: Any, target: int) -> Tree:
    values = np.array(nodes["split_conditions"], np.float32)
    # XGBoost tests `x < value`, which is `x <=` the float32 below it.
    tests: list[Any] = _edges_of_rounded(np.nextafter(values, np.float32(-np.inf)))
    keys = ("categories_nodes", "categories_segments", "categories_sizes")
    for at, start, size in zip(*(nodes[key] for key in keys), strict=True):
        tests[at] = nodes["categories"][start : start + size] or [-1]

    def read(at: int) -> Node:
        if nodes["left_children"][at] < 0:
            return float(values[at])
        feature = nodes["split_indices"][at]
        left = read(nodes["left_children"][at])
        right = read(nodes["right_children"][at])
        missing_goes_left = bool(nodes["default_left"][at])
        if isinstance(tests[at], list):
            # The categories of a set go right.
            return Branch(feature, tests[at], right, left, not missing_goes_left)
        return Branch(feature, tests[at], left, right, missing_goes_left)

    return Tree(target, read(0))


def _xgboost(model: Any) -> Forest:
    learner = _learner(model)
    if (booster := learner["gradient_booster"])["name"] != "gbtree":
        raise NotImplementedError(f"the booster is {booster['name']}, and not gbtree")
    stored = booster["model"]
    trees = list(map(_xgboost_tree, stored["trees"], stored["tree_info"]))
    # After early stopping, an estimator predicts with its best trees, and a Booster with all.
    if hasattr(model, "get_booster") and hasattr(model, "best_iteration"):
        trees = trees[: stored["iteration_indptr"][model.best_iteration + 1]]
    link = _link(learner["objective"]["name"])
    parameters = learner["learner_model_param"]
    count = max(int(parameters["num_class"]), 1)
    base: Array = np.resize(json.loads(parameters["base_score"]), count).astype(np.float32)
    if link == "Sigmoid":
        base = -np.log((1 / base - 1).astype(float))
    elif link == "Exp":
        base = np.log(base.astype(float))
    missing = getattr(model, "missing", np.nan)
    return Forest(_constants(base) + trees, count, link, dtype=np.float32, missing=missing)


def _lightgbm_node(node: Any) -> Node:
    if "leaf_value" in node:
        if node.get("leaf_coeff"):
            raise NotImplementedError("its leaves are linear models")
        return float(node["leaf_value"])
    test = node["threshold"]
    if node["decision_type"] == "==":
        test = [int(code) for code in str(test).split("||")]
        missing_goes_left = False
    elif node["missing_type"] == "Zero":
        raise NotImplementedError("it was trained with zero_as_missing")
    else:
        # A feature that was never missing in training treats NaN as zero.
        missing_goes_left = test >= 0 if node["missing_type"] == "None" else node["default_left"]
        test = float(np.nextafter(test, -np.inf)) if test == -_LIGHTGBM_ZERO else float(test)
    left = _lightgbm_node(node["left_child"])
    right = _lightgbm_node(node["right_child"])
    return Branch(node["split_feature"], test, left, right, missing_goes_left)


def _lightgbm(model: Any) -> Forest:
    # After early stopping, this has the best trees only.
    dump = getattr(model, "booster_", model).dump_model()
    count = dump["num_tree_per_iteration"]
    roots = [_lightgbm_node(each["tree_structure"]) for each in dump["tree_info"]]
    trees = [Tree(at % count, root) for at, root in enumerate(roots)]
    objective, *options = dump.get("objective", "custom").split()
    settings = dict(option.partition(":")[::2] for option in options)
    # LightGBM's raw score is a sum even where its result is a mean.
    gain = count / len(trees) if dump["average_output"] else 1
    return Forest(trees, count, _link(objective), gain=gain * float(settings.get("sigmoid", 1)))
