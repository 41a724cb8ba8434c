"""What one worker does with its cache, its slots and its memory."""

import subprocess

import numpy as np
from load import SPIN_FUEL, job_in_progress
from onnx import TensorProto, helper, numpy_helper
from pool_net import ECHO, TIMEOUT_SECONDS, WORKERS, wait

WITHOUT_CGROUPS = ["unshare", "--map-root-user", "--mount", "sh", "-c"]
WITHOUT_CGROUPS += ['mount -t tmpfs -o ro none /sys/fs/cgroup && exec "$@"', "sh"]


def worker_command(net, cache):
    command = [net.program, "node", "worker", "--cache", cache]
    command += ["--credentials", net.home / f"pool/workers/{WORKERS[0]}.pem"]
    return command + ["--slots", "2", "--allow-degraded", "landlock-abi,namespaces"]


def filler(mebibytes):
    """A model that fills this much memory with its input, and returns the input."""
    x, y = (helper.make_tensor_value_info(name, TensorProto.FLOAT, [1]) for name in "xy")
    shape = numpy_helper.from_array(np.int64([mebibytes << 18]), "shape")
    nodes = [helper.make_node("Expand", ["x", "shape"], ["all"]), helper.make_node("ReduceMax", ["all"], ["y"])]
    graph = helper.make_graph(nodes, "filler", [x], [y], [shape])
    return helper.make_model(graph, opset_imports=[helper.make_opsetid("", 17)], ir_version=8)


def test_a_cache_is_locked_and_a_damaged_model_is_downloaded_again(pair):
    cache = pair.dir / "nodes" / WORKERS[0] / "cache"
    client = pair.client()
    second = subprocess.run(worker_command(pair, cache), capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    assert second.returncode != 0 and "another worker uses" in second.stderr and "--cache" in second.stderr

    client.push(ECHO)
    pair.wait_for_log(WORKERS[0], "model_cached")
    (model,) = cache.glob("models/*.model")
    intact = model.read_bytes()
    model.write_bytes(bytes(len(intact)))

    def run_and_check():
        assert client.run(ECHO, np.float32([3]), timeout=TIMEOUT_SECONDS).outputs["y"] == [3]
        return model.exists() and model.read_bytes() == intact

    wait("the worker to replace the file", run_and_check)


def test_quick_jobs_of_any_fuel_limit_do_not_wait_for_a_long_one(pair):
    client = pair.client("client-1")
    client.push(ECHO)
    with job_in_progress(pair) as busy:
        pair.fault("kill", *(name for name in WORKERS if name != busy["name"]))
        for fuel_limit in [1_000_000, SPIN_FUEL]:
            job = client.submit(ECHO, np.float32([3]), fuel_limit=fuel_limit)
            assert job.result(TIMEOUT_SECONDS).outputs["y"] == [3]


def test_a_small_container_repeats_a_job_that_needs_more_than_its_share(pair, tmp_path):
    command = WITHOUT_CGROUPS + worker_command(pair, tmp_path / "small") + ["--memory", "512MiB"]
    log = tmp_path / "small.log"
    client = pair.client()
    with log.open("w") as stderr, subprocess.Popen(command, stderr=stderr) as worker:
        try:
            wait("the worker", lambda: "worker_ready" in log.read_text() or worker.poll() is not None)
            assert "no-cgroup" in log.read_text()
            pair.fault("kill", *WORKERS)
            # Sandboxes have 384 MiB together, in three shares.
            for mebibytes, is_repeated in [(16, False), (150, True)]:
                job = client.submit(filler(mebibytes), np.float32([3]), fuel_limit=SPIN_FUEL)
                assert job.result(TIMEOUT_SECONDS).outputs["y"] == [3]
                assert ("repeated_with_more_memory" in log.read_text()) == is_repeated
            client.submit(filler(400), np.float32([3]), fuel_limit=SPIN_FUEL)
            pair.wait_for_log("alice", "seat_abandoned")
        finally:
            worker.terminate()
    assert worker.returncode == 0
