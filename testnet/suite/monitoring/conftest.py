"""One testnet with workers for each file of tests, and gateways that serve a model which can trap."""

import contextlib
import json
import os
import pathlib
import signal
import subprocess
import uuid

import httpx
import local_net
import onnx
import pytest

# A run that is terminated must still stop its detached testnet.
signal.signal(signal.SIGTERM, signal.default_int_handler)

# The long periods keep a busy machine from causing faults of its own.
MANIFEST = """
chain_name = "palisade-local-1"
genesis = { seat_slack_blocks = 480, file_wait_blocks = 480 }
node = { alice = { workers = 2 }, bob = {}, carol = {}, dave = {} }
"""
LOOKUP = """
<ir_version: 8, opset_import: ["": 17]>
lookup (int64[1] index) => (float[1] value) <float[2] table = {1, 2}> { value = Gather(table, index) }
"""


class Gateway:
    def __init__(self, process):
        started = json.loads(process.stdout.readline())
        self.process = process
        self.url = started["url"]
        self.metrics = started["metrics_address"]
        self.headers = {"Authorization": f"Bearer {pathlib.Path(started['token_file']).read_text().strip()}"}

    def look_up(self, index=0, timeout=600):
        """Runs a job, whose model traps if the index is above 1."""
        tensor = {"name": "index", "datatype": "INT64", "shape": [1], "data": [index]}
        # With a limit, the gateway does not try the input itself before it pays.
        body = {"id": str(uuid.uuid4()), "inputs": [tensor], "parameters": {"fuel_limit": 10_000_000}}
        url = f"{self.url}/v2/models/lookup/infer"
        return httpx.post(url, json=body, headers=self.headers, timeout=timeout, trust_env=False)


@pytest.fixture(scope="module")
def net(tmp_path_factory):
    folder = tmp_path_factory.mktemp("net")
    (folder / "net.toml").write_text(MANIFEST)
    onnx.save(onnx.parser.parse_model(LOOKUP), folder / "lookup.onnx")
    with local_net.running(pathlib.Path(os.environ["PALISADE"]), "--monitoring", "-f", folder / "net.toml") as net:
        net.palisade("model", "import", folder / "lookup.onnx")
        net.palisade("model", "push", "lookup")
        yield net


@pytest.fixture
def start_gateway(net, tmp_path):
    with contextlib.ExitStack() as stack:

        def start(*options):
            command = [net.program, "gateway", "--output=json", "--listen=127.0.0.1:0", "--metrics=127.0.0.1:0"]
            command += ["--database", tmp_path / "records.db", *options]
            process = stack.enter_context(subprocess.Popen(command, cwd=net.folder, stdout=subprocess.PIPE))
            stack.callback(process.kill)
            return Gateway(process)

        yield start
