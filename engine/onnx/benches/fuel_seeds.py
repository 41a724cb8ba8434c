"""Where `fuel.py` starts: valid models with their inputs, which together have all operators of the engine."""

import numpy as np
from onnx import helper

import engine
import fused
import official
from fused import noise

ML = "ai.onnx.ml"
MICROSOFT = "com.microsoft"
OPSETS = {"": 21, ML: 3, MICROSOFT: 1}


def examples():
    """Name, model and named inputs."""
    yield from official.examples()
    for name, *case in fused.cases():
        yield name, *fused.model_of(*case)
    for domain, operator, inputs, outputs, attributes in [*standard(), *tabular(), *trees(), *contributed()]:
        names = ["" if array is None else f"x{at}" for at, array in enumerate(inputs)]
        node = helper.make_node(operator, names, [f"y{at}" for at in range(outputs)], domain=domain, **attributes)
        yield operator, *model_of([node], {name: array for name, array in zip(names, inputs, strict=True) if name})
    nodes = [
        helper.make_node("SplitToSequence", ["x"], ["parts"]),
        helper.make_node("SequenceErase", ["parts", "at"], ["others"]),
        helper.make_node("ConcatFromSequence", ["others"], ["y"], axis=0),
    ]
    yield "sequence", *model_of(nodes, {"x": noise(4, 3), "at": np.array(0)})


def model_of(nodes, inputs):
    model = engine.model_of(nodes, OPSETS[""], inputs, [])
    model.opset_import.extend(helper.make_opsetid(domain, OPSETS[domain]) for domain in (ML, MICROSOFT))
    return model, inputs


def standard():
    """Domain, operator, inputs, number of outputs and attributes, as in the functions below."""
    for kind in ("RandomNormal", "RandomUniform"):
        yield "", kind, [], 1, {"shape": [3, 4], "seed": 1.0}
        yield "", f"{kind}Like", [noise(3, 4)], 1, {"seed": 1.0}
    regions = np.array([[0, 0, 0, 5, 5], [0, 1, 1, 6, 6]], np.float32)
    yield "", "MaxRoiPool", [noise(1, 3, 6, 6), regions], 1, {"pooled_shape": [2, 2]}
    yield "", "SimplifiedLayerNormalization", [noise(3, 4), noise(4)], 1, {}


def tabular():
    rows = noise(5, 4)
    words = np.array(["a", "b c", "d"], object)
    four = [0.5, 1.5, 2.5, 3.5]
    yield ML, "CategoryMapper", [words], 1, {"cats_strings": ["a", "d"], "cats_int64s": [1, 2]}
    yield ML, "CategoryMapper", [np.arange(3)], 1, {"cats_strings": ["a", "d"], "cats_int64s": [1, 2]}
    yield ML, "OneHotEncoder", [words], 1, {"cats_strings": ["a", "d"]}
    yield ML, "OneHotEncoder", [rows], 1, {"cats_int64s": [0, 1]}
    yield ML, "FeatureVectorizer", [rows, rows], 1, {"inputdimensions": [4, 4]}
    yield ML, "Imputer", [rows], 1, {"imputed_value_floats": four, "replaced_value_float": 0.0}
    yield ML, "Normalizer", [rows], 1, {"norm": "L2"}
    yield ML, "Scaler", [rows], 1, {"offset": four, "scale": four}
    yield ML, "ZipMap", [rows], 1, {"classlabels_strings": list("abcd")}
    for transform in ("NONE", "SOFTMAX", "PROBIT", "LOGISTIC"):
        lines = {"coefficients": four * 3, "intercepts": four[:3], "post_transform": transform}
        yield ML, "LinearClassifier", [rows], 2, lines | {"classlabels_strings": list("abc")}
        yield ML, "LinearRegressor", [rows], 1, lines | {"targets": 3}
    for kernel in ("LINEAR", "POLY", "RBF", "SIGMOID"):
        vectors = {"kernel_type": kernel, "kernel_params": [0.5, 1.0, 3.0], "support_vectors": four * 3}
        yield ML, "SVMRegressor", [rows], 1, vectors | {"n_supports": 3, "coefficients": four[:3], "rho": [0.5]}
        pairs = {name: four[:3] for name in ("rho", "prob_a", "prob_b")}
        classes = {"vectors_per_class": [1, 1, 1], "classlabels_ints": [0, 1, 2], "coefficients": four[:3] * 2}
        yield ML, "SVMClassifier", [rows], 2, vectors | pairs | classes


def trees():
    """Forests of chains, since random changes would hardly keep a tree valid."""
    for count, depth in [(1, 1), (1, 2_000), (2_000, 1), (50, 50)]:
        # Every row takes the true branches to node `depth`. The false ones lead to the leaves after it.
        places = [(tree, node) for tree in range(count) for node in range(2 * depth + 1)]
        nodes = {
            "nodes_treeids": [tree for tree, _ in places],
            "nodes_nodeids": [node for _, node in places],
            "nodes_featureids": [(tree + node) % 4 for tree, node in places],
            "nodes_modes": ["BRANCH_LEQ" if node < depth else "LEAF" for _, node in places],
            "nodes_values": [1e30] * len(places),
            "nodes_truenodeids": [(node + 1) * (node < depth) for _, node in places],
            "nodes_falsenodeids": [(node + 1 + depth) * (node < depth) for _, node in places],
        }
        leaves = {"treeids": range(count), "nodeids": [depth] * count, "ids": [0] * count, "weights": [0.5] * count}
        for operator, prefix, outputs, more in [
            ("TreeEnsembleRegressor", "target", 1, {"n_targets": 1}),
            ("TreeEnsembleClassifier", "class", 2, {"classlabels_strings": list("abc")}),
        ]:
            named = {f"{prefix}_{name}": list(values) for name, values in leaves.items()}
            yield ML, operator, [noise(5, 4)], outputs, nodes | named | more


def contributed():
    words = np.array(["a", "b c", "d e f"], object)
    yield MICROSOFT, "CDist", [noise(3, 4), noise(5, 4)], 1, {"metric": "euclidean"}
    yield MICROSOFT, "MurmurHash3", [words], 1, {}
    for rule in ({"separators": [" ", "c"]}, {"separators": [""]}, {"tokenexp": "[a-z]+"}):
        yield MICROSOFT, "Tokenizer", [words], 1, rule | {"mark": 0, "mincharnum": 1, "pad_value": "#"}
    # Random changes would hardly keep the lengths of a long cache consistent.
    for tokens, past, heads, size in [(1, 4_000, 3, 64), (128, 900, 3, 64), (1, 500_000, 1, 1), (16, 0, 1, 60_000)]:
        lengths = [np.int32([past + tokens - 1]), np.int32([past + tokens])]
        inputs = [noise(1, tokens, (heads + 2) * size), None, None, *noise(2, 1, 1, past, size), *lengths]
        for window in (-1, 1):
            yield MICROSOFT, "GroupQueryAttention", inputs, 3, {"num_heads": heads, "kv_num_heads": 1, "local_window_size": window}
    scale = [np.array(0.1, np.float32), np.array(128, np.uint8)]
    image, matrix = ([np.full(dims, 130, np.uint8), *scale] for dims in [(1, 3, 6, 6), (5, 5)])
    for operator, inputs, attributes in [
        ("QGemm", [*matrix, *matrix, None, *scale], {}),
        ("QLinearAdd", [*image, *image, *scale], {}),
        ("QLinearMul", [*image, *image, *scale], {}),
        ("QLinearLeakyRelu", [*image, *scale], {}),
        ("QLinearSigmoid", [*image, *scale], {}),
        ("QLinearSoftmax", [*image, *scale], {"opset": 13}),
        ("QLinearAveragePool", [*image, *scale], {"kernel_shape": [2, 2]}),
        ("QLinearGlobalAveragePool", [*image, *scale], {}),
        ("QLinearConcat", [*scale, *image, *image], {"axis": 1}),
        ("QLinearWhere", [np.ones(6, bool), *image, *image, *scale], {}),
    ]:
        yield MICROSOFT, operator, inputs, 1, attributes
    weights = [np.ones((1, length, 12), np.uint8) for length in (4, 3)]
    inputs = [noise(5, 2, 4), *weights, *[None] * 5, *(array.reshape(1) for array in 2 * scale)]
    yield MICROSOFT, "DynamicQuantizeLSTM", inputs, 3, {"hidden_size": 3}
