"""Random graphs that grow node by node, with the values of all names known."""

import random

import numpy as np
import onnx
from onnx import helper

LARGEST = 1e4
ELEMENTS = 20_000
# From which operator set on axes are an input.
AXES_ARE_INPUT = {"ReduceSum": 13, "Squeeze": 13, "Unsqueeze": 13}


class Unfit(Exception):
    """A step that cannot be taken here: the graph stays as it was."""


class Sketch:
    """A graph of the given operators; `oracle` computes its values."""

    def __init__(self, seed, oracle, operators):
        self.random = random.Random(seed)
        self.numbers = np.random.default_rng(seed)
        self.oracle = oracle
        self.operators = operators
        self.opset = self.random.choice([7, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23])
        self.float = np.dtype(self.random.choice(["float32"] * 12 + ["float64", "float16"]))
        self.nodes = []
        self.values = {}
        self.constants = {}
        self.inputs = {}
        self.focus = None

    def input(self, array):
        name = f"x{len(self.inputs)}"
        self.inputs[name] = self.values[name] = array
        return name

    def constant(self, array):
        """A new constant, or one that is there and equal."""
        array = np.asarray(array)
        for name, known in self.constants.items():
            if (known.dtype, known.shape) == (array.dtype, array.shape) and np.array_equal(known, array):
                return name
        name = f"c{len(self.constants)}"
        self.constants[name] = self.values[name] = array
        return name

    def ints(self, *values):
        return self.constant(np.array(values, np.int64))

    def number(self, value):
        return self.constant(self.float.type(value))

    def noise(self, *dims, scale=1.0, above=None):
        """A constant of random numbers; those before of the same shape are taken again now and then."""
        known = [
            name
            for name, array in self.constants.items()
            if array.shape == dims and array.dtype == self.float
        ]
        if known and above is None and self.random.random() < 0.3:
            return self.random.choice(known)
        numbers = self.numbers.standard_normal(dims) * scale
        return self.constant((numbers if above is None else above + np.abs(numbers)).astype(self.float))

    def pick(self, fits=lambda array: True, kinds="f"):
        """A value, mostly a recent one, whose kind and shape fit."""
        if self.focus and self.values[self.focus].dtype.kind in kinds and fits(self.values[self.focus]):
            return self.focus
        names = [name for name in self.values if name not in self.constants]
        names = [name for name in names if self.values[name].dtype.kind in kinds and fits(self.values[name])]
        if not names:
            raise Unfit
        return self.random.choice(names[-4:] if self.random.random() < 0.8 else names)

    def shape(self, name):
        return list(self.values[name].shape)

    def add(self, operator, inputs, outputs=1, **attributes):
        """Adds a node if its values are worth going on with, and returns the name of its first output."""
        if operator not in self.operators or not onnx.defs.has(operator, self.opset, ""):
            raise Unfit
        count = len(self.nodes)
        names = [f"v{count}" if at == 0 else f"v{count}_{at}" for at in range(outputs)]
        arrays = [self.values[name] if name else None for name in inputs]
        try:
            node = helper.make_node(operator, inputs, names, f"n{count}", **attributes)
            found = self.oracle.run(node, self.opset, arrays)
        except Exception as refused:
            raise Unfit from refused
        for array in found:
            if not 0 < array.size <= ELEMENTS or array.ndim > 7:
                raise Unfit
            if array.dtype.kind == "f" and not np.abs(array).max() < LARGEST:
                raise Unfit
        self.nodes.append(node)
        self.values.update(zip(names, found))
        self.focus = names[0]
        return names[0]

    def over_axes(self, operator, value, axes, **attributes):
        """A node whose axes are an input or an attribute, as its operator set has them."""
        if self.opset >= AXES_ARE_INPUT.get(operator, 18):
            return self.add(operator, [value, self.ints(*axes)], **attributes)
        return self.add(operator, [value], axes=axes, **attributes)

    def outputs(self):
        """The names that no node reads, some others, and never a constant."""
        read = {name for node in self.nodes for name in node.input}
        written = [name for node in self.nodes for name in node.output]
        return [name for name in written if name not in read or self.random.random() < 0.1]
