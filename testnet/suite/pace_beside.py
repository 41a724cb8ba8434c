"""Compares the pace of a founded members' chain of four with that of the last release.

    python testnet/suite/pace_beside.py PALISADE PREVIOUS

Each binary founds a chain as in `pace.py`, and the two take turns at each measurement. Build both
with the same profile. This needs root, prints a Markdown table, and fails if a limit is missed.
"""

import argparse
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
from pace import API_PORT, PAUSE_SECONDS, Chain, Firm, in_namespaces, rate, say, wait

NEAR_SECONDS = 0.01
SLOW_SECONDS = 1.2
LONE_CALLS = 7
BUSY_SECONDS = 15
IDLE_SECONDS = 30
OUTAGE_SECONDS = 4
# One member has been slow for a while when the measurement begins.
SETTLING_SECONDS = 6
DEMO: pathlib.Path = local_net.ROOT / "examples/demo"


def set_delays(chain: Chain, seconds: float) -> None:
    for firm in chain.firms:
        firm.host.set_delay(seconds)


def lone_seconds(chain: Chain, delay_seconds: float) -> float:
    set_delays(chain, delay_seconds)
    waits: list[float] = []
    for _ in range(LONE_CALLS):
        time.sleep(PAUSE_SECONDS)
        waits.append(chain.call_seconds())
    return statistics.median(waits)


def idle_megabytes_an_hour(chain: Chain) -> float:
    time.sleep(PAUSE_SECONDS)
    _, before = chain.usage()
    time.sleep(IDLE_SECONDS)
    return float(chain.usage()[1] - before) / IDLE_SECONDS * 3600 / 1e6


def cores_while_a_job_runs(chain: Chain) -> float:
    """Of the nodes themselves, without the sandboxes."""
    pids = [firm.node_pid() for firm in chain.firms]

    def cpu_seconds() -> float:
        stats = local_net.process_stats()
        ticks = sum(int(field) for pid in pids for field in stats[pid][11:13])
        return ticks / os.sysconf("SC_CLK_TCK")

    job = ["run", DEMO / "spin.onnx", DEMO / "spin-x.npy"]
    # The first job also pushes and loads the model.
    chain.founder.run(*job, home="wallet")
    chain.founder.run(*job, "--no-wait", home="wallet")
    time.sleep(0.5)
    before, start = cpu_seconds(), time.monotonic()
    time.sleep(1)
    cores = (cpu_seconds() - before) / (time.monotonic() - start)
    chain.call_seconds()
    return cores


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
            lambda chain: lone_seconds(chain, 0),
            lambda new, old: new <= old / 2,
        ),
        Figure(
            "a lone answer with links of 10 ms, s",
            lambda chain: lone_seconds(chain, NEAR_SECONDS),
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
            "an answer with one link of 1.2 s, over the usual one",
            slow_link_factor,
            lambda new, _: new <= 1.5,
        ),
        Figure(
            f"the longest wait around {outages} kills and freezes, s",
            lambda chain: longest_wait(chain, outages),
            lambda new, _: new <= 1,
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
    given = parser.parse_args()
    in_namespaces()
    chains = [chain_of(given.palisade), chain_of(given.previous)]
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(Chain.found, chains))
    say("| |this release|the last one| |\n|---|--:|--:|---|")
    missed = 0
    for figure in figures(given.outages):
        new, old = map(figure.measure, chains)
        holds = figure.holds(new, old)
        say(f"|{figure.name}|{new:.3g}|{old:.3g}|{'' if holds else 'missed'}|")
        missed += not holds
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
