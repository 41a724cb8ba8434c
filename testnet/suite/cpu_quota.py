"""Control groups that give processes a part of a core. They need root."""

import os
import pathlib
import time

PERIOD_US = 100_000
CGROUPS = pathlib.Path("/sys/fs/cgroup")
IS_UNIFIED = (CGROUPS / "cgroup.controllers").exists()


class Group:
    """A control group of the CPU controller, which is removed with its descendants at the end."""

    def __init__(self, path):
        self.path = path

    def __enter__(self):
        if IS_UNIFIED:
            (self.path.parent / "cgroup.subtree_control").write_text("+cpu +memory +pids")
        self.path.mkdir()
        return self

    def __exit__(self, *_):
        for folder, _, _ in os.walk(self.path, topdown=False):
            procs = pathlib.Path(folder, "cgroup.procs")
            wait_until(lambda procs=procs: not procs.read_text(), "the processes have ended")
            os.rmdir(folder)

    def launcher(self):
        """The start of a command that runs the rest in this group."""
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', self.path / "cgroup.procs"]

    def limit(self, cores):
        """Sets the quota, or removes it if `cores` is `None`."""
        name, unlimited = ("cpu.max", "max") if IS_UNIFIED else ("cpu.cfs_quota_us", "-1")
        (self.path / name).write_text(str(round(cores * PERIOD_US)) if cores else unlimited)


def own_group():
    if IS_UNIFIED:
        return CGROUPS
    rows = (line.split(":") for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    return next(CGROUPS / "cpu" / path[1:] for _, names, path in rows if "cpu" in names.split(","))


def wait_until(condition, what):
    deadline = time.monotonic() + 300
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit(f"timed out before {what}")
        time.sleep(0.2)
