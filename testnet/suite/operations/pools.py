"""Gives a validator a broker and workers, as `docs/operations/workers.md` says."""

import re
import shutil

import book
from machines import Machine, wait

WORKER_METRICS_PORT = 9616
FIRST_WORKER_COMMANDS_MAX = 6
# The machines have no SSH server, so the file travels on the media that they share.
SCP = '#!/bin/sh\nmkdir -p "$(dirname "/media/$3")" && cp "$1" "$2" "/media/$3"\n'


def first_worker_commands():
    """All commands of that section, including those that install packages, and each part of a chain."""
    section = (book.PAGES / "workers.md").read_text().split("### The first worker")[1].split("\n##")[0]
    script = "".join(re.findall(r"^```\w*\n(.*?)^```", section, re.M | re.S))
    return [part for part in re.split(r"[&|;\n]|\$\(", script) if part.strip() and not part.startswith("#")]


class Pool:
    """The broker runs on the operator's host, and each worker on a machine of its own."""

    def __init__(self, operator, size):
        self.operator = operator
        self.host = operator.host
        self.workers = []
        operator.variables["BROKER"] = f"{self.host.address}:4222"
        shutil.copy(shutil.which("nats-server"), self.host.root / "usr-local/bin")
        self.host.write("usr-local/bin/scp", SCP)
        self.host.must("chmod +x /usr/local/bin/scp")
        assert len(first_worker_commands()) <= FIRST_WORKER_COMMANDS_MAX, first_worker_commands()
        for _ in range(size):
            self.add_worker()
        self.host.must("palisade status --until earning")

    def __repr__(self):
        return f"the pool of {self.operator}"

    def follow(self, heading, *, worker=None, **variables):
        shown = ""
        for block, (_, commands) in enumerate(book.BLOCKS["workers", heading]):
            shown += self.operator.follow(
                "workers", heading, block, worker=worker, WORKER=worker, WORKER_HOST=worker, **variables
            )
            if "scp " in commands:
                worker.must(f"mv {worker}:/etc/* /etc/")
        return shown

    def add_worker(self):
        name = f"{self.operator}-worker-{len(self.workers) + 1}"
        self.workers.append(worker := Machine(self.operator.site, name, self.operator.media))
        # What the package installs. The machines share a read-only /usr.
        worker.must("install palisade /usr/local/bin/; cp palisade-worker.service /etc/systemd/system/")
        self.follow("Add a worker" if self.workers[1:] else "The first worker", worker=worker)
        return worker

    def wait_for(self, workers):
        """Waits until the node has exactly these workers."""
        names = lambda: {row["name"] for row in self.host.ask("status")["pool"]["workers"]}
        wait(f"{self} to have {workers}", lambda: names() == {worker.name for worker in workers})

    def metric(self, name):
        return book.metric(self.host, f"palisade_pool_{name}")

    def assert_works(self, workers, submit=lambda: None):
        """Waits until each of these workers has run another seat, and the node has accepted results."""
        wait(f"{workers} to be ready", lambda: all(readiness(worker) == "ok" for worker in workers))
        seats = lambda worker: worker_metric(worker, "palisade_worker_seats_total")
        counts = lambda: [self.metric("results_total"), *map(seats, workers)]
        before = counts()

        def have_grown():
            submit()
            return all(new > old for new, old in zip(counts(), before))

        wait(f"results from {workers}", have_grown)


def worker_metric(worker, name):
    return book.metric(worker, name, WORKER_METRICS_PORT)


def readiness(worker):
    """`ok`, or why the worker takes no seats; empty if it does not run."""
    return worker.run(f"curl -s 127.0.0.1:{WORKER_METRICS_PORT}/readyz").stdout.strip()
