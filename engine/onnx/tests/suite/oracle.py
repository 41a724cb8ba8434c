"""What a single node gives, by onnxruntime and by the reference implementation of the standard."""

import collections

import numpy as np
import onnx
import onnxruntime
from onnx import helper
from onnx.reference import ReferenceEvaluator

import engine

CACHED = 500


def options():
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = options.inter_op_num_threads = 1
    options.graph_optimization_level = onnxruntime.GraphOptimizationLevel.ORT_DISABLE_ALL
    options.log_severity_level = 4
    options.enable_cpu_mem_arena = options.enable_mem_pattern = False
    return options


def exact_session(model):
    """A session that does not round the activations of `MatMulNBits` to 8 bits, which the engine never does."""
    exact = onnx.ModelProto()
    exact.CopyFrom(model)
    # The model builder declares wrong shapes for some values, by which onnxruntime would share their memory.
    del exact.graph.value_info[:]
    graphs = [exact.graph]
    for graph in graphs:
        for attribute in (attribute for node in graph.node for attribute in node.attribute):
            graphs += [attribute.g] * attribute.HasField("g")
            if attribute.name == "accuracy_level":
                attribute.i = 1
    return onnxruntime.InferenceSession(exact.SerializeToString(), options())


class Onnxruntime:
    """Runs nodes one by one, without any optimisation; sessions are kept for nodes of the same kind."""

    def __init__(self):
        self.options = options()
        self.sessions = collections.OrderedDict()

    def run(self, node, opset, arrays):
        """A node's outputs for the arrays of its inputs, `None` where one is left out."""
        names = [f"i{at}" if array is not None else "" for at, array in enumerate(arrays)]
        inputs = {name: array for name, array in zip(names, arrays) if name}
        outputs = [f"o{at}" if name else "" for at, name in enumerate(node.output)]
        alone = onnx.NodeProto(op_type=node.op_type, domain=node.domain, input=names, output=outputs)
        alone.attribute.extend(node.attribute)
        model = engine.model_of(
            [alone], opset, inputs, [name for name in outputs if name]
        ).SerializeToString()
        session = self.sessions.pop(model, None)
        session = session or onnxruntime.InferenceSession(model, self.options, ["CPUExecutionProvider"])
        self.sessions[model] = session
        if len(self.sessions) > CACHED:
            self.sessions.popitem(last=False)
        return session.run(None, inputs)


def reference(node, opset, arrays):
    """The same by the reference implementation."""
    if opset < 13 and node.op_type in ("Softmax", "LogSoftmax"):
        return over_all_axes_behind(node, arrays)
    if node.op_type == "ConvTranspose" and group_of(node) > 1:
        return group_by_group(node, opset, arrays)
    if node.op_type == "LayerNormalization" and arrays[0].dtype == np.float64:
        return normalised_in_f64(node, *arrays)
    if opset < 14 and node.op_type == "BatchNormalization":
        # Of older sets, it takes every node for training. With one output, all sets mean inference.
        opset = 14
    inputs = {name: array for name, array in zip(node.input, arrays) if name}
    outputs = [name for name in node.output if name]
    try:
        evaluator = ReferenceEvaluator(engine.model_of([node], opset, inputs, outputs))
    except RuntimeError:
        # It lacks some operators as older sets have them, which mean the same here.
        evaluator = ReferenceEvaluator(engine.model_of([node], 23, inputs, outputs))
    for run in evaluator.rt_nodes_:
        # With an attribute of 32 bits, such as that of a cubic Resize, it would compute weights in 32 bits.
        vars(run).update({name: float(x) for name, x in vars(run).items() if isinstance(x, np.float32)})
    with np.errstate(all="ignore"):
        return [np.asarray(array) for array in evaluator.run(None, inputs)]


def over_all_axes_behind(node, arrays):
    """Softmax up to set 12: over an axis and all behind it. The reference has only that over a single axis."""
    [array] = arrays
    settings = {attribute.name: attribute.i for attribute in node.attribute}
    lines = array.reshape(int(np.prod(array.shape[: settings.get("axis", 1)])), -1)
    alone = helper.make_node(node.op_type, node.input, node.output, axis=1)
    return [output.reshape(array.shape) for output in reference(alone, 13, [lines])]


def normalised_in_f64(node, array, scale, bias=None):
    """LayerNormalization by the standard's formula. The reference computes it in f32, whatever the input is."""
    settings = {attribute.name: helper.get_attribute_value(attribute) for attribute in node.attribute}
    axes = tuple(range(settings.get("axis", -1) % array.ndim, array.ndim))
    mean = array.mean(axes, keepdims=True)
    factor = (array.var(axes, keepdims=True) + settings.get("epsilon", 1e-5)) ** -0.5
    outputs = [(array - mean) * factor * scale + (0 if bias is None else bias), mean, factor]
    return [output for output, name in zip(outputs, node.output) if name]


def group_of(node):
    return next((attribute.i for attribute in node.attribute if attribute.name == "group"), 1)


def group_by_group(node, opset, arrays):
    """A ConvTranspose of each group alone. The reference gives a group the weights of others, unless groups have as
    many input channels as output channels."""
    groups = group_of(node)
    alone = onnx.NodeProto()
    alone.CopyFrom(node)
    for attribute in alone.attribute:
        attribute.i = 1 if attribute.name == "group" else attribute.i
    channels, *others = arrays
    parts = [np.split(channels, groups, axis=1), *(np.split(array, groups) for array in others)]
    outputs = [reference(alone, opset, list(part))[0] for part in zip(*parts, strict=True)]
    return [np.concatenate(outputs, axis=1)]


def close(found, expected):
    """Whether two outputs are equal but for what rounding in another order can change."""
    if (found.dtype, found.shape) != (expected.dtype, expected.shape):
        return False
    if found.dtype.kind in "OSUbiu" or not found.size:
        return np.array_equal(found, expected)
    found = found.astype(np.float64)
    expected = expected.astype(np.float64)
    finite = np.abs(expected[np.isfinite(expected)])
    return np.allclose(found, expected, rtol=2e-5, atol=2e-5 * finite.max(initial=1.0), equal_nan=True)


def rounded_once(node, opset, arrays, outputs):
    """Whether halves are the exact values, rounded once. Other implementations may round at each step."""
    wide = [array.astype(np.float64) if is_half(array) else array for array in arrays]
    if not all(is_half(output) for output in outputs):
        return False
    for output, exact in zip(outputs, reference(node, opset, wide), strict=True):
        if output.shape != exact.shape or not np.isfinite(exact).all():
            return False
        # The step between neighbours.
        step = np.spacing(np.abs(exact.astype(np.float16))).astype(np.float64)
        # Sums of 32 bits: where terms cancel, their error can exceed the step of the small result.
        error = np.finfo(np.float32).eps * np.abs(exact).max(initial=0.0)
        if (np.abs(output.astype(np.float64) - exact) > 0.5 * step + error).any():
            return False
    return True


def as_exact(node, opset, arrays, outputs, expected):
    """Whether f32 outputs are at most twice as far from the reference's values in f64 as its own in f32, `expected`.

    Both are far if the problem is ill-conditioned, such as the normalisation of almost equal numbers.
    """
    if any(output.dtype != np.float32 for output in outputs):
        return False
    wide = [array if array is None or array.dtype != np.float32 else array.astype(np.float64) for array in arrays]
    return all(
        output.shape == exact.shape
        and np.isfinite(exact).all()
        and np.abs(output - exact).max(initial=0.0) <= 2 * np.abs(other - exact).max(initial=0.0)
        for output, other, exact in zip(outputs, expected, reference(node, opset, wide), strict=True)
    )


def is_half(array):
    return array is not None and array.dtype == np.float16
