"""The clients of a run under load. Each does one thing, as the book says, and tells the checker."""

import collections
import itertools
import re
import threading
from concurrent.futures import Future
from random import Random

import book
import numpy as np
from machines import say, wait
from palisade import Client, JobError, PalisadeError

ERRORS = collections.Counter()
# Above the 73 upal that trigger the bug of the rehearsal build.
AMOUNTS = itertools.count(100)
# Samples that the model classifies correctly, with their labels.
SAMPLES = [("digit-00.npy", 4), ("digit-02.npy", 0)]
IN_DOUBT, UNAVAILABLE = 9, 4


class Loops:
    """Threads that repeat something until they are stopped."""

    def __init__(self):
        self.stopping, self.ends = threading.Event(), []

    def start(self, pause, work, *arguments):
        def repeat():
            try:
                while not self.stopping.wait(pause):
                    work(*arguments)
                end.set_result(None)
            except Exception as error:
                end.set_exception(error)

        self.ends.append(end := Future())
        threading.Thread(target=repeat, daemon=True).start()

    def raise_errors(self):
        for end in filter(Future.done, self.ends):
            end.result()

    def stop(self):
        self.stopping.set()
        wait("the clients", lambda: all(map(Future.done, self.ends)))
        self.raise_errors()


def start_python(founders, wallets, checker, seed):
    """Of each two wallets, the first pays the second, which runs jobs."""
    urls, load = [it.host.url for it in founders], Loops()
    for index, wallet in enumerate(wallets):
        client = Client(urls[index:] + urls[:index], wallet, chain=founders[0].media / "genesis.toml")
        if index % 2:
            load.start(0.2, run_job, checker, client, Random(seed + index))
        else:
            load.start(0.2, pay_from_python, checker, client, wallets[index + 1].address)
    return load


def finish(checker, load, readers, hosts):
    """Stops the clients, and has the checker judge. Returns the height up to which it has read."""
    load.stop()
    wait("all jobs to settle", lambda: book.get(hosts[0], "/v1/chain")["compartments"]["escrow"] == "0")
    tip = max(map(book.height, hosts))
    wait("the checker", lambda: readers.raise_errors() or min(checker.compared.values()) > tip)
    readers.stop()
    checker.judge(hosts)
    return tip


def note(code, detail):
    ERRORS[code] += 1
    if ERRORS[code] == 1:
        say(f"  a client has got {code}: {detail}")


def outlast(work):
    """Repeats a call that goes on with something that was sent, until it has an outcome."""

    def attempt():
        try:
            return [work()]
        except PalisadeError as error:
            if isinstance(error, JobError) or error.code == "tx.expired":
                raise
            note(error.code, error.detail)
            return None

    return wait("the outcome", attempt)[0]


def pay_from_python(checker, client, to):
    amount = next(AMOUNTS)
    try:
        try:
            client.transfer(to, amount)
        except PalisadeError as error:
            if error.sent is None or error.is_refusal or error.code == "tx.expired":
                raise
            outlast(lambda sent=error.sent: client.resend(sent))
    except PalisadeError as error:
        note(error.code, error.detail)
        checker.refused.add(amount)
    else:
        checker.acknowledged.add(amount)


def pay_from_the_shell(checker, machine, palisade, to):
    amount = next(AMOUNTS)
    ran = machine.run(f"{palisade} account transfer {to} {amount}upal")
    if ran.returncode == IN_DOUBT:
        show = re.search(r"tx show \w+ --wait", ran.stderr)[0]
        while ran.returncode in (IN_DOUBT, UNAVAILABLE):
            ran = machine.run(f"{palisade} {show}")
    if ran.returncode:
        note(f"exit code {ran.returncode}", ran.stderr.splitlines()[0])
    (checker.refused if ran.returncode else checker.acknowledged).add(amount)


def run_job(checker, client, random):
    sample, label = random.choice(SAMPLES)
    fee = random.choice([0, 300])
    inputs = {"image": np.load(book.DIGITS / "samples" / sample)}
    try:
        job = client.submit(book.DIGITS / "digits.onnx", inputs, fuel_limit=50_000_000, priority_fee=fee)
    except PalisadeError as error:
        note(error.code, error.detail)
        if error.sent is None or error.is_refusal:
            return
        outlast(lambda sent=error.sent: client.resend(sent))
        job = client.job(error.job)
    try:
        result = outlast(job.result)
    except JobError as error:
        note(error.code, error.detail)
        checker.add_job(client.address, error.proof.statement, None, fee)
    else:
        assert result.outputs["label"][0] == label, sample
        checker.add_job(client.address, result.proof.statement, result.outputs, fee)


def change_stake(checker, machine, palisade, operator):
    """Bonds, or unbonds most of what was bonded. The operator signs offline."""
    is_high = checker.stakes.total() > 100 * book.PAL
    command, pal = ("unbond", 100) if is_high else ("bond", 101)
    amount = pal * book.PAL + next(AMOUNTS)
    write = f"validator {command} {amount}upal --from {operator.address} --unsigned stake.unsigned"
    if machine.run(f"rm -f stake.*; {palisade} {write}").returncode:
        return
    operator.offline.type("palisade tx sign stake.unsigned --to stake.signed")

    def send():
        ran = machine.run(f"{palisade} tx send stake.signed --wait --force")
        return None if ran.returncode in (IN_DOUBT, UNAVAILABLE) else ran

    refused = wait("the change of stake", send).returncode
    (checker.refused if refused else checker.acknowledged).add(amount)
