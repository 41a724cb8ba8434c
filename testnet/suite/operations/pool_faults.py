"""The faults of the nemesis for workers and brokers. None of them may cost a client its result.

A fault gets the pools in an order that is drawn, and returns what it has done.
"""

import time

from machines import each, wait
from pools import worker_metric

WORKER = "palisade-worker"
BROKER = "palisade-broker"
# Longer than a lease, and longer than the node waits before it declares itself unavailable.
OUTAGE_SECONDS = [5, 14]


def catch_in_a_run(pool, random):
    """Returns a worker that holds a seat. A run takes milliseconds, so its sandboxes are stopped."""
    worker = random.choice(pool.workers)
    worker.must(f"pkill -STOP --parent {worker.service('MainPID', WORKER)}")
    wait("a run", lambda: worker_metric(worker, "palisade_sandbox_running"))
    return worker


def resume(worker):
    worker.must(f"systemctl kill --signal=CONT {WORKER}")


def kill_worker(pools, random):
    worker = catch_in_a_run(pools[0], random)
    worker.signal("KILL", WORKER)
    return worker


def freeze_worker(pools, random):
    worker = catch_in_a_run(pools[0], random)
    worker.signal("STOP", WORKER)
    time.sleep(random.choice(OUTAGE_SECONDS))
    resume(worker)
    return worker


def reboot_all_workers(pools, random):
    workers = [worker for pool in pools for worker in pool.workers]
    each(workers, lambda worker: worker.power_off())
    time.sleep(random.choice(OUTAGE_SECONDS))
    each(workers, lambda worker: worker.power_on())
    return workers


def kill_brokers(pools, random):
    worker = catch_in_a_run(pools[0], random)
    each(pools, lambda pool: pool.host.signal("KILL", BROKER))
    resume(worker)
    return pools


def freeze_broker(pools, random):
    pools[0].host.signal("STOP", BROKER)
    time.sleep(random.choice(OUTAGE_SECONDS))
    pools[0].host.signal("CONT", BROKER)
    return pools[0]


ALL = [kill_worker, freeze_worker, reboot_all_workers, kill_brokers, freeze_broker]
