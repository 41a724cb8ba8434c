"""Models with random weights, for tests that need a route but no meaningful answer. The fixture `tiny` imports them."""

import json
import string
import struct

import numpy as np
import onnx
import tokenizers
from onnx import TensorProto, helper, numpy_helper

CHAT, EMBEDDER, CLASSIFIER, RERANKER, TAGGER = (f"tiny-{name}" for name in ("chat", "embedder", "classifier", "reranker", "tagger"))
LOAN = "tiny-loan"
COLUMNS = [
    {"name": "age", "type": "number", "missing": False},
    {"name": "housing", "type": "category", "categories": ["own", "rent"], "missing": True},
    {"name": "verified", "type": "boolean", "missing": False},
]
WIDTH = 32
SIZES = {"hidden_size": WIDTH, "intermediate_size": WIDTH, "num_attention_heads": 2, "num_hidden_layers": 1}
SQUARE = (WIDTH, WIDTH)
TEMPLATE = (
    "{% if tools %}<|im_start|>system\n{{ tools | tojson }}<|im_end|>\n{% endif %}"
    "{% for message in messages %}<|im_start|>{{ message.role }}\n{{ message.content or '' }}"
    "{% for call in message.tool_calls or [] %}<tool_call>\n"
    '{"name": "{{ call.function.name }}", "arguments": {{ call.function.arguments | tojson }}}\n</tool_call>{% endfor %}'
    "<|im_end|>\n{% endfor %}{% if add_generation_prompt %}<|im_start|>assistant\n{% endif %}"
)


def import_all(palisade):
    """The result of each import, by the model's name."""
    return {
        CHAT: import_decoder(palisade, CHAT),
        EMBEDDER: import_encoder(palisade, EMBEDDER),
        CLASSIFIER: import_encoder(palisade, CLASSIFIER, "ForSequenceClassification", ["allow", "flag"]),
        RERANKER: import_encoder(palisade, RERANKER, "ForSequenceClassification", ["LABEL_0"]),
        TAGGER: import_encoder(palisade, TAGGER, "ForTokenClassification", ["O", "B-PER", "I-PER"]),
        LOAN: import_table(palisade, LOAN, ["approved", "declined"]),
    }


def import_decoder(palisade, name, context=2048):
    """A Llama with one token for each byte."""
    alphabet = sorted(tokenizers.pre_tokenizers.ByteLevel.alphabet())
    tokenizer = tokenizers.Tokenizer(tokenizers.models.BPE({byte: at for at, byte in enumerate(alphabet)}, []))
    tokenizer.pre_tokenizer = tokenizers.pre_tokenizers.ByteLevel(add_prefix_space=False)
    tokenizer.decoder = tokenizers.decoders.ByteLevel()
    tokenizer.add_special_tokens(["<|im_start|>", "<|im_end|>"])
    shapes = dict.fromkeys(["model.embed_tokens", "lm_head"], (tokenizer.get_vocab_size(), WIDTH))
    shapes |= {f"model.{norm}norm": (WIDTH,) for norm in ("", "layers.0.input_layer", "layers.0.post_attention_layer")}
    shapes |= {f"model.layers.0.self_attn.{part}_proj": SQUARE for part in "qkvo"}
    shapes |= {f"model.layers.0.mlp.{part}_proj": SQUARE for part in ("gate", "up", "down")}
    config = {"model_type": "llama", "architectures": ["LlamaForCausalLM"], "max_position_embeddings": context, "eos_token_id": tokenizer.token_to_id("<|im_end|>")}
    return import_folder(palisade, name, tokenizer, random_weights(shapes), config, {"chat_template": TEMPLATE, "eos_token": "<|im_end|>"})


def import_encoder(palisade, name, head="Model", labels=(), overflows_on=None):
    """A BERT with one token for each character. The outputs for a text with the token `overflows_on` are NaN."""
    special = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]"]
    letters = string.ascii_lowercase + string.digits
    tokens = [*special, *string.punctuation, *letters, *(f"##{letter}" for letter in letters)]
    tokenizer = tokenizers.BertWordPieceTokenizer({token: at for at, token in enumerate(tokens)})
    linear = ["attention.self.query", "attention.self.key", "attention.self.value", "attention.output.dense", "intermediate.dense", "output.dense"]
    shapes = {f"bert.encoder.layer.0.{part}": SQUARE for part in linear}
    shapes |= {f"bert.{part}.LayerNorm": (WIDTH,) for part in ("embeddings", "encoder.layer.0.attention.output", "encoder.layer.0.output")}
    config = {"model_type": "bert", "architectures": [f"Bert{head}"], "max_position_embeddings": 512}
    if labels:
        shapes |= {"bert.pooler.dense": SQUARE, "classifier": (len(labels), WIDTH)}
        config["id2label"] = dict(enumerate(labels))
    tables = {f"bert.embeddings.{table}_embeddings": (rows, WIDTH) for table, rows in (("word", len(tokens)), ("position", 512), ("token_type", 2))}
    weights = random_weights(shapes | tables) | {f"{module}.bias": np.zeros(shape[0]) for module, shape in shapes.items()}
    if overflows_on:
        # An import refuses infinite weights, but the sum of these two is infinite.
        weights["bert.embeddings.word_embeddings.weight"][tokens.index(overflows_on)] = np.finfo(np.float32).max
        weights["bert.embeddings.position_embeddings.weight"][:] = 2.0**110
    return import_folder(palisade, name, tokenizer, weights, config, {}, *([] if labels else ["--task", "embedding"]))


def import_table(palisade, name, labels=(), policy=None, baseline=None):
    """A linear model of `COLUMNS`, which reads a missing value as -1. Without labels it is a regressor."""
    output, width = ("scores", len(labels)) if labels else ("value", 1)
    nodes = [
        helper.make_node("Cast", ["row"], ["numbers"], to=TensorProto.FLOAT),
        helper.make_node("IsNaN", ["numbers"], ["is_missing"]),
        helper.make_node("Where", ["is_missing", "default", "numbers"], ["filled"]),
        helper.make_node("MatMul", ["filled", "weights"], ["sums"]),
        helper.make_node("Softmax" if labels else "Identity", ["sums"], [output]),
    ]
    weights = np.float32([[1 / 32, 0], [-2, 0], [1, 0]])[:, :width]
    constants = [numpy_helper.from_array(weights, "weights"), numpy_helper.from_array(np.array(-1, np.float32), "default")]
    row = helper.make_tensor_value_info("row", TensorProto.DOUBLE, ["N", len(COLUMNS)])
    graph = helper.make_graph(nodes, name, [row], [helper.make_tensor_value_info(output, TensorProto.FLOAT, ["N", width])], constants)
    model = helper.make_model(graph, opset_imports=[helper.make_opsetid("", 18)], ir_version=8)
    fuel = {"setup": 400_000, "terms": [{"coefficient": 50_000, "factors": []}]}
    card = {"task": "table", "table": {"columns": COLUMNS, "labels": labels}, "fuel": fuel}
    if policy:
        card["policy"] = policy
    if baseline:
        card["table"]["baseline"] = baseline
        # Reasons take up to three further runs for each column.
        fuel["terms"][0]["coefficient"] *= 2 + 3 * len(COLUMNS)
    helper.set_model_props(model, {"palisade.card": json.dumps(card)})
    onnx.save(model, palisade.folder / f"{name}.onnx")
    return palisade.json("model", "import", f"{name}.onnx", "--name", name)


def random_weights(shapes):
    random = np.random.default_rng(0)
    return {f"{module}.weight": random.normal(0, 0.2, shape) if len(shape) == 2 else np.ones(shape) for module, shape in shapes.items()}


def import_folder(palisade, name, tokenizer, weights, config, tokenizer_config, *options):
    folder = palisade.folder / name
    folder.mkdir()
    tokenizer.save(str(folder / "tokenizer.json"))
    (folder / "config.json").write_text(json.dumps(SIZES | config | {"vocab_size": tokenizer.get_vocab_size()}))
    (folder / "tokenizer_config.json").write_text(json.dumps(tokenizer_config))
    (folder / "model.safetensors").write_bytes(safetensors(weights))
    return palisade.json("model", "import", folder, "--name", name, *options)


def safetensors(weights):
    entries = {}
    data = b""
    for name, tensor in weights.items():
        entries[name] = {"dtype": "F32", "shape": tensor.shape, "data_offsets": [len(data), len(data) + 4 * tensor.size]}
        data += tensor.astype("<f4").tobytes()
    header = json.dumps(entries).encode()
    return struct.pack("<Q", len(header)) + header + data
