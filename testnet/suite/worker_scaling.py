#!/usr/bin/env python3
"""Measures how the jobs of four validators grow with their workers, and the CPU time that the pool adds to a seat.

    PYTHONPATH=clients/python/src python3 testnet/suite/worker_scaling.py PALISADE FOLDER [--workers 4]

Hosts are emulated: each worker and its sandboxes are in a control group with a CPU quota, and all quotas
together are under half of the machine. The model is all-MiniLM-L6-v2, from FOLDER as for paid_models.py. One
Python client with its default settings submits the jobs and verifies their proofs.

Needs root, `nats-server` and a quiet machine. Prints Markdown tables with the figures and their targets. It fails
if a job or a worker does, but not if a target is missed.
"""

import argparse
import contextlib
import json
import os
import pathlib
import signal
import subprocess
import tempfile
import time
import urllib.request

import local_net
import numpy as np
import paid_models
from cpu_quota import Group, own_group, wait_until
from palisade import Client

VALIDATORS = 4
# The part of two cores that all workers get together. Larger machines give them no more, so that results compare.
CORES = 0.96
# The targets. N workers should give at least this part of N times the jobs of one.
EFFICIENCY_MIN = 0.85
# A control may differ from one worker by this factor, which allows for noise.
CONTROL_GAIN_MAX = 1.15
POOL_MS_MAX = 3
OVERHEAD_ROUNDS = 24
SEAT_THREADS = ("slot", "pool")
METRICS_PORT = 9616


def get(url):
    with urllib.request.urlopen(url, timeout=30) as response:
        return response.read().decode()


def metric(url, name):
    return next(float(line.split()[1]) for line in get(url).splitlines() if line.startswith(f"{name} "))


class Pool:
    """The workers of one validator. They share a certificate, as the replicas of a Deployment do."""

    def __init__(self, net, node, broker, stack):
        self.net = net
        self.node = node
        self.broker = broker
        self.stack = stack
        self.workers = []
        (self.files,) = net.folder.glob(f"*/*/nodes/{node['name']}/pool")
        self.group = stack.enter_context(Group(own_group() / f"palisade-scaling-{os.getpid()}-{node['name']}"))
        net.palisade("node", "pool", "--add", "replica", "--dir", self.files)
        os.kill(broker["pid"], signal.SIGHUP)

    def resize(self, count):
        while len(self.workers) > count:
            self.workers.pop()[1].terminate()
        while len(self.workers) < count:
            name = f"{self.node['name']}-{len(self.workers)}"
            group = self.stack.enter_context(Group(self.group.path / name))
            worker = [self.net.program, "node", "worker", "--slots", "2", "--threads", "1"]
            worker += ["--credentials", self.files / "workers/replica.pem", "--cache", self.net.folder / name]
            worker += ["--log-filter", "warn", "--metrics", self.metrics_address(len(self.workers))]
            process = self.stack.enter_context(subprocess.Popen(group.launcher() + worker))
            self.stack.callback(process.terminate)
            self.workers.append((group, process))

    def limit(self, *, each=None, together=None):
        self.group.limit(None)
        for group, _ in self.workers:
            group.limit(each)
        self.group.limit(together)

    def metrics_address(self, index):
        return f"{self.broker['address'].rpartition(':')[0]}:{METRICS_PORT + index}"

    def is_warm(self):
        urls = (f"http://{self.metrics_address(index)}/metrics" for index in range(len(self.workers)))
        return all(metric(url, "palisade_sandbox_loaded_models") for url in urls)

    def connected(self):
        return metric(self.node["metrics"], "palisade_pool_workers")

    def claims(self):
        return metric(self.node["metrics"], "palisade_pool_claims_total")


def sentences(count):
    """The input of one job: `count` sentences of eight tokens."""
    ids = np.random.default_rng(1).integers(1_000, 20_000, (count, 8))
    return {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}


def scaling(program, path, count, jobs):
    """Prints the table of throughput, and yields each gain as a row of the summary."""
    quota = CORES / (VALIDATORS * count)
    inputs = sentences(6)
    with local_net.running(program, "--workers", "0") as net, contextlib.ExitStack() as stack:
        status = net.json("testnet", "status")
        pools = [Pool(net, *pair, stack) for pair in zip(status["nodes"], status["pool_processes"], strict=True)]
        client = stack.enter_context(Client.testnet(directory=net.folder))
        model = client.model(path)

        def resize(sizes):
            """Starts or stops workers, and lets them fetch and load the model without a quota."""
            for pool, size in zip(pools, sizes, strict=True):
                pool.resize(size)
            wait_until(lambda: list(map(Pool.connected, pools)) == sizes, "all workers have connected")
            wait_until(lambda: declared() == sorted(sizes), "the chain shows all hosts")
            # One job at a time, because all loads at once would overload the machine.
            wait_until(lambda: client.run(model, inputs) and all(map(Pool.is_warm, pools)), "the model is loaded")

        def declared():
            validators = json.loads(get(f"{net.api()}/v1/validators"))["validators"]
            return sorted(row["hosts"] for row in validators if row["availability"]["state"] == "available")

        def measure(title, jobs, parallel=None, **limit):
            for pool in pools:
                pool.limit(**limit)
            claims = sum(map(Pool.claims, pools))
            start = time.monotonic()
            try:
                rate = len(client.map(model, [inputs] * jobs, parallel=parallel)) / (time.monotonic() - start)
            finally:
                for pool in pools:
                    pool.limit()
            runs = (sum(map(Pool.claims, pools)) - claims) / jobs
            print(f"|{title}|{jobs}|{runs:.2f}|{rate:.2f}|", flush=True)
            return rate

        print(f"|workers, with {quota:.0%} of a core each|jobs|runs for a job|jobs a second|\n" + "|---" * 4 + "|")
        resize([1] * VALIDATORS)
        first = measure("1 for each validator", jobs, each=quota)
        resize([count] + [1] * (VALIDATORS - 1))
        lone = measure(f"control: {count} for one validator", jobs, each=quota)
        resize([count] * VALIDATORS)
        scaled = measure(f"{count} for each validator", count * jobs, each=quota)
        # These workers declare hosts that they do not have. With more jobs than one host gets, seats would time out.
        shared = measure(f"control: {count} for each validator, in one quota", jobs, parallel=16, together=quota)
        # The speed of the machine drifts, so the baseline is measured on both sides of the others.
        resize([1] * VALIDATORS)
        one = (first + measure("1 for each validator, again", jobs, each=quota)) / 2
    print(flush=True)
    target = EFFICIENCY_MIN * count
    yield f"gain of {count} workers", scaled / one, f"at least {target:.2f}", scaled / one >= target
    for control, rate in ("for one validator", lone), ("in one quota", shared):
        yield f"control: gain {control}", rate / one, f"at most {CONTROL_GAIN_MAX}", rate / one <= CONTROL_GAIN_MAX


def seat_seconds(net):
    """The CPU time so far of all that runs seats: sandboxes, workers, brokers, and the nodes' threads for them."""
    ticks = 0
    for pid in net.nodes():
        threads = [local_net.read_stat(path / "stat") for path in pathlib.Path(f"/proc/{pid}/task").iterdir()]
        for_seats = [stat for name, stat in filter(None, threads) if name.startswith(SEAT_THREADS)]
        assert for_seats, f"no thread of the node is named like {SEAT_THREADS}"
        _, whole = local_net.read_stat(pathlib.Path(f"/proc/{pid}/stat"))
        ticks += sum(map(int, whole[11:13])) - sum(int(field) for stat in for_seats for field in stat[11:13])
    return net.cpu_seconds() - ticks / os.sysconf("SC_CLK_TCK")


def overhead(program):
    """Prints the CPU time of a seat with a tiny model, whose own time varies little, and yields a row of the summary.

    The target applies to all processes. The other two rows show how much of the difference is the seat's own, and
    how much comes from blocks: they have a fixed pace, so a run that takes longer on a full machine has more.

    The machine's speed drifts by as much as the difference, so the two testnets take many short turns.
    """
    model = local_net.ROOT / "examples/digits/digits.onnx"
    inputs = [np.load(local_net.ROOT / "examples/digits/samples/digit-00.npy")] * 100

    def counters(net):
        height = json.loads(get(f"{net.api()}/v1/status"))["height"]
        return np.array([1_000 * seat_seconds(net), 1_000 * net.cpu_seconds(), 100 * height])

    with contextlib.ExitStack() as stack:
        nets = [stack.enter_context(local_net.running(program, *options)) for options in ([], ["--workers", "1"])]
        clients = {net: stack.enter_context(Client.testnet(directory=net.folder)) for net in nets}
        costs = {net: [] for net in clients}
        for _ in range(1 + OVERHEAD_ROUNDS):
            for net, client in clients.items():
                before = counters(net)
                seats = sum(len(result.proof.validators) for result in client.map(model, inputs))
                costs[net].append((counters(net) - before) / seats)
    # The first round uploads and loads the model.
    alone, pool = (np.array(rounds[1:]).T for rounds in costs.values())
    print("||embedded|through the pool|difference|standard error|\n" + "|---" * 5 + "|")
    titles = ("ms to run a seat", "ms of all processes for each seat", "blocks for 100 seats")
    for title, first, second in zip(titles, alone, pool, strict=True):
        error = np.std(second - first, ddof=1) / np.sqrt(OVERHEAD_ROUNDS)
        print(f"|{title}|{first.mean():.1f}|{second.mean():.1f}|{np.mean(second - first):.1f}|{error:.1f}|")
    print(flush=True)
    added = np.mean(pool[1] - alone[1])
    yield "ms that the pool adds to a seat", added, f"at most {POOL_MS_MAX}", added <= POOL_MS_MAX


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument("folder", type=pathlib.Path)
    parser.add_argument("--workers", type=int, default=4, help="workers for each validator")
    parser.add_argument("--jobs", type=int, default=96, help="jobs of the measurement with one worker")
    parser.add_argument("--only", choices=["overhead", "scaling"])
    given = parser.parse_args()
    os.environ["PALISADE"] = str(given.palisade.resolve())
    summary = []
    if given.only != "scaling":
        summary += overhead(given.palisade)
    if given.only != "overhead":
        with tempfile.NamedTemporaryFile(suffix=".onnx") as file:
            file.write(paid_models.sentence_encoder(given.folder)[0].SerializeToString())
            file.flush()
            summary += scaling(given.palisade, file.name, given.workers, given.jobs)
    print("||measured|target||\n" + "|---" * 4 + "|")
    for title, figure, target, is_met in summary:
        print(f"|{title}|{figure:.2f}|{target}|{'met' if is_met else 'missed'}|")


if __name__ == "__main__":
    main()
