"""The engine as a process that answers one case after another: the example `run --cases`."""

import argparse
import dataclasses
import json
import os
import pathlib
import struct
import subprocess
import threading

import numpy as np
import onnx
from onnx import helper

ROOT = pathlib.Path(__file__).resolve().parents[4]
STATES = {0: "answered", 1: "refused", 2: "panicked"}


@dataclasses.dataclass
class Row:
    """One row of the engine's table of operators; `None` as a last number means any."""

    domain: str
    name: str
    opsets: tuple
    inputs: tuple
    outputs: int | None
    types: set
    attributes: list  # of (name, kind, first operator set, last operator set)


@dataclasses.dataclass
class Answer:
    """`state` is answered, refused, panicked, or died (the process ended or took too long)."""

    state: str
    outputs: dict
    reason: str
    fuel: int
    samples: int = 0  # a hash of them
    nanoseconds: int = 0


def arguments(description):
    """A parser of command lines that name the program, or leave it to cargo."""
    form = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(description=description, formatter_class=form)
    parser.add_argument("program", nargs="?", help="the built example `run`")
    return parser


def build(*options):
    """Builds the example `run` with cargo and returns its path."""
    command = ["cargo", "build", "--package", "palisade-onnx", "--example", "run", *options]
    messages = subprocess.run(
        [*command, "--message-format=json"], cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True
    ).stdout
    built = [json.loads(line).get("executable") for line in messages.splitlines()]
    return [path for path in built if path][-1]


def import_model(palisade, store, source, *flags):
    """Runs `palisade model import` with its store in the folder `store`, and returns the path of the ONNX file."""
    command = [palisade, "model", "import", source, *flags, "--output=json"]
    done = subprocess.run(command, env=os.environ | {"XDG_DATA_HOME": str(store.resolve())}, capture_output=True, check=False)
    if done.returncode:
        raise ChildProcessError(done.stderr.decode())
    return pathlib.Path(json.loads(done.stdout)["file"])


def table(program):
    """The rows of the engine's table, as `onnx::operators` writes them."""
    text = subprocess.run([program, "--operators"], check=True, capture_output=True, text=True).stdout
    return [row_of(*line.split("\t")) for line in text.splitlines()]


def row_of(domain, name, opsets, inputs, outputs, types, attributes):
    specs = [spec.split(":") for spec in attributes.split(",") if spec]
    specs = [(name, kind, *range_of(opsets)) for name, kind, opsets in specs]
    outputs = int(outputs) if outputs else None
    return Row(domain, name, range_of(opsets), range_of(inputs), outputs, set(types.split(",")), specs)


def range_of(text):
    first, last = text.split("-")
    return int(first), int(last) if last else None


def type_of(array):
    return 8 if array.dtype.kind in "OSU" else helper.np_dtype_to_tensor_dtype(array.dtype)


def model_of(nodes, opset, inputs, outputs, constants=None):
    """The bytes of a model; inputs and constants are named arrays, outputs are named types or names."""
    ports = [helper.make_tensor_value_info(name, type_of(array), None) for name, array in inputs.items()]
    wanted = []
    for name in outputs:
        array = outputs[name] if isinstance(outputs, dict) else None
        port = onnx.ValueInfoProto(name=name)
        wanted.append(port if array is None else helper.make_tensor_value_info(name, type_of(array), None))
    tensors = [onnx.numpy_helper.from_array(array, name) for name, array in (constants or {}).items()]
    graph = helper.make_graph(nodes, "graph", ports, wanted, tensors)
    return helper.make_model(graph, opset_imports=[helper.make_opsetid("", opset)], ir_version=10)


def pack(arrays):
    """Named arrays as `engine/onnx-fixtures/src/unpack.rs` reads them."""
    packed = [struct.pack("<I", len(arrays))]
    for name, array in arrays.items():
        name = name.encode()
        array = np.asarray(array)
        text = array.dtype.kind in "OSU"
        code = type_of(array)
        packed += [struct.pack("<I", len(name)), name]
        packed += [struct.pack(f"<II{array.ndim}Q", code, array.ndim, *array.shape)]
        packed += [text_of(item) for item in array.ravel()] if text else [array.tobytes()]
    return b"".join(packed)


def write_case(path, model, inputs, outputs):
    """Writes a case as `engine/onnx/tests/it/vectors.rs` reads it: model, inputs and expected outputs."""
    parts = [model.SerializeToString(), pack(inputs), pack(outputs)]
    path.write_bytes(b"".join(struct.pack("<I", len(part)) + part for part in parts))


def read_case(path):
    """The model and the named inputs of a file that `write_case` wrote."""
    with path.open("rb") as file:
        model, inputs = (file.read(*struct.unpack("<I", file.read(4))) for _ in range(2))
    return onnx.load_from_string(model), unpack(inputs)


def text_of(item):
    encoded = item if isinstance(item, bytes) else str(item).encode()
    return struct.pack("<I", len(encoded)) + encoded


def unpack(packed):
    """The named arrays of a pack."""
    at = 0

    def take(form):
        nonlocal at
        values = struct.unpack_from("<" + form, packed, at)
        at += struct.calcsize("<" + form)
        return values

    def text():
        return take(f"{take('I')[0]}s")[0].decode()

    arrays = {}
    for _ in range(take("I")[0]):
        name = text()
        (code, rank) = take("II")
        dims = take(f"{rank}Q")
        count = int(np.prod(dims, dtype=np.int64))
        if code == 8:
            arrays[name] = np.array([text() for _ in range(count)], object).reshape(dims)
            continue
        dtype = np.dtype(helper.tensor_dtype_to_np_dtype(code))
        (elements,) = take(f"{count * dtype.itemsize}s")
        arrays[name] = np.frombuffer(elements, dtype).reshape(dims)
    return arrays


class Engine:
    """A running engine. One that dies is started again for the next case."""

    def __init__(self, program, threads=1, patience=60.0, fuel=None):
        mode = ["--timed-cases", str(fuel)] if fuel else ["--cases", str(threads)]
        self.command = [*([program] if isinstance(program, str) else program), *mode]
        self.patience = patience
        self.process = None

    def answer(self, model, inputs):
        """Runs the bytes of a model on named arrays."""
        if self.process is None:
            self.process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        process = self.process
        watch = threading.Timer(self.patience, process.kill)
        watch.start()
        try:
            for part in (model, pack(inputs)):
                process.stdin.write(struct.pack("<I", len(part)) + part)
            process.stdin.flush()
            code, fuel, samples, nanoseconds, length = struct.unpack("<BQQQI", self.read(29))
            rest = self.read(length)
        except (BrokenPipeError, EOFError):
            self.process = None
            return Answer("died", {}, f"the process ended with {process.wait()}", 0)
        finally:
            watch.cancel()
        if code == 0:
            return Answer("answered", unpack(rest), "", fuel, samples, nanoseconds)
        return Answer(STATES[code], {}, rest.decode(errors="replace"), fuel, samples, nanoseconds)

    def read(self, length):
        found = self.process.stdout.read(length)
        if len(found) < length:
            raise EOFError
        return found

    def close(self):
        if self.process:
            self.process.stdin.close()
            self.process.wait()
            self.process = None
