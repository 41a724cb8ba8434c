"""An ONNX graph under construction. A tensor is known by its name."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
import onnx
from onnx import helper, numpy_helper
from skl2onnx import to_onnx

from palisade.conversion.trees import Tree, ensemble_attributes
from palisade.tensors import Array

ROW = "row"
"""The graph's input."""
# Only `TreeEnsemble`, of version 5, gives its sums in float64. skl2onnx writes older versions.
_OPSETS = {"": 18, "ai.onnx.ml": 5}
_SKL2ONNX_OPSETS = {"": 18, "ai.onnx.ml": 3}
_REMOVED_OPERATORS = ("TreeEnsembleClassifier", "TreeEnsembleRegressor")
# With these, the fuel of a job would depend on its row, and so could reveal the decision.
_UNEVEN_OPERATORS = ("If", "Loop", "NonZero", "Compress", "Unique")
_COMPARISONS = ("Equal", "IsNaN", "Less")


class Graph:
    def __init__(self, column_count: int) -> None:
        self._column_count = column_count
        self._nodes: list[Any] = []
        self._constants: list[Any] = []
        self.dtypes: dict[str, np.dtype[Any]] = {ROW: np.dtype(float)}

    def add(self, operator: str, *inputs: str | Array | float, **attributes: Any) -> str:
        """Adds a node, and returns its output.

        An input that is no name becomes a constant. One of floats gets the type of the other input.
        """
        operands = inputs[1:] if operator == "Where" else inputs
        dtype = next(self.dtypes[each] for each in operands if isinstance(each, str))
        names = [each if isinstance(each, str) else self._constant(each, dtype) for each in inputs]
        output = f"{operator}{len(self._nodes)}"
        self._nodes.append(helper.make_node(operator, names, [output], **attributes))
        self.dtypes[output] = np.dtype(bool) if operator in _COMPARISONS else dtype
        return output

    def cast(self, tensor: str, dtype: Any) -> str:
        if self.dtypes[tensor] == dtype:
            return tensor
        output = self.add("Cast", tensor, to=helper.np_dtype_to_tensor_dtype(np.dtype(dtype)))
        self.dtypes[output] = np.dtype(dtype)
        return output

    def columns(self, matrix: str, indices: Sequence[int]) -> str:
        return self.add("Gather", matrix, np.array(indices), axis=1)

    def concat(self, matrices: Sequence[str]) -> str:
        return matrices[0] if len(matrices) == 1 else self.add("Concat", *matrices, axis=1)

    def trees(self, matrix: str, trees: Sequence[Tree], target_count: int) -> str:
        """Adds up the leaves that a row reaches, in order, and in the type of `matrix`."""
        attributes = ensemble_attributes(trees, self.dtypes[matrix])
        return self.add(
            "TreeEnsemble", matrix, domain="ai.onnx.ml", n_targets=target_count, **attributes
        )

    def embed(self, step: Any, matrix: str, width: int, dtype: Any) -> str:
        """Adds what skl2onnx makes of a step. A classifier's last output is its scores."""
        options = {id(step): {"zipmap": False}} if hasattr(step, "predict_proba") else None
        try:
            example = np.zeros((1, width), dtype)
            model = to_onnx(step, example, "step", options=options, target_opset=_SKL2ONNX_OPSETS)
            onnx.shape_inference.infer_shapes(model, check_type=True, strict_mode=True)
        except Exception:
            if dtype == np.float32:
                raise
            # Some of its converters work in float32 only.
            return self.embed(step, matrix, width, np.float32)
        for node in model.graph.node:
            if node.op_type in _REMOVED_OPERATORS:
                raise NotImplementedError("its trees cannot be read")
            if node.op_type in _UNEVEN_OPERATORS:
                raise NotImplementedError("its work would depend on the row")
        matrix = self.cast(matrix, dtype)
        graph = onnx.compose.add_prefix(model, f"step{len(self._nodes)}_").graph
        self._nodes += [helper.make_node("Identity", [matrix], [graph.input[0].name]), *graph.node]
        self._constants += graph.initializer
        output = graph.output[-1]
        self.dtypes[output.name] = helper.tensor_dtype_to_np_dtype(
            output.type.tensor_type.elem_type
        )
        return str(output.name)

    def finish(self, result: str, name: str, width: int) -> Any:
        """Returns the model whose output `name` is `result`, in float32."""
        self._nodes.append(helper.make_node("Cast", [result], [name], to=onnx.TensorProto.FLOAT))
        shape: list[str | int] = ["N", self._column_count]
        row = helper.make_tensor_value_info(ROW, onnx.TensorProto.DOUBLE, shape)
        output = helper.make_tensor_value_info(name, onnx.TensorProto.FLOAT, ["N", width])
        # A step may have computed what no later one reads.
        needed = {name}
        nodes = []
        for node in reversed(self._nodes):
            if needed.intersection(node.output):
                needed.update(node.input)
                nodes.append(node)
        constants = [each for each in self._constants if each.name in needed]
        graph = helper.make_graph(nodes[::-1], "table", [row], [output], constants)
        opsets = [helper.make_opsetid(*each) for each in _OPSETS.items()]
        return helper.make_model(graph, opset_imports=opsets, ir_version=10)

    def _constant(self, value: Array | float, dtype: np.dtype[Any]) -> str:
        array = np.asarray(value)
        name = f"constant{len(self._constants)}"
        array = array.astype(dtype) if array.dtype.kind == "f" else array
        self._constants.append(numpy_helper.from_array(array, name))
        return name
