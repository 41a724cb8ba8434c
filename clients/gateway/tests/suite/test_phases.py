"""Goal: whatever slows a job, every place that shows its time names that phase.

Method: hold a job up for a number of blocks, so that the delay grows with the slowness of the machine. Alice and Bob
are drained, and all questions go to Alice, who therefore knows only what the chain tells her.
"""

import collections
import contextlib
import fcntl
import os
import re
import signal
from concurrent.futures import ThreadPoolExecutor

import httpx
import local_net
import onnx
import pytest
from harness import DIGITS, IMAGE, TLS, Gateway, Palisade, wait_for
from proxy import truth
from test_scheduling import editing
from test_slow_hosts import family

MANIFEST = """
chain_name = "palisade-local-1"
genesis = { block_time = "500ms", seat_slack_blocks = 200, file_wait_blocks = 200 }
node = { alice = {}, bob = {}, carol = {}, dave = {} }
"""
HELD_BLOCKS = 12
# It runs for long enough that the test can stop it.
PRODUCT = """
<ir_version: 8, opset_import: ["" : 17]>
product (float[1] x) => (float[1, 1] y) <int64[2] shape = {2000, 2000}> {
    matrix = Expand(x, shape)
    square = MatMul(matrix, matrix)
    y = ReduceSum(square)
}
"""


def get(url):
    return httpx.get(url, timeout=60, verify=TLS).raise_for_status()


def server_timing(answer):
    return {name: int(ms) for name, ms in re.findall(r"(\w+);dur=(\d+)", answer.headers["server-timing"])}


def histogram_ms(text, name):
    sums = re.findall(name + r'_sum\{phase="(\w+)"\} (.*)', text)
    return collections.Counter({phase: round(float(seconds) * 1000) for phase, seconds in sums})


def longest(phases):
    return max(phases, key=phases.get)


def multiply(gateway, number, model="product"):
    tensor = {"name": "x", "datatype": "FP32", "shape": [1], "data": [number]}
    return gateway.http.post(f"/v2/models/{model}/infer", json={"inputs": [tensor]})


@contextlib.contextmanager
def blocked(path):
    """Makes other processes wait when they open a file, as a slow disk does. See "Leases" in fcntl(2)."""
    with path.open() as file:
        # The default signal to the holder of a lease would end this process.
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        yield


class Network(Palisade):
    def __init__(self, net):
        super().__init__(net.program, net.folder, XDG_DATA_HOME=str(net.folder / "data"), XDG_STATE_HOME=str(net.folder / "state"))
        self.net = net
        self.url = net.api()
        self.log = net.folder / "gateway.log"

    @contextlib.contextmanager
    def gateway(self, *options):
        with self.log.open("w") as log, Gateway(self, *options, log=log) as gateway:
            yield gateway

    def drain(self, name, option):
        (home,) = self.folder.glob(f"*/*/nodes/{name}")
        (node,) = (node for node in self.net.endpoints() if node["name"] == name)
        self.json("--home", home, "--api", node["api"], "node", "drain", option)

    def blobs(self, name, content):
        files = self.folder.glob(f"*/*/nodes/{name}/**/blobs/**/*")
        return [file for file in files if file.is_file() and content in file.read_bytes()]

    def hold(self, count=1, meanwhile=lambda: None):
        """Returns when this many unfinished jobs have been in the chain for `HELD_BLOCKS`."""

        def is_over():
            meanwhile()
            jobs = [job for job in get(f"{self.url}/v1/jobs").json()["jobs"] if not job["phases"]]
            return sum(job["height"] >= job["inclusion_height"] + HELD_BLOCKS for job in jobs) == count

        wait_for(is_over)

    def lines_about(self, job):
        """From the logs of Alice and the gateway."""
        (log,) = self.folder.glob("*/*/nodes/alice/log.jsonl")
        return [line for file in (log, self.log) for line in file.read_text().splitlines() if "job_finished" in line and job in line]

    def histograms(self, gateway):
        # A node logs a job after it has counted it.
        for job in get(f"{self.url}/v1/jobs").json()["jobs"]:
            wait_for(lambda: any("cost_with_fee" not in line for line in self.lines_about(job["id"])))
        of_node = histogram_ms(get(self.net.endpoints()[0]["metrics"]).text, "palisade_job_phase_seconds")
        return of_node, histogram_ms(gateway.http.get("/metrics").text, "palisade_gateway_phase_seconds")

    def shown(self, answer):
        """The phases of an answer's job, on which the API, the page, the command, the logs and the header agree."""
        assert answer.status_code == 200, answer.text
        job = get(f"{self.url}/v1/jobs/{answer.headers['x-request-id']}").json()
        phases = {name.removesuffix("_ms"): ms for name, ms in job["phases"].items()}
        header = server_timing(answer)
        name = longest(phases)
        print(header, "of", answer.elapsed)
        assert "alice" not in {seat["moniker"] for seat in job["seats"] if seat["answer"]}
        first, last = (get(f"{self.url}/v1/blocks/{job[at]}").json()["time_ms"] for at in ("inclusion_height", "end_height"))
        assert sum(phases.values()) == last - first
        assert phases.items() <= header.items() and header["gateway"] > 0
        assert sum(header.values()) <= answer.elapsed.total_seconds() * 1000
        assert f'id="longest">{name}<' in get(f"{self.url}/jobs/{job['id']}").text
        text = f"{name} {phases[name] / 1000:.2f} s"
        assert text in self.run("job", "show", job["id"]).stdout
        of_node, of_gateway = self.lines_about(job["id"])
        assert all(part in line for line in (of_node, of_gateway) for part in (text, job["model_root"], "succeeded", "PAL"))
        return phases

    @contextlib.contextmanager
    def expecting(self, gateway, *names):
        """Yields a function that starts a call. The jobs of those calls must be slowest in the phases `names`."""
        before = self.histograms(gateway)
        calls = []
        with ThreadPoolExecutor() as pool:
            yield lambda *call: calls.append(pool.submit(*call))
        after = self.histograms(gateway)
        answers = [call.result() for call in calls]
        jobs = [self.shown(answer) for answer in answers]
        assert sorted(map(longest, jobs)) == sorted(names)
        for old, new, added in zip(before, after, (jobs, map(server_timing, answers))):
            assert new - old == sum(map(collections.Counter, added), collections.Counter())


@pytest.fixture(scope="module")
def network(tmp_path_factory, listener):
    folder = tmp_path_factory.mktemp("phases")
    (folder / "net.toml").write_text(MANIFEST)
    onnx.save(onnx.parser.parse_model(PRODUCT), folder / "product.onnx")
    os.environ["PALISADE__API__AUTHORITIES"] = f'["{listener.authority}"]'
    with local_net.running(local_net.ROOT / os.environ["PALISADE"], "--file", folder / "net.toml") as net:
        network = Network(net)
        for model in DIGITS, folder / "product.onnx":
            network.json("model", "import", model)
        network.json("model", "push", "digits")
        for name in "alice", "bob":
            network.drain(name, "--force")
        yield network


@pytest.fixture
def node_url(network):
    return network.url


def test_a_slow_load_is_named(network):
    onnx.save(onnx.parser.parse_model(PRODUCT.replace("2000", "2")), model := network.folder / "cold.onnx")
    network.json("model", "import", model)
    network.json("model", "push", "cold")

    def copies():
        return [file for name in ("carol", "dave") for file in network.blobs(name, model.read_bytes())]

    wait_for(lambda: len(copies()) == 2)
    with network.gateway() as gateway, network.expecting(gateway, "load") as start, contextlib.ExitStack() as stack:
        for file in copies():
            stack.enter_context(blocked(file))
        start(multiply, gateway, 1, "cold")
        network.hold()


def test_the_wait_for_validators_is_named(network, node):
    node.queues_jobs = True
    with network.gateway("--api", node.url) as gateway:
        # After this call the gateway takes the model for ready, and leaves a refusal to the node.
        assert gateway.classify().status_code == 200
        network.drain("carol", "--force")
        with network.expecting(gateway, "queue") as start:
            start(gateway.classify)
            network.hold()
            network.drain("carol", "--off")


def test_a_slow_download_is_named(network, node):
    """The input is too large to travel with its transaction, so validators fetch it from Alice's disk."""
    images = IMAGE.repeat(400, axis=0)

    def delay_input(request, honest):
        if (request.command, request.path) == ("POST", "/v1/tx"):
            node.lie = truth
            (file,) = network.blobs("alice", images.tobytes())
            stack.enter_context(blocked(file))
        return honest()

    node.lie = delay_input
    with network.gateway("--api", node.url) as gateway, network.expecting(gateway, "download") as start, contextlib.ExitStack() as stack:
        start(gateway.classify, None, images)
        network.hold()


def test_a_new_model_a_slow_run_and_the_wait_behind_it_are_named(network):
    def signal_sandboxes(number):
        for pid in {int(pid) for node in network.net.nodes() for pid in family(node)} - set(network.net.nodes()):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    with network.gateway() as gateway:
        # The registration and the validators' reports each take a block.
        assert server_timing(multiply(gateway, 1))["distribution"] >= 500
        with network.expecting(gateway, "run", "queue") as start, contextlib.ExitStack() as stack:
            stack.callback(signal_sandboxes, signal.SIGCONT)
            for count in 1, 2:
                start(multiply, gateway, 1 + count)
                network.hold(count, lambda: signal_sandboxes(signal.SIGSTOP))


def test_a_node_cannot_make_the_phases_exceed_the_wait(network, node):
    node.lie = editing("/statement", lambda found: {"phases": dict.fromkeys(found["phases"], 2**64 - 1)})
    with network.gateway("--api", node.url) as gateway:
        answer = gateway.classify()
    header = server_timing(answer)
    assert header["retry"] > 0 and sum(header.values()) <= answer.elapsed.total_seconds() * 1000
