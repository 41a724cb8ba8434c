"""Decision trees, and the attributes with which ONNX's `TreeEnsemble` describes them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
from onnx import numpy_helper

from palisade.tensors import Array

# Values of the attribute `nodes_modes`.
_AT_MOST = 0
_MEMBER = 6


class Branch(NamedTuple):
    feature: int
    test: float | list[int]
    """A row goes left if its value is at most this threshold, or one of these categories."""
    left: Branch | float
    right: Branch | float
    missing_goes_left: bool


Node = Branch | float
"""A number is a leaf."""


class Tree(NamedTuple):
    target: int
    """The sum to which the leaves are added."""
    root: Node


def pruned(branch: Branch) -> Node:
    """Replaces a branch that makes no difference with its leaf."""
    is_redundant = not isinstance(branch.left, Branch) and branch.left == branch.right
    return branch.left if is_redundant else branch


def search_tree(feature: int, edges: Array, values: Array) -> Node:
    """Returns a tree that gives `values[i]` up to `edges[i]`, and the last value above them all."""
    if len(values) == 1:
        return float(values[0])
    middle = len(edges) // 2
    left = search_tree(feature, edges[:middle], values[: middle + 1])
    right = search_tree(feature, edges[middle + 1 :], values[middle + 1 :])
    return Branch(feature, float(edges[middle]), left, right, missing_goes_left=False)


def ensemble_attributes(trees: Sequence[Tree], dtype: np.dtype[Any]) -> dict[str, Any]:
    """The format is https://onnx.ai/onnx/operators/onnx_aionnxml_TreeEnsemble.html."""
    lists: dict[str, list[Any]] = defaultdict(list)

    def add(node: Node, target: int) -> int:
        if not isinstance(node, Branch):
            lists["leaf_targetids"].append(target)
            lists["leaf_weights"].append(node)
            return len(lists["leaf_weights"]) - 1
        at = len(lists["nodes_modes"])
        if isinstance(node.test, list):
            lists["membership_values"] += [*node.test, np.nan]
        lists["nodes_modes"].append(_MEMBER if isinstance(node.test, list) else _AT_MOST)
        lists["nodes_splits"].append(0 if isinstance(node.test, list) else node.test)
        lists["nodes_featureids"].append(node.feature)
        lists["nodes_missing_value_tracks_true"].append(int(node.missing_goes_left))
        lists["nodes_trueleafs"].append(int(not isinstance(node.left, Branch)))
        lists["nodes_falseleafs"].append(int(not isinstance(node.right, Branch)))
        lists["nodes_truenodeids"].append(0)
        lists["nodes_falsenodeids"].append(0)
        lists["nodes_truenodeids"][at] = add(node.left, target)
        lists["nodes_falsenodeids"][at] = add(node.right, target)
        return at

    for target, root in trees:
        # The operator's roots are branches.
        branch = root if isinstance(root, Branch) else Branch(0, 0.0, root, root, False)
        lists["tree_roots"].append(add(branch, target))
    attributes: dict[str, Any] = dict(lists)
    attributes["nodes_modes"] = numpy_helper.from_array(np.array(lists["nodes_modes"], np.uint8))
    for name in ("nodes_splits", "leaf_weights", "membership_values"):
        if name in lists:
            attributes[name] = numpy_helper.from_array(np.array(lists[name], dtype))
    return attributes
