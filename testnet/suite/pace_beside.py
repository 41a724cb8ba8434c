"""Compares the pace of a founded members' chain of four with that of the last release.

    python testnet/suite/pace_beside.py PALISADE PREVIOUS

Each binary founds a chain as in `pace.py`, and the two take turns at each measurement. Build both
with the same profile. This needs root, prints a Markdown table, and fails if a limit is missed.
"""

import argparse
import functools
import json
import os
import pathlib
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import delayed_hosts
import local_net
import numpy as np
import onnx
from pace import API_PORT, GATEWAY_PORT, PAUSE_SECONDS, Chain, Firm, in_namespaces, rate, say, wait

NEAR_SECONDS = 0.01
FAR_SECONDS = 0.08
SLOW_SECONDS = 1.2
LONE_CALLS = 7
BUSY_SECONDS = 15
# Enough to keep four validators on two cores busy.
LOAD_CALLERS = 128
LOAD_SECONDS = 20
# As long as 32 idle blocks, which share one flush of the state.
IDLE_SECONDS = 64
RUNNING_SECONDS = 5
# With matrices of this side, `spin` runs about thirty times as long.
LONG_SIDE = 5_000
LONG_FUEL = "50000000000"
OUTAGE_SECONDS = 4
# One member has been slow for a while when the measurement begins.
SETTLING_SECONDS = 6
DEMO: pathlib.Path = local_net.ROOT / "examples/demo"


def set_delays(chain: Chain, seconds: float) -> None:
    for firm in chain.firms:
        firm.host.set_delay(seconds)


def lone_seconds_with(chain: Chain, delay_seconds: float) -> float:
    set_delays(chain, delay_seconds)
    return lone_seconds(chain)


def lone_seconds(chain: Chain) -> float:
    waits: list[float] = []
    for _ in range(LONE_CALLS):
        time.sleep(PAUSE_SECONDS)
        waits.append(chain.call_seconds())
    return statistics.median(waits)


@dataclass(frozen=True)
class Load:
    jobs_a_second: float
    # Of all nodes, with their sandboxes.
    cpu_milliseconds_a_job: float


@functools.cache
def full_load(chain: Chain) -> Load:
    """A gateway that stores nothing gives each call a job of its own."""
    port = GATEWAY_PORT + 1
    gateway = chain.start_gateway(port, "--no-store")
    cpu_before, start = chain.usage()[0], time.monotonic()

    def call_until_the_end(_: int) -> int:
        answers = 0
        while time.monotonic() < start + LOAD_SECONDS:
            assert chain.ask(port)
            answers += 1
        return answers

    with ThreadPoolExecutor(LOAD_CALLERS) as pool:
        jobs = sum(pool.map(call_until_the_end, range(LOAD_CALLERS)))
    seconds = time.monotonic() - start
    # The settlement of the last jobs is a part of their cost.
    time.sleep(1)
    cpu_seconds = (chain.usage()[0] - cpu_before) * len(chain.firms)
    gateway.terminate()
    gateway.wait()
    return Load(jobs / seconds, 1_000 * cpu_seconds / jobs)


def idle_megabytes_an_hour(chain: Chain) -> float:
    time.sleep(PAUSE_SECONDS)
    _, before = chain.usage()
    time.sleep(IDLE_SECONDS)
    return float(chain.usage()[1] - before) / IDLE_SECONDS * 3600 / 1e6


def cores_while_a_job_runs(chain: Chain) -> float:
    """Of the nodes themselves, without the sandboxes."""
    founder = chain.founder
    pids = [firm.node_pid() for firm in chain.firms]

    def cpu_seconds() -> float:
        stats = local_net.process_stats()
        ticks = sum(int(field) for pid in pids for field in stats[pid][11:13])
        return ticks / os.sysconf("SC_CLK_TCK")

    def is_running() -> bool:
        newest = json.loads(founder.request(API_PORT, "/v1/jobs?limit=1"))["jobs"][0]
        return bool(newest["status"] == "running")

    model = founder.folder / "long.onnx"
    write_long_spin(model)
    founder.run("model", "push", model, "--name", model.stem, home="wallet")
    options = ["--fuel-limit", LONG_FUEL, "--no-wait"]
    founder.run("run", model, DEMO / "spin-x.npy", *options, home="wallet")
    wait("the job's start", is_running)
    time.sleep(1)
    before, start = cpu_seconds(), time.monotonic()
    time.sleep(RUNNING_SECONDS)
    cores = (cpu_seconds() - before) / (time.monotonic() - start)
    assert is_running(), "the job is too short for this host"
    wait("the job's end", lambda: not is_running())
    return cores


def write_long_spin(path: pathlib.Path) -> None:
    model = onnx.load(DEMO / "spin.onnx")
    side = next(weight for weight in model.graph.initializer if weight.name == "side")
    side.CopyFrom(onnx.numpy_helper.from_array(np.full(2, LONG_SIDE, np.int64), side.name))
    onnx.save(model, path)


def rounds_failed_for_a_far_validator(chain: Chain) -> float:
    """The others are close to each other, and transactions reach it last."""
    set_delays(chain, 0)
    chain.firms[-1].host.set_delay(FAR_SECONDS)
    before: float = chain.failed_rounds()
    chain.calls(BUSY_SECONDS)
    lone_seconds(chain)
    set_delays(chain, NEAR_SECONDS)
    return float(chain.failed_rounds() - before)


def slow_link_factor(chain: Chain) -> float:
    usual: float = statistics.median(chain.calls(BUSY_SECONDS))
    chain.firms[-1].host.set_delay(SLOW_SECONDS)
    chain.calls(SETTLING_SECONDS)
    slowed: float = statistics.median(chain.calls(BUSY_SECONDS))
    set_delays(chain, NEAR_SECONDS)
    return slowed / usual


def kill(firm: Firm) -> None:
    firm.end_node(signal.SIGKILL)
    time.sleep(OUTAGE_SECONDS)
    firm.start("node", "run")


def freeze(firm: Firm) -> None:
    pid = firm.node_pid()
    os.kill(pid, signal.SIGSTOP)
    time.sleep(OUTAGE_SECONDS)
    os.kill(pid, signal.SIGCONT)


def longest_wait(chain: Chain, outages: int) -> float:
    def disturb() -> None:
        for number in range(outages):
            firm = chain.firms[1 + number % 3]
            [kill, freeze][number % 2](firm)
            wait("its votes", lambda firm=firm: is_signing(firm))
            time.sleep(OUTAGE_SECONDS)

    waits: list[float] = []
    with ThreadPoolExecutor(1) as pool:
        disturbing = pool.submit(disturb)
        while not disturbing.done():
            waits.append(chain.call_seconds())
        disturbing.result()
    return max(waits)


def is_signing(firm: Firm) -> bool:
    return bool(json.loads(firm.request(API_PORT, "/v1/status") or "{}").get("signing"))


@dataclass(frozen=True)
class Figure:
    name: str
    measure: Callable[[Chain], float]
    # Whether this release's value is good enough beside that of the last one.
    holds: Callable[[float, float], bool]


def figures(outages: int) -> list[Figure]:
    return [
        Figure(
            "a lone answer without delay, s",
            lambda chain: lone_seconds_with(chain, 0),
            lambda new, old: new <= old / 2,
        ),
        Figure(
            "a lone answer with links of 10 ms, s",
            lambda chain: lone_seconds_with(chain, NEAR_SECONDS),
            lambda new, old: new <= old * 3 / 5,
        ),
        Figure(
            "answers a second",
            lambda chain: rate(chain.calls(BUSY_SECONDS)),
            lambda new, old: new >= old * 1.4,
        ),
        Figure(
            "cores of all nodes while a job runs",
            cores_while_a_job_runs,
            lambda new, old: new <= old / 3,
        ),
        Figure(
            "what an idle node writes, MB an hour",
            idle_megabytes_an_hour,
            lambda new, old: new <= old / 2,
        ),
        Figure(
            "failed rounds with one validator 80 ms away",
            rounds_failed_for_a_far_validator,
            lambda new, _: new == 0,
        ),
        Figure(
            "an answer with one link of 1.2 s, over the usual one",
            slow_link_factor,
            lambda new, _: new <= 1.5,
        ),
        Figure(
            f"the longest wait around {outages} kills and freezes, s",
            lambda chain: longest_wait(chain, outages),
            lambda new, _: new <= 1,
        ),
        # Last, because the records of so many jobs take minutes to leave the state.
        Figure(
            "jobs a second under full load",
            lambda chain: full_load(chain).jobs_a_second,
            lambda new, old: new >= old,
        ),
        Figure(
            "CPU of all nodes for a job under full load, ms",
            lambda chain: full_load(chain).cpu_milliseconds_a_job,
            lambda new, old: new <= old,
        ),
    ]


def chain_of(program: pathlib.Path) -> Chain:
    hosts = delayed_hosts.connected(4, NEAR_SECONDS)
    return Chain(program.resolve(), hosts, pathlib.Path(tempfile.mkdtemp()))


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument("previous", type=pathlib.Path)
    parser.add_argument("--outages", type=int, default=30)
    parser.add_argument("--only", default="", help="only the figures whose names have this text")
    given = parser.parse_args()
    in_namespaces()
    chains = [chain_of(given.palisade), chain_of(given.previous)]
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(Chain.found, chains))
    say("| |this release|the last one| |\n|---|--:|--:|---|")
    missed = 0
    for figure in (it for it in figures(given.outages) if given.only in it.name):
        new, old = map(figure.measure, chains)
        holds = figure.holds(new, old)
        say(f"|{figure.name}|{new:.3g}|{old:.3g}|{'' if holds else 'missed'}|")
        missed += not holds
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
