"""A client never pays because validators are slow. The test needs root, to create cgroups."""

import contextlib
import os
import pathlib
import time

import httpx
import local_net
import openai
from harness import MINILM, Gateway, Palisade, wait_for

CGROUPS = pathlib.Path("/sys/fs/cgroup")


def family(pid):
    """A process and its descendants."""
    yield pid
    for children in pathlib.Path(f"/proc/{pid}/task").glob("*/children"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            for child in children.read_text().split():
                yield from family(child)


def move(pids, group):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            (group / "cgroup.procs").write_text(str(pid))


@contextlib.contextmanager
def tenth_of_a_core(pid):
    """Limits a node to 10 ms of every 100 ms. With cgroups v1, that includes its runs."""
    is_v2 = (CGROUPS / "cgroup.controllers").exists()
    parent = CGROUPS if is_v2 else CGROUPS / "cpu"
    group = parent / f"palisade-slow-{pid}"
    group.mkdir()

    def is_emptied():
        pids = (group / "cgroup.procs").read_text().split()
        move(pids, parent)
        return not pids

    try:
        (group / ("cpu.max" if is_v2 else "cpu.cfs_quota_us")).write_text("10000")
        move(family(pid), group)
        yield
        assert "nr_throttled 0\n" not in (group / "cpu.stat").read_text()
    finally:
        wait_for(is_emptied)
        group.rmdir()


def test_the_readme_snippet_is_slow_or_refunded_on_slow_validators(minilm, monkeypatch):
    monkeypatch.setenv("PALISADE__NET__UPLINK", "12MiB")
    monkeypatch.setenv("PALISADE__STORAGE__LINK_MODELS_FROM", "[]")
    program = pathlib.Path(os.environ["PALISADE"])
    with local_net.running(program) as net, contextlib.ExitStack() as stack:
        gateway = stack.enter_context(Gateway(Palisade(program, net.folder)))
        for pid in net.nodes():
            stack.enter_context(tenth_of_a_core(pid))

        def jobs():
            return httpx.get(f"{net.api()}/v1/jobs", timeout=60).json()["jobs"]

        began = time.monotonic()
        try:
            response = gateway.openai.embeddings.create(
                model=MINILM, input=["a sentence"]
            )
            assert len(response.data[0].embedding) == 384
        except openai.InternalServerError as error:
            print(error)
        print(f"the snippet took {time.monotonic() - began:.0f} s")

        wait_for(
            lambda: (
                (found := jobs())
                and all(
                    job["payment"] == "settled" for job in found
                )
            )
        )
        for job in jobs():
            declines = {seat.get("declined") for seat in job["seats"]}
            print(job["status"], job["cost"], declines)
            assert declines <= {
                None,
                "out_of_time",
                "model_missing",
                "superseded",
                "unavailable",
            }, job
            assert job["status"] == "succeeded" or int(job["cost"]) == 0, job
