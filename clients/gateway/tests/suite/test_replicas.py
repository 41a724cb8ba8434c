"""Goal: whatever fails, replicas give each idempotency key one decision, pay once for it, and keep the daily limit.

Method: two gateways share PostgreSQL and a wallet, on a testnet of their own. Callers retry at either, while the
gateways, the database and a node are killed and paused. Afterwards the chain says what was paid.

`REPLICA_FAULTS` is the number of faults. `REPLICA_SEED` repeats the faults of an earlier run, though not their timing.
"""

import collections
import contextlib
import itertools
import json
import os
import pathlib
import random
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import databases
import httpx
import local_net
import pytest
from formats.proofs import ProofFile
from harness import DIGITS, TLS, Gateway, Palisade, account, wait_for
from paid import REQUESTS, ROW, listed, rows
from tiny import LOAN, import_table

FAULTS = int(os.environ.get("REPLICA_FAULTS", "100"))
SEED = int(os.environ.get("REPLICA_SEED", random.randrange(10**6)))
CALLERS = 24
CALLER_TIMEOUT_SECONDS = 5
BACKOFF_SECONDS = 0.2
FAULT_SECONDS_MAX = 3
# The share of the calls that go to both replicas at once, as those of an impatient proxy do.
DUPLICATED = 0.2
# The share of the faults during which a second one begins.
OVERLAPPING = 0.25
# The share of the faults that come after the daily limit was lowered. It must be reached while they go on.
NEAR_THE_LIMIT = 0.2
HIGH_LIMIT_UPAL = 10_000_000_000
DAY_SECONDS = 86_400
REFUSED_BY_LIMIT = 402
# No fault here damages anything, so 500 is not among them.
RETRIED = {429, 503}


class Replica:
    def __init__(self, palisade, options, log):
        self.palisade = palisade
        self.options = options
        self.log = log
        self.limit_upal = HIGH_LIMIT_UPAL
        self.start()

    def start(self):
        with self.log.open("a") as log:
            self.gateway = Gateway(self.palisade, *self.options, "--daily-limit", f"{self.limit_upal}upal", log=log)

    def kill(self):
        self.gateway.kill()

    def pause(self):
        self.gateway.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.gateway.process.send_signal(signal.SIGCONT)


class Node:
    def __init__(self, net, name):
        self.net = net
        self.name = name

    def kill(self):
        self.net.palisade("testnet", "fault", "kill", self.name)

    def pause(self):
        self.net.palisade("testnet", "fault", "pause", self.name)

    def resume(self):
        self.net.palisade("testnet", "fault", "resume", self.name)

    start = resume


def request_for(key):
    """Most keys are for one or two rows, which share jobs. Tensors get a job of their own."""
    number = int(key.removeprefix("case-"))
    if number % 20 == 0:
        return REQUESTS["infer"].but(parameters={"metadata": {"reference": f"{key}/0"}})
    count = 1 + number % 2
    return rows(*[ROW | {"age": 18 + number % 60}] * count, references=[f"{key}/{at}" for at in range(count)])


def ids_in(answer):
    return [row["id"] for row in answer["predictions"]] if "predictions" in answer else [answer["parameters"]["job"][:64] + "-0"]


class Load:
    """Callers that repeat each call, at any replica, until it is answered or the daily limit refuses it."""

    def __init__(self, replicas):
        self.replicas = replicas
        self.http = httpx.Client(timeout=CALLER_TIMEOUT_SECONDS, limits=httpx.Limits(), verify=TLS)
        self.numbers = itertools.count()
        self.keys = []
        self.ended = set()
        # Pairs of a key and the body of an answer.
        self.answers = []
        # Of each attempt. It is `None` where no response came.
        self.statuses = []
        self.unexpected = []
        self.is_ending = threading.Event()
        self.is_aborted = threading.Event()

    def attempt(self, key, replica):
        gateway = replica.gateway
        asked = request_for(key)
        try:
            response = self.http.post(gateway.url + asked.path, json=asked.body, headers=gateway.headers | {"Idempotency-Key": key})
        except httpx.TransportError:
            return None
        if response.status_code == 200:
            self.answers.append((key, response.text))
        elif response.status_code not in {*RETRIED, REFUSED_BY_LIMIT}:
            self.unexpected.append((key, response.status_code, response.text))
        return response.status_code

    def call(self, key, replica):
        while not self.is_aborted.is_set():
            status = self.attempt(key, replica)
            self.statuses.append(status)
            if status != 200:
                time.sleep(BACKOFF_SECONDS)
            if status not in {None, *RETRIED}:
                self.ended.add(key)
                return
            replica = random.choice(self.replicas)

    def caller(self):
        with ThreadPoolExecutor(len(self.replicas)) as pool:
            while not self.is_ending.is_set():
                key = f"case-{next(self.numbers)}"
                self.keys.append(key)
                chosen = self.replicas if random.random() < DUPLICATED else [random.choice(self.replicas)]
                list(pool.map(self.call, itertools.repeat(key), chosen))

    @contextlib.contextmanager
    def threads(self):
        with ThreadPoolExecutor(CALLERS) as pool:
            try:
                yield pool
            except BaseException:
                self.is_ending.set()
                self.is_aborted.set()
                raise

    @contextlib.contextmanager
    def running(self):
        with self.threads() as pool:
            callers = [pool.submit(self.caller) for _ in range(CALLERS)]
            yield
            self.is_ending.set()
            wait_for(lambda: all(caller.done() for caller in callers))
        for caller in callers:
            caller.result()

    def repeat_every_call(self):
        with self.threads() as pool:
            calls = [pool.submit(self.call, key, random.choice(self.replicas)) for key in self.keys]
            for call in calls:
                call.result(timeout=300)

    def wait_for_progress(self):
        """Until a call that begins from now on has ended."""
        begun = len(self.keys)
        wait_for(lambda: self.unexpected or not self.ended.isdisjoint(self.keys[begun:]))
        assert not self.unexpected


def inject_faults(count, targets, load, chance):
    while count:
        names = chance.sample(sorted(targets), 2 if count > 1 and chance.random() < OVERLAPPING else 1)
        count -= len(names)
        began = time.monotonic()
        with contextlib.ExitStack() as repairs:
            for name in names:
                target = targets[name]
                fault, repair = chance.choice([(target.kill, target.start), (target.pause, target.resume)])
                print(fault.__name__, name, end=", ", flush=True)
                fault()
                repairs.callback(repair)
                time.sleep(chance.uniform(0, FAULT_SECONDS_MAX))
            # Calls go on without one replica, even if it was paused with the wallet's lock, and without one node.
            if len(names) == 1 and names != ["database"]:
                load.wait_for_progress()
        load.wait_for_progress()
        print(f"{time.monotonic() - began:.0f} s, {len(load.answers)} answers so far", flush=True)


def jobs_on_chain(node_url):
    jobs = []
    query = {"limit": 100}
    while True:
        page = httpx.get(f"{node_url}/v1/jobs", params=query, timeout=60, verify=TLS).raise_for_status().json()
        jobs += page["jobs"]
        if not page["after"]:
            return jobs
        query["after"] = page["after"]


def all_records(gateway):
    ids = listed(gateway, limit=1000)
    while ids and (page := listed(gateway, limit=1000, after=ids[-1])):
        ids += page
    return ids


@pytest.fixture
def own(tmp_path, monkeypatch):
    """The command line in the folder of a testnet that has both models, and no job."""
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "data"))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    with local_net.running(pathlib.Path(os.environ["PALISADE"])) as net:
        own = Palisade(net.program, net.folder)
        own.net = net
        own.json("model", "import", DIGITS)
        import_table(own, LOAN, ["approved", "declined"])
        for model in "digits", LOAN:
            own.json("model", "push", model, "--key", "client-1")
        yield own


@pytest.fixture
def server():
    with databases.postgres_server() as server:
        yield server


@pytest.fixture
def replicas(own, server, tmp_path):
    database = server.create_database()
    nodes = ",".join(node["api"] for node in own.net.endpoints())
    with contextlib.ExitStack() as stack:
        replicas = []
        for number in range(2):
            # Replicas have no file in common but the models.
            host = Palisade(own.program, own.folder, XDG_STATE_HOME=tmp_path / f"replica-{number}")
            replicas.append(Replica(host, [*database.options, "--api", nodes], tmp_path / f"replica-{number}.log"))
            stack.callback(replicas[-1].kill)
        yield replicas


def restart(replicas, limit_upal):
    for replica in replicas:
        replica.kill()
    for replica in replicas:
        replica.limit_upal = limit_upal
        replica.start()


def test_each_key_is_decided_and_paid_once_whatever_fails(own, server, replicas, tmp_path):
    print(f"\nREPLICA_SEED={SEED} REPLICA_FAULTS={FAULTS}")
    chance = random.Random(SEED)
    first, *_, last = own.net.endpoints()
    wallet = replicas[0].gateway.account
    _, first_balance = account(last["api"], wallet)
    first_day = time.time() // DAY_SECONDS
    # The gateways begin with this node.
    targets = {"replica 0": replicas[0], "replica 1": replicas[1], "database": server, "node": Node(own.net, first["name"])}
    late_faults = max(1, round(FAULTS * NEAR_THE_LIMIT))
    load = Load(replicas)
    with load.running():
        load.wait_for_progress()
        inject_faults(FAULTS - late_faults, targets, load, chance)
        spent = first_balance - account(last["api"], wallet)[1]
        # At the pace so far, this lasts for half of the remaining faults.
        limit = round(spent * (1 + NEAR_THE_LIMIT / (1 - NEAR_THE_LIMIT) / 2))
        restart(replicas, limit)
        inject_faults(late_faults, targets, load, chance)
        wait_for(lambda: REFUSED_BY_LIMIT in load.statuses)

    # After this restart, no abandoned attempt can still be paid. Every answer must come from the database.
    restart(replicas, limit)
    answered_before = len(load.answers)
    load.repeat_every_call()
    assert not load.unexpected
    assert {key for key, _ in load.answers[:answered_before]} <= {key for key, _ in load.answers[answered_before:]}
    gateway = replicas[0].gateway
    wait_for(lambda: all(job["payment"] == "settled" for job in jobs_on_chain(last["api"])) and gateway.metric("open_jobs") == 0)

    answers = one_answer_for_each_key(load.answers)
    proofs = proofs_of(answers, gateway)
    assert_audit_is_clean(proofs, own, gateway.account, last["api"], tmp_path / "proofs.jsonl")
    jobs = jobs_on_chain(last["api"])
    assert_nothing_else_was_paid(proofs, jobs)
    assert sorted(all_records(gateway)) == sorted(proofs)
    spent = first_balance - account(last["api"], wallet)[1]
    days = 1 + time.time() // DAY_SECONDS - first_day
    assert spent <= limit * days
    assert [replica.gateway.metric("foreign_nonces") for replica in replicas] == [0, 0]
    print(f"{len(answers)} of {len(load.keys)} keys answered by {len(jobs)} jobs, for {spent} of {limit} upal")
    print("attempts by status:", dict(collections.Counter(load.statuses)))


def one_answer_for_each_key(answers):
    bodies = collections.defaultdict(set)
    for key, body in answers:
        bodies[key].add(body)
    assert {key: found for key, found in bodies.items() if len(found) > 1} == {}
    return {key: json.loads(body) for key, (body,) in bodies.items()}


def proofs_of(answers, gateway):
    """The proof of each answer by its id. It must be that of the caller's own request."""
    proofs = {}
    for key, answer in answers.items():
        for at, request_id in enumerate(ids_in(answer)):
            proof = proofs[request_id] = ProofFile(gateway.proof(request_id))
            assert request_id == f"{proof.statement.job.hex()}-{proof.leaf.index}"
            assert proof.request["reference"] == f"{key}/{at}" and "response" in proof.parts
    return proofs


def assert_audit_is_clean(proofs, palisade, account, node_url, export):
    """All proofs are true, and the chain has no other answer for this account."""
    export.write_text("".join(json.dumps(json.loads(proof.to_bytes())) + "\n" for proof in proofs.values()))
    models = {f"--model={proof.statement.model_root.hex()}" for proof in proofs.values()}
    done = palisade.run("audit", export, f"--account={account}", *models, "--from=2020-01-01", "--checkpoint", node_url)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr


def assert_nothing_else_was_paid(proofs, jobs):
    """Each request of each job that has cost anything is the one answer of a key."""
    shown = collections.Counter(request_id[:64] for request_id in proofs)
    assert {job["id"] for job in jobs if int(job["cost"])} == set(shown)
    assert {request_id[:64]: proof.leaf.count for request_id, proof in proofs.items()} == shown
