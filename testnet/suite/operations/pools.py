"""Gives a validator a broker and workers, as `docs/operations/workers.md` says."""

import shutil

import book
from machines import Machine, wait

WORKER_METRICS_PORT = 9616


class Pool:
    """The broker runs on the operator's host, and each worker on a machine of its own."""

    def __init__(self, operator, size):
        self.operator, self.host, self.workers = operator, operator.host, []
        operator.variables["BROKER"] = f"{self.host.address}:4222"
        shutil.copy(shutil.which("nats-server"), self.host.root / "usr-local/bin")
        self.follow("Start the broker")
        for _ in range(size):
            self.add_worker()
        self.follow("Switch the node")

    def __repr__(self):
        return f"the pool of {self.operator}"

    def follow(self, heading, block=None, *, worker=None, **variables):
        return self.operator.follow("workers", heading, block, worker=worker, WORKER=worker, **variables)

    def add_worker(self):
        name = f"{self.operator}-worker-{len(self.workers) + 1}"
        self.workers.append(worker := Machine(self.operator.site, name, self.operator.media))
        self.follow("Add a worker", worker=worker)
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
