"""Measures what a caller waits for on a founded members' chain, with all validators up and with one away.

    python testnet/suite/pace.py PALISADE

The chain is founded and joined with default settings on hosts with delayed links. The caller asks a gateway on the
founder's host, which answers only after it has verified the result. This needs root, and fails if a limit is missed.

With `--slow-kbit`, this measures only how many bytes a validator on a slow link receives until it holds a new model.
"""

import argparse
import http.client
import json
import os
import pathlib
import random
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

import delayed_hosts
import idle_cost
import local_net
import onnx

NAMES = ["alice", "bob", "carol", "dave", "erin", "frank", "grace", "heidi", "ivan", "judy"]
API_PORT = 8645
GATEWAY_PORT = 8650
METRICS_PORT = 9464
SECRET = "not-secret-" * 4
PATIENCE_SECONDS = 600
# A node lists its models at most five times a second, and a refusal would delay the measurement.
POLL_SECONDS = 0.25
LONE_CALLS = 15
# Longer than the blocks that follow a job, and no multiple of a block interval.
PAUSE_SECONDS = 3.3
IDLE_SECONDS = 60
HEALTHY_SECONDS = 45
# How long calls go on after a node was ended. A killed one stays down for the first half.
RESTART_SECONDS = 20
RATE_SHARE_MIN = 0.8
WAIT_SECONDS_MAX = 6
WEIGHT_BYTES = 2_000_000
SLOW_LINK_IDLE_SECONDS = 15
# As a multiple of the model's size. Packet headers and the chain's other traffic count too.
RECEIVED_MULTIPLE_MAX = 1.3


def say(text):
    print(text, flush=True)


def wait(what, condition):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (value := condition()):
        assert time.monotonic() < deadline, f"not within {PATIENCE_SECONDS} s: {what}"
        time.sleep(POLL_SECONDS)
    return value


class Firm:
    """A member with its host."""

    def __init__(self, program, name, host, folder):
        self.program = program
        self.name = f"{name}.example"
        self.host = host
        self.folder = folder / name
        self.folder.mkdir(parents=True)
        (self.folder / "secret").touch(0o600)
        (self.folder / "secret").write_text(SECRET)

    def start(self, *args, home="node"):
        """Returns the process of a command, and the file that gets its output."""
        environment = {"HOME": self.folder, "PALISADE_KEEP": "forever", "PALISADE__SANDBOX__ALLOW_DEGRADED": '["cgroup"]'}
        command = [self.program, "--home", self.folder / home, "--password-file", "secret", *args]
        log = tempfile.NamedTemporaryFile(dir=self.folder, prefix=args[0], suffix=".log", delete=False)
        with log, self.host.entered():
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            return subprocess.Popen(command, cwd=self.folder, env=environment, **streams), pathlib.Path(log.name)

    def run(self, *args, home="node"):
        return output_of(*self.start(*args, home=home))

    def request(self, port, path, body=None):
        """The body of a response with status 200; `None` if nothing listens."""
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_SECONDS)
        try:
            with self.host.entered():
                connection.connect()
        except ConnectionRefusedError:
            return None
        headers = {"Authorization": f"Bearer {SECRET}", "Content-Type": "application/json"} if body else {}
        connection.request("POST" if body else "GET", path, body, headers)
        response = connection.getresponse()
        text = response.read().decode()
        connection.close()
        if response.status == http.HTTPStatus.TOO_MANY_REQUESTS:
            time.sleep(int(response.headers["Retry-After"]))
            return self.request(port, path, body)
        assert response.status == 200, f"{path}: {response.status} {text}"
        return text

    def metric(self, series):
        """The sum of the samples whose name and labels begin like this."""
        lines = self.request(METRICS_PORT, "/metrics").splitlines()
        samples = [float(line.split()[-1]) for line in lines if line.startswith(series)]
        assert samples, f"{self.name} has no series {series}"
        return sum(samples)

    def stores_model(self, name):
        return any(model["name"] == name for model in json.loads(self.request(API_PORT, "/v1/models"))["models"])

    def node_pid(self):
        with self.host.entered():
            sockets = subprocess.check_output(["ss", "-Hltnp", f"sport = {API_PORT}"], text=True)
        return int(re.search(r"pid=(\d+)", sockets)[1])

    def end_node(self, how):
        pid = self.node_pid()
        os.kill(pid, how)
        wait("the node's exit", lambda: local_net.process_stats().get(pid, ["Z"])[0] == "Z")


def output_of(process, log):
    assert process.wait(PATIENCE_SECONDS) == 0, f"{process.args}:\n{log.read_text()}"
    return log.read_text()


class Chain:
    def __init__(self, program, hosts, folder):
        self.firms = [Firm(program, name, host, folder) for name, host in zip(NAMES, hosts)]
        self.founder = self.firms[0]
        self.missed_limits = []

    def check_at_most(self, what, value, limit):
        if value > limit:
            self.missed_limits.append(f"{what}: {value:.3f}, but the most allowed is {limit:.3f}")

    def check_at_least(self, what, value, limit):
        if value < limit:
            self.missed_limits.append(f"{what}: {value:.3f}, but the least allowed is {limit:.3f}")

    def found(self):
        founder, *newcomers = self.firms
        founded = founder.run("found", "aurora-1", "--name", founder.name, "--address", founder.host.address)
        invitation = re.search(r"palisade-invite:\S+", founder.run("member", "invite"))[0]
        joins = [firm.start("join", invitation, "--name", firm.name) for firm in newcomers]
        applications = [application_of(*join) for join in joins]
        # The commands are paused, so that nobody is active before the founder's vote alone has admitted all.
        for process, _ in joins:
            process.send_signal(signal.SIGSTOP)
        for application in applications:
            founder.run("member", "admit", application, "--yes")
        for process, _ in joins:
            process.send_signal(signal.SIGCONT)
        for join in joins:
            output_of(*join)
        self.make_wallet(re.search(r"hash (\w{64})", founded)[1])
        self.start_gateway(GATEWAY_PORT)
        say(f"{len(self.firms)} validators are active")

    def make_wallet(self, genesis_hash):
        founder = self.founder
        founder.run("init", "--chain", "127.0.0.1:8640", "--genesis-hash", genesis_hash, "--role", "client", home="wallet")
        wallet = re.search(r"pal1\w+", founder.run("keys", "new", "--role", "wallet", home="wallet"))[0]
        founder.run("account", "transfer", wallet, "1000PAL")
        founder.run("member", "wallet", "--add", wallet)
        founder.run("member", "wallet", "--accept", founder.name, home="wallet")
        founder.run("model", "import", idle_cost.DIGITS / "digits.onnx", "--name", "digits", home="wallet")

    def start_gateway(self, port: int, *options: str) -> subprocess.Popen[bytes]:
        usual = ["--model", "digits", "--token-file", "secret", "--daily-limit", "900PAL"]
        gateway, log = self.founder.start("gateway", "--listen", f"127.0.0.1:{port}", *usual, *options, home="wallet")
        wait("the gateway", lambda: self.ask(port) if gateway.poll() is None else output_of(gateway, log))
        return gateway

    def ask(self, port=GATEWAY_PORT):
        pixels = [random.random() for _ in range(64)]
        image = {"name": "image", "shape": [1, 1, 8, 8], "datatype": "FP32", "data": pixels}
        return self.founder.request(port, "/v2/models/digits/infer", json.dumps({"inputs": [image]}))

    def call_seconds(self):
        start = time.monotonic()
        assert self.ask()
        return time.monotonic() - start

    def calls(self, seconds, meanwhile=lambda: None):
        """The waits of a caller that sends one request after the other for this long."""
        end = time.monotonic() + seconds
        waits = [self.call_seconds()]
        with ThreadPoolExecutor(1) as pool:
            event = pool.submit(meanwhile)
            while time.monotonic() < end:
                waits.append(self.call_seconds())
            event.result()
        return waits

    def usage(self):
        """Seconds of CPU time and bytes written to the disk so far, by the mean node."""
        seconds = local_net.cpu_seconds_by_process([firm.node_pid() for firm in self.firms])
        return sum(seconds.values()) / len(self.firms), sum(map(idle_cost.bytes_written, seconds)) / len(self.firms)

    def failed_rounds(self):
        return self.founder.metric("palisade_consensus_rounds_failed_total")

    def measure_lone_calls(self):
        waits = []
        for _ in range(LONE_CALLS):
            time.sleep(PAUSE_SECONDS)
            waits.append(self.call_seconds())
        say(f"a lone answer: {statistics.median(waits):.2f} s ({min(waits):.2f} to {max(waits):.2f})")

    def measure_idle(self):
        time.sleep(PAUSE_SECONDS)
        before = self.usage()
        time.sleep(IDLE_SECONDS)
        cores, written = ((last - first) / IDLE_SECONDS for first, last in zip(before, self.usage()))
        megabytes_an_hour = written * 3600 / 1e6
        say(f"an idle node: {cores:.2%} of a core, {megabytes_an_hour:.0f} MB written an hour")

    def measure_healthy(self):
        """Returns the answers a second."""
        failed_before = self.failed_rounds()
        waits = self.calls(HEALTHY_SECONDS)
        failed = self.failed_rounds() - failed_before
        jobs = json.loads(self.founder.request(API_PORT, f"/v1/jobs?limit={min(len(waits), 100)}"))["jobs"]
        records = [json.loads(self.founder.request(API_PORT, f"/v1/jobs/{job['id']}")) for job in jobs]
        replaced = sum(not seat["first_call"] for record in records for seat in record["seats"])
        say(f"all up: {rate(waits):.2f} answers a second, {failed:.0f} failed rounds, {replaced} replaced seats")
        self.check_at_most("failed rounds with all up", failed, 0)
        self.check_at_most("replaced seats with all up", replaced, 0)
        return rate(waits)

    def measure_restart(self, firm, how, down_seconds):
        def restart():
            firm.end_node(how)
            time.sleep(down_seconds)
            firm.start("node", "run")

        longest = max(self.calls(RESTART_SECONDS, restart))
        say(f"{how.name}, and a start after {down_seconds} s: the longest wait is {longest:.2f} s")
        self.check_at_most(f"the longest wait around {how.name}, in seconds", longest, WAIT_SECONDS_MAX)
        wait("its votes", lambda: json.loads(firm.request(API_PORT, "/v1/status") or "{}").get("signing"))

    def measure_load(self, away_seconds):
        healthy_rate = self.measure_healthy()
        if not away_seconds:
            return
        self.measure_restart(self.firms[1], signal.SIGTERM, 0)
        self.measure_restart(self.firms[2], signal.SIGKILL, RESTART_SECONDS // 2)
        waits = self.calls(away_seconds, lambda: self.firms[3].end_node(signal.SIGTERM))
        share = rate(waits) / healthy_rate
        say(f"one stopped for {away_seconds} s: {share:.0%} of the answers, the longest wait is {max(waits):.2f} s")
        self.check_at_least("the share of the answers with one stopped", share, RATE_SHARE_MIN)
        self.check_at_most("the longest wait with one stopped, in seconds", max(waits), WAIT_SECONDS_MAX)

    def measure_slow_link(self, kbit_per_second):
        model = self.founder.folder / "ballast.onnx"
        write_incompressible_model(model)
        firm = self.firms[-1]
        # The first model must not be counted as traffic of the second.
        wait("the first model", lambda: firm.stores_model("digits"))
        time.sleep(PAUSE_SECONDS)
        firm.host.limit_link(kbit_per_second)
        time.sleep(SLOW_LINK_IDLE_SECONDS)
        idle_bytes = firm.host.received_bytes()
        say(f"idle at {kbit_per_second} kbit/s: {idle_bytes / SLOW_LINK_IDLE_SECONDS:.0f} bytes received a second")

        failed_before = self.failed_rounds()
        start = time.monotonic()
        self.founder.run("model", "push", model, "--name", model.stem, "--no-wait", home="wallet")
        wait("the model behind the slow link", lambda: firm.stores_model(model.stem))
        seconds = time.monotonic() - start
        # The counter includes the idle time before the push. The idle traffic since then stays in the result.
        received = firm.host.received_bytes() - idle_bytes
        failed = self.failed_rounds() - failed_before
        multiple = received / model.stat().st_size
        say(f"a model: {received} bytes received, {multiple:.2f} times its size")
        say(f"it is held after {seconds:.1f} s, with {failed:.0f} failed rounds")
        assert multiple >= 1, "fewer bytes than the model has were counted, so the measurement is wrong"
        self.check_at_most("bytes over the slow link, as a multiple of the model", multiple, RECEIVED_MULTIPLE_MAX)


def write_incompressible_model(path):
    """Writes `spin` with unused random weights, so that compression cannot hide bytes that are sent twice."""
    model = onnx.load(local_net.ROOT / "examples/demo/spin.onnx")
    weights = random.randbytes(WEIGHT_BYTES)
    model.graph.initializer.add(name="unused", data_type=onnx.TensorProto.UINT8, dims=[WEIGHT_BYTES], raw_data=weights)
    onnx.save(model, path)


def application_of(process, log):
    def printed():
        assert process.poll() is None, log.read_text()
        return re.search(r"(palisade-apply:\S+)\n", log.read_text())

    return wait("the application", printed)[1]


def rate(waits):
    return len(waits) / sum(waits)


def in_namespaces() -> None:
    """Runs this program again in new namespaces, and returns only there."""
    # `unshare` ignores this signal, and so does the first process of a namespace unless it has a handler.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    if os.getpid() != 1:
        # As the first process of a namespace, this one takes all nodes with it when it ends.
        with tempfile.TemporaryDirectory() as folder:
            unshare = ["unshare", "--net", "--mount-proc", "--pid", "--kill-child"]
            sys.exit(subprocess.call([*unshare, sys.executable, *sys.argv], env=os.environ | {"TMPDIR": folder}))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument("--validators", type=int, default=4, choices=range(4, len(NAMES) + 1))
    parser.add_argument("--delay-ms", type=int, default=10, help="of each link, in each direction")
    parser.add_argument("--away-seconds", type=int, default=300, help="0 stops and restarts no validator")
    parser.add_argument("--slow-kbit", type=int, help="the rate of one validator's link while a model is pushed")
    given = parser.parse_args()
    in_namespaces()
    hosts = delayed_hosts.connected(given.validators, given.delay_ms / 1000)
    chain = Chain(given.palisade.resolve(), hosts, pathlib.Path(tempfile.mkdtemp()))
    chain.found()
    if given.slow_kbit:
        chain.measure_slow_link(given.slow_kbit)
    else:
        chain.measure_lone_calls()
        chain.measure_idle()
        chain.measure_load(given.away_seconds)
    for limit in chain.missed_limits:
        say(f"missed: {limit}")
    return 1 if chain.missed_limits else 0


if __name__ == "__main__":
    sys.exit(main())
