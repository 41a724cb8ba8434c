"""Jobs that run while a test injects a fault."""

import concurrent.futures
import contextlib
import os
import pathlib
import signal
import threading

import numpy as np
import onnx
from local_net import ROOT, read_stat
from pool_net import ECHO, TIMEOUT_SECONDS, WORKERS, wait

# Four times the work of the demo's `spin`, which a fast host can end before a busy test has found its sandbox.
SPIN_SIDE = 2560
# Far more than the models need, so that the sandbox's time limits outlast a fault or a busy machine.
ECHO_FUEL = 200_000_000
SPIN_FUEL = 20_000_000_000
# A sandbox that has used this many clock ticks runs `spin`, and not `echo`.
BUSY_TICKS = 8


class Load:
    """Runs small jobs, three at a time. At the end, all must have their verified result, and nobody a penalty."""

    def __init__(self, net):
        self.net = net
        self.finished = []
        self.stop = threading.Event()

    def __enter__(self):
        self.thread = concurrent.futures.ThreadPoolExecutor(1).submit(self.run)
        try:
            self.wait_for_alice()
        except BaseException:
            self.stop.set()
            raise
        return self

    def __exit__(self, error, *_):
        try:
            if error is None:
                self.wait_for_alice()
        finally:
            self.stop.set()
            self.thread.result()
        for job in self.finished:
            self.net.settled_seats(job)
        self.net.expect("jobs(failed) == 0 && agree && supply_conserved")
        self.net.expect("slashes == 0 && none(slash_held, validators) && all(active, validators)")

    def run(self):
        client = self.net.client("client-1")
        while not self.stop.is_set():
            inputs = [np.float32([len(self.finished), index]) for index in range(3)]
            for job, x in [(client.submit(ECHO, x, fuel_limit=ECHO_FUEL), x) for x in inputs]:
                assert np.array_equal(job.result(TIMEOUT_SECONDS).outputs["y"], x)
                self.finished.append(job)

    def next_job(self):
        """Waits for the result of a job that is submitted after this call."""
        index = len(self.finished) + 3
        wait("the next job", lambda: self.thread.result() if self.thread.done() else len(self.finished) > index)
        return self.finished[index]

    def wait_for_alice(self):
        wait("a result from alice's pool", lambda: self.net.was_run_by_alice(self.next_job()))


def spin(side):
    """The demo's `spin` with matrices of another size. Its work grows with the cube of `side`."""
    model = onnx.load(ROOT / "examples/demo/spin.onnx")
    (shape,) = (tensor for tensor in model.graph.initializer if tensor.name == "side")
    shape.CopyFrom(onnx.numpy_helper.from_array(np.int64([side, side]), "side"))
    return model


def stat_of(pid):
    stat = read_stat(pathlib.Path(f"/proc/{pid}/stat"))
    return stat and stat[1]


class Sandboxes:
    """Finds the sandboxes of some workers. It reads the parent of a process only once, because each read
    can wait for the thread of `Load`, and a run can end during a pass over all processes.
    """

    def __init__(self, workers):
        self.workers = workers
        self.parents = {}
        self.update()

    def update(self):
        pids = {int(name) for name in os.listdir("/proc") if name.isdigit()}
        self.parents = {pid: parent for pid, parent in self.parents.items() if pid in pids}
        for pid in pids - self.parents.keys():
            if stat := stat_of(pid):
                self.parents[pid] = int(stat[1])

    def stop_busy(self):
        """Stops the sandbox that runs `spin`, if there is one, and returns its worker and a pidfd."""
        self.update()
        for pid, parent in self.parents.items():
            # A sandbox is the child of a launcher, which is the child of a worker.
            worker = self.workers.get(self.parents.get(parent))
            if worker and (stat := stat_of(pid)) and int(stat[11]) >= BUSY_TICKS:
                pidfd = os.pidfd_open(pid)
                signal.pidfd_send_signal(pidfd, signal.SIGSTOP)
                return worker, pidfd
        return None


@contextlib.contextmanager
def job_in_progress(net):
    """Yields the worker of alice that is in the middle of a job. The run cannot end before the block does.

    Afterwards alice must attest that job, whatever has happened to the worker.
    """
    client = net.client()
    workers = {row["pid"]: row for row in map(net.process, WORKERS)}
    model = spin(SPIN_SIDE)
    client.push(model)
    sandboxes = Sandboxes(workers)
    with concurrent.futures.ThreadPoolExecutor(1) as thread:
        search = thread.submit(wait, "a worker to run the job", sandboxes.stop_busy, pause=0.02)
        job = client.submit(model, np.float32([0.5]), fuel_limit=SPIN_FUEL)
    worker, sandbox = search.result()
    try:
        yield worker
    finally:
        with contextlib.suppress(ProcessLookupError):
            signal.pidfd_send_signal(sandbox, signal.SIGCONT)
        os.close(sandbox)
    assert job.result(TIMEOUT_SECONDS).outputs["y"] == [1]
    assert net.was_run_by_alice(job)
