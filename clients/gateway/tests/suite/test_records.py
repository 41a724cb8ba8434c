"""Goal: the gateway is a service whose records last, whatever changes around it, and which bears the load that it admits.

Method: each test has a database of its own. Those of a full disk and of a limit on tasks need root.
"""

import contextlib
import datetime
import errno
import json
import os
import pathlib
import resource
import shutil
import signal
import sqlite3
import ssl
import subprocess
import threading
import time

import httpx
import psutil
import pytest
from databases import Sqlite, on_both_databases, on_postgresql
from formats.proofs import ProofFile
from harness import Gateway, Palisade, account, wait_for, write_certificate
from paid import REQUESTS, ROW, job_of, listed, rows
from proxy import truth
from test_connections import address
from together import Call

pytestmark = pytest.mark.usefixtures("tiny")

CASE = "case-2027-114"
# No other row has this age, so it stands for the text of the request.
AGE = 7_654_321
APPLICANT = rows(ROW | {"age": AGE}, references=[CASE])
# The `pids_limit` of docker-compose.yml is 1,024. This is what the gateway's own hint asks for.
TASKS_MAX = 128
# Those that the runtime may start for a moment, for example to resolve a name.
SPARE_THREADS = 8


def decide(gateway, asked=APPLICANT, key=None):
    """The id of the decision."""
    answer = asked.send(gateway, key=key)
    assert answer.status_code == 200, answer.text
    return answer.json()["predictions"][0]["id"]


def erase(gateway, **query):
    answer = gateway.http.delete("/v1/proofs", params=query)
    assert answer.status_code == 200, answer.text
    return answer.json()["erased"]


def has_applicant(database):
    content = database.content()
    assert (CASE.encode() in content) == (str(AGE).encode() in content)
    return CASE.encode() in content


@on_both_databases
def test_a_restart_without_the_period_or_with_a_shorter_one_changes_nothing(start, palisade, database):
    ids = []
    for options in ["--keep", "10y"], [], ["--keep", "1d"]:
        with start(*options) as gateway:
            ids.append(decide(gateway, key=str(len(ids))))
    gateway = start()
    assert listed(gateway, reference=CASE) == ids and all(gateway.proven(one)[0]["reference"] == CASE for one in ids)
    found = palisade.json(*database.options, "decisions", "find", CASE)["decisions"]
    periods = [datetime.datetime.fromisoformat(one["expires"]) - datetime.datetime.fromisoformat(one["time"]) for one in found]
    assert [period.days // 365 for period in periods] == [10] * 3


@on_both_databases
def test_records_are_found_and_erased_after_a_change_of_wallet(start, database):
    with start() as first:
        decision = decide(first)
        proof = first.proof(decision)
    gateway = start("--key", "client-1")
    assert gateway.account != first.account
    assert listed(gateway, reference=CASE) == [decision] and gateway.proof(decision) == proof
    assert has_applicant(database)
    assert erase(gateway, reference=CASE) == 1
    assert listed(gateway, reference=CASE) == [] and not has_applicant(database)


def test_a_copy_of_the_database_has_the_times_of_the_blocks(start, palisade, database, tmp_path):
    with start() as gateway:
        decision = decide(gateway)
    copy = Sqlite(shutil.copytree(database.file.parent, tmp_path / "copy"))
    for path in copy.file.parent.iterdir():
        os.utime(path, (0, 0))
    with Gateway(palisade, *copy.options) as gateway:
        (record,) = gateway.http.get("/v1/proofs").json()["data"]
        assert (record["id"], record["created"]) == (decision, ProofFile(gateway.proof(decision)).statement.time_ms // 1000)


@pytest.mark.parametrize("content", [b"", b"\xa5" * 8192], ids=["emptied", "overwritten"])
def test_a_damaged_database_is_an_error_and_not_an_unknown_proof(start, database, content):
    with start() as gateway:
        decision = decide(gateway)
        gateway.process.terminate()
        gateway.process.wait()
    for suffix in "-wal", "-shm":
        pathlib.Path(f"{database.file}{suffix}").unlink(missing_ok=True)
    database.file.write_bytes(content)
    gateway = start()
    for answer in gateway.http.get(f"/v1/proofs/{decision}"), gateway.http.get("/v1/proofs"), REQUESTS["embeddings"].send(gateway):
        assert (answer.status_code, answer.json()["error"]["code"]) == (500, "records.damaged")
    assert not gateway.is_ready() and gateway.metric("jobs_signed_total") == 0


@on_both_databases
def test_the_key_of_an_erased_decision_gets_410_and_pays_nothing(start, database, node_url):
    other = rows(ROW, references=["case-2027-115"])
    with start() as gateway:
        decision = decide(gateway, key="erased")
        kept = decide(gateway, other, key="kept")
        nonce, _ = account(node_url, gateway.account)
        assert erase(gateway, reference=CASE) == 1
        assert APPLICANT.send(gateway, key="erased").status_code == 410
    gateway = start()
    assert APPLICANT.send(gateway, key="erased").status_code == 410 and decide(gateway, other, key="kept") == kept
    assert account(node_url, gateway.account)[0] == nonce and not has_applicant(database)
    remainder = gateway.http.get(f"/v1/proofs/{decision}")
    assert remainder.headers["x-palisade-record"] == "erased" and remainder.json().keys().isdisjoint({"request", "response"})


@on_both_databases
def test_a_retry_at_a_second_gateway_gets_the_same_decision(start, node_url):
    first = start()
    second = start()
    nonce, _ = account(node_url, first.account)
    calls = [Call(gateway, APPLICANT, key="a") for gateway in (first, second) * 3]
    (body,) = {call.answer().raise_for_status().content for call in calls}
    assert APPLICANT.send(second, key="a").content == body and account(node_url, first.account)[0] == nonce + 1


@on_both_databases
def test_another_gateway_finishes_the_job_of_one_that_was_killed(start, node, node_url):
    """Nobody retries, and no node has seen the job."""
    gateway = start("--api", node.url)
    nonce, _ = account(node_url, gateway.account)

    def kill(request, honest):
        if (request.command, request.path) != ("POST", "/v1/jobs"):
            return honest()
        gateway.kill()
        return 500, b""

    node.lie = kill
    with pytest.raises(httpx.TransportError):
        APPLICANT.send(gateway)
    other = start()
    wait_for(lambda: listed(other, reference=CASE))
    assert (other.metric("jobs_signed_total"), account(node_url, other.account)[0]) == (0, nonce + 1)


def test_a_payment_through_another_database_is_reported_and_stops_nothing(start, palisade):
    gateway = start()
    decide(gateway)
    assert gateway.metric("foreign_nonces") == 0
    with Gateway(palisade) as other:
        decide(other)
    wait_for(lambda: gateway.metric("foreign_nonces") == 1)
    assert gateway.is_ready() and decide(gateway)


@pytest.fixture
def small_disk(tmp_path):
    folder = tmp_path / "disk"
    folder.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=48m,mode=0700", "tmpfs", folder], check=True)
    yield folder
    subprocess.run(["umount", "--lazy", folder], check=True)


def fill(file):
    with file.open("ab", buffering=0) as filler, pytest.raises(OSError) as full:
        while True:
            filler.write(bytes(4096))
    assert full.value.errno == errno.ENOSPC


def fill_with_an_empty_log(file, database):
    """Whether that has succeeded. Otherwise the gateway can make room, by emptying the log itself."""
    file.unlink(missing_ok=True)
    with contextlib.closing(sqlite3.connect(database.file)) as connection:
        connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    fill(file)
    log = pathlib.Path(f"{database.file}-wal")
    return not log.exists() or log.stat().st_size == 0


@pytest.mark.parametrize("is_restarted", [False, True], ids=["running", "restarted"])
def test_on_a_full_disk_the_gateway_is_not_ready_and_still_reads_and_erases(palisade, small_disk, node_url, is_restarted):
    database = Sqlite(small_disk / "records")
    filler = small_disk / "filler"
    with contextlib.ExitStack() as stack:
        gateway = stack.enter_context(Gateway(palisade, *database.options))
        decision = decide(gateway)
        assert gateway.is_ready()
        if is_restarted:
            gateway.process.terminate()
            gateway.process.wait()
        wait_for(lambda: fill_with_an_empty_log(filler, database))
        if is_restarted:
            gateway = stack.enter_context(Gateway(palisade, *database.options))
        assert not gateway.is_ready()
        nonce, _ = account(node_url, gateway.account)
        refused = REQUESTS["embeddings"].send(gateway)
        assert refused.status_code in (503, 507) and refused.json()["error"]["code"] == "records.full", refused.text

        assert gateway.proven(decision)[0]["reference"] == CASE and has_applicant(database)
        fill(filler)
        assert erase(gateway, reference=CASE) == 1 and not has_applicant(database)

        filler.unlink()
        wait_for(gateway.is_ready)
        decide(gateway)
        assert account(node_url, gateway.account)[0] == nonce + 1


@on_postgresql
def test_without_its_database_the_gateway_starts_pays_nothing_and_recovers(start, database, node_url):
    running = start()
    decision = decide(running)
    nonce, _ = account(node_url, running.account)
    database.server.kill()
    try:
        gateways = [running, start()]
        for gateway in gateways:
            assert not gateway.is_ready() and gateway.http.get("/v2/health/live").status_code == 200
            for answer in REQUESTS["embeddings"].send(gateway), gateway.http.get(f"/v1/proofs/{decision}"):
                assert (answer.status_code, answer.json()["error"]["code"]) == (503, "records.unavailable")
            wait_for(lambda: gateway.metric("database_up") == 0)
    finally:
        database.server.start()
    for number, gateway in enumerate(gateways):
        wait_for(lambda: gateway.is_ready() and gateway.metric("database_up") == 1)
        assert gateway.proof(decision) and decide(gateway, key=f"afterwards {number}")
    assert account(node_url, running.account)[0] == nonce + len(gateways)


@on_both_databases
def test_without_a_node_the_gateway_starts_and_serves_its_records(start, palisade, database, node, tmp_path):
    with start() as gateway:
        decision = decide(gateway)
    node.lie = lambda request, honest: (503, b"")
    # This host has never heard from a node.
    host = Palisade(palisade.program, palisade.folder, XDG_STATE_HOME=tmp_path / "state")
    with Gateway(host, *database.options, "--api", node.url, "--node-timeout", "2") as gateway:
        assert not gateway.is_ready() and gateway.http.get("/v2/health/live").status_code == 200
        assert listed(gateway, reference=CASE) == [decision] and gateway.proof(decision)
        assert erase(gateway, reference=CASE) == 1
        assert rows(ROW).send(gateway).status_code == 503
        node.lie = truth
        wait_for(lambda: gateway.is_ready() and rows(ROW).send(gateway).status_code == 200)


def test_sighup_does_not_end_the_gateway(start, tmp_path):
    log = tmp_path / "log"
    with log.open("w") as output:
        gateway = start(log=output)
    gateway.process.send_signal(signal.SIGHUP)
    wait_for(lambda: "reloaded" in log.read_text() or gateway.process.poll() is not None)
    decide(gateway)


def test_sighup_renews_the_certificate(start, tmp_path):
    certificate, key = write_certificate(tmp_path)
    gateway = start("--tls-cert", certificate, "--tls-key", key)
    first = certificate.read_text()
    write_certificate(tmp_path)
    assert ssl.get_server_certificate(address(gateway)) == first != certificate.read_text()
    gateway.process.send_signal(signal.SIGHUP)
    wait_for(lambda: ssl.get_server_certificate(address(gateway)) == certificate.read_text())


def test_every_line_of_the_log_is_json_on_request(start, tmp_path):
    log = tmp_path / "log"
    with log.open("w") as output:
        gateway = start("--log-format", "json", log=output)
    job = decide(gateway)[:64]
    gateway.process.terminate()
    assert gateway.process.wait() == 0
    lines = [json.loads(line) for line in log.read_text().splitlines()]
    assert all({"timestamp", "level"} <= line.keys() for line in lines)
    assert job in log.read_text() and CASE not in log.read_text()


@contextlib.contextmanager
def limited_tasks(gateway):
    """Lets the gateway have `TASKS_MAX` threads and processes, and checks that it never asks for more."""
    cgroups = pathlib.Path("/sys/fs/cgroup")
    parent = cgroups if (cgroups / "cgroup.controllers").exists() else cgroups / "pids"
    group = parent / f"palisade-tasks-{gateway.process.pid}"
    group.mkdir()
    try:
        (group / "pids.max").write_text(str(TASKS_MAX))
        (group / "cgroup.procs").write_text(str(gateway.process.pid))
        yield
        assert "max 0\n" in (group / "pids.events").read_text()
    finally:
        gateway.kill()
        wait_for(lambda: not (group / "cgroup.procs").read_text())
        group.rmdir()


@on_both_databases
def test_calls_wait_for_a_slow_node_without_a_thread_or_a_file(start, node, capfd):
    count = 1_500
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    gateway = start("--api", node.url, "--node-timeout", "300")
    process = psutil.Process(gateway.process.pid)
    decision = decide(gateway)
    job_of(gateway.classify())
    threads = process.num_threads()
    have_all_arrived = threading.Event()

    def slow(request, honest):
        have_all_arrived.wait(300)
        time.sleep(0.05)
        return honest()

    # Rows share jobs. Each tensor needs a job of its own.
    requests = [REQUESTS["infer"] if at % 25 == 0 else rows(ROW, references=[f"case-{at}"]) for at in range(count)]
    with limited_tasks(gateway):
        node.lie = slow
        try:
            calls = [Call(gateway, asked) for asked in requests]
            wait_for(lambda: gateway.metric("requests_in_flight") == count)
            assert process.num_threads() <= threads + SPARE_THREADS and len(process.open_files()) < 100
            assert gateway.proof(decision)
        finally:
            have_all_arrived.set()
        assert len({job_of(call.answer()) for call in calls}) == count
        assert process.num_threads() <= threads + SPARE_THREADS
    assert "panicked" not in capfd.readouterr().err
