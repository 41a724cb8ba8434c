"""Many jobs at once: each has a nonce of its own, and none is lost."""

from __future__ import annotations

import pickle
import queue
import threading
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import numpy as np
import pytest

import forge
from fake_node import IMAGE, KEY, MODEL, FakeClock, FakeNode, Request, client_of
from palisade import (
    Client,
    MapError,
    PalisadeError,
    UnavailableError,
    Wallet,
)
from palisade.jobs import Job, pause
from palisade.node import Node
from palisade.protocol.encoding import u64
from palisade.protocol.keys import address_of
from palisade.protocol.state import account_key


def test_jobs_at_once_get_a_nonce_each(node: FakeNode, client: Client) -> None:
    results = client.map(MODEL, [IMAGE] * 12, parallel=5)
    assert len(results) == 12
    clients = client, Client(node.url, Wallet(KEY), chain=forge.CHAIN.id.hex())
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(lambda at: clients[at % 2].run(MODEL, IMAGE), range(8)))
    assert sorted(nonce for nonce, _ in node.jobs.values()) == list(range(20))


@pytest.mark.parametrize(
    ("hosts", "parallel", "running"),
    [([1, 1], None, 16), ([1, 3, 3], None, 24), ([], None, 16), ([256], None, 256), ([3], 5, 5)],
)
def test_a_map_runs_more_jobs_at_a_time_on_more_hosts(
    node: FakeNode,
    client: Client,
    monkeypatch: pytest.MonkeyPatch,
    hosts: list[int],
    parallel: int | None,
    running: int,
) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("palisade.batch.pause", interrupt)
    node.hosts = hosts
    with pytest.raises(KeyboardInterrupt) as caught:
        client.map(MODEL, [IMAGE] * (running + 1), parallel=parallel, fuel_limit=200_000)
    *sent, last = vars(caught.value)["results"]
    assert all(isinstance(job, Job) for job in sent)
    assert last is None


def test_a_nonce_is_used_once(node: FakeNode, client: Client) -> None:
    """A node that offers it again would take the same transfer for a retry of the first."""
    old = node.chain.state_proof(account_key(address_of(KEY.public)))
    node.replaced["GET /v1/accounts/"] = lambda request: request.document(next_nonce=0, **old)
    for _ in range(2):
        client_of(node).transfer(client.address, 1)
    assert [nonce for nonce, _ in node.jobs.values()] == [0, 1]


def test_no_more_transactions_wait_than_a_node_takes(
    node: FakeNode, client: Client, clock: FakeClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("palisade.payments._WAITING_MAX", 16)
    monkeypatch.setattr("palisade.payments.OUTAGE_SECONDS", 1)
    node.chain.is_halted = True
    for _ in range(16):
        client.submit(MODEL, IMAGE, fuel_limit=200_000)
    assert not clock.pauses
    with pytest.raises(UnavailableError, match="16 transactions of this wallet wait"):
        client.submit(MODEL, IMAGE)
    clock.meanwhile = node.resume
    client.submit(MODEL, IMAGE)
    assert len(node.jobs) == 17


def test_a_map_sends_nothing_after_a_failure_and_loses_nothing(
    node: FakeNode, client: Client
) -> None:
    def third(request: Request) -> None:
        if len(node.jobs) < 2:
            return node.honest(request)
        return request.problem(422, "tx.fee_too_low")

    node.replaced["POST /v1/tx"] = third
    with pytest.raises(MapError, match="1 of 6 inputs failed, 3 were not sent") as caught:
        client.map(MODEL, [IMAGE] * 6, parallel=6)
    kinds = [type(found).__name__ for found in caught.value.results]
    assert kinds == ["Result", "Result", "PalisadeError", "NoneType", "NoneType", "NoneType"]
    copied = pickle.loads(pickle.dumps(caught.value))
    assert (str(copied), len(copied.results)) == (str(caught.value), 6)


def test_a_map_sends_nothing_if_one_input_does_not_fit(node: FakeNode, client: Client) -> None:
    with pytest.raises(PalisadeError, match=r"inputs\[1\]: .*shape"):
        client.map(MODEL, [IMAGE, IMAGE[0]])
    assert not node.jobs


def test_an_interrupt_names_the_jobs(
    node: FakeNode, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    node.replaced["GET /v1/jobs/"] = lambda request: request.document(state="running")

    def interrupt(_: float) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(time, "sleep", interrupt)
    with pytest.raises(KeyboardInterrupt) as caught:
        client.run(MODEL, IMAGE)
    assert type(caught.value) is KeyboardInterrupt, "a shell's loop would go on after a subclass"
    assert f'client.job("{next(iter(node.jobs))}")' in str(caught.value)
    with pytest.raises(KeyboardInterrupt) as caught:
        client.map(MODEL, [IMAGE] * 2, fuel_limit=200_000)
    assert all(job in str(caught.value) for job in list(node.jobs)[1:])
    assert len(vars(caught.value)["results"]) == 2


def test_a_further_job_takes_three_requests(
    node: FakeNode, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("payments._COUNT_SECONDS", "pricing._TERMS_SECONDS", "jobs._CHECK_SECONDS"):
        monkeypatch.setattr(f"palisade.{name}", 600)
    node.stream = queue.SimpleQueue()
    client.run(MODEL, IMAGE)
    node.seen.clear()
    job = client.run(MODEL, IMAGE).proof.job
    assert node.seen == [
        "POST /v1/tx",
        f"GET /v1/jobs/{job}/statement",
        f"GET /v1/jobs/{job}/output",
    ]
    assert node.inputs[0][32:] == node.inputs[1][32:] == IMAGE.tobytes()
    assert node.inputs[0][:32] != node.inputs[1][:32], "each job has a secret of its own"


@pytest.mark.parametrize("stream", ["silent", "closed", "early"])
def test_no_result_depends_on_the_stream(
    node: FakeNode, client: Client, monkeypatch: pytest.MonkeyPatch, stream: str
) -> None:
    monkeypatch.setattr("palisade.jobs._CHECK_SECONDS", 0 if stream == "silent" else 600)
    announced: queue.SimpleQueue[str | None] = queue.SimpleQueue()
    node.stream = announced
    client._node.notices()
    if stream != "early":
        node.stream = queue.SimpleQueue()
    job = client.submit(MODEL, IMAGE)
    if stream == "closed":
        announced.put(None)
    refusals = iter(range(stream == "early"))
    node.replaced[f"GET /v1/jobs/{job.id}/statement"] = lambda request: (
        node.honest(request)
        if next(refusals, None) is None
        else request.problem(404, "job.not_decided")
    )
    assert job.result(timeout=60).proof.job == job.id
    announced.put(None)


def test_a_map_fetches_results_side_by_side(
    node: FakeNode, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Both jobs are announced before the first is fetched, and their requests must meet."""

    def pause_for_all(asked: Node, jobs: Iterable[Job]) -> None:
        for job in jobs:
            pause(asked, [job])

    monkeypatch.setattr("palisade.jobs._PAUSE_SECONDS", 60)
    monkeypatch.setattr("palisade.batch.pause", pause_for_all)
    node.stream, meeting = queue.SimpleQueue(), threading.Barrier(2, timeout=10)

    def meet(request: Request) -> None:
        with suppress(threading.BrokenBarrierError):
            meeting.wait()
        node.honest(request)

    node.replaced["GET /v1/jobs/"] = meet
    results = client.map(MODEL, [IMAGE] * 2, fuel_limit=200_000)
    assert [result.proof.job for result in results] == list(node.jobs)
    assert not meeting.broken


def test_several_inputs_in_one_job(node: FakeNode, client: Client) -> None:
    node.chain.result = bytes(32) + b"\0\1\1y\2\1" + u64(3) + bytes([7, 8, 9])
    twice = np.concatenate([IMAGE, IMAGE + 1])
    results = client.map(MODEL, [IMAGE, twice, twice, IMAGE], per_job=2)
    assert [result.outputs["y"].tolist() for result in results] == [[7], [8, 9], [7, 8], [9]]
    assert node.inputs[0][32:] == IMAGE.tobytes() + twice.tobytes()
    assert results[0].proof is results[1].proof
    assert results[0].cost + results[1].cost == results[0].proof.cost
    with pytest.raises(MapError, match=r"2 of 2 inputs failed.*shape \[3\], not 2 rows"):
        client.map(MODEL, [IMAGE] * 2, per_job=2)
