#!/usr/bin/env python3
"""Runs what the model builder of onnxruntime-genai writes, and compares with onnxruntime.

    decoders.py [PROGRAM] [--only TEXT]

Needs PyTorch and the packages of `.ci/builder-requirements.txt`. Each model is a small one of its architecture
with random weights. It reads a prompt, and then single tokens with the cache of the step before.
"""

import contextlib
import io
import logging
import pathlib
import sys
import tempfile
import warnings

import numpy as np
import onnx
import onnxruntime
import onnxruntime_genai.models
import tokenizers
import torch
import transformers

import engine
import oracle

# The builder imports its own modules by their bare names.
sys.path.append(onnxruntime_genai.models.__path__[0])
from onnxruntime_genai.models import builder

HEAD_SIZE, WORDS = 32, 96
SIZES = {
    "vocab_size": WORDS,
    "hidden_size": 128,
    "intermediate_size": 192,
    "num_hidden_layers": 2,
    "num_attention_heads": 4,
    "num_key_value_heads": 2,
    "head_dim": HEAD_SIZE,
    "max_position_embeddings": 64,
    "bos_token_id": 1,
    "eos_token_id": 2,
    "pad_token_id": 0,
}
# Windows are shorter than the prompt.
WINDOW = {"sliding_window": 4}
MIXED = WINDOW | {"layer_types": ["sliding_attention", "full_attention"]}
# The name in `transformers`, its settings, the precision, and the builder's options.
MODELS = [
    *(("llama", {"tie_word_embeddings": True}, precision, []) for precision in ["int4", "int8", "fp16", "fp32"]),
    ("llama", {}, "int4", ["is_symmetric=false", "block_size=16"]),
    ("mistral", WINDOW, "int4", []),
    ("qwen2", {}, "int4", []),
    ("qwen3", {}, "int4", []),
    ("qwen3", {}, "fp16", []),
    ("gemma", {}, "int4", []),
    ("gemma2", MIXED, "int4", []),
    ("gemma3_text", MIXED, "int4", []),
    ("phi", {"num_key_value_heads": 4}, "int4", []),
    ("phi3", {"original_max_position_embeddings": 64}, "int4", []),
    ("granite", {"residual_multiplier": 0.5, "attention_multiplier": 0.1}, "int8", []),
    ("olmo", {}, "int4", []),
    ("smollm3", {"no_rope_layers": [1, 0]}, "int4", []),
]
PROMPT, FURTHER = [1, 17, 5, 60, 33, 8], [41, 3, 90]
# Of the largest value of an output. onnxruntime keeps f32 between some nodes of a model in f16.
TOLERANCE = {"float32": 1e-4, "float16": 1e-2}


def built(folder, kind, settings, precision, options):
    """The ONNX model of a decoder with random weights."""
    torch.manual_seed(1)
    weights = transformers.AutoModelForCausalLM.from_config(transformers.AutoConfig.for_model(kind, **SIZES | settings))
    for parameter in weights.parameters():
        parameter.data += 0.1 * torch.randn_like(parameter)
    weights.save_pretrained(folder / "weights")
    words = tokenizers.models.WordLevel({str(number): number for number in range(WORDS)}, "0")
    transformers.PreTrainedTokenizerFast(tokenizer_object=tokenizers.Tokenizer(words)).save_pretrained(folder / "weights")
    arguments = None, str(folder / "weights"), str(folder / "onnx"), precision, "cpu", str(folder / "cache")
    with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
        builder.create_model(*arguments, **builder.parse_extra_options(*arguments, ["hf_token=false", *options]))
    return onnx.load(folder / "onnx/model.onnx")


def exact_session(model):
    """onnxruntime without its rounding of activations to 8 bits, which the builder allows and the engine never does."""
    exact = onnx.ModelProto()
    exact.CopyFrom(model)
    for attribute in (attribute for node in exact.graph.node for attribute in node.attribute):
        if attribute.name == "accuracy_level":
            attribute.i = 1
    return onnxruntime.InferenceSession(exact.SerializeToString(), oracle.options())


def difference(model, process):
    """How the engine's outputs differ from onnxruntime's; or nothing."""
    session, ports = exact_session(model), {port.name: port.type.tensor_type for port in model.graph.input}
    caches = {}
    for name, port in ports.items():
        if name.startswith("past"):
            # A cache that slides has a fixed length.
            shape = 1, port.shape.dim[1].dim_value, port.shape.dim[2].dim_value, HEAD_SIZE
            caches[name] = np.zeros(shape, onnx.helper.tensor_dtype_to_np_dtype(port.elem_type))
    length = 0
    for tokens in [PROMPT, *([token] for token in FURTHER)]:
        start, length = length, length + len(tokens)
        rows = {"input_ids": tokens, "attention_mask": [1] * length, "position_ids": range(start, length)}
        inputs = caches | {name: np.array([row], np.int64) for name, row in rows.items() if name in ports}
        answer = process.answer(model.SerializeToString(), inputs)
        if answer.state != "answered":
            return f"{answer.state} {answer.reason}"
        for port, expected in zip(model.graph.output, session.run(None, inputs), strict=True):
            found, tolerance = answer.outputs[port.name], TOLERANCE[expected.dtype.name] * np.abs(expected).max()
            if found.shape != expected.shape or not np.allclose(found, expected, 0, tolerance):
                return f"{port.name} differs after {length} tokens"
        caches = {name: answer.outputs[name.replace("past_key_values", "present")] for name in caches}
    return ""


def main():
    parser = engine.arguments(__doc__)
    parser.add_argument("--only", default="", metavar="TEXT", help="run the architectures with TEXT in their names")
    given = parser.parse_args()
    warnings.simplefilter("ignore")
    logging.disable(logging.WARNING)
    transformers.logging.disable_progress_bar()
    process, passed, failed = engine.Engine(given.program or engine.build("--release")), 0, 0
    for kind, settings, precision, options in MODELS:
        if given.only in kind:
            with tempfile.TemporaryDirectory() as folder:
                why = difference(built(pathlib.Path(folder), kind, settings, precision, options), process)
            print(kind, precision, *options, why or "as onnxruntime", flush=True)
            passed, failed = passed + (not why), failed + bool(why)
    process.close()
    print(f"{passed} passed, {failed} failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
