"""Workers that are connected, but slow, cold or full. A real Prometheus with the shipped rules watches them."""

import contextlib
import os
import pathlib
import random
import re
import time

import alerting
import numpy as np
import pytest
from cpu_quota import Group, own_group
from load import Load, job_in_progress, spin
from pool_net import ECHO, TIMEOUT_SECONDS, WORKERS, wait
from shared_link import SharedLink
from test_files import adder

MIB = 1 << 20
# A seat gets its backup after a time that grows with its fuel, here two seconds. These products need a tenth of a
# second even on a fast core, and so five seconds under the quota. Other operators can be far faster than their fuel.
THROTTLED_SIDE = 1280
# A worker fails the check after this many lost seats.
MISSES = 5
PULL_EXPIRY_SECONDS = 2


def network(workers):
    """Four validators with the deadlines of a real network, of which only alice has a pool."""
    nodes = f"alice = {{ workers = {workers} }}, bob = {{}}, carol = {{}}, dave = {{}}"
    return f'genesis = {{ preset = "network" }}\nnode = {{ {nodes} }}\n'


def model_of(mebibytes):
    return adder(np.random.default_rng(mebibytes).random(mebibytes * MIB // 4, np.float32))


def test_a_throttled_worker_is_named_and_paused_and_its_seats_go_to_the_other(new_net):
    net = new_net.start(network(workers=1))
    client = net.client()
    jobs = []
    model = client.model(spin(THROTTLED_SIDE))

    def run_a_job():
        # The oldest pull gets the ticket. Jobs at the steady pace of the pulls could all go to one worker.
        time.sleep(random.uniform(0, PULL_EXPIRY_SECONDS))
        jobs.append(client.submit(model, np.float32([1])))
        jobs[-1].result(TIMEOUT_SECONDS)

    with (
        Group(own_group() / f"palisade-test-{os.getpid()}") as group,
        net.added_worker("slow", launcher=group.launcher()) as slow,
    ):
        slow.wait_until_ready()
        with alerting.prometheus(net, {"slow": slow.address}) as prometheus:
            wait("a seat of the new worker", lambda: run_a_job() or slow.metric("worker_seats_total"))
            prometheus.wait_until_quiet()
            assert net.as_operator("status", "--check").returncode == 0

            jobs.clear()
            group.limit(0.02)
            # Only about one job in four reaches the slow worker, so each has a timeout of its own.
            for count in range(1, MISSES + 1):
                wait("a backup run", lambda count=count: run_a_job() or net.metric("redeliveries_total") >= count)
            wait("the failing check", lambda: run_a_job() or net.as_operator("status", "--check").returncode)
            wait("the pause", lambda: "paused this worker" in slow.readiness())
            status = net.as_operator("status", "--why").stdout
            assert "check.attested" in status
            assert re.search(r"worker slow .* attested \d+ of its last \d+ seats  paused", status), status
            prometheus.wait_for_alert("PalisadeWorkerMissingSeats", worker="slow")
            assert not prometheus.query('ALERTS{worker="alice-worker-1"}')
            seats = [seat["state"] for job in jobs if (seat := net.settled_seats(job).get("alice"))]
            print(status, seats)
            assert seats.count("attested") >= 5 and net.node_metric('seats_total{outcome="late"}') == 0

            group.limit(None)
            slow.wait_until_ready()
            wait("the recovery", lambda: run_a_job() or net.as_operator("status", "--check").returncode == 0)


def reconfigure_broker(net, edit):
    config = net.home / "pool/broker/nats.conf"
    config.write_text(edit(config.read_text()))
    net.fault("restart", "alice-broker")


def test_a_pool_that_is_connected_but_gets_no_tickets_fails_its_check(new_net):
    net = new_net.start(network(workers=1))
    client = net.client()
    client.push(ECHO)
    reconfigure_broker(net, lambda text: text.replace("CONSUMER.MSG.NEXT", "NOTHING"))

    def run_jobs():
        for job in [client.submit(ECHO, np.float32([1]), fuel_limit=1_000_000) for _ in range(8)]:
            job.result(TIMEOUT_SECONDS)

    with alerting.prometheus(net) as prometheus:
        prometheus.wait_for_alert("PalisadeValidatorMissingSeats", meanwhile=run_jobs, instance="alice")
    wait("the check", lambda: run_jobs() or "pool attested 0 of its last" in net.as_operator("status", "--check").stderr)


def test_the_cache_follows_the_free_space_and_metrics_say_what_the_chain_was_told(new_net):
    net = new_net.start(network(workers=0))
    client = net.client()
    disk = net.folder / "small"
    disk.mkdir()
    on_small_disk = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs -o size=8m none "$0" && exec "$@"', disk]
    with net.added_worker("small", "--cache-size", "1GiB", launcher=on_small_disk) as worker:
        worker.wait_until_ready()
        disk = pathlib.Path(f"/proc/{worker.pid}/root{disk}")
        client.push(model_of(4))
        wait("the model", lambda: list(disk.glob("models/*.model")))
        client.remove(model_of(4))
        wait("the removed model to be deleted", lambda: not list(disk.glob("models/*.model")))

        (disk / "other").write_bytes(bytes(4 * MIB))
        with alerting.prometheus(net, {"small": worker.address}) as prometheus:
            client.push(model_of(5))
            prometheus.wait_for_alert("PalisadeWorkerCacheFull", instance="small", reason="disk")
            assert "the disk of the cache is full" in worker.readiness()
            assert [net.node_metric(f'registered_models{{state="{state}"}}') for state in ("held", "missing")] == [0, 1]

            (disk / "other").unlink()
            wait("the chain to list alice", lambda: net.node_metric('registered_models{state="held"}') == 1)
            worker.wait_until_ready()
            prometheus.wait_until_quiet()


@pytest.mark.parametrize(("count", "bytes_per_second"), [(5, 400_000), (12, 300_000)])
def test_cold_workers_behind_one_link_fetch_a_model_once_each(new_net, count, bytes_per_second):
    net = new_net.start(network(workers=1))
    net.client().push(model_of(1))
    wait("alice to have the model", lambda: net.node_metric('registered_models{state="held"}') == 1)
    with contextlib.ExitStack() as stack:
        link = stack.enter_context(SharedLink(net.process("alice-broker")["address"], bytes_per_second))
        workers = [stack.enter_context(net.added_worker(f"w{it}", "--broker", link.address)) for it in range(count)]
        for worker in workers:
            worker.wait_until_ready()
            assert worker.metric("worker_cached_model_bytes") > MIB
        print(f"{count} workers got {link.bytes_sent / count / MIB:.3f} times the model's bytes each")
        assert link.bytes_sent < 1.1 * count * MIB


def test_a_new_worker_is_ready_only_when_it_has_loaded_the_models_in_use(pair):
    pair.client().run(model_of(4), np.zeros(MIB, np.float32), timeout=TIMEOUT_SECONDS)
    with (
        SharedLink(pair.process("alice-broker")["address"], 10_000) as link,
        pair.added_worker("cold", "--broker", link.address) as worker,
    ):
        wait("the download", lambda: "still downloading" in worker.readiness())
        wait("the node to show it", lambda: "warming up" in pair.as_operator("status", "--why").stdout)
        link.bytes_per_second = 10_000_000
        worker.wait_until_ready()
        assert (worker.metric("sandbox_loaded_models"), worker.metric("worker_seats_total")) == (1, 0)


def test_the_phases_of_a_job_name_a_workers_slow_link(pair):
    client = pair.client()
    x = np.ones(100_000, np.float32)
    client.push(ECHO)
    with (
        SharedLink(pair.process("alice-broker")["address"], x.nbytes / 5) as link,
        pair.added_worker("far", "--broker", link.address) as worker,
    ):
        worker.wait_until_ready()
        pair.fault("kill", *WORKERS)
        job = client.submit(ECHO, x)
        assert np.array_equal(job.result(TIMEOUT_SECONDS).outputs["y"], x)
    # The link needs five seconds. The phases are scaled to the times of the blocks, which may be less apart.
    assert pair.get(f"/v1/jobs/{job.id}")["phases"]["download_ms"] > 3_000


@pytest.fixture
def newer_broker(monkeypatch):
    monkeypatch.setenv("PATH", os.path.dirname(os.environ["NEWER_NATS"]), prepend=os.pathsep)


@pytest.mark.parametrize("is_on", ["true", "false"])
def test_leases_work_with_both_formats_of_acknowledgements(newer_broker, pair, is_on):
    reconfigure_broker(pair, lambda text: f"{text}\nfeature_flags {{ js_ack_fc_v2: {is_on} }}\n")
    pair.wait_for_log("alice-broker", "js_ack_fc_v2 (")
    with Load(pair):
        with job_in_progress(pair) as worker:
            # Six seconds, in which a lease that is not renewed would pass to the other worker.
            pair.wait_for_blocks(24)
            assert pair.metric("redeliveries_total") == 0
            pair.fault("kill", worker["name"])
    assert "Violation" not in pair.palisade("testnet", "logs", "alice-broker")
