#!/usr/bin/env python3
"""Build the conformance vectors: one model for each family of operators, and graphs for `requests.txt`.

    pip install -c .ci/requirements.txt numpy onnx
    python3 engine/runner/vectors/build.py

Writes `*.onnx` to the folder of this script. The files are deterministic. The former have no inputs, only
constants, including values for which hosts often compute different results: NaN, infinities, zeros of both
signs, subnormal numbers, ties and the largest integers. The outputs of all nodes are outputs of the model.

After a change here or in the engine, run `cargo run -p palisade-runner --example conformance > vectors/expected.txt`
and replace `protocol::engine::CONFORMANCE_DIGEST` with the one that it prints to stderr.
"""

import json
import pathlib

import numpy as np
import onnx
from onnx import TensorProto as T
from onnx import helper, numpy_helper

HERE = pathlib.Path(__file__).resolve().parent
ML = "ai.onnx.ml"
MICROSOFT = "com.microsoft"
F = np.float32
SPECIAL = np.array(
    [
        [np.nan, np.inf, -np.inf, 0.0, -0.0, 1e-45],
        [-1e-40, 1.1754944e-38, 1.0, -1.0, 0.5, -0.5],
        [1.5, 2.5, -2.5, 3.4028235e38, 32.564632, 88.72284],
        [-103.97208, 1e-8, 7.125, -3.75, 0.99999994, 1.0000001],
    ],
    F,
)
BACK = SPECIAL.reshape(-1)[::-1].reshape(4, 6).copy()


def noise(seed, *shape, scale=1.0):
    return (np.random.default_rng(seed).standard_normal(shape) * scale).astype(F)


def ints(*values, dtype=np.int64):
    return np.array(values, dtype)


class Vector:
    """A graph under construction. Arrays among a node's inputs become constants."""

    def __init__(self):
        self.nodes = []
        self.constants = []

    def constant(self, value):
        if value is None or isinstance(value, str):
            return value or ""
        self.constants.append(numpy_helper.from_array(value, f"c{len(self.constants)}"))
        return self.constants[-1].name

    def __call__(self, operator, *inputs, outputs=1, domain="", **attributes):
        names = [self.constant(value) for value in inputs]
        name = f"{operator}-{len(self.nodes)}"
        results = [name, *(f"{name}-{place}" for place in range(1, outputs))]
        node = helper.make_node(operator, names, results, name, domain=domain, **attributes)
        self.nodes.append(node)
        return results[0]

    def save(self, name, inputs=(), **named):
        """The outputs are the `named` values, or else those of all nodes."""
        self.nodes += [helper.make_node("Identity", [value], [port]) for port, value in named.items()]
        ports = named or [output for node in self.nodes for output in node.output]
        outputs = [onnx.ValueInfoProto(name=port) for port in ports]
        graph = helper.make_graph(self.nodes, name, inputs, outputs, self.constants)
        opsets = [helper.make_opsetid("", 21), helper.make_opsetid(ML, 3)]
        if any(node.domain == MICROSOFT for node in self.nodes):
            opsets.append(helper.make_opsetid(MICROSOFT, 1))
        model = helper.make_model(graph, opset_imports=opsets, ir_version=10, producer_name="")
        (HERE / f"{name}.onnx").write_bytes(model.SerializeToString(deterministic=True))


def functions(v):
    """Transcendental functions over 32,768 floats spread evenly over all bit patterns."""
    index = np.arange(32768, dtype=np.uint32)
    bits = index << 17 | index * 40503 & 0x1FFFF
    # A value for which some processors compute different exponentials.
    bits[0] = 0x4202422F
    sweep = v("Identity", bits.view(F))
    for name in "Exp Log Sin Cos Tan Tanh Sigmoid Erf Sqrt Softplus Gelu Sinh Atan Asinh Reciprocal".split():
        v(name, sweep)
    v("Pow", sweep, np.array(2.5, F))


def elementwise(v):
    x = v("Identity", SPECIAL)
    names = "Abs Neg Sign Ceil Floor Round Relu Softsign HardSwish Mish Selu Elu Celu LeakyRelu HardSigmoid IsNaN IsInf"
    for name in names.split():
        v(name, x)
    for name in "Add Sub Mul Div Pow Min Max Equal Greater LessOrEqual".split():
        v(name, x, BACK)
    v("Clip", x, np.array(-1, F), np.array(2.5, F))
    v("PRelu", x, noise(1, 6))
    v("Where", SPECIAL > 0, x, BACK)
    for dtype in (np.int8, np.int16, np.int32, np.int64, np.uint8, np.uint64):
        least = np.iinfo(dtype).min
        most = np.iinfo(dtype).max
        a = np.array([most, least, 1, 7, 16, 100], dtype)
        for name in "Add Sub Mul".split():
            v(name, a, a[::-1].copy())
        for name in "Div Mod".split():
            v(name, a, np.array([2, 3, 4, 5, 7, 9], dtype))


def products(v):
    v("MatMul", noise(9, 40, 150), noise(8, 150, 70))
    v("MatMul", noise(14, 2, 3, 7, 9), noise(15, 3, 9, 5))
    v("MatMul", SPECIAL, SPECIAL.T.copy())
    v("MatMul", noise(10, 5, 33).astype(np.float64), noise(11, 33, 17).astype(np.float64))
    v("MatMul", noise(10, 5, 33).astype(np.float16), noise(11, 33, 17).astype(np.float16))
    v("Gemm", noise(16, 4, 30), noise(17, 20, 30), noise(18, 20), transB=1, alpha=0.5, beta=2.0)
    v("Einsum", noise(19, 2, 5, 6), noise(20, 2, 6, 7), equation="bij,bjk->bik")


def windows(v):
    image = v("Identity", noise(22, 2, 3, 11, 9))
    v("Conv", image, noise(23, 8, 3, 3, 3), noise(24, 8), pads=[1, 1, 1, 1])
    v("Conv", image, noise(25, 4, 3, 3, 2), strides=[2, 2], dilations=[2, 1])
    v("Conv", image, noise(26, 3, 1, 3, 3), group=3, auto_pad="SAME_UPPER")
    v("Conv", image, noise(27, 16, 3, 1, 1))
    v("Conv", noise(28, 1, 4, 30), noise(29, 6, 4, 5))
    v("ConvTranspose", image, noise(31, 3, 5, 3, 3), noise(32, 5), strides=[2, 2], pads=[1, 1, 1, 1])
    v("MaxPool", image, outputs=2, kernel_shape=[2, 2], strides=[2, 2])
    v("AveragePool", image, kernel_shape=[3, 3], strides=[2, 2], pads=[1, 1, 1, 1])
    v("GlobalAveragePool", image)
    v("LRN", image, size=3, alpha=0.001)
    v("Resize", image, None, np.array([1, 1, 1.5, 2.5], F), mode="linear")
    v("Resize", image, None, None, ints(2, 3, 7, 9), mode="cubic")


def reductions(v):
    x = v("Identity", noise(4, 3, 50))
    for name in "L1 L2 LogSum LogSumExp Max Mean Min Prod Sum SumSquare".split():
        v(f"Reduce{name}", x, ints(1))
    for name in "Softmax LogSoftmax".split():
        v(name, noise(3, 2, 5, 7, scale=4.0), axis=1)
        v(name, SPECIAL, axis=1)
    v("ArgMax", SPECIAL, axis=1)
    v("CumSum", x, np.array(1, np.int64))
    v("TopK", np.round(noise(7, 3, 20), 1), ints(5), outputs=2)
    v("LayerNormalization", noise(39, 2, 5, 24), noise(40, 24), noise(41, 24))
    image = noise(22, 2, 3, 11, 9)
    scale = noise(35, 3)
    bias = noise(36, 3)
    v("BatchNormalization", image, scale, bias, noise(37, 3), np.abs(noise(38, 3)))
    v("InstanceNormalization", image, scale, bias)


def recurrent(v):
    steps = v("Identity", noise(50, 6, 2, 5))
    for name, gates in (("LSTM", 4), ("GRU", 3), ("RNN", 1)):
        weights = [noise(51, 2, gates * 4, 5, scale=0.5), noise(52, 2, gates * 4, 4, scale=0.5), noise(53, 2, gates * 8, scale=0.5)]
        v(name, steps, *weights, outputs=2, hidden_size=4, direction="bidirectional")


def layout(v):
    x = v("Identity", noise(60, 2, 3, 4))
    v("Transpose", x, perm=[2, 0, 1])
    v("Slice", x, ints(-1, 0), ints(-9, 3), ints(1, 2), ints(-2, 1))
    v("Slice", x, ints(3), ints(0), ints(2), ints(-2))
    v("Pad", x, ints(0, 1, 2, 0, 1, 1), mode="reflect")
    v("Gather", x, ints(0, -1, 2), axis=1)
    v("GatherND", x, ints([0, -1], [-2, 1]))
    v("ScatterElements", x, ints([[2], [1], [0]]), noise(61, 1, 3, 1), axis=2, reduction="add")
    v("Concat", x, noise(62, 2, 5, 4), axis=1)
    v("Split", x, outputs=2, axis=2, num_outputs=2)
    v("OneHot", ints(0, 3, -1), ints(5), np.array([0.5, 2.0], F))
    v("Reshape", x, ints(0, -1))
    v("Expand", noise(64, 3, 1), ints(2, 3, 4))


def quantized(v):
    scale = np.array(0.02, F)
    zero = np.array(3, np.int8)
    x = v("QuantizeLinear", noise(70, 4, 32), scale, zero)
    w = np.random.default_rng(71).integers(-127, 128, (32, 8)).astype(np.int8)
    v("DequantizeLinear", x, scale, zero)
    v("MatMulInteger", x, w, zero)
    v("QLinearMatMul", x, scale, zero, w, scale, np.array(0, np.int8), np.array(0.1, F), zero)
    v("DynamicQuantizeLinear", noise(72, 4, 32), outputs=3)
    for bits, rows, zeros in [(4, 1, None), (8, 1, noise(73, 20, 2)), (2, 3, None)]:
        numbers = np.random.default_rng(74).integers(0, 256, (20, 2, 2 * bits)).astype(np.uint8)
        sizes = {"K": 32, "N": 20, "bits": bits, "block_size": 16}
        v("MatMulNBits", noise(75, rows, 32), numbers, noise(76, 20, 2), zeros, domain=MICROSOFT, **sizes)
    # The other operator of quantised decoders, for a token and for a piece of a prompt.
    for tokens, options in [(1, {}), (7, {"local_window_size": 9, "softcap": 2.0})]:
        past = noise(77, 2, 1, 1, 10, 8)
        lengths = ints(9 + tokens, dtype=np.int32), ints(10 + tokens, dtype=np.int32)
        inputs = noise(78, 1, tokens, 40), None, None, *past, *lengths
        v("GroupQueryAttention", *inputs, domain=MICROSOFT, outputs=3, num_heads=3, kv_num_heads=1, **options)


def types(v):
    for to in (T.FLOAT16, T.BFLOAT16, T.DOUBLE, T.INT32, T.UINT8, T.BOOL):
        v("Cast", SPECIAL, to=to)
    v("Cast", ints(16777217, -3, 2**40), to=T.FLOAT)
    half = v("Cast", noise(80, 4, 8), to=T.FLOAT16)
    v("Add", half, half)
    v("Exp", half)
    v("Softmax", half)
    # The first two letters have had a lower case since Unicode 17.
    v("StringNormalizer", np.array(["\ua7ce\U00016ea0", "ΟΔΟΣ İ"], object), case_change_action="LOWER")


def control(v):
    value = lambda name, kind: helper.make_tensor_value_info(name, kind, [4] if kind == T.FLOAT else [])
    one = numpy_helper.from_array(np.array(1.5, F), "one")
    grow = helper.make_node("Mul", ["state", "one"], ["next"])
    keep = helper.make_node("Identity", ["go"], ["on"])
    inputs = [value("i", T.INT64), value("go", T.BOOL), value("state", T.FLOAT)]
    outputs = [value("on", T.BOOL), value("next", T.FLOAT)]
    body = helper.make_graph([keep, grow], "body", inputs, outputs, [one])
    v("Loop", np.array(5, np.int64), np.array(True), noise(90, 4), body=body)
    v("NonZero", SPECIAL)


def trees(v):
    x = v("Identity", noise(91, 6, 2))
    v(
        "TreeEnsembleClassifier", x, domain=ML, outputs=2,
        nodes_treeids=[0, 0, 0, 1, 1, 1], nodes_nodeids=[0, 1, 2, 0, 1, 2],
        nodes_featureids=[0, 0, 0, 1, 0, 0], nodes_values=[0.25, 0.0, 0.0, -0.5, 0.0, 0.0],
        nodes_modes=["BRANCH_LEQ", "LEAF", "LEAF"] * 2,
        nodes_truenodeids=[1, 0, 0] * 2, nodes_falsenodeids=[2, 0, 0] * 2,
        class_treeids=[0, 0, 1, 1], class_nodeids=[1, 2, 1, 2], class_ids=[0, 1, 2, 0],
        class_weights=[0.1, 0.7, 0.3, 0.9], classlabels_int64s=[4, 5, 6], post_transform="SOFTMAX",
    )
    v("Scaler", x, domain=ML, offset=[0.5, -0.5], scale=[2.0, 0.3])
    v("Normalizer", x, domain=ML, norm="L2")
    v(
        "LinearClassifier", x, domain=ML, outputs=2, coefficients=[0.3, -0.2, 0.1, 0.9],
        intercepts=[0.1, 0.2], classlabels_strings=["no", "yes"], post_transform="LOGISTIC",
    )


def speed(v):
    """Not a conformance vector: the work of real models in small, on which a host measures its time per fuel."""
    x = v("Tile", noise(90, 8, 16), ints(16, 16))
    weights = v("Tile", noise(91, 16, 16, scale=0.05), ints(16, 16))
    quantized = v("QuantizeLinear", weights, np.array(0.002, F), np.array(0, np.int8))
    for _ in range(8):
        x = v("LayerNormalization", v("Gelu", v("MatMul", x, weights)), np.ones(1, F))
        v("Softmax", x)
        v("MatMulInteger", v("DynamicQuantizeLinear", x, outputs=3), quantized)


def text_graphs():
    """Their tokens are the 256 bytes and two control tokens."""
    port = helper.make_tensor_value_info
    ids = port("input_ids", T.INT64, [1, None])
    table = noise(100, 258, 4)
    for name, labels in [("reranker", 1), ("classifier", 3), ("tagger", 3)]:
        v = Vector()
        tokens = v("Gather", table, "input_ids")
        mean = v("ReduceMean", tokens, ints(1), keepdims=0)
        logits = v("MatMul", tokens if name == "tagger" else mean, noise(101, 4, labels))
        v.save(name, [ids], embedding=mean, logits=logits, scores=v("Softmax", logits))
    # The logits after a token depend on all tokens so far.
    v = Vector()
    cache = v("Concat", "past", v("Unsqueeze", v("Gather", table, "input_ids"), ints(0)), axis=2)
    states = v("Sin", v("CumSum", v("Reshape", cache, ints(-1, 4)), np.array(0, np.int64)))
    end = v("Add", "tokens_before", v("Size", "input_ids"))
    logits = v("MatMul", v("Slice", states, v("Sub", end, "scored_tokens"), end), noise(102, 4, 258))
    counts = [port(name, T.INT64, [1]) for name in ("tokens_before", "scored_tokens")]
    v.save("decoder", [ids, *counts, port("past", T.FLOAT, [1, 1, None, 4])], logits=logits, present=cache)


def label_graph():
    """Takes tensors, and answers with a string."""
    v = Vector()
    label = v("LabelEncoder", "index", domain=ML, keys_int64s=[0, 1], values_strings=["benign", "malignant"])
    v.save("labels", [helper.make_tensor_value_info("index", T.INT64, [1])], label=label)


def table_graph():
    """A tree in which two branches lead to one node, as LightGBM writes a set of categories."""
    v = Vector()
    declined = v(
        "TreeEnsembleRegressor", "row", domain=ML, n_targets=1,
        nodes_treeids=[0] * 6, nodes_nodeids=[0, 1, 2, 3, 4, 5], nodes_featureids=[1, 1, 0, 0, 0, 0],
        nodes_values=[1.0, 2.0, 30.0, 0.0, 0.0, 0.0], nodes_modes=["BRANCH_EQ", "BRANCH_EQ", "BRANCH_LEQ"] + ["LEAF"] * 3,
        nodes_truenodeids=[2, 2, 3, 0, 0, 0], nodes_falsenodeids=[1, 5, 4, 0, 0, 0],
        target_treeids=[0] * 3, target_nodeids=[3, 4, 5], target_ids=[0] * 3, target_weights=[1.0000004, 0.83, 0.5],
    )
    scores = v("Concat", v("Sub", np.array(1, F), declined), declined, axis=1)
    v.save("table", [helper.make_tensor_value_info("row", T.DOUBLE, [None, 3])], scores=scores)
    columns = [
        {"name": "age", "type": "number", "missing": False},
        {"name": "home", "type": "category", "categories": ["own", "rent", "other"], "missing": True},
        {"name": "known", "type": "boolean", "missing": False},
    ]
    fuel = {"setup": 300_000, "terms": [{"coefficient": 20_000, "factors": []}]}
    card = {"task": "table", "table": {"columns": columns, "labels": ["approved", "declined"]}, "fuel": fuel}
    model = onnx.load(HERE / "table.onnx")
    helper.set_model_props(model, {"palisade.card": json.dumps(card)})
    onnx.save(model, HERE / "table.onnx")


def main():
    table_graph()
    text_graphs()
    label_graph()
    families = [functions, elementwise, products, windows, reductions, recurrent, layout, quantized, types, control, trees]
    for family in [*families, speed]:
        vector = Vector()
        family(vector)
        vector.save(family.__name__)


if __name__ == "__main__":
    main()
