"""The commands of `palisade testnet` with workers, and the book's page about them."""

import contextlib
import fcntl
import json
import os
import pathlib
import re
import signal
import subprocess
import tempfile

from local_net import ROOT
from pool_net import ECHO, PROGRAM, TIMEOUT_SECONDS, WORKERS, fetch


def test_the_page_of_the_book(new_net, tmp_path):
    page = (ROOT / "docs/start/testnet.md").read_text().split("\n## Workers\n")[1]
    script = "".join(re.findall(r"^```sh\n(.*?)^```", page, re.M | re.S))
    (tmp_path / "palisade").symlink_to(PROGRAM)
    environment = os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    command = ["bash", "-euxo", "pipefail", "-c", script]
    with subprocess.Popen(command, cwd=tmp_path, env=environment, process_group=0) as shell:
        try:
            assert shell.wait(8 * TIMEOUT_SECONDS) == 0
        finally:
            # After a failure, the worker that the page starts may still run.
            with contextlib.suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)


def test_a_testnet_resumes_at_other_addresses_without_its_revoked_worker(pair):
    before = pair.json("testnet", "status")["pool_processes"]
    pair.pool("--revoke", WORKERS[1])
    pair.palisade("testnet", "down")
    assert not [row for row in before if pathlib.Path(f"/proc/{row['pid']}").exists()]
    slot = json.loads((pair.dir / "plan.json").read_text())["slot"]
    with open(f"{tempfile.gettempdir()}/palisade-slot-{slot}.lock") as lock:
        # Another testnet may really have taken the addresses.
        with contextlib.suppress(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        after = pair.json("testnet", "up", "--detach", "--no-gateway", "--monitoring")["pool_processes"]
    assert after[0]["address"] != before[0]["address"]
    assert [row["state"] for row in after] == ["running", "running", "waiting"]
    pair.palisade("run", ECHO, ECHO.with_name("echo-x.npy"))
    assert "Server is ready" in pair.palisade("testnet", "logs", "alice-broker", "--since", "10m")
    with pair.added_worker("later", "--slots", "2"):
        pair.expect("metric(alice, pool_workers) == 2")

    targets = json.loads((pair.dir / "monitoring/targets.json").read_text())
    labels = {"job": "palisade-worker", "instance": WORKERS[0]}
    (address,) = next(target["targets"] for target in targets if target["labels"] == labels)
    assert "palisade_worker_ready 1" in fetch(f"http://{address}/metrics")
