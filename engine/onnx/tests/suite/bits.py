#!/usr/bin/env python3
"""Check that the engine gives the same bits in every build, on every processor and on any number of threads.

    pip install -c .ci/requirements.txt onnx
    python3 engine/onnx/tests/suite/bits.py [PROGRAM] --palisade PALISADE [--debug PROGRAM] [--arm PROGRAM]

Runs the operator tests of the `onnx` package, products large enough for several threads, graphs with
NaNs inside and imported models of every family and precision, and compares outputs, samples, reasons and fuel:
debug and release builds; 1, 2 and 7 threads; `qemu-x86_64` as a Haswell, which
has no AVX-512; and `qemu-aarch64` with the PROGRAM that `.ci/run bits` builds, if one is given. A missing
emulator is left out with a message; with CI=true it is a failure.
"""

import os
import shutil
import sys
import warnings

import numpy as np
from onnx import helper
from onnx.backend.test.loader import load_model_tests

import engine
import imported
import official


def products():
    """Models whose products are shared between threads: names, bytes and inputs."""
    numbers = np.random.default_rng(1)

    def noise(*dims):
        return numbers.standard_normal(dims).astype(np.float32)

    for name, operator, left, right, attributes in [
        ("matmul", "MatMul", noise(150, 300), noise(300, 170), {}),
        ("vector", "MatMul", noise(1, 2000), noise(2000, 700), {}),
        ("gemm", "Gemm", noise(260, 90), noise(210, 260), {"transA": 1, "transB": 1}),
        ("conv", "Conv", noise(2, 24, 30, 31), noise(40, 24, 3, 3), {"strides": [1, 2]}),
        ("depthwise", "Conv", noise(1, 64, 40, 40), noise(64, 1, 3, 3), {"group": 64}),
        ("conv_1d", "Conv", noise(1, 80, 600), noise(60, 80, 5), {}),
        ("softmax", "Softmax", noise(300, 900), None, {}),
        ("reduce", "ReduceMean", noise(300, 900), None, {}),
    ]:
        inputs = {name: array for name, array in (("left", left), ("right", right)) if array is not None}
        node = helper.make_node(operator, list(inputs), ["y"], **attributes)
        yield name, engine.model_of([node], 17, inputs, ["y"]).SerializeToString(), inputs


def quantised_rows():
    """A token's products, large enough for several threads. Whole blocks have their own kernel on AVX2."""
    numbers = np.random.default_rng(1)
    for bits in (4, 8):
        inputs = {
            "row": numbers.standard_normal((1, 1024), np.float32),
            "numbers": numbers.integers(256, size=(900, 32, 4 * bits), dtype=np.uint8),
            # From subnormal scales to those whose weights overflow.
            "scales": np.float32(numbers.uniform(-1, 1, (900, 32)) * np.logspace(-44, 38, 900)[:, None]),
        }
        sizes = {"K": 1024, "N": 900, "bits": bits, "block_size": 32}
        node = helper.make_node("MatMulNBits", list(inputs), ["y"], domain="com.microsoft", **sizes)
        model = engine.model_of([node], 21, inputs, ["y"])
        model.opset_import.append(helper.make_opsetid("com.microsoft", 1))
        yield f"row_of_{bits}_bits", model.SerializeToString(), inputs


def inner_nans():
    """Models that compute NaNs, whose sign and payload depend on the processor, and do not output them."""
    for dtype in (np.float16, np.float32, np.float64):
        left = np.resize(np.array([0, np.inf, -np.inf, -1, np.nan, -np.nan, 2], dtype), (150, 150))
        inputs = {"left": left, "right": left.T.copy()}
        for operator in ("Div", "Sub", "Mul", "Pow", "MatMul"):
            nodes = [
                helper.make_node(operator, list(inputs), ["inner"]),
                helper.make_node("Neg", ["inner"], ["negated"]),
                helper.make_node("IsNaN", ["negated"], ["y"]),
            ]
            model = engine.model_of(nodes, 20, inputs, ["y"])
            yield f"inner_nan_{operator}_{dtype.__name__}", model.SerializeToString(), inputs


def cases(program):
    scope = official.Scope(engine.table(program))
    for test in load_model_tests(kind="node"):
        model = scope.translated(test.model) if scope.admits(test.model) else None
        if model is not None:
            yield test.name, model.SerializeToString(), official.named(model, test.data_sets[0][0])
    yield from products()
    yield from inner_nans()


def answers(command, threads, given):
    """What a build says to every case: state, packed outputs, reason, fuel and samples."""
    process = engine.Engine(command, threads, patience=600)
    found = [process.answer(model, inputs) for _, model, inputs in given]
    process.close()
    return [(one.state, engine.pack(one.outputs), one.reason, one.fuel, one.samples) for one in found]


def main():
    parser = engine.arguments(__doc__)
    parser.add_argument("--palisade", required=True, help="the command line, which imports the models")
    parser.add_argument("--debug", metavar="PROGRAM", help="the same in a debug build")
    parser.add_argument("--arm", metavar="PROGRAM", help="the example `run` for 64-bit ARM")
    options = parser.parse_args()
    warnings.simplefilter("ignore")
    release = options.program or engine.build("--release")
    others = {
        "2 threads": ([release], 2),
        "7 threads": ([release], 7),
        "debug": ([options.debug or engine.build()], 1),
    }
    emulated = {"qemu-x86_64, Haswell": ["qemu-x86_64", "-cpu", "Haswell", release]}
    if options.arm:
        emulated["qemu-aarch64"] = ["qemu-aarch64", "-L", "/usr/aarch64-linux-gnu", options.arm]
    for name, command in emulated.items():
        if shutil.which(command[0]):
            others[name] = (command, 1)
        elif os.environ.get("CI") == "true":
            sys.exit(f"{command[0]} is not installed")
        else:
            print(f"skipped: {command[0]} is not installed")
    given = [*quantised_rows(), *imported.cases(options.palisade)]
    # Equal failures would prove nothing about these.
    for (name, *_), (state, _, reason, *_) in zip(given, answers([release], 1, given), strict=True):
        if state != "answered":
            sys.exit(f"{name}: {state} {reason}")
    given += cases(release)
    expected = answers([release], 1, given)
    failed = 0
    for name, (command, threads) in others.items():
        found = answers(command, threads, given)
        wrong = [case[0] for case, one, other in zip(given, expected, found) if one != other]
        print(f"{name}: {len(given) - len(wrong)} cases alike", *wrong[:20], flush=True)
        failed += len(wrong)
    print(f"{len(given) * len(others) - failed} passed, {failed} failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
