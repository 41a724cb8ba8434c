#!/usr/bin/env python3
"""Compare operators of `com.microsoft` that stand for several others with onnxruntime.

    pip install -c .ci/requirements.txt onnx onnxruntime
    python3 engine/onnx/tests/suite/fused.py [PROGRAM] [--keep FOLDER]

PROGRAM is the built example `run`; without it, cargo builds one. Each case is one node with the inputs that
onnxruntime's optimiser, quantiser or model builder gives it. `--keep` writes the cases to FOLDER, as
`engine/onnx/tests/vectors` has them.
"""

import pathlib
import sys

import numpy as np
import onnxruntime
from onnx import helper

import engine
import oracle

RANDOM = np.random.default_rng(1)


def noise(*dims, scale=1.0):
    return (RANDOM.standard_normal(dims) * scale).astype(np.float32)


def ints(*values):
    return np.array(values, np.int32)


def cases():
    """Names, operators, inputs by position (`None` is one that is left out), positions of outputs and attributes."""
    x = noise(2, 3, 8)
    skip = noise(2, 3, 8)
    row = noise(8)
    yield "gelu", "Gelu", [x], [0], {}
    yield "bias-gelu", "BiasGelu", [x, row], [0], {}
    yield "fast-gelu", "FastGelu", [x, row], [0], {}
    yield "quick-gelu", "QuickGelu", [x], [0], {"alpha": 1.5}
    yield "skip-norm", "SkipLayerNormalization", [x, skip, row, noise(8), noise(8)], [0, 3], {"epsilon": 1e-5}
    yield "skip-norm-plain", "SkipLayerNormalization", [x, skip, row], [0], {}
    yield "skip-rms-norm", "SkipSimplifiedLayerNormalization", [x, skip, row, noise(8)], [0, 3], {"epsilon": 1e-6}
    yield from embeddings()
    yield "matmul-transposed", "FusedMatMul", [noise(2, 4, 3), noise(5, 4)], [0], {"transA": 1, "transB": 1, "alpha": 0.5}
    yield "gemm-tanh", "FusedGemm", [noise(3, 4), noise(5, 4), noise(5)], [0], {"transB": 1, "activation": "Tanh"}
    image = noise(1, 2, 5, 5)
    kernel = noise(4, 2, 3, 3)
    settings = {"activation": "Clip", "activation_params": [0.0, 1.0]}
    yield "conv-clip", "FusedConv", [image, kernel, noise(4)], [0], settings
    yield "conv-add-relu", "FusedConv", [image, kernel, None, noise(1, 4, 3, 3)], [0], {"activation": "Relu"}
    yield from quantised_products()
    yield from attention()
    yield from grouped_attention()
    yield from quantised_tensors()
    yield from quantised_layers()
    yield from recurrent_states()
    yield from narrow_products()


def embeddings():
    words = ints([3, 1, 4], [1, 5, 0])
    segments = ints([0, 0, 1], [0, 1, 1])
    mask = ints([1, 1, 1], [1, 1, 0])
    tables = [noise(6, 8), noise(4, 8), noise(2, 8), noise(8), noise(8)]
    inputs = [words, segments, *tables, mask]
    yield "embed-norm", "EmbedLayerNormalization", inputs, [0, 1], {}
    yield "embed-norm-unmasked", "EmbedLayerNormalization", inputs[:-1], [0, 1], {}
    yield "embed-norm-words", "EmbedLayerNormalization", [words, None, *tables[:2], None, *tables[3:]], [0, 2], {}


def quantised_products():
    weights = RANDOM.integers(-9, 9, (4, 3), np.int8)
    scales = np.array([0.1, 0.2, 0.3], np.float32)
    quantised = RANDOM.integers(0, 99, (2, 4), np.uint8)
    zeros = [np.array(7, np.uint8), np.array([1, 0, 2], np.int8)]
    inputs = [quantised, weights, np.float32([0.5]), scales, *zeros, noise(3)]
    yield "matmul-bytes", "MatMulIntegerToFloat", inputs, [0], {}
    yield "matmul-dynamic", "DynamicQuantizeMatMul", [noise(2, 4), weights, scales, zeros[1], noise(3)], [0], {}
    sizes = {"K": 40, "N": 6, "block_size": 16}
    for bits in (4, 8):
        packed = RANDOM.integers(0, 256, (6, 3, 2 * bits), np.uint8)
        inputs = [noise(2, 40), packed, noise(18, scale=0.1)]
        zeros = RANDOM.integers(0, 256, 6 * (2 if bits == 4 else 3), np.uint8)
        yield f"matmul-{bits}-bits", "MatMulNBits", inputs, [0], sizes | {"bits": bits}
        yield f"matmul-{bits}-bits-zeros", "MatMulNBits", [*inputs, zeros], [0], sizes | {"bits": bits}


def attention():
    heads = {"num_heads": 2}
    x = noise(2, 3, 8)
    packed = [x, noise(8, 24, scale=0.4), noise(24)]
    yield "attention", "Attention", packed, [0], heads
    yield "attention-causal", "Attention", packed, [0], heads | {"unidirectional": 1}
    yield "attention-counts", "Attention", [*packed, ints(3, 2)], [0], heads
    yield "attention-mask", "Attention", [*packed, ints([1, 1, 0], [0, 1, 1])], [0], heads
    yield "attention-past", "Attention", [*packed, None, noise(2, 2, 2, 4, 4)], [0, 1], heads | {"unidirectional": 1}
    bias = noise(1, 2, 3, 5)
    separate = [x, noise(2, 5, 8), noise(2, 5, 8), noise(24), ints([1, 1, 1, 1, 0], [1, 1, 0, 0, 0]), bias]
    yield "multi-head", "MultiHeadAttention", separate, [0], heads | {"scale": 0.3}
    cached = [x, noise(2, 2, 5, 4), noise(2, 2, 5, 4)]
    yield "multi-head-crossed", "MultiHeadAttention", cached, [0], heads
    past = [x, noise(2, 3, 8), noise(2, 3, 8), None, None, None, noise(2, 2, 4, 4), noise(2, 2, 4, 4)]
    yield "multi-head-past", "MultiHeadAttention", past, [0, 1, 2], heads


def grouped_attention():
    angles = np.outer(np.arange(12), 0.5 ** np.arange(8)).astype(np.float32)
    angles = [np.cos(angles), np.sin(angles)]
    settings = {"num_heads": 4, "kv_num_heads": 2}
    rotary = settings | {"do_rotary": 1}
    every = [0, 1, 2]
    first = [noise(2, 3, 128), None, None, noise(2, 2, 0, 16), noise(2, 2, 0, 16), ints(2, 2), ints(3)]
    yield "grouped-first", "GroupQueryAttention", [*first, *angles], every, rotary
    # The second text is shorter.
    cache = [noise(2, 2, 5, 16), noise(2, 2, 5, 16), ints(5, 3), ints(6)]
    later = [noise(2, 1, 64), noise(2, 1, 32), noise(2, 1, 32), *cache]
    yield "grouped-later", "GroupQueryAttention", [*later, *angles], every, rotary | {"rotary_interleaved": 1}
    yield "grouped-window", "GroupQueryAttention", later, every, settings | {"local_window_size": 2, "softcap": 2.0}
    ids = [*later, *angles, np.array([[9], [2]])]
    yield "grouped-positions", "GroupQueryAttention", ids, every, rotary
    ids = [*first, *angles, np.array([[4, 5, 6], [4, 5, 6]])]
    yield "grouped-first-positions", "GroupQueryAttention", ids, every, rotary
    yield "grouped-sinks", "GroupQueryAttention", [*later, None, None, None, None, noise(4, scale=3)], every, settings
    yield "grouped-smooth", "GroupQueryAttention", later, every, settings | {"smooth_softmax": 1}
    yield "grouped-both-ways", "GroupQueryAttention", first, every, settings | {"causal": 0}
    defaults = {"causal": 1, "local_window_size": -1, "qk_output": 0, "sliding_window_cache": 0, "smooth_softmax": -1}
    defaults |= {"k_quant_type": "NONE", "v_quant_type": "NONE", "qk_norm_epsilon": 1e-6, "softcap": 0.0}
    yield "grouped-defaults", "GroupQueryAttention", later, every, settings | defaults
    # A cache of five rows for a window of three is full after eleven tokens.
    sliding = [noise(1, 4, 128), None, None, noise(1, 2, 5, 16), noise(1, 2, 5, 16), ints(10), ints(11), *angles]
    window = rotary | {"local_window_size": 3, "sliding_window_cache": 1}
    yield "grouped-sliding", "GroupQueryAttention", sliding, every, window
    positions = np.array([[1, 2, 3], [4, 5, 6]])
    yield "rotary", "RotaryEmbedding", [noise(2, 3, 32), positions, *angles], [0], {"interleaved": 1}
    yield "rotary-offset", "RotaryEmbedding", [noise(2, 2, 3, 16), positions[0, :1], *angles], [0], {}


def quantised_tensors():
    scales = np.float32([0.001, 0.002, 0.003])
    zeros = np.array([40_000, 20_000, 9], np.uint16)
    yield "quantise-16-bits", "QuantizeLinear", [noise(2, 3), scales, zeros], [0], {"axis": 1}
    numbers = RANDOM.integers(0, 1 << 16, (2, 3), np.uint16)
    yield "dequantise-16-bits", "DequantizeLinear", [numbers, scales, zeros], [0], {"axis": 1}
    # Three blocks, the last of which is shorter.
    table = RANDOM.integers(0, 256, (5, 20), np.uint8)
    rows = np.array([[1, 4, -1], [0, 0, 2]])
    inputs = [table, rows, noise(5, 3), RANDOM.integers(0, 256, (5, 2), np.uint8)]
    yield "rows-4-bits", "GatherBlockQuantized", inputs, [0], {"block_size": 16}


def quantised_layers():
    words = ints([3, 1, 4], [1, 5, 0])
    segments = ints([0, 0, 1], [0, 1, 1])
    mask = ints([1, 1, 1], [1, 1, 0])
    tables = [RANDOM.integers(0, 256, dims, np.uint8) for dims in [(6, 8), (4, 8), (2, 8), (8,), (8,)]]
    steps = [np.array(step, np.float32) for step in (0.1, 0.2, 0.05, 0.01, 0.02)]
    zeros = [np.array(zero, np.uint8) for zero in (100, 120, 130, 3, 128)]
    inputs = [words, segments, *tables, mask, *steps, *zeros]
    yield "embed-norm-bytes", "QEmbedLayerNormalization", inputs, [0, 1], {}
    for at in (1, 4, 7, 10, 15):
        inputs[at] = None
    yield "embed-norm-bytes-words", "QEmbedLayerNormalization", inputs, [0, 1], {}
    x = RANDOM.integers(0, 256, (2, 3, 8), np.uint8)
    weights = RANDOM.integers(-64, 64, (8, 24), np.int8)
    steps = [np.array(0.02, np.float32), np.linspace(0.001, 0.02, 24, dtype=np.float32)]
    inputs = [x, weights, noise(24), *steps, ints(3, 2), np.array(120, np.uint8), np.zeros(24, np.int8)]
    yield "attention-bytes", "QAttention", inputs, [0], {"num_heads": 2}
    inputs[5] = None
    settings = {"num_heads": 2, "unidirectional": 1}
    yield "attention-bytes-past", "QAttention", [*inputs, noise(2, 2, 2, 4, 4)], [0, 1], settings


def recurrent_states():
    """What decoders that keep a state instead of a cache consist of, besides standard operators."""
    heads = {"q_num_heads": 4, "kv_num_heads": 2}
    query = noise(2, 3, 16)
    key = noise(2, 3, 8, scale=0.5)
    value = noise(2, 3, 6)
    state = noise(2, 2, 4, 3)
    decay = -np.abs(noise(2, 3, 2))
    rate = np.abs(noise(2, 3, 2, scale=0.3))
    yield "linear-attention", "LinearAttention", [query, key, value, state, decay, rate], [0, 1], heads
    decay = -np.abs(noise(2, 3, 8))
    linear = heads | {"update_rule": "gated", "scale": 0.3}
    yield "linear-attention-rows", "LinearAttention", [query, key, value, None, decay], [0, 1], linear
    channels = [noise(2, 3, 4), noise(3, 1, 3), noise(3), noise(2, 3, 2)]
    yield "causal-conv", "CausalConvWithState", channels, [0, 1], {"activation": "silu", "ndim": 1}


def narrow_products():
    sizes = {"K": 96, "N": 70, "block_size": 32}
    scales = noise(70, 3, scale=0.1)
    two, four = (RANDOM.integers(0, 256, (70, 3, 4 * bits), np.uint8) for bits in (2, 4))
    zeros = RANDOM.integers(0, 256, (70, 1), np.uint8)
    yield "matmul-2-bits", "MatMulNBits", [noise(1, 96), two, scales], [0], sizes | {"bits": 2}
    yield "matmul-2-bits-zeros", "MatMulNBits", [noise(3, 96), two, scales, zeros], [0], sizes | {"bits": 2}
    inputs = [noise(1, 1, 96), four, scales, 8 + noise(70, 3)]
    yield "matmul-float-zeros", "MatMulNBits", inputs, [0], sizes


def model_of(operator, inputs, outputs, attributes):
    """A model of one node, and its named inputs."""
    names = ["" if array is None else f"x{at}" for at, array in enumerate(inputs)]
    given = {name: array for name, array in zip(names, inputs, strict=True) if name}
    outputs = [f"y{at}" if at in outputs else "" for at in range(outputs[-1] + 1)]
    node = helper.make_node(operator, names, outputs, domain="com.microsoft", **attributes)
    model = engine.model_of([node], 21, given, [name for name in outputs if name])
    model.opset_import.append(helper.make_opsetid("com.microsoft", 1))
    return model, given


def difference(name, model, inputs, process, keep):
    """How the engine's outputs differ from onnxruntime's; or nothing."""
    session = onnxruntime.InferenceSession(model.SerializeToString(), oracle.options(), ["CPUExecutionProvider"])
    expected = {port.name: array for port, array in zip(model.graph.output, session.run(None, inputs))}
    if keep:
        engine.write_case(pathlib.Path(keep, f"{name}.case"), model, inputs, expected)
    answer = process.answer(model.SerializeToString(), inputs)
    if answer.state != "answered":
        return f"{answer.state} {answer.reason}"
    wrong = [port for port, array in expected.items() if not oracle.close(answer.outputs[port], array)]
    return f"{', '.join(wrong)} differ" if wrong else ""


def main():
    parser = engine.arguments(__doc__)
    parser.add_argument("--keep", metavar="FOLDER", help="write the cases there")
    options = parser.parse_args()
    process = engine.Engine(options.program or engine.build("--release"))
    found = {name: difference(name, *model_of(*case), process, options.keep) for name, *case in cases()}
    process.close()
    for name, why in found.items():
        if why:
            print(f"{name}: {why}")
    failed = sum(map(bool, found.values()))
    print(f"{len(found) - failed} passed, {failed} failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
