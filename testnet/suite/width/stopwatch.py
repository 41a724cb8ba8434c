"""What a piece of work costs: its time, and the CPU of each party."""

import contextlib
import os
import resource
import time
import urllib.request
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import local_net

# A run that was cancelled adds to the CPU of the others.
RUNS = 'palisade_sandbox_executions_total{outcome="exited"}'
JOBS = "palisade_jobs_submitted_total"
LOADS = 'palisade_sandbox_model_loads_total{result="loaded"}'
TIMEOUT_SECONDS = 30


@dataclass(frozen=True)
class Cost:
    """All times are in seconds, and all but the first are those of the CPU."""

    wall: float
    client: float
    """This process, its commands and its gateways."""
    nodes: float = 0
    """All nodes, with their sandboxes."""
    validator: float = 0
    """The mean of the nodes without their sandboxes, and one run of each job."""
    jobs: int = 0
    loads: int = 0
    """How often a validator has loaded a model, which it does for its first job with that."""

    @property
    def compared(self) -> float:
        """What would be left if no validator repeated the work of another."""
        return self.client + self.validator


class Stopwatch:
    """Measures the block of a `with` in this process, and in the children that end within it."""

    cost: Cost

    def __enter__(self) -> None:
        self._cpu_before = own_cpu_seconds()
        self._start = time.perf_counter()

    def __exit__(self, *_: object) -> None:
        self.cost = Cost(time.perf_counter() - self._start, own_cpu_seconds() - self._cpu_before)


class NetworkStopwatch(Stopwatch):
    """Also measures the gateways that this process has started, and the nodes."""

    def __init__(self, net: local_net.LocalNet) -> None:
        self._nodes = net.nodes()
        self._metrics = [node["metrics"] for node in net.endpoints()]

    # Each reading costs CPU, so it lies outside those that would count it.
    def __enter__(self) -> None:
        self._counts_before = self._counts()
        self._others_before = self._others()
        super().__enter__()

    def __exit__(self, *_: object) -> None:
        super().__exit__()
        gateways, nodes, sandboxes = differences(self._others(), self._others_before)
        runs, jobs, loads = differences(self._counts(), self._counts_before)
        one_run_of_each = sandboxes * jobs / runs if runs else 0
        self.cost = Cost(
            wall=self.cost.wall,
            client=self.cost.client + gateways,
            nodes=nodes + sandboxes,
            validator=nodes / len(self._nodes) + one_run_of_each,
            jobs=round(jobs),
            loads=round(loads),
        )

    def _others(self) -> tuple[float, float, float]:
        """The CPU seconds so far of the gateways, the nodes alone, and their sandboxes."""
        stats = local_net.process_stats()

        def family(pid: int) -> float:
            # The fields 16 and 17 of proc_pid_stat(5) are the time of children that have ended.
            ended = sum(map(int, stats[pid][13:15])) / os.sysconf("SC_CLK_TCK")
            return cpu_seconds(pid) + ended + sum(map(family, children(pid)))

        def children(parent: int) -> Iterator[int]:
            return (pid for pid, fields in stats.items() if int(fields[1]) == parent)

        nodes = sum(map(cpu_seconds, self._nodes))
        sandboxes = sum(map(family, self._nodes)) - nodes
        return sum(map(family, children(os.getpid()))), nodes, sandboxes

    def _counts(self) -> tuple[float, float, float]:
        """The runs, jobs and loads so far."""
        pages = []
        for url in self._metrics:
            with urllib.request.urlopen(url, timeout=TIMEOUT_SECONDS) as response:
                pages.append(response.read().decode())
        runs, jobs, loads = ([counter(page, it) for page in pages] for it in (RUNS, JOBS, LOADS))
        # Every node counts all jobs of the chain.
        return sum(runs), max(jobs), sum(loads)


def own_cpu_seconds() -> float:
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def cpu_seconds(pid: int) -> float:
    """Zero once it has ended. /proc counts in steps of 10 ms, which is more than some rows take."""
    # The id that clock_getcpuclockid(3) gives on Linux.
    with contextlib.suppress(OSError):
        return time.clock_gettime(~pid << 3 | 2)
    return 0


def counter(page: str, name: str) -> float:
    (line,) = (line for line in page.splitlines() if line.startswith(name))
    return float(line.split()[-1])


def differences(after: Sequence[float], before: Sequence[float]) -> list[float]:
    return [late - early for late, early in zip(after, before, strict=True)]
