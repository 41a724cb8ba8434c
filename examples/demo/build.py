#!/usr/bin/env python3
"""Build the models that exercise the network rather than classify anything.

    pip install -c .ci/requirements.txt numpy onnx
    python3 examples/demo/build.py

`echo.onnx` returns its input unchanged. `spin.onnx` burns about 10^9 units of fuel, one second of
an average host, in a file of a few hundred bytes. `wide.onnx` has an output that is too large for
a job. `fragment.onnx` needs more memory than its tensors do. All are deterministic.
"""

import pathlib

import numpy as np
import onnx
from onnx import TensorProto, helper, numpy_helper

HERE = pathlib.Path(__file__).resolve().parent
SIDE = 1600
PRODUCTS = 6


def save(name, nodes, inputs, outputs, weights=()):
    graph = helper.make_graph(nodes, name, inputs, outputs, list(weights))
    model = helper.make_model(graph, opset_imports=[helper.make_opsetid("", 17)], ir_version=8)
    onnx.checker.check_model(model)
    onnx.save(model, HERE / f"{name}.onnx")


def echo():
    value = lambda name: helper.make_tensor_value_info(name, TensorProto.FLOAT, ["N"])
    save("echo", [helper.make_node("Identity", ["x"], ["y"], "echo")], [value("x")], [value("y")])


def wide():
    """Returns its input as `y`, and five million copies of its maximum as `wide`."""
    length = 5_000_000
    nodes = [
        helper.make_node("Identity", ["x"], ["y"], "echo"),
        helper.make_node("ReduceMax", ["x"], ["most"], "most"),
        helper.make_node("Expand", ["most", "length"], ["wide"], "spread"),
    ]
    value = lambda name, dim: helper.make_tensor_value_info(name, TensorProto.FLOAT, [dim])
    weights = [numpy_helper.from_array(np.array([length], np.int64), "length")]
    save("wide", nodes, [value("x", "N")], [value("y", "N"), value("wide", length)], weights)


def spin():
    """Six products of 1600x1600 matrices are 25e9 multiply-adds, as many as a core of the reference host does in
    a second.

    The matrix is spread from the one input value, so that nothing can be computed before the input
    is known. Each product is clipped to 0.5..1: whatever the input, no value becomes infinite or so
    small that processors slow down.
    """
    weights = [
        numpy_helper.from_array(np.array([SIDE, SIDE], np.int64), "side"),
        numpy_helper.from_array(np.array(0.5, np.float32), "low"),
        numpy_helper.from_array(np.array(1.0, np.float32), "high"),
        numpy_helper.from_array(np.array([1], np.int64), "one"),
    ]
    nodes = [helper.make_node("Expand", ["x", "side"], ["m0"], "spread")]
    for i in range(PRODUCTS):
        nodes.append(helper.make_node("MatMul", [f"m{i}", f"m{i}"], [f"p{i}"], f"product{i}"))
        nodes.append(helper.make_node("Clip", [f"p{i}", "low", "high"], [f"m{i + 1}"], f"clip{i}"))
    nodes.append(helper.make_node("ReduceMax", [f"m{PRODUCTS}"], ["top"], "top", keepdims=0))
    nodes.append(helper.make_node("Reshape", ["top", "one"], ["y"], "out"))
    value = lambda name: helper.make_tensor_value_info(name, TensorProto.FLOAT, [1])
    save("spin", nodes, [value("x")], [value("y")], weights)


def fragment():
    """Computes a product, and then takes 468 MiB of memory with less than 256 MiB of live tensors.

    Fifteen tensors of 16 MiB fill the heap. The last one stays alive, so the allocator cannot return the
    memory of the others, and the next tensor is too large for the hole that they leave.
    """
    sizes = {"zero": [0], "one": [1], "side": [256, 256], "block": [4 << 20], "large": [57 << 20]}
    weights = [numpy_helper.from_array(np.array(dims, np.int64), name) for name, dims in sizes.items()]
    first = lambda name: helper.make_node("Slice", [name, "zero", "one"], [f"{name}_first"])
    blocks = [f"b{i}" for i in range(15)]
    nodes = [
        helper.make_node("Expand", ["x", "side"], ["matrix"]),
        helper.make_node("MatMul", ["matrix", "matrix"], ["product"]),
        helper.make_node("ReduceMax", ["product"], ["top"], keepdims=0),
        *[helper.make_node("Expand", ["top", "block"], [name]) for name in blocks],
        *map(first, blocks[:-1]),
        helper.make_node("Expand", ["top", "large"], ["last"]),
        *map(first, ["last", blocks[-1]]),
        helper.make_node("Sum", [f"{name}_first" for name in [*blocks, "last"]], ["y"]),
    ]
    value = lambda name: helper.make_tensor_value_info(name, TensorProto.FLOAT, [1])
    save("fragment", nodes, [value("x")], [value("y")], weights)


def main():
    echo()
    spin()
    wide()
    fragment()
    np.save(HERE / "echo-x.npy", np.array([1.0, -2.5, 0.0, 3.25], np.float32))
    np.save(HERE / "spin-x.npy", np.array([0.5], np.float32))


if __name__ == "__main__":
    main()
