"""What a worker with a valid certificate can cost its validator."""

import json
import random

import numpy as np
from conftest import PAIR
from hostile_worker import CLAIM, INPUT_REFUSED, OK, HostileWorker
from pool_net import ECHO, TIMEOUT_SECONDS, WORKERS, fetch, wait

FOUR_WITH_AN_EMPTY_POOL = """
genesis = { block_time = "250ms", seat_slack_blocks = 480, file_wait_blocks = 480 }
node = { alice = { workers = 0 }, bob = {}, carol = {}, dave = {} }
"""


def submit(client, number):
    """Submits a job of the short lane."""
    return client.submit(ECHO, np.float32([number]), fuel_limit=1_000_000)


def test_invalid_requests_are_refused_and_false_slots_are_capped(pair):
    worker = HostileWorker(pair, "hostile", slots=513)
    assert worker.heartbeat()[0] == "malformed"
    assert worker.send(b"99.0/1\nanything")[0] == "other_release"
    pair.wait_for_log("alice", "install the node's release")
    for length in [0, 1, 100, 1_000_000]:
        assert worker.send(worker.encode(CLAIM, random.Random(length).randbytes(length)))[0] == "malformed"

    worker.slots = 512
    with worker, HostileWorker(pair, "victim") as victim:
        for address in ["inbox.victim.0", "$JS.API.STREAM.DELETE.SEATS", "seat.short.0"]:
            worker.publish("ask.hostile.node", worker.encode(CLAIM, bytes(32)), address)
        wait("three refusals", lambda: pair.metric('refusals_total{reason="foreign_reply"}') == 3)
        # After a stray reply, each request would get the reply to the one before it.
        assert victim.send(b"?")[0] == "malformed"
        wait("the configured maximum", lambda: pair.alice()["hosts"] == 256)
        assert submit(pair.client(), 5).result(TIMEOUT_SECONDS).outputs["y"] == [5]


def test_seats_that_hostile_workers_hoard_or_spoil_go_to_an_honest_one(new_net):
    # A hoarded seat gets its backup after half of its time, which is 20 s here.
    pair = new_net.start(PAIR.replace("seat_slack_blocks = 480", "seat_slack_blocks = 160"))
    client = pair.client()
    with HostileWorker(pair, "hoarder") as hoarder, HostileWorker(pair, "other") as other:
        pair.fault("kill", *WORKERS)
        jobs = [submit(client, number) for number in range(6)]
        tickets = [wait("a ticket", hoarder.pull) for _ in jobs]
        ids = [bytes.fromhex(str(job.id)) for job in jobs]
        assert set(tickets) <= set(ids)
        for worker in (hoarder, other):
            worker.heartbeat()
            worker.heartbeat()
        assert [hoarder.claim(job) for job in ids[:4]] == 4 * ["granted"]

        assert other.read_input(ids[0]) == other.finish(ids[0], INPUT_REFUSED) == "not_holder"
        assert other.claim(ids[4]) == "granted"
        assert other.finish(ids[4], OK, output=bytes(256)) == "bad_result"
        other.digest = bytes(32)
        assert other.heartbeat()[0] == "not_conforming"
        assert other.claim(ids[5]) == "hand_back"

        pair.fault("resume", WORKERS[0])
        for number, job in enumerate(jobs):
            assert job.result(TIMEOUT_SECONDS).outputs["y"] == [number]
            assert pair.was_run_by_alice(job)
    assert pair.alice()["held_slashes"] == []


def test_wrong_answers_are_slashed_once_and_the_audit_log_names_the_worker(new_net):
    net = new_net.start(FOUR_WITH_AN_EMPTY_POOL)
    client = net.client()
    jobs = []
    lies = set()

    def lie_to_new_jobs():
        jobs.extend(submit(client, 1) for _ in range(8))
        net.wait_for_blocks(1)
        claimed = [job for job in iter(liar.pull, None) if liar.claim(job) == "granted"]
        # After the first lie, alice is called last, and the other three are enough.
        if len(claimed) >= 2:
            replies = zip(claimed, liar.finish_at_once(claimed, INPUT_REFUSED), strict=True)
            lies.update(job.hex() for job, reply in replies if reply == "closed")
            net.wait_for_blocks(10)
        return net.alice()["held_slashes"]

    with HostileWorker(net, "liar", slots=32) as liar:
        wait("a slash", lie_to_new_jobs)
    for job in jobs:
        assert job.result(TIMEOUT_SECONDS).outputs["y"] == [1]
    (slash,) = net.alice()["held_slashes"]
    assert slash["job"] in lies

    def culprits():
        records = json.loads(fetch(net.api() + "/v1/audit/records?limit=100"))["records"]
        return [
            it["actor"] for it in records if it["action"] == "worker_results" and slash["job"][:16] in it["subject"]
        ]

    assert wait("the audit record", culprits) == ["worker:liar"]
