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
import onnxruntime_genai.models
import tokenizers
import torch
import transformers

import engine
import oracle

# The builder imports its own modules by their bare names.
sys.path.append(onnxruntime_genai.models.__path__[0])
from onnxruntime_genai.models import builder

HEAD_SIZE = 32
WORDS = 96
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
# A cache that slides has a fixed length, which the tokens exceed.
SLIDING_ROWS = 7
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
    ("phi", {"num_key_value_heads": 4}, "int4", []),
    ("phi3", {"original_max_position_embeddings": 64}, "int4", []),
    ("granite", {"residual_multiplier": 0.5, "attention_multiplier": 0.1}, "int8", []),
    ("olmo", {}, "int4", []),
]
PROMPT = [1, 17, 5, 60, 33, 8]
FURTHER = [41, 3, 90]
# Of the largest logit. onnxruntime keeps f32 between some nodes of a model in f16.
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


def difference(model, process):
    """How the engine's logits differ from onnxruntime's; or nothing."""
    session = oracle.exact_session(model)
    ports = {port.name: port.type.tensor_type for port in model.graph.input}
    slides = lambda node: any(it.name == "sliding_window_cache" and it.i for it in node.attribute)
    caches = {}
    sliding = {name for node in filter(slides, model.graph.node) for name in node.input}
    for name, port in ports.items():
        if name.startswith("past"):
            shape = 1, port.shape.dim[1].dim_value, SLIDING_ROWS * (name in sliding), HEAD_SIZE
            caches[name] = np.zeros(shape, onnx.helper.tensor_dtype_to_np_dtype(port.elem_type))
    # Each keeps its own caches. Only their effect is compared: onnxruntime leaves anything in unused rows.
    ours = caches
    theirs = caches
    length = 0
    for tokens in [PROMPT, *([token] for token in FURTHER)]:
        start = length
        length = length + len(tokens)
        rows = {"input_ids": tokens, "attention_mask": [1] * length, "position_ids": range(start, length)}
        inputs = {name: np.array([row], np.int64) for name, row in rows.items() if name in ports}
        answer = process.answer(model.SerializeToString(), inputs | ours)
        if answer.state != "answered":
            return f"{answer.state} {answer.reason}"
        outputs = dict(zip((port.name for port in model.graph.output), session.run(None, inputs | theirs), strict=True))
        found = answer.outputs["logits"]
        expected = outputs["logits"]
        tolerance = TOLERANCE[expected.dtype.name] * np.abs(expected).max()
        if found.shape != expected.shape or not np.allclose(found, expected, 0, tolerance):
            return f"the logits differ after {length} tokens"
        ours, theirs = (
            {name: side[name.replace("past_key_values", "present")] for name in caches} for side in (answer.outputs, outputs)
        )
    return ""


def main():
    parser = engine.arguments(__doc__)
    parser.add_argument("--only", default="", metavar="TEXT", help="run the architectures with TEXT in their names")
    given = parser.parse_args()
    warnings.simplefilter("ignore")
    logging.disable(logging.ERROR)
    transformers.logging.disable_progress_bar()
    process = engine.Engine(given.program or engine.build("--release"))
    passed = 0
    failed = 0
    for kind, settings, precision, options in MODELS:
        if given.only in kind:
            with tempfile.TemporaryDirectory() as folder:
                why = difference(built(pathlib.Path(folder), kind, settings, precision, options), process)
            print(kind, precision, *options, why or "as onnxruntime", flush=True)
            passed = passed + (not why)
            failed = failed + bool(why)
    process.close()
    print(f"{passed} passed, {failed} failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
