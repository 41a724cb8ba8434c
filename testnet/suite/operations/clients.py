"""The clients of a run under load. Each does one thing, as the book says, and tells the checker."""

import collections
import itertools
import os
import re
import subprocess
import threading
from concurrent.futures import Future
from random import Random

import book
import numpy as np
from machines import PASSWORD, PATIENCE_SECONDS, say, wait
from palisade import Client, JobError, PalisadeError

ERRORS = collections.Counter()
# Above the 73 upal that trigger the bug of the rehearsal build.
AMOUNTS = itertools.count(100)
# Samples that the model classifies correctly, with their labels.
SAMPLES = [("digit-00.npy", 4), ("digit-02.npy", 0)]
IN_DOUBT = 9
UNAVAILABLE = 4


class Loops:
    """Threads that repeat something until they are stopped."""

    def __init__(self):
        self.stopping = threading.Event()
        self.ends = []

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


class Wallet:
    """A client's home with a new key. Its commands run outside the machines."""

    def __init__(self, binary, folder):
        self.binary = binary
        self.folder = folder
        self.urls = []
        folder.mkdir()
        (folder / "password").touch(0o600)
        (folder / "password").write_text(PASSWORD)
        self.address = book.address_in(self.must("keys new --role wallet"))

    def connect(self, urls, genesis, chain):
        self.must(f"init --chain {genesis} --genesis-hash {chain} --role client")
        self.urls = urls
        self.genesis = genesis

    def command(self, arguments: str) -> list[str]:
        nodes = ["--api", ",".join(self.urls)] if self.urls else []
        return [str(self.binary), "--home", "home", "--password-file", "password", *nodes, *arguments.split()]

    def run(self, arguments):
        return subprocess.run(self.command(arguments), cwd=self.folder, input="", capture_output=True, text=True, timeout=PATIENCE_SECONDS)

    def must(self, arguments):
        ran = self.run(arguments)
        assert ran.returncode == 0, ran
        return ran.stdout

    def python_client(self):
        os.environ["PALISADE"] = str(self.binary)
        (key,) = self.folder.glob("home/keys/wallet-*.json")
        return Client(self.urls, key, password=PASSWORD, chain=self.genesis)


def start(founders, wallets, checker, seed):
    """Of each two wallets, the first pays the second, which runs jobs from Python."""
    urls = [it.host.url for it in founders]
    load = Loops()
    for index, wallet in enumerate(wallets):
        wallet.connect(urls[index:] + urls[:index], founders[0].media / "genesis.toml", checker.chain.hex())
        if index % 2:
            load.start(0.2, run_job, checker, wallet.python_client(), Random(seed + index))
        else:
            # Each command spends half a second of processor time on decrypting its key.
            load.start(1, pay, checker, wallet.run, wallets[index + 1].address)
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
    """Repeats a call until its job has an outcome. The checker finds out if that pays twice."""

    def attempt():
        try:
            return [work()]
        except PalisadeError as error:
            if isinstance(error, JobError):
                raise
            note(error.code, error.detail)
            return None

    return wait("the outcome", attempt)[0]


def pay(checker, palisade, to):
    """`palisade` runs the command line with some arguments."""
    amount = next(AMOUNTS)
    ran = palisade(f"account transfer {to} {amount}upal")
    if ran.returncode == IN_DOUBT:
        show = re.search(r"chain show \w+ --wait", ran.stderr)[0]
        while ran.returncode in (IN_DOUBT, UNAVAILABLE):
            ran = palisade(show)
    if ran.returncode:
        note(f"exit code {ran.returncode}", ran.stderr.splitlines()[0])
    (checker.refused if ran.returncode else checker.acknowledged).add(amount)


def run_job(checker, client, random):
    sample, label = random.choice(SAMPLES)
    fee = random.choice([0, 300])
    inputs = {"image": np.load(book.DIGITS / "samples" / sample)}
    try:
        result = outlast(lambda: client.run(book.DIGITS / "digits.onnx", inputs, fuel_limit=50_000_000, priority_fee=fee))
    except JobError as error:
        note(error.code, error.detail)
        checker.add_job(client.address, error.proof.to_bytes(), None, fee)
    else:
        assert result.outputs["label"][0] == label, sample
        checker.add_job(client.address, result.proof.to_bytes(), result.outputs, fee)


def change_stake(checker, machine, palisade, operator):
    """Bonds, or unbonds most of what was bonded. The operator signs offline."""
    is_high = checker.stakes.total() > 100 * book.PAL
    command, pal = ("unbond", 100) if is_high else ("bond", 101)
    amount = pal * book.PAL + next(AMOUNTS)
    write = f"validator {command} {amount}upal --from {operator.address} --unsigned stake.unsigned"
    if machine.run(f"rm -f stake.*; {palisade} {write}").returncode:
        return
    operator.offline.type("palisade account sign stake.unsigned --to stake.signed")

    def send():
        ran = machine.run(f"{palisade} account broadcast stake.signed --wait --force")
        return None if ran.returncode in (IN_DOUBT, UNAVAILABLE) else ran

    refused = wait("the change of stake", send).returncode
    (checker.refused if refused else checker.acknowledged).add(amount)
