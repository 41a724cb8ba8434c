"""Models, inputs and outputs reach the workers, and only models stay there."""

import base64
import pathlib

import numpy as np
from onnx import TensorProto, helper, numpy_helper
from pool_net import ECHO, TIMEOUT_SECONDS, WORKERS, wait


def adder(weights):
    """A model that adds `weights` to its input."""
    x, y = (helper.make_tensor_value_info(name, TensorProto.FLOAT, weights.shape) for name in "xy")
    nodes = [helper.make_node("Add", ["x", "w"], ["y"])]
    graph = helper.make_graph(nodes, "adder", [x], [y], [numpy_helper.from_array(weights, "w")])
    return helper.make_model(graph, opset_imports=[helper.make_opsetid("", 17)], ir_version=8)


def run_adder(net, length):
    """Registers a new model and runs it. Returns its weights, the input and the output."""
    weights, x = np.random.default_rng(length).random((2, length), np.float32)
    y = net.client().run(adder(weights), x, timeout=TIMEOUT_SECONDS).outputs["y"]
    assert np.array_equal(y, weights + x)
    return weights, x, y


def files_with(array, folders):
    """The files that contain the start of an array: raw, in hexadecimal, in Base64 or as a list of bytes."""
    mark = array.tobytes()[:26]
    forms = [mark, mark.hex().encode(), str(list(mark))[1:-1].encode()]
    forms += [base64.b64encode(mark[shift : shift + 24]) for shift in range(3)]
    files = (file for folder in folders for file in folder.rglob("*") if file.is_file())
    return [file for file in files if any(map(file.read_bytes().__contains__, forms))]


def bytes_written(pid):
    """What a process has written to any disk, including files that it has deleted."""
    counters = dict(line.split(": ") for line in pathlib.Path(f"/proc/{pid}/io").read_text().splitlines())
    return int(counters["write_bytes"])


def test_inputs_and_outputs_of_any_size_stay_off_the_disks_of_the_pool(pair):
    folders = [*pair.dir.glob("nodes/alice-*"), pair.home / "pool"]
    # Within one message, just over one chunk, and 12 MB each for model, input and output.
    for length in [16, 65_537, 3_000_000]:
        weights, x, y = run_adder(pair, length)
        assert files_with(weights, folders), "the search does not find a worker's model"
        assert files_with(y, [pair.home]), "the search does not find the node's copy of the output"
        assert files_with(x, folders) + files_with(y, folders) == []
    assert pair.metric("results_total") == 3


def test_the_pool_writes_no_temporary_copy_of_an_input(pair):
    x = np.arange(1_000_000, dtype=np.float32)
    pids = [pair.process(name)["pid"] for name in ["alice-broker", *WORKERS]]
    before = sum(map(bytes_written, pids))
    assert np.array_equal(pair.client().run(ECHO, x, timeout=TIMEOUT_SECONDS).outputs["y"], x)
    assert sum(map(bytes_written, pids)) - before < x.nbytes / 2


def test_a_worker_that_is_added_later_raises_the_capacity_and_gets_the_models(pair):
    client = pair.client()
    client.push(ECHO)
    wait("two hosts", lambda: pair.alice()["hosts"] == 2)
    with pair.added_worker("later", "--slots", "6"):
        wait("five hosts", lambda: pair.alice()["hosts"] == 5)
        pair.fault("kill", *WORKERS)
        assert client.run(ECHO, np.float32([3]), timeout=TIMEOUT_SECONDS).outputs["y"] == [3]
        wait("three hosts", lambda: pair.alice()["hosts"] == 3)
