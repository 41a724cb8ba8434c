"""A testnet in a temporary folder, for the scripts beside this file."""

import contextlib
import json
import os
import pathlib
import subprocess
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
# Without these a testnet records its jobs in its own folder, and not in the developer's database.
for variable in ("PALISADE_DATABASE", "PALISADE_DATABASE_PASSWORD_FILE", "PALISADE_KEEP"):
    os.environ.pop(variable, None)


def read_stat(path):
    """The name of a process or thread, and the fields of proc_pid_stat(5) from the third on. `None` if it has ended."""
    try:
        name, fields = path.read_text().split("(", 1)[1].rsplit(")", 1)
    except OSError:
        return None
    return name, fields.split()


def process_stats():
    """The fields of `read_stat` for each process id."""
    paths = (pathlib.Path("/proc", pid, "stat") for pid in os.listdir("/proc") if pid.isdigit())
    stats = {int(path.parent.name): read_stat(path) for path in paths}
    return {pid: stat[1] for pid, stat in stats.items() if stat}


def cpu_seconds_by_process(ancestors):
    """The CPU time so far of these processes and of each descendant. It includes their children that have ended."""
    stats = process_stats()
    family = list(ancestors)
    seconds = {}
    while family:
        pid = family.pop()
        # The fields 14 to 17 of proc_pid_stat(5).
        seconds[pid] = sum(map(int, stats[pid][11:15])) / os.sysconf("SC_CLK_TCK")
        family += [child for child, stat in stats.items() if int(stat[1]) == pid]
    return seconds


class LocalNet:
    """Four validators of one binary."""

    def __init__(self, program, folder):
        self.program = program
        self.folder = folder

    def palisade(self, *args):
        """Runs a command in the testnet's folder, and returns what it has printed."""
        done = subprocess.run([self.program, "--quiet", *args], cwd=self.folder, capture_output=True, text=True)
        if done.returncode:
            raise SystemExit(f"{args[:2]}: exit {done.returncode}\n{done.stdout}{done.stderr}")
        return done.stdout

    def json(self, *args):
        return json.loads(self.palisade("--output", "json", *args))

    def description(self):
        (file,) = self.folder.glob("*/*/endpoints.json")
        return json.loads(file.read_text())

    def endpoints(self):
        return self.description()["nodes"]

    def nodes(self):
        """The process ids of the nodes."""
        return [node["pid"] for node in self.endpoints()]

    def api(self):
        """The URL of the first node."""
        return self.endpoints()[0]["api"]

    def cpu_seconds(self):
        """The CPU time of all nodes, brokers and workers, their launchers, and all sandboxed processes so far."""
        pools = self.description().get("pool_processes", [])
        return sum(cpu_seconds_by_process(self.nodes() + [process["pid"] for process in pools]).values())


@contextlib.contextmanager
def started(program, *options):
    """Starts a testnet with exactly these options of `testnet up`, and stops it at the end."""
    with tempfile.TemporaryDirectory() as folder:
        net = LocalNet(program.resolve(), pathlib.Path(folder))
        net.palisade("testnet", "up", "--detach", *options)
        try:
            yield net
        finally:
            net.palisade("testnet", "down")


def running(program, *options):
    """As `started`, for a script that needs no gateway or starts its own."""
    return started(program, "--no-gateway", *options)
