#!/usr/bin/env python3
"""Checks that honest jobs hardly wait while hostile jobs overrun their fuel on every validator.

    PYTHONPATH=clients/python/src python3 testnet/suite/overruns.py PALISADE [--long FUEL]

The hostile jobs are runners that spin until the sandbox stops them: a long one, which also extends the
deadlines, and a stream of short ones. PALISADE is the release binary.
"""

import argparse
import contextlib
import os
import pathlib
import statistics
import tempfile
import time

import local_net
import numpy as np
from palisade import Client

DIGITS = local_net.ROOT / "examples/digits"
SHORT_FUEL = [100_000_000, 1_000_000]
# The fuel limits of honest jobs: the client's default, and one that makes them long jobs.
HONEST_FUEL = [None, 10_000_000_000]
ROUNDS = 5
MORE_BLOCKS_MAX = 10
TIMEOUT_SECONDS = 300
# A job is blamed only once it has used up its CPU time. The usual deadlines expect a core for each run, but here
# all validators share the cores.
MANIFEST = """
chain_name = "palisade-local-1"
genesis = { seat_slack_blocks = 480 }
node = { alice = {}, bob = {}, carol = {}, dave = {} }
"""


def spin(net, fuel):
    options = ["--probe-attack", "spin", f"--fuel-limit={fuel}", "--key=client-1"]
    return net.json("run", "--no-wait", *options)["job"]


def ended(net, job):
    """Waits for the end of a job, and returns its record."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while (record := net.json("job", "show", job))["payment"] == "locked":
        assert time.monotonic() < deadline, record
        time.sleep(0.1)
    return record


def honest_jobs(net, client, before_round):
    """Runs digits jobs. Returns the blocks from inclusion to the final result, and the seconds, of each."""
    model = DIGITS / "digits.onnx"
    image = np.load(DIGITS / "samples/digit-00.npy")
    blocks = []
    seconds = []
    for _ in range(ROUNDS):
        before_round()
        for fuel in HONEST_FUEL:
            start = time.monotonic()
            result = client.run(model, image, fuel_limit=fuel)
            seconds.append(time.monotonic() - start)
            record = ended(net, result.proof.job)
            assert record["status"] == "succeeded" and result.outputs["label"] == [4], record
            blocks.append(record["end_height"] - record["inclusion_height"])
    return blocks, seconds


def describe(name, blocks, seconds):
    print(f"{name}: {len(blocks)} jobs settled, median {statistics.median(blocks)} blocks and", end=" ")
    print(f"{statistics.median(seconds):.2f} s, at most {max(blocks)} and {max(seconds):.2f} s", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument("--long", type=int, default=1_000_000_000, help="fuel limit of the long hostile job")
    given = parser.parse_args()
    os.environ["PALISADE"] = str(given.palisade.resolve())
    with contextlib.ExitStack() as stack:
        manifest = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()), "net.toml")
        manifest.write_text(MANIFEST)
        net = stack.enter_context(local_net.running(given.palisade, "-f", manifest))
        client = stack.enter_context(Client.testnet(directory=net.folder))
        usual = honest_jobs(net, client, lambda: None)
        describe("usual", *usual)
        # With two, every validator has one early.
        hostile = [spin(net, given.long) for _ in range(2)]
        attacked = honest_jobs(net, client, lambda: hostile.extend(spin(net, fuel) for fuel in SHORT_FUEL))
        describe("attacked", *attacked)
        records = [ended(net, job) for job in hostile]
    for record in records:
        assert (record["status"], record["reason"]) == ("failed", "run_aborted"), record
        assert len(record["seats"]) == 4 and int(record["burned"]) > 0, record
    print(f"{len(records)} hostile jobs ran on all validators, and burned {sum(int(r['burned']) for r in records)} upal")
    assert max(attacked[0]) <= statistics.median(usual[0]) + MORE_BLOCKS_MAX, attacked


if __name__ == "__main__":
    main()
