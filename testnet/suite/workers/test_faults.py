"""Faults under load: no job is lost, no client is blamed, and nobody is slashed. `Load` checks all three."""

import os
import signal

import numpy as np
import pytest
from load import Load, job_in_progress
from pool_net import ECHO, TIMEOUT_SECONDS, WORKERS, wait


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_another_worker_takes_over_from_a_lost_one(pair, fault):
    with Load(pair) as load:
        with job_in_progress(pair) as worker:
            pair.fault(fault, worker["name"])
        assert pair.metric("redeliveries_total") >= 1
        # It works again afterwards, and a frozen worker's late result does no harm.
        pair.fault("resume", worker["name"])
        pair.fault("kill", *set(WORKERS) - {worker["name"]})
        load.wait_for_alice()


def test_a_terminated_worker_finishes_its_run(pair):
    with job_in_progress(pair) as worker:
        # Without the other worker, only this one can give the result.
        pair.fault("kill", *set(WORKERS) - {worker["name"]})
        os.kill(worker["pid"], signal.SIGTERM)
        pair.wait_for_blocks(2)
    wait("the worker to exit", lambda: pair.process(worker["name"])["pid"] is None)
    assert pair.process(worker["name"])["exit_code"] == 0


def test_workers_restart_one_after_the_other(pair):
    with Load(pair) as load:
        for name in WORKERS:
            pair.fault("restart", name)
            load.wait_for_alice()


def test_a_revoked_worker_loses_its_seat_and_its_access(pair):
    with Load(pair):
        with job_in_progress(pair) as worker:
            # A thief would have a copy of the file that the command deletes.
            file = pair.home / f"pool/workers/{worker['name']}.pem"
            copy = file.rename(pair.folder / "stolen")
            pair.pool("--revoke", worker["name"])
            copy.rename(file)
            pair.wait_for_log(worker["name"], "if it was revoked")
        assert pair.metric("redeliveries_total") >= 1
        pair.expect("metric(alice, pool_workers) == 1")


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_seats_outlast_a_short_outage_of_the_broker(pair, fault):
    with Load(pair), job_in_progress(pair):
        # Longer than a worker's lease on its seat.
        pair.fault(fault, "alice-broker", "--for", "4s")


def test_seats_outlast_a_crash_of_the_node(pair):
    with Load(pair), job_in_progress(pair):
        pair.fault("kill", "alice", "--for", "1s")


def test_a_job_waits_until_workers_are_back(pair):
    client = pair.client()
    client.push(ECHO)
    pair.wait_for_model_on_all_workers()
    pair.fault("kill", *WORKERS)
    pair.wait_for_availability("no_workers")
    job = client.submit(ECHO, np.float32([7]))
    pair.wait_for_blocks(5)
    assert pair.get(f"/v1/jobs/{job.id}")["status"] == "queued"
    pair.fault("resume", WORKERS[0])
    assert job.result(TIMEOUT_SECONDS).outputs["y"] == [7]
    assert pair.was_run_by_alice(job)


@pytest.mark.parametrize(
    ("fault", "name"), [("kill", "alice-worker-1"), ("kill", "alice-broker"), ("pause", "alice-broker")]
)
def test_other_validators_take_over_during_a_long_outage(four, fault, name):
    with Load(four) as load:
        four.fault(fault, name)
        four.wait_for_availability("no_workers")
        assert not four.was_run_by_alice(load.next_job())
        four.fault("resume", name)
