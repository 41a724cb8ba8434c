"""Measures what a caller waits for on a founded members' chain, with all validators up and with one away.

    python testnet/suite/pace.py PALISADE [OTHER_PALISADE]

Each binary gets a chain, founded and joined with default settings on hosts with delayed links. The chains run at the
same time, so that they are compared under the same conditions. The caller asks a gateway on the founder's host, which
answers only after it has verified the result. This needs root, and fails if the first binary misses a limit.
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

NAMES = ["alice", "bob", "carol", "dave", "erin", "frank", "grace", "heidi", "ivan", "judy"]
API_PORT = 8645
GATEWAY_PORT = 8650
METRICS_PORT = 9464
SECRET = "not-secret-" * 4
PATIENCE_SECONDS = 600
LONE_CALLS = 15
# Longer than the blocks that follow a job, and no multiple of a block interval.
PAUSE_SECONDS = 3.3
IDLE_SECONDS = 60
HEALTHY_SECONDS = 45
# How long calls go on after a node was ended. A killed one stays down for the first half.
RESTART_SECONDS = 20
RATE_SHARE_MIN = 0.8
WAIT_SECONDS_MAX = 6


def wait(what, condition):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (value := condition()):
        assert time.monotonic() < deadline, f"not within {PATIENCE_SECONDS} s: {what}"
        time.sleep(0.1)
    return value


def each(items, work):
    with ThreadPoolExecutor(len(items)) as pool:
        return list(pool.map(work, items))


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
        environment = {"HOME": self.folder, "PALISADE__SANDBOX__ALLOW_DEGRADED": '["cgroup"]'}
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
        self.program = program
        self.firms = [Firm(program, name, host, folder) for name, host in zip(NAMES, hosts)]
        self.founder = self.firms[0]

    def say(self, text):
        print(f"{self.program.name}: {text}\n", end="", flush=True)

    def found(self):
        founder, *newcomers = self.firms
        founded = founder.run("found", "aurora-1", "--name", founder.name, "--address", founder.host.address)
        invitation = re.search(r"palisade-invite:\S+", founder.run("invite"))[0]
        joins = [firm.start("join", invitation, "--name", firm.name) for firm in newcomers]
        applications = [application_of(*join) for join in joins]
        # The commands are paused, so that nobody is active before the founder's vote alone has admitted all.
        for process, _ in joins:
            process.send_signal(signal.SIGSTOP)
        for application in applications:
            founder.run("member", "admit", application, "--yes")
        members = json.loads(founder.request(API_PORT, "/v1/members"))
        # A binary from before the treasury can be compared too.
        if "treasury" not in members:
            for member in members["members"]:
                if member["name"] != founder.name:
                    founder.run("account", "transfer", member["account"], "10100PAL")
        for process, _ in joins:
            process.send_signal(signal.SIGCONT)
        for join in joins:
            output_of(*join)
        self.start_gateway(re.search(r"hash (\w{64})", founded)[1])
        self.say(f"{len(self.firms)} validators are active")

    def start_gateway(self, genesis_hash):
        founder = self.founder
        founder.run("init", "--chain", "127.0.0.1:8640", "--genesis-hash", genesis_hash, "--role", "client", home="wallet")
        wallet = re.search(r"pal1\w+", founder.run("keys", "new", "--role", "wallet", home="wallet"))[0]
        founder.run("account", "transfer", wallet, "1000PAL")
        founder.run("member", "wallet", "add", wallet)
        founder.run("member", "wallet", "accept", founder.name, home="wallet")
        founder.run("model", "import", idle_cost.DIGITS / "digits.onnx", "--name", "digits", home="wallet")
        options = ["--model", "digits", "--token-file", "secret", "--daily-limit", "900PAL"]
        gateway, log = founder.start("gateway", *options, home="wallet")
        wait("the gateway", lambda: self.ask() if gateway.poll() is None else output_of(gateway, log))

    def ask(self):
        pixels = [random.random() for _ in range(64)]
        image = {"name": "image", "shape": [1, 1, 8, 8], "datatype": "FP32", "data": pixels}
        return self.founder.request(GATEWAY_PORT, "/v2/models/digits/infer", json.dumps({"inputs": [image]}))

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

    def measure_idle(self):
        time.sleep(PAUSE_SECONDS)
        before = self.usage()
        time.sleep(IDLE_SECONDS)
        cores, written = ((last - first) / IDLE_SECONDS for first, last in zip(before, self.usage()))
        self.say(f"an idle node: {cores:.2%} of a core, {written * 3600 / 1e6:.0f} MB written an hour")

    def measure_healthy(self):
        """Returns the answers a second, and the number of failed rounds and replaced seats."""
        failed_rounds = lambda: self.founder.metric("palisade_consensus_rounds_failed_total")
        failed_before = failed_rounds()
        waits = self.calls(HEALTHY_SECONDS)
        failed = failed_rounds() - failed_before
        jobs = json.loads(self.founder.request(API_PORT, f"/v1/jobs?limit={min(len(waits), 100)}"))["jobs"]
        records = [json.loads(self.founder.request(API_PORT, f"/v1/jobs/{job['id']}")) for job in jobs]
        replaced = sum(not seat["first_call"] for record in records for seat in record["seats"])
        self.say(f"all up: {rate(waits):.2f} answers a second, {failed:.0f} failed rounds, {replaced} replaced seats")
        return rate(waits), failed + replaced

    def measure_restart(self, firm, how, down_seconds):
        def restart():
            firm.end_node(how)
            time.sleep(down_seconds)
            firm.start("node", "run")

        longest = max(self.calls(RESTART_SECONDS, restart))
        self.say(f"{how.name}, and a start after {down_seconds} s: the longest wait is {longest:.2f} s")
        wait("its votes", lambda: json.loads(firm.request(API_PORT, "/v1/status") or "{}").get("signing"))
        return longest

    def measure_load(self, away_seconds):
        """Returns whether the chain has kept all limits."""
        healthy_rate, faults = self.measure_healthy()
        if not away_seconds:
            return faults == 0
        restarted = self.measure_restart(self.firms[1], signal.SIGTERM, 0)
        killed = self.measure_restart(self.firms[2], signal.SIGKILL, RESTART_SECONDS // 2)
        waits = self.calls(away_seconds, lambda: self.firms[3].end_node(signal.SIGTERM))
        share = rate(waits) / healthy_rate
        self.say(f"one stopped for {away_seconds} s: {share:.0%} of the answers, the longest wait is {max(waits):.2f} s")
        return faults == 0 and share >= RATE_SHARE_MIN and max(restarted, killed, *waits) <= WAIT_SECONDS_MAX


def application_of(process, log):
    def printed():
        assert process.poll() is None, log.read_text()
        return re.search(r"(palisade-apply:\S+)\n", log.read_text())

    return wait("the application", printed)[1]


def rate(waits):
    return len(waits) / sum(waits)


def measure_lone_calls(chains):
    waits = {chain: [] for chain in chains}
    for _ in range(LONE_CALLS):
        time.sleep(PAUSE_SECONDS)
        for chain in chains:
            waits[chain].append(chain.call_seconds())
    for chain, seconds in waits.items():
        chain.say(f"a lone answer: {statistics.median(seconds):.2f} s ({min(seconds):.2f} to {max(seconds):.2f})")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("programs", nargs="+", type=pathlib.Path)
    parser.add_argument("--validators", type=int, default=4, choices=range(4, len(NAMES) + 1))
    parser.add_argument("--delay-ms", type=int, default=10, help="of each link, in each direction")
    parser.add_argument("--away-seconds", type=int, default=300, help="0 stops and restarts no validator")
    given = parser.parse_args()
    if os.getpid() != 1:
        # As the first process of a namespace, this one takes all nodes with it when it ends.
        with tempfile.TemporaryDirectory() as folder:
            unshare = ["unshare", "--net", "--mount-proc", "--pid", "--kill-child"]
            return subprocess.call([*unshare, sys.executable, *sys.argv], env=os.environ | {"TMPDIR": folder})
    chains = []
    for program in given.programs:
        hosts = delayed_hosts.connected(given.validators, given.delay_ms / 1000)
        chains.append(Chain(program.resolve(), hosts, pathlib.Path(tempfile.mkdtemp())))
    each(chains, Chain.found)
    measure_lone_calls(chains)
    each(chains, Chain.measure_idle)
    has_kept_limits, *_ = each(chains, lambda chain: chain.measure_load(given.away_seconds))
    return 0 if has_kept_limits else f"{given.programs[0]} has missed a limit"


if __name__ == "__main__":
    sys.exit(main())
