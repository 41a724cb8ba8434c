#!/usr/bin/env python3
"""Check that an attribute which is written out at its default value changes nothing.

    pip install -c .ci/requirements.txt onnx onnxruntime
    python3 engine/onnx/tests/suite/defaults.py [PROGRAM]

PROGRAM is the built example `run`; without it, cargo builds one. The schemas of onnx and onnxruntime say which
attributes have a default, for every version of every operator in the engine's table. Examples run without
such an attribute and with it, and must give the same bits. An attribute that no example reaches is a failure.
"""

import collections
import dataclasses
import re
import sys
import warnings

import numpy as np
import onnx
from onnx import helper, numpy_helper

import engine
import fused
import official
import schemas

# How a schema says in prose that there is a default.
MENTIONS_DEFAULT = re.compile(r"default|assumed|if (it's )?(omitted|not|left)", re.IGNORECASE)
# There, what happens without the attribute cannot be written as a value.
INEXPRESSIBLE = {"axis", "clip", "seed"}
GATES = {"GRU": ["Sigmoid", "Tanh"]} | dict.fromkeys(["LSTM", "DynamicQuantizeLSTM"], ["Sigmoid", "Tanh", "Tanh"])
# The defaults that schemas give only in prose or not at all, by attribute. Each is a function of an `Example`.
PROSE = {
    "activation_alpha": lambda e: 0.0 if e.operator == "FusedGemm" else [],
    "activation_beta": lambda e: 0.0 if e.operator == "FusedGemm" else [],
    "activation_gamma": lambda e: 0.0,
    "activations": lambda e: GATES[e.operator] * len(e.inputs[1]),
    "axes": lambda e: e.axes(),
    "base_values": lambda e: [0.0] * e.targets(),
    "base_values_as_tensor": lambda e: numpy_helper.from_array(np.zeros(e.targets(), np.float32)),
    "default_tensor": lambda e: e.default_label(),
    "delimiter": lambda e: "",
    "dilations": lambda e: [1] * e.spatial_axes(),
    "directions": lambda e: [0] * e["num_scan_inputs"],
    "dtype": lambda e: engine.type_of(e.inputs[0]) if e.inputs else onnx.TensorProto.FLOAT,
    "end": lambda e: e.inputs[0].ndim,
    "kernel_params": lambda e: [0.0] * 3,
    "kernel_shape": lambda e: e.inputs[3 if e.operator == "QLinearConv" else 1].shape[2:],
    "locale": lambda e: "en_US",
    "mask_filter_value": lambda e: -10_000.0,
    "maxsplit": lambda e: 2**63 - 1,
    "nodes_missing_value_tracks_true": lambda e: [0] * len(e["nodes_featureids"]),
    "output_padding": lambda e: [0] * e.spatial_axes(),
    "pads": lambda e: [0, 0] * e.spatial_axes(),
    "perm": lambda e: e.axes()[::-1],
    "scan_input_axes": lambda e: [0] * e["num_scan_inputs"],
    "scan_input_directions": lambda e: [0] * e["num_scan_inputs"],
    "scan_output_axes": lambda e: [0] * e.scan_outputs(),
    "scan_output_directions": lambda e: [0] * e.scan_outputs(),
    "softcap": lambda e: 0.0,
    "softmax_precision": lambda e: engine.type_of(e.inputs[0]),
    "stopwords": lambda e: [],
    "strides": lambda e: [1] * e.spatial_axes(),
    "weights": lambda e: [1.0] * len(e["ngram_indexes"]),
    "ConstantOfShape.value": lambda e: numpy_helper.from_array(np.zeros(1, np.float32)),
    "RotaryEmbedding.scale": lambda e: 1.0,
    "Attention.rotary_embedding_dim": lambda e: e.head_size(),
}
for kind in ["", "Q", "MultiHead", "GroupQuery"]:
    PROSE[f"{kind}Attention.scale"] = lambda e: e.head_size() ** -0.5
for flag in ["do_rotary", "interleaved", "is_packed_batching", "kv_cache_bit_width", "num_heads"]:
    PROSE[flag] = lambda e: 0
for flag in ["past_present_share_buffer", "rotary_embedding_dim", "rotary_interleaved"]:
    PROSE[flag] = lambda e: 0


@dataclasses.dataclass
class Example:
    """One node with its inputs. An input that is left out is `None`, and a sequence is a list."""

    domain: str
    operator: str
    inputs: list
    outputs: list
    attributes: dict  # of `AttributeProto`

    def __getitem__(self, name):
        return helper.get_attribute_value(self.attributes[name]) if name in self.attributes else None

    def axes(self):
        lengths = self["starts"] or self.inputs[0].shape
        return [at for at, length in enumerate(lengths) if self.operator != "Squeeze" or length == 1]

    def spatial_axes(self):
        return len(self.inputs[1]) if self.operator == "Col2Im" else self.inputs[0].ndim - 2

    def scan_outputs(self):
        return len(self.outputs) - len(self.inputs) + self["num_scan_inputs"]

    def targets(self):
        return self["n_targets"] or len(self["classlabels_int64s"])

    def default_label(self):
        values = numpy_helper.to_array(self["values_tensor"]) if self["values_tensor"] else np.int64(0)
        return numpy_helper.from_array(np.array([self["default_int64"] or -1], values.dtype))

    def head_size(self):
        if self.operator == "GroupQueryAttention":
            return self.inputs[3].shape[-1]
        query = self.inputs[0]
        return query.shape[-1] // (1 if query.ndim == 4 else self["q_num_heads"] or self["num_heads"])

    def result(self, process, opset, attributes):
        """The bits of the outputs with these attributes, or the engine's reason as text."""
        names = ["" if value is None else f"x{at}" for at, value in enumerate(self.inputs)]
        node = helper.make_node(self.operator, names, self.outputs, domain=self.domain)
        node.attribute.extend(attributes)
        nodes = [node]
        given = {}
        outputs = list(filter(None, self.outputs))
        for name, value in zip(names, self.inputs, strict=True):
            if isinstance(value, list):
                parts = {f"{name}.{at}": array for at, array in enumerate(value)}
                nodes.insert(0, helper.make_node("SequenceConstruct", parts, [name]))
                given |= parts
            elif name:
                given[name] = value
        # A model cannot return a sequence.
        if self.operator in ("SequenceEmpty", "SplitToSequence"):
            nodes.append(helper.make_node("SequenceInsert", [*outputs, "last"], ["longer"]))
            nodes.append(helper.make_node("SequenceAt", ["longer", "zero"], ["first"]))
            given = given | {"last": np.float32([1]), "zero": np.array(0)}
            outputs = ["first"]
        model = engine.model_of(nodes, 21 if self.domain else opset, given, outputs)
        if self.domain:
            model.opset_import.append(helper.make_opsetid(self.domain, opset))
        answer = process.answer(model.SerializeToString(), given)
        return engine.pack(answer.outputs) if answer.state == "answered" else answer.reason


def example(name, *inputs, outputs=1, **attributes):
    domain, _, operator = name.rpartition(".")
    attributes = {key: helper.make_attribute(key, value) for key, value in attributes.items()}
    return Example(domain, operator, list(inputs), [f"y{at}" for at in range(outputs)], attributes)


def borrowed_examples(types):
    """The tests of the standard and of fused operators that consist of one node, with inputs of these types."""
    models = [(model, inputs) for _, model, inputs in official.examples()]
    for model, inputs in models + [fused.model_of(*case) for _, *case in fused.cases()]:
        node, *others = model.graph.node
        is_known = all(official.name_of(port.type.tensor_type.elem_type) in types for port in model.graph.input)
        is_small = sum(map(np.size, inputs.values())) < 20_000
        if is_known and is_small and not others and set(node.input) <= {"", *inputs}:
            arrays = [np.asarray(inputs[name]) if name else None for name in node.input]
            outputs = [name and f"y{at}" for at, name in enumerate(node.output)]
            yield Example(node.domain, node.op_type, arrays, outputs, {a.name: a for a in node.attribute})


def standard_examples():
    """Operators and old versions that the standard does not test."""
    x = fused.noise(3, 4)
    image = fused.noise(1, 2, 4, 4)
    scales = np.float32([1, 1, 2, 2])
    yield example("ConcatFromSequence", [x, x], axis=0)
    yield example("SequenceEmpty")
    yield example("SplitToSequence", x)
    yield example("Pad", x, pads=[1, 0, 0, 1])
    yield example("Slice", x, starts=[1], ends=[2])
    yield example("TopK", x, k=2, outputs=2)
    yield example("Split", fused.noise(4, 4), outputs=2)
    yield example("Resize", image, scales)
    yield example("Resize", image, np.float32([]), scales)
    yield example("Upsample", image, scales=scales.tolist())
    yield example("MaxRoiPool", image, np.float32([[0, 0, 0, 2, 2]]), pooled_shape=[2, 2])
    yield example("GroupNormalization", image, fused.noise(2), fused.noise(2), num_groups=2)
    yield example("SimplifiedLayerNormalization", x, fused.noise(4))
    for name in ["GlobalLpPool", "Squeeze"]:
        yield example(name, image)
    for name in ["L1", "L2", "LogSum", "LogSumExp", "Max", "Mean", "Min", "Prod", "Sum", "SumSquare"]:
        yield example(f"Reduce{name}", np.abs(x))
    for name in ["RandomNormal", "RandomUniform"]:
        yield example(name, shape=[3], seed=1.0)
        yield example(f"{name}Like", x, seed=1.0)


def ml_examples():
    x = np.float32([[0, 1], [2, np.nan], [-1, 3]])
    words = np.array(["a", "z"], object)
    numbers = np.array([1, 0])
    weights = [1.0, -2.0, 0.5, 3.0]
    labels = [0, 1]
    for keys in (words, numbers):
        yield example("ai.onnx.ml.CategoryMapper", keys, cats_strings=["a"], cats_int64s=[1])
        yield example("ai.onnx.ml.LabelEncoder", keys, classes_strings=["a"])
    yield example("ai.onnx.ml.OneHotEncoder", words, cats_strings=["a"])
    yield example("ai.onnx.ml.Imputer", x, imputed_value_floats=[7.0])
    yield example("ai.onnx.ml.Imputer", numbers, imputed_value_int64s=[7])
    yield example("ai.onnx.ml.Normalizer", x)
    yield example("ai.onnx.ml.LinearRegressor", x, coefficients=weights[:2])
    linear = {"coefficients": weights, "intercepts": [0.5, 1.0]}
    yield example("ai.onnx.ml.LinearClassifier", x, **linear, classlabels_ints=labels, outputs=2)
    yield example("ai.onnx.ml.SVMRegressor", x, coefficients=weights[:2], rho=[0.5])
    vectors = {"support_vectors": weights, "vectors_per_class": [1, 1], "coefficients": [1.0, -1.0], "rho": [0.5]}
    yield example("ai.onnx.ml.SVMRegressor", x, **vectors, n_supports=2)
    yield example("ai.onnx.ml.SVMClassifier", x, **vectors, classlabels_ints=labels, outputs=2)
    tree = {"treeids": [0] * 3, "nodeids": [0, 1, 2], "featureids": [1] * 3, "values": [2.0] * 3}
    tree |= {"modes": ["BRANCH_LEQ", "LEAF", "LEAF"], "truenodeids": [1, 0, 0], "falsenodeids": [2, 0, 0]}
    tree = {f"nodes_{key}": value for key, value in tree.items()}
    leaves = {"treeids": [0, 0], "nodeids": [1, 2], "ids": [0, 2], "weights": [0.25, 0.75]}
    targets, classes = ({f"{of}_{key}": value for key, value in leaves.items()} for of in ("target", "class"))
    yield example("ai.onnx.ml.TreeEnsembleRegressor", x, **tree, **targets, n_targets=3)
    yield example("ai.onnx.ml.TreeEnsembleClassifier", x, **tree, **classes, classlabels_int64s=[0, 1, 2], outputs=2)


def microsoft_examples():
    image = np.arange(32, dtype=np.uint8).reshape(1, 2, 4, 4)
    step = [np.array(0.1, "f"), np.array(9, "B")]
    yield example("com.microsoft.CDist", fused.noise(3, 4), fused.noise(2, 4))
    yield example("com.microsoft.MurmurHash3", fused.ints(1, 2, 3))
    yield example("com.microsoft.QGemm", image[0, 0], *step, image[0, 1], *step, None, *step)
    for name in ["FusedGemm", "FusedMatMul"]:
        yield example(f"com.microsoft.{name}", fused.noise(3, 3), fused.noise(3, 3))
    yield example("com.microsoft.GatherBlockQuantized", np.tile(image[0, 0], 32), fused.ints(1), fused.noise(4, 2))
    settings = {"AveragePool": {"kernel_shape": [2, 2]}, "Softmax": {"opset": 13}}
    for name in ["AveragePool", "GlobalAveragePool", "LeakyRelu", "Softmax"]:
        yield example(f"com.microsoft.QLinear{name}", image, *step, *step, **settings.get(name, {}))
    weights = [image[:, 0].reshape(1, 2, 8)] * 2
    steps = [value[None] for value in step] * 2
    inputs = [fused.noise(3, 1, 2), *weights, *[None] * 5, *steps]
    yield example("com.microsoft.DynamicQuantizeLSTM", *inputs, hidden_size=2)


def defaults_of(schema):
    """For each attribute with a default, a function from an example to that value; `None` if it is unknown."""
    for name, attribute in schema.attributes.items():
        declared = schemas.default_of(attribute)
        prose = PROSE.get(f"{schema.name}.{name}", PROSE.get(name))
        if declared.type:
            yield name, lambda _, declared=declared: helper.get_attribute_value(declared)
        elif attribute.required or name in INEXPRESSIBLE:
            continue
        elif prose or MENTIONS_DEFAULT.search(attribute.description):
            yield name, prose


def failure(process, schema, opset, name, default, examples):
    """What is wrong with the default of one attribute; or nothing."""
    if default is None:
        return "PROSE lacks its default"
    why = "no example runs without it"
    for case in examples:
        others = [value for key, value in case.attributes.items() if key != name and key in schema.attributes]
        expected = case.result(process, opset, others)
        if isinstance(expected, bytes):
            value = default(case)
            written = helper.make_attribute(name, value, attr_type=int(schema.attributes[name].type))
            found = case.result(process, opset, [*others, written])
            if found != expected:
                return f"{value!r} " + (f"is refused: {found}" if isinstance(found, str) else "changes the result")
            why = ""
    return why


def refuses_other_values(process):
    """Whether a feature that the engine accepts only at its default is refused otherwise, and not ignored."""
    case = example("com.microsoft.CausalConvWithState", fused.noise(1, 2, 4), fused.noise(2, 1, 3), state_window=1)
    return "state_window with a value other than 0" in str(case.result(process, 1, case.attributes.values()))


def main():
    program = engine.arguments(__doc__).parse_args().program or engine.build()
    warnings.simplefilter("ignore")
    table = engine.table(program)
    examples = collections.defaultdict(list)
    versions = {}
    borrowed = borrowed_examples(official.Scope(table).types)
    for case in [*borrowed, *standard_examples(), *ml_examples(), *microsoft_examples()]:
        examples[case.domain, case.operator].append(case)
    for row in table:
        for opset in range(row.opsets[0], row.opsets[1] + 1):
            schema = schemas.schema_of(row, opset) or schemas.runtime_schema_of(row)
            versions.setdefault((row.domain, row.name, row.opsets, schema.since_version), (schema, opset))
    process = engine.Engine(program)
    counts = collections.Counter()
    for schema, opset in versions.values():
        for name, default in defaults_of(schema):
            why = failure(process, schema, opset, name, default, examples[schema.domain, schema.name])
            counts[bool(why)] += 1
            if why:
                print(f"{schema.name} {opset}, {name}: {why}")
    assert refuses_other_values(process)
    process.close()
    print(f"{counts[False]} passed, {counts[True]} failed")
    return int(counts[True] > 0)


if __name__ == "__main__":
    sys.exit(main())
