#!/usr/bin/env python3
"""Finds underpriced operators: times single nodes of random sizes and compares with their fuel.

Prints for each operator the nodes that took the most nanoseconds for a unit of fuel. About 1 is right on the
reference host; far more would let a client occupy a validator for little money. Products, windows and reductions
are drawn in any shape. With `--examples`, the nodes are the operator tests of the `onnx` package and the cases in
`tests/vectors`, with longer axes: fewer shapes, but every operator.

    fuel.py [PROGRAM] [--examples] [--nodes N] [--only TEXT] [--seed S] [--worst W]
"""

import itertools
import math
import pathlib
import random
import subprocess
import sys
import tempfile
import warnings

import numpy as np
from onnx import helper

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/suite"))
import engine
import official

# No node has larger tensors or more multiplications: it should run within some milliseconds.
ELEMENTS, WORK = 1 << 21, 1 << 26
RUNS, SECONDS_MAX = 4, 0.5
# Runs below this in time and in fuel say more about the cost of starting one than about a price.
NANOSECONDS_MIN = 20_000


def sizes(draw, count, most):
    """Random lengths whose product is at most `most`, often 1 and often one of them long."""
    lengths = []
    for _ in range(count):
        length = int(2 ** draw.uniform(0, math.log2(most))) if draw.random() < 0.7 else 1
        lengths.append(length)
        most = max(most // length, 1)
    draw.shuffle(lengths)
    return lengths


def floats(*dims):
    return np.random.default_rng(1).random(dims, np.float32)


def small(*dims):
    return np.random.default_rng(1).integers(0, 255, dims, np.uint8)


def matmul(draw, kind=floats, operator="MatMul"):
    batch, rows, steps, columns = sizes(draw, 4, WORK)
    if max(batch * rows * steps, batch * steps * columns, batch * rows * columns) > ELEMENTS:
        return None
    return operator, {}, [kind(batch, rows, steps), kind(batch, steps, columns)]


def gemm(draw):
    rows, steps, columns = sizes(draw, 3, WORK)
    if max(rows * steps, steps * columns, rows * columns) > ELEMENTS:
        return None
    flags = [draw.randrange(2), draw.randrange(2)]
    sides = [(steps, rows) if flags[0] else (rows, steps), (columns, steps) if flags[1] else (steps, columns)]
    return "Gemm", {"transA": flags[0], "transB": flags[1]}, [floats(*side) for side in sides]


def einsum(draw):
    letters = sizes(draw, 4, WORK)
    terms = ["".join(draw.sample("abcd", draw.randint(1, 4))) for _ in range(2)]
    output = "".join(letter for letter in "abcd" if letter in "".join(terms) and draw.random() < 0.6)
    shapes = [[letters["abcd".index(letter)] for letter in term] for term in [*terms, output]]
    if max(math.prod(shape) for shape in shapes) > ELEMENTS:
        return None
    return "Einsum", {"equation": ",".join(terms) + "->" + output}, [floats(*shape) for shape in shapes[:2]]


def windows(draw, rank):
    """Attributes and the length of the input for windows along some axes, and how many there are."""
    output, kernel = sizes(draw, rank, 1 << 16), sizes(draw, rank, 1 << draw.randint(0, 16))
    strides = [draw.choice([1, 1, 2, 3, 9]) for _ in range(rank)]
    dilations = [draw.choice([1, 1, 1, 2, 5]) for _ in range(rank)]
    each = zip(output, kernel, strides, dilations)
    lengths = [(count - 1) * stride + (taps - 1) * dilation + 1 for count, taps, stride, dilation in each]
    return {"kernel_shape": kernel, "strides": strides, "dilations": dilations}, lengths, math.prod(output)


def conv(draw, kind=floats, operator="Conv"):
    attributes, lengths, count = windows(draw, draw.randint(1, 3))
    images, groups, filters, channels = sizes(draw, 4, 1 << 12)
    kernel = attributes["kernel_shape"]
    work = images * groups * filters * channels * math.prod(kernel) * count
    tensors = [[images, groups * channels, *lengths], [groups * filters, channels, *kernel], [images, groups, filters, count]]
    if work > WORK or max(math.prod(dims) for dims in tensors) > ELEMENTS:
        return None
    return operator, {**attributes, "group": groups}, [kind(*dims) for dims in tensors[:2]]


def transposed(draw):
    attributes, lengths, _ = windows(draw, draw.randint(1, 2))
    images, groups, filters, channels = sizes(draw, 4, 1 << 10)
    kernel, count = attributes["kernel_shape"], sizes(draw, len(lengths), 1 << 12)
    strides, dilations = attributes["strides"], attributes["dilations"]
    output = [(n - 1) * s + (k - 1) * d + 1 for n, s, k, d in zip(count, strides, kernel, dilations)]
    work = images * groups * filters * channels * math.prod(kernel) * math.prod(count)
    tensors = [[images, groups * channels, *count], [groups * channels, filters, *kernel], [images, groups, filters, *output]]
    if work > WORK or max(math.prod(dims) for dims in tensors) > ELEMENTS:
        return None
    return "ConvTranspose", {**attributes, "group": groups}, [floats(*dims) for dims in tensors[:2]]


def pool(draw):
    attributes, lengths, count = windows(draw, draw.randint(1, 3))
    planes = sizes(draw, 2, 1 << 12)
    if math.prod(planes) * max(math.prod(lengths), count) > ELEMENTS:
        return None
    operator = draw.choice(["MaxPool", "AveragePool", "LpPool"])
    return operator, attributes, [floats(*planes, *lengths)]


def recurrent(draw):
    operator, gates = draw.choice([("LSTM", 4), ("GRU", 3), ("RNN", 1)])
    steps, batch, inputs, hidden = sizes(draw, 4, 1 << 20)
    tensors = [[steps, batch, inputs], [1, gates * hidden, inputs], [1, gates * hidden, hidden]]
    work = steps * batch * gates * hidden * (inputs + hidden)
    if work > WORK or max(math.prod(dims) for dims in tensors) > ELEMENTS:
        return None
    return operator, {"hidden_size": hidden}, [floats(*dims) for dims in tensors]


def reduce(draw):
    dims = sizes(draw, 4, ELEMENTS)
    axes = [axis for axis in range(4) if draw.random() < 0.5] or [3]
    operator = draw.choice(["ReduceSum", "ReduceMax", "ReduceLogSumExp", "Transpose", "Softmax", "LayerNormalization"])
    if operator == "Transpose":
        return operator, {"perm": draw.sample(range(4), 4)}, [floats(*dims)]
    if operator == "Softmax":
        return operator, {"axis": axes[0]}, [floats(*dims)]
    if operator == "LayerNormalization":
        return operator, {"axis": axes[0]}, [floats(*dims), floats(*dims[axes[0]:])]
    return operator, {}, [floats(*dims), np.array(axes, np.int64)]


def pairs(draw):
    """Two tensors that broadcast to each other."""
    dims = sizes(draw, 4, ELEMENTS)
    sides = [[length if draw.random() < 0.7 else 1 for length in dims] for _ in range(2)]
    return draw.choice(["Add", "Mul", "Less", "Pow"]), {}, [floats(*side) for side in sides]


KINDS = [
    matmul,
    lambda draw: matmul(draw, lambda *dims: floats(*dims).astype(np.float64)),
    lambda draw: matmul(draw, lambda *dims: small(*dims).astype(np.int64)),
    lambda draw: matmul(draw, small, "MatMulInteger"),
    gemm,
    einsum,
    conv,
    lambda draw: conv(draw, lambda *dims: floats(*dims).astype(np.float64)),
    lambda draw: conv(draw, small, "ConvInteger"),
    transposed,
    pool,
    recurrent,
    reduce,
    pairs,
]


def drawn_nodes(draw, only):
    """Models of one node of `KINDS` with their inputs, without end."""
    while True:
        node = draw.choice(KINDS)(draw)
        if node and only in node[0]:
            operator, attributes, inputs = node
            given = {f"input{at}": array for at, array in enumerate(inputs)}
            node = helper.make_node(operator, list(given), ["output"], **attributes)
            yield engine.model_of([node], 20, given, ["output"]), given


def enlarged_examples(draw, only):
    """Examples of one node, without end. Axes of equal length grow alike, so most inputs still fit one another."""
    examples = {}
    for _, model, inputs in official.examples():
        if len(model.graph.node) == 1 and only in model.graph.node[0].op_type:
            examples.setdefault(model.graph.node[0].op_type, []).append((model, inputs))
    while True:
        model, inputs = draw.choice(draw.choice(list(examples.values())))
        grown = official.enlargeable(inputs)
        lengths = sorted({length for array in grown.values() for length in array.shape})
        factors = dict(zip(lengths, sizes(draw, len(lengths), 1 << 16)))
        repeats = {name: [factors[length] for length in array.shape] for name, array in grown.items()}
        if all(array.size * math.prod(repeats[name]) <= ELEMENTS for name, array in grown.items()):
            yield model, inputs | {name: np.tile(array, repeats[name]) for name, array in grown.items()}


def measure(program, folder, model, inputs):
    """The shortest time of several runs in nanoseconds, and the fuel of one; nothing if none succeeded."""
    files = folder / "model.onnx", folder / "inputs"
    files[0].write_bytes(model.SerializeToString())
    files[1].write_bytes(engine.pack(inputs))
    command = [program, "--repeat", *files]
    try:
        ended = subprocess.run(command, input=b"\n" * RUNS, capture_output=True, timeout=SECONDS_MAX)
        if ended.returncode not in (0, 1):
            raise RuntimeError(f"{describe(model, inputs)}: {ended.stderr.decode()}")
    except subprocess.TimeoutExpired as stopped:
        ended = stopped
        if len((ended.stdout or b"").splitlines()) <= 2:
            print(f"no run within {SECONDS_MAX} s: {model.graph.node[0].op_type} {describe(model, inputs)}")
    runs = (ended.stdout or b"").splitlines()[2:]
    return min((tuple(map(int, line.split())) for line in runs), default=None)


def describe(model, inputs):
    """Types, shapes and attributes of a model's node."""
    shapes = [f"{array.dtype}[{'x'.join(map(str, array.shape))}]" for array in inputs.values()]
    attributes = [f"{one.name}={helper.get_attribute_value(one)}" for one in model.graph.node[0].attribute]
    return " ".join(" ".join(shapes + attributes).replace(", ", ",").split())[:200]


def main():
    parser = engine.arguments(__doc__)
    parser.add_argument("--examples", action="store_true", help="enlarge the tests of all operators")
    parser.add_argument("--nodes", type=int, default=1000)
    parser.add_argument("--only", default="", help="part of an operator's name")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--worst", type=int, default=2, help="how many to print for each operator")
    options = parser.parse_args()
    program = options.program or engine.build("--release")
    warnings.simplefilter("ignore")
    nodes = (enlarged_examples if options.examples else drawn_nodes)(random.Random(options.seed), options.only)
    found = {}
    with tempfile.TemporaryDirectory() as folder:
        for model, inputs in itertools.islice(nodes, options.nodes):
            if run := measure(program, pathlib.Path(folder), model, inputs):
                time, fuel = run
                if max(time, fuel) >= NANOSECONDS_MIN:
                    row = (time / fuel, time, describe(model, inputs))
                    found.setdefault(model.graph.node[0].op_type, []).append(row)
    for operator, rows in sorted(found.items()):
        rows.sort(reverse=True)
        median = rows[len(rows) // 2][0]
        print(f"{operator}: {len(rows)} nodes, median {median:.2f} ns for a unit of fuel")
        for ratio, time, text in rows[: options.worst]:
            print(f"  {ratio:8.1f}  {time / 1e3:9.0f} us  {text}")


if __name__ == "__main__":
    main()
