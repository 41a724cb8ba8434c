"""A testnet in which alice has a pool, and what the tests ask about it."""

import contextlib
import json
import os
import pathlib
import signal
import socket
import subprocess
import time
import urllib.error
import urllib.request

from local_net import ROOT, LocalNet
from palisade import Client

PROGRAM = pathlib.Path(os.environ["PALISADE"]).resolve()
ECHO = ROOT / "examples/demo/echo.onnx"
WORKERS = ["alice-worker-1", "alice-worker-2"]
# Long enough for a very busy machine.
TIMEOUT_SECONDS = 120


def wait(what, condition, pause=0.1):
    """Returns the first true value of `condition`."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(pause)
    return value


def fetch(url):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(url, timeout=TIMEOUT_SECONDS) as response:
        return response.read().decode()


def metric_at(url, series):
    (value,) = (line.split()[-1] for line in fetch(url).splitlines() if line.startswith(f"{series} "))
    return float(value)


class Worker:
    def __init__(self, pid, address):
        self.pid = pid
        self.address = address

    def readiness(self):
        """The text of /readyz: "ok", or what is wrong."""
        try:
            return fetch(f"http://{self.address}/readyz").strip()
        except urllib.error.HTTPError as error:
            return error.read().decode()
        except OSError as error:
            return str(error)

    def wait_until_ready(self):
        wait("the worker to be ready", lambda: self.readiness() == "ok")

    def metric(self, series):
        return metric_at(f"http://{self.address}/metrics", f"palisade_{series}")


class PoolNet(LocalNet):
    def __init__(self, program, folder):
        super().__init__(program, folder)
        self.dir = folder / "palisade-testnet/default"
        self.home = self.dir / "nodes/alice"
        self.clients = contextlib.ExitStack()

    def start(self, manifest):
        (self.folder / "net.toml").write_text(f'chain_name = "palisade-local-1"\n{manifest}')
        self.palisade("testnet", "up", "--detach", "--no-gateway", "-f", "net.toml")
        return self

    def client(self, account="client-0"):
        """A client of bob, because a job's input is lost if the only node that has it crashes."""
        bob = self.endpoints()[1]["api"]
        client = Client(bob, chain=self.dir / "genesis.toml", account=account, checkpoint=bob)
        return self.clients.enter_context(client)

    def get(self, path):
        """Asks bob, who has seen all that his clients have."""
        return json.loads(fetch(self.endpoints()[1]["api"] + path))

    def alice(self):
        """Her record on the chain."""
        return next(row for row in self.get("/v1/validators")["validators"] if row["moniker"] == "alice")

    def process(self, name):
        """The state of a broker or worker."""
        return next(row for row in self.json("testnet", "status")["pool_processes"] if row["name"] == name)

    def metric(self, name):
        """The value of alice's metric `palisade_pool_NAME`."""
        return self.node_metric(f"pool_{name}")

    def node_metric(self, series):
        return metric_at(self.endpoints()[0]["metrics"], f"palisade_{series}")

    def as_operator(self, *args):
        """Runs a command in alice's home, which may fail."""
        return subprocess.run([self.program, "--home", self.home, *args], capture_output=True, text=True, check=False)

    def fault(self, *args):
        self.palisade("testnet", "fault", *args)

    def pool(self, *args):
        """Runs `palisade node pool` for alice, and reloads her broker."""
        self.palisade("--home", self.home, "node", "pool", *args)
        os.kill(self.process("alice-broker")["pid"], signal.SIGHUP)

    @contextlib.contextmanager
    def added_worker(self, name, *options, launcher=()):
        """Runs a further worker of alice, and yields it as a `Worker`."""
        self.pool("--add", name)
        with socket.create_server(("127.0.0.1", 0)) as free:
            address = f"127.0.0.1:{free.getsockname()[1]}"
        command = [*launcher, self.program, "node", "worker", "--metrics", address]
        command += ["--credentials", self.home / f"pool/workers/{name}.pem", "--cache", self.folder / name]
        command += [*options, "--allow-degraded", "landlock-abi,namespaces"]
        with subprocess.Popen(command) as worker:
            try:
                yield Worker(worker.pid, address)
            finally:
                worker.terminate()

    def expect(self, expression):
        self.palisade("testnet", "wait", expression, "--timeout", f"{TIMEOUT_SECONDS}s")

    def wait_for_blocks(self, count):
        self.expect(f"height >= {self.get('/v1/status')['height'] + count}")

    def wait_for_availability(self, state):
        wait(f"alice to be {state}", lambda: self.alice()["availability"]["state"] == state)

    def wait_for_model_on_all_workers(self):
        """A push returns when one worker has the model. Alice loses it if she hears only the others for a moment."""

        def counts():
            return [worker["models"] for worker in self.json("--home", self.home, "status")["pool"]["workers"]]

        wait("all workers to have the model", lambda: counts() == [1] * len(WORKERS))

    def wait_for_log(self, name, text):
        wait(f"{text!r} in the log of {name}", lambda: text in self.palisade("testnet", "logs", name), pause=0.5)

    def settled_seats(self, job):
        """Waits until a job is paid, checks that no seat was wrong or blamed it, and returns the seats by name."""
        wait(f"job {job.id} to settle", lambda: self.get(f"/v1/jobs/{job.id}")["payment"] == "settled")
        seats = self.get(f"/v1/jobs/{job.id}")["seats"]
        for seat in seats:
            assert not seat["wrong"] and seat["declined"] in (None, "unavailable", "model_missing"), seat
        return {seat["moniker"]: seat for seat in seats}

    def was_run_by_alice(self, job):
        seat = self.settled_seats(job).get("alice")
        return seat is not None and seat["state"] == "attested"
