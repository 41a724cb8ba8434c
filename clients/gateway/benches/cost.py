#!/usr/bin/env python3
"""What the gateway adds to a job, beside the same job through the Rust SDK.

    cargo build --release -p palisade-cli -p palisade-gateway --bins --example sdk_jobs
    clients/gateway/benches/cost.py target/x86_64-unknown-linux-gnu/release/palisade

Needs the packages of .ci/gateway-requirements.txt, and a quiet machine.
"""

import argparse
import os
import pathlib
import random
import statistics
import subprocess
import sys
import tempfile
import time

import httpx

HERE = pathlib.Path(__file__).resolve().parent
sys.path += [str(HERE.parent / "tests/suite"), str(HERE.parents[2] / "testnet/suite")]
import local_net
from harness import CHAT, DIGITS, Gateway, Palisade
from paid import REQUESTS, job_of

RERANKER = "cross-encoder/ms-marco-MiniLM-L6-v2"
# The source of a model, and a request for it.
TIMED = {
    "digits": (DIGITS, REQUESTS["infer"]),
    "rerank": (RERANKER, REQUESTS["cohere-v2"].but(model=RERANKER)),
    "schema": (CHAT, REQUESTS["schema"].but(model=CHAT, temperature=0)),
}


def seconds(action):
    start = time.perf_counter()
    action()
    return time.perf_counter() - start


def added_time(name, asked, net, gateway, given):
    """The SDK runs the very job that the gateway has made of the request."""
    job = job_of(asked.send(gateway))
    proof = net.folder / "proof.json"
    proof.write_bytes(gateway.proof(job))
    fuel = httpx.get(f"{net.api()}/v1/jobs/{job}").json()["fuel_limit"]
    command = [given.sdk_jobs, proof, str(fuel)]
    with subprocess.Popen(command, cwd=net.folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as sdk:

        def through_sdk():
            sdk.stdin.write(b"\n")
            assert sdk.stdout.readline()

        through_sdk()
        times = {through_sdk: [], lambda: job_of(asked.send(gateway)): []}
        for _ in range(given.jobs):
            for action, taken in times.items():
                # Otherwise a job would begin just after a block, and any delay would hide in the wait for the next.
                time.sleep(random.uniform(0.2, 0.4))
                taken.append(seconds(action))
    direct, through = (1e3 * statistics.median(taken) for taken in times.values())
    print(f"{name}, median of {given.jobs}: SDK {direct:.1f} ms, gateway {through:.1f} ms, {through / direct - 1:+.1%}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument("--sdk-jobs", type=pathlib.Path, help="the built example; by default examples/sdk_jobs beside the binary")
    parser.add_argument("--jobs", type=int, default=30, help="for each median")
    parser.add_argument("--only", nargs="+", choices=TIMED, default=list(TIMED))
    given = parser.parse_args()
    given.sdk_jobs = (given.sdk_jobs or given.palisade.parent / "examples/sdk_jobs").resolve()
    with tempfile.TemporaryDirectory() as home, local_net.running(given.palisade) as net:
        os.environ |= {"XDG_DATA_HOME": home, "XDG_STATE_HOME": home}
        palisade = Palisade(net.program, net.folder)
        with Gateway(palisade) as gateway:
            for name, (source, asked) in TIMED.items():
                if name in given.only:
                    palisade.json("model", "import", source)
                    added_time(name, asked, net, gateway, given)


if __name__ == "__main__":
    main()
