#!/usr/bin/env python3
"""Measures what a height costs each node of a large validator set, and checks that the set settles jobs.

    PYTHONPATH=clients/python/src python3 testnet/suite/large_sets.py PALISADE --sizes 16 --baseline OLD --traffic

Each set first commits empty blocks, and then runs digits jobs, four at a time. CPU time includes the
sandboxes. Bytes are those of the IP packets that a node sends to its peers, acknowledgements included.

Prints a Markdown table, in which the target for the time of a height is the chain's block interval. A slow set
passes. The script fails if a node stops committing blocks, or if a job gives a wrong answer or does not settle.
"""

import argparse
import collections
import contextlib
import ctypes
import itertools
import json
import os
import pathlib
import subprocess
import time
import tomllib
import urllib.request

import local_net
import numpy as np
from palisade import Client

DIGITS = local_net.ROOT / "examples/digits"
JOBS_AT_A_TIME = 4
# Only for telling that something has stopped.
TIMEOUT_SECONDS = 300
CLONE_NEWNET = 0x4000_0000
# Peers use QUIC and clients use TCP, so this counts only the traffic between nodes.
COUNTER = """table ip traffic {
    counter peers {}
    chain output { type filter hook output priority 0; ip protocol udp counter name peers; }
}"""
# The columns for a node and height, with their formats.
COSTS = {"CPU ms": ".1f", "bytes": ",.0f", "gossip copies": ".1f", "repairs": ".2f", "failed rounds": ".2f"}
METRICS = {
    "heights": "palisade_consensus_height",
    "gossip copies": "palisade_p2p_gossip_copies_total",
    "repairs": "palisade_p2p_pull_repairs_total",
    "failed rounds": "palisade_consensus_rounds_failed_total",
}


def count_traffic():
    """Moves this process to a network namespace of its own, in which `sent_bytes` counts."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
        raise SystemExit(f"--traffic needs root: {os.strerror(ctypes.get_errno())}")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["nft", "--file", "-"], input=COUNTER, text=True, check=True)


def sent_bytes():
    listing = json.loads(subprocess.check_output(["nft", "--json", "list", "counters"]))
    return listing["nftables"][-1]["counter"]["bytes"]


def metrics(node):
    with urllib.request.urlopen(node["metrics"], timeout=TIMEOUT_SECONDS) as response:
        lines = [line.rsplit(" ", 1) for line in response.read().decode().splitlines() if line.startswith("palisade_")]
    return {name: float(value) for name, value in lines}


def height(node):
    return metrics(node)[METRICS["heights"]]


def wait_for(what, condition):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit(f"not within {TIMEOUT_SECONDS} s: {what}")
        time.sleep(0.5)


def wait_for_height(nodes, target):
    """Waits for as long as each node makes progress."""
    for node in nodes:
        while (last := height(node)) < target:
            wait_for(f"{node['name']} gets past height {last:.0f}", lambda node=node, last=last: height(node) > last)


def wait_for_direct_links(nodes):
    """Waits until the start is over. A binary without this metric has nothing to wait for."""
    name = "palisade_p2p_direct_validators"
    others = len(nodes) - 1
    for node in nodes:
        wait_for(f"{node['name']} hears all directly", lambda node=node: metrics(node).get(name, others) == others)


def totals(net, given):
    """The counters of all nodes together."""
    sums = collections.Counter({"seconds": time.monotonic(), "CPU ms": 1_000 * net.cpu_seconds()})
    if given.traffic:
        sums["bytes"] = sent_bytes()
    for values in map(metrics, net.endpoints()):
        sums.update({column: values[name] for column, name in METRICS.items() if name in values})
    return sums


@contextlib.contextmanager
def measured(net, given):
    """Yields a dictionary that afterwards holds the growth of each counter for a node and height."""
    before = totals(net, given)
    costs = {}
    yield costs
    after = totals(net, given)
    costs.update({name: (after[name] - before[name]) / (after["heights"] - before["heights"]) for name in after})


def run_jobs(client):
    model = DIGITS / "digits.onnx"
    image = np.load(DIGITS / "samples/digit-00.npy")
    results = client.map(model, [image] * JOBS_AT_A_TIME, timeout=TIMEOUT_SECONDS)
    assert all(result.outputs["label"] == [4] for result in results), results
    return [result.proof.job for result in results]


def measure(program, size, given):
    """Yields the name of each load, its number of settled jobs, its block interval in ms, and its costs."""
    # The default of 30 s between empty blocks would make this take long. No idle interval may be shorter than the
    # busy one, which grows with the number of nodes.
    idle = f"{max(1000, 2 * size * size)}ms"
    pace = ["--block-time", given.block_time] if given.block_time else ["--idle-block-time", idle]
    with local_net.running(program, "--nodes", str(size), *pace) as net:
        nodes = net.endpoints()
        (genesis,) = net.folder.glob("*/*/genesis.toml")
        params = tomllib.loads(genesis.read_text())["params"]
        wait_for_direct_links(nodes)
        wait_for_height(nodes, height(nodes[0]) + 5)
        with measured(net, given) as costs:
            wait_for_height(nodes[:1], height(nodes[0]) + given.heights)
        yield "idle", 0, params["idle_block_interval_ms"], costs

        jobs = []
        with Client.testnet(directory=net.folder) as client:
            run_jobs(client)
            with measured(net, given) as costs:
                target = height(nodes[0]) + given.heights
                while height(nodes[0]) < target:
                    jobs += run_jobs(client)
        for job in jobs:
            wait_for(f"job {job} settles", lambda job=job: net.json("job", "show", job)["paid"] != "0")
        wait_for_height(nodes, height(nodes[0]))
        yield "jobs", len(jobs), params["block_interval_ms"], costs


def cell(column, costs, baseline):
    if column not in costs:
        return ""
    share = f" ({costs[column] / baseline[column]:.0%})" if baseline.get(column) else ""
    return format(costs[column], COSTS[column]) + share


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument("--baseline", type=pathlib.Path, help="another binary to compare with")
    parser.add_argument("--sizes", type=int, nargs="+", default=[16], help="numbers of validators")
    parser.add_argument("--heights", type=int, default=30, help="heights of each measurement")
    parser.add_argument("--block-time", help="as for `testnet up`; set it to compare binaries at the same pace")
    parser.add_argument("--traffic", action="store_true", help="also count bytes, which needs root and nft")
    given = parser.parse_args()
    os.environ["PALISADE"] = str(given.palisade.resolve())
    if given.traffic:
        count_traffic()
    heads = ["validators", "binary", "load", "settled jobs", "seconds a height", "target", *COSTS]
    print("|" + "|".join(heads) + "|\n" + "|---" * len(heads) + "|")
    programs = [("baseline", given.baseline)] if given.baseline else []
    baselines = {}
    for size, (name, program) in itertools.product(given.sizes, [*programs, ("this", given.palisade)]):
        for load, jobs, interval_ms, costs in measure(program, size, given):
            cells = [cell(column, costs, baselines.get((size, load), {})) for column in COSTS]
            pace = f"{size * costs['seconds']:.2f}|{interval_ms / 1_000:.2f}"
            print(f"|{size}|{name}|{load}|{jobs}|{pace}|" + "|".join(cells) + "|", flush=True)
            baselines[size, load] = costs


if __name__ == "__main__":
    main()
