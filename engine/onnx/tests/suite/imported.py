"""Small models of every family, as `palisade model import` builds them from random safetensors."""

import json
import pathlib
import tempfile

import numpy as np
import onnx

import engine

WORDS = 70
WIDTH = 72
MLP = 100
HEAD_SIZE = 16
QUERIES = 96
KEYS = 32
LAYERS = 2
DECODER = {
    "vocab_size": WORDS,
    "hidden_size": WIDTH,
    "intermediate_size": MLP,
    "num_hidden_layers": LAYERS,
    "head_dim": HEAD_SIZE,
    "num_attention_heads": QUERIES // HEAD_SIZE,
    "num_key_value_heads": KEYS // HEAD_SIZE,
    "tie_word_embeddings": True,
    "sliding_window": 20,
    "sliding_window_pattern": 2,
}
POSITIONS = 150
ENCODER = {"vocab_size": WORDS, "max_position_embeddings": POSITIONS, "type_vocab_size": 2}
BERT = ENCODER | {"hidden_size": WIDTH, "intermediate_size": MLP, "num_hidden_layers": LAYERS, "num_attention_heads": 3}
DISTILBERT = ENCODER | {"dim": WIDTH, "hidden_dim": MLP, "n_layers": LAYERS, "n_heads": 3}
DECODERS = ["llama", "mistral", "qwen2", "qwen3", "phi3", "gemma2", "gemma3_text"]
# The task, the class in `transformers`, and the rows of each matrix of the head. The last has one for each label.
ENCODERS = {
    "bert": ("reranking", "BertForSequenceClassification", {"pooler.dense": WIDTH, "classifier": 1}),
    "distilbert": ("classification", "DistilBertForSequenceClassification", {"pre_classifier": WIDTH, "classifier": 3}),
    "roberta": ("token-classification", "RobertaForTokenClassification", {"classifier": 5}),
    "xlm-roberta": ("embedding", "XLMRobertaModel", {}),
    "mpnet": ("embedding", "MPNetModel", {}),
}
VARIANTS = [
    *((family, "generation", precision) for family in DECODERS for precision in ["f32", "int8", "int4"]),
    ("qwen3", "embedding", "int8"),
    *((family, task, "f32") for family, (task, *_) in ENCODERS.items()),
]


def encoder(family):
    """The configuration of a checkpoint, and the name and shape of each tensor."""
    _, architecture, head = ENCODERS[family]
    config = BERT
    stack = "encoder"
    attention = ["self.query", "self.key", "self.value", "output.dense"]
    rest = ["attention.output.LayerNorm", "intermediate.dense", "output.dense", "output.LayerNorm"]
    tables = {"embeddings.word_embeddings": [WORDS, WIDTH], "embeddings.position_embeddings": [POSITIONS, WIDTH]}
    if family == "distilbert":
        config = DISTILBERT
        stack = "transformer"
        attention = ["q_lin", "k_lin", "v_lin", "out_lin"]
        rest = ["sa_layer_norm", "ffn.lin1", "ffn.lin2", "output_layer_norm"]
    elif family == "mpnet":
        attention = [f"attn.{name}" for name in "qkvo"]
        rest[0] = "attention.LayerNorm"
        tables["encoder.relative_attention_bias"] = [32, BERT["num_attention_heads"]]
    else:
        tables["embeddings.token_type_embeddings"] = [2, WIDTH]
    layer = {f"attention.{name}": [WIDTH, WIDTH] for name in attention}
    layer |= zip(rest, [[WIDTH], [MLP, WIDTH], [WIDTH, MLP], [WIDTH]], strict=True)
    biased = {f"{stack}.layer.{number}.{name}": shape for number in range(LAYERS) for name, shape in layer.items()}
    biased |= {"embeddings.LayerNorm": [WIDTH]} | {name: [rows, WIDTH] for name, rows in head.items()}
    shapes = {f"{name}.weight": shape for name, shape in (tables | biased).items()}
    shapes |= {f"{name}.bias": shape[:1] for name, shape in biased.items()}
    labels = dict(enumerate("abcde"[: head.get("classifier")]))
    return config | {"architectures": [architecture], "id2label": labels}, shapes


def decoder(family):
    """As `encoder`."""
    rows = {"self_attn.q": QUERIES, "self_attn.k": KEYS, "self_attn.v": KEYS, "mlp.gate": MLP, "mlp.up": MLP}
    if family == "phi3":
        rows = {"self_attn.qkv": QUERIES + 2 * KEYS, "mlp.gate_up": 2 * MLP}
    layer = {f"{name}_proj.weight": [count, WIDTH] for name, count in rows.items()}
    layer |= {"self_attn.o_proj.weight": [WIDTH, QUERIES], "mlp.down_proj.weight": [WIDTH, MLP]}
    norms = ["input", "post_attention", *(["pre_feedforward", "post_feedforward"] if "gemma" in family else [])]
    layer |= {f"{name}_layernorm.weight": [WIDTH] for name in norms}
    if family == "qwen2":
        layer |= {f"{name}_proj.bias": [count] for name, count in rows.items() if "attn" in name}
    if family in ("qwen3", "gemma3_text"):
        layer |= {f"self_attn.{name}_norm.weight": [HEAD_SIZE] for name in "qk"}
    layers = {f"layers.{number}.{name}": shape for number in range(LAYERS) for name, shape in layer.items()}
    return DECODER, layers | {"embed_tokens.weight": [WORDS, WIDTH], "norm.weight": [WIDTH]}


def save(folder, family, numbers):
    config, shapes = (encoder if family in ENCODERS else decoder)(family)
    entries = {}
    data = b""
    for name, shape in shapes.items():
        start = len(data)
        data = data + (numbers.standard_normal(shape, np.float32) / 3).tobytes()
        entries[name] = {"dtype": "F32", "shape": shape, "data_offsets": [start, len(data)]}
    header = json.dumps(entries).encode()
    (folder / "model.safetensors").write_bytes(len(header).to_bytes(8, "little") + header + data)
    (folder / "config.json").write_text(json.dumps(config | {"model_type": family}))
    words = {"type": "WordLevel", "unk_token": "0", "vocab": {str(number): number for number in range(WORDS)}}
    (folder / "tokenizer.json").write_text(json.dumps({"added_tokens": [], "model": words}))


def cases(palisade):
    """Names, model bytes and inputs. `palisade` is the path of the command line."""
    numbers = np.random.default_rng(1)
    ids = numbers.integers(WORDS, size=(1, 140))
    inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": ids % 2}
    inputs |= {"tokens_before": np.int64([30]), "scored_tokens": np.int64([130])}
    for name in (f"past_key_values.{at}.{part}" for at in range(LAYERS) for part in ["key", "value"]):
        inputs[name] = numbers.standard_normal((1, KEYS // HEAD_SIZE, 30, HEAD_SIZE), np.float32)
    for family, task, precision in VARIANTS:
        with tempfile.TemporaryDirectory() as source, tempfile.TemporaryDirectory() as store:
            save(pathlib.Path(source), family, numbers)
            flags = "--task", task, "--precision", precision
            model = engine.import_model(palisade, pathlib.Path(store), source, *flags).read_bytes()
        ports = onnx.load_from_string(model).graph.input
        name = f"{family}_{task}_{precision}"
        given = {port.name: inputs[port.name] for port in ports}
        yield name, model, given
        if task == "generation":
            # A single token takes other kernels.
            single = {"input_ids": ids[:, :1], "scored_tokens": np.int64([1])}
            yield f"{name}_token", model, given | single
