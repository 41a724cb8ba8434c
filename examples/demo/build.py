#!/usr/bin/env python3
"""Build the models that exercise the network rather than classify anything.

    pip install -c .ci/requirements.txt numpy onnx
    python3 examples/demo/build.py

`echo.onnx` returns its input unchanged. `spin.onnx` burns about 10^9 units of fuel, one second of
an average host, in a file of a few hundred bytes. `wide.onnx` has an output that is too large for
a job. `fragment.onnx` needs more memory than its tensors do. `tiny-classifier` and `tiny-chat` are
text models with random weights. All are deterministic.
"""

import json
import pathlib
import string

import numpy as np
import onnx
from onnx import TensorProto, helper, numpy_helper

HERE = pathlib.Path(__file__).resolve().parent
SIDE = 1600
PRODUCTS = 6
WIDTH = 8
CONTEXT = 64


def save(name, nodes, inputs, outputs, weights=(), card=None):
    graph = helper.make_graph(nodes, name, inputs, outputs, list(weights))
    model = helper.make_model(graph, opset_imports=[helper.make_opsetid("", 17)], ir_version=8)
    if card:
        helper.set_model_props(model, {"palisade.card": json.dumps(card)})
    onnx.checker.check_model(model)
    onnx.save(model, HERE / f"{name}.onnx")


def echo():
    value = lambda name: helper.make_tensor_value_info(name, TensorProto.FLOAT, ["N"])
    save("echo", [helper.make_node("Identity", ["x"], ["y"], "echo")], [value("x")], [value("y")])


def table():
    """A model of tables that says which of the columns `a` and `b` is greater."""
    nodes = [
        helper.make_node("Cast", ["row"], ["logits"], "narrow", to=TensorProto.FLOAT),
        helper.make_node("Softmax", ["logits"], ["scores"], "compare"),
    ]
    columns = [{"name": name, "type": "number", "missing": False} for name in "ab"]
    fuel = {"setup": 250_000, "terms": [{"coefficient": 10_000, "factors": []}]}
    card = {"task": "table", "table": {"columns": columns, "labels": ["a", "b"]}, "fuel": fuel}
    value = lambda name, kind: [helper.make_tensor_value_info(name, kind, ["N", 2])]
    save("table", nodes, value("row", TensorProto.DOUBLE), value("scores", TensorProto.FLOAT), card=card)


def loans():
    """Declines a loan if late payments outweigh the income. Only `job` may be missing, and it has no effect."""
    nodes = [
        helper.make_node("Gather", ["row", "numbers"], ["chosen"], "choose", axis=1),
        helper.make_node("Cast", ["chosen"], ["narrow"], "narrow", to=TensorProto.FLOAT),
        helper.make_node("MatMul", ["narrow", "weights"], ["logits"], "weigh"),
        helper.make_node("Softmax", ["logits"], ["scores"], "compare"),
    ]
    weights = [
        numpy_helper.from_array(np.array([0, 1], np.int64), "numbers"),
        numpy_helper.from_array(np.array([[2e-5, 0], [0, 1]], np.float32), "weights"),
    ]
    columns = [{"name": name, "type": "number", "missing": False} for name in ("income", "late_payments")]
    columns.append({"name": "job", "type": "category", "categories": ["clerk", "nurse", "Bäcker"], "missing": True})
    card = {
        "task": "table",
        "table": {"columns": columns, "labels": ["good", "bad"]},
        "policy": {"label": "bad", "bands": [{"name": "approved", "from": None}, {"name": "declined", "from": 0.5}]},
        "fuel": {"setup": 250_000, "terms": [{"coefficient": 30_000, "factors": []}]},
    }
    row = helper.make_tensor_value_info("row", TensorProto.DOUBLE, ["N", 3])
    scores = helper.make_tensor_value_info("scores", TensorProto.FLOAT, ["N", 2])
    save("loans", nodes, [row], [scores], weights, card)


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


def save_text_model(name, shapes, config, tokenizer, controls, settings):
    """Writes a folder as Hugging Face has them. The vocabulary begins with `controls` control tokens."""
    random = np.random.default_rng(0)
    header = {}
    data = b""
    for tensor, shape in shapes.items():
        values = random.normal(0, 0.5, shape).astype("<f4").tobytes()
        header[tensor] = {"dtype": "F32", "shape": shape, "data_offsets": [len(data), len(data) + len(values)]}
        data += values
    folder = HERE / name
    header = json.dumps(header).encode()
    folder.mkdir(exist_ok=True)
    (folder / "model.safetensors").write_bytes(len(header).to_bytes(8, "little") + header + data)
    tokens = list(tokenizer["model"]["vocab"])
    flags = dict.fromkeys(["single_word", "lstrip", "rstrip", "normalized"], False) | {"special": True}
    tokenizer["added_tokens"] = [{"id": at, "content": tokens[at], **flags} for at in range(controls)]
    config |= {"hidden_size": WIDTH, "intermediate_size": WIDTH, "num_attention_heads": 1}
    config |= {"num_hidden_layers": 1, "max_position_embeddings": CONTEXT, "vocab_size": len(tokens)}
    for file, content in (("config", config), ("tokenizer", tokenizer), ("tokenizer_config", settings)):
        (folder / f"{file}.json").write_text(json.dumps(content) + "\n")


def tiny_classifier():
    """A BERT with one token for each lower-case letter."""
    letters = string.ascii_lowercase
    tokens = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", *letters, *(f"##{letter}" for letter in letters)]
    model = {"type": "WordPiece", "unk_token": "[UNK]", "continuing_subword_prefix": "##"}
    model |= {"max_input_chars_per_word": 100, "vocab": {token: at for at, token in enumerate(tokens)}}
    tokenizer = {
        "pre_tokenizer": {"type": "BertPreTokenizer"},
        "post_processor": {"type": "BertProcessing", "cls": ["[CLS]", 2], "sep": ["[SEP]", 3]},
        "model": model,
    }
    layer = "bert.encoder.layer.0"
    outputs = [f"{layer}.attention.output", f"{layer}.output"]
    linear = [f"{layer}.attention.self.{part}" for part in ("query", "key", "value")]
    linear += [f"{part}.dense" for part in (*outputs, f"{layer}.intermediate", "bert.pooler")]
    modules = dict.fromkeys(linear, (WIDTH, WIDTH)) | {"classifier": (2, WIDTH)}
    modules |= {f"{part}.LayerNorm": (WIDTH,) for part in (*outputs, "bert.embeddings")}
    shapes = {f"{module}.weight": shape for module, shape in modules.items()}
    shapes |= {f"{module}.bias": shape[:1] for module, shape in modules.items()}
    for table, rows in (("word", len(tokens)), ("position", CONTEXT), ("token_type", 2)):
        shapes[f"bert.embeddings.{table}_embeddings.weight"] = (rows, WIDTH)
    config = {"model_type": "bert", "architectures": ["BertForSequenceClassification"]}
    config["id2label"] = {0: "allow", 1: "flag"}
    save_text_model("tiny-classifier", shapes, config, tokenizer, 4, {})


def tiny_chat():
    """A Llama with one token for each byte."""
    # A byte-level tokenizer spells the 68 bytes that cannot be printed with the code points from 256 on.
    tokens = ["<s>", "</s>", *map(chr, [*range(33, 127), *range(161, 173), *range(174, 256 + 68)])]
    level = {"type": "ByteLevel", "add_prefix_space": False, "trim_offsets": False}
    model = {"type": "BPE", "vocab": {token: at for at, token in enumerate(tokens)}, "merges": []}
    linear = [*(f"self_attn.{part}" for part in "qkvo"), "mlp.gate", "mlp.up", "mlp.down"]
    shapes = {f"model.layers.0.{part}_proj.weight": (WIDTH, WIDTH) for part in linear}
    for norm in ("", "layers.0.input_layer", "layers.0.post_attention_layer"):
        shapes[f"model.{norm}norm.weight"] = (WIDTH,)
    shapes["model.embed_tokens.weight"] = (len(tokens), WIDTH)
    config = {"model_type": "llama", "architectures": ["LlamaForCausalLM"]}
    config |= {"tie_word_embeddings": True, "eos_token_id": 1}
    template = "{% for it in messages %}<s>{{ it.role }}:{{ it.content }}</s>{% endfor %}<s>"
    tokenizer = {"pre_tokenizer": level, "decoder": level, "model": model}
    save_text_model("tiny-chat", shapes, config, tokenizer, 2, {"chat_template": template})


def main():
    tiny_classifier()
    tiny_chat()
    echo()
    table()
    loans()
    spin()
    wide()
    fragment()
    np.save(HERE / "echo-x.npy", np.array([1.0, -2.5, 0.0, 3.25], np.float32))
    np.save(HERE / "spin-x.npy", np.array([0.5], np.float32))


if __name__ == "__main__":
    main()
