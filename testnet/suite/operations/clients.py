"""The clients of a nemesis run. Each function does one thing, as the book says, and tells the checker."""

import collections
import itertools
import re

import book
import numpy as np
from machines import say, wait
from palisade import JobError, PalisadeError

ERRORS = collections.Counter()
AMOUNTS = itertools.count(1)
# Samples that the model classifies correctly, with their labels.
SAMPLES = [("digit-00.npy", 4), ("digit-02.npy", 0)]
IN_DOUBT, UNAVAILABLE = 9, 4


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
    inputs = {"image": np.load(book.DIGITS / "samples" / sample)}
    try:
        job = client.submit(book.DIGITS / "digits.onnx", inputs, fuel_limit=50_000_000)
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
        checker.add_receipt(client.address, error.receipt)
    else:
        assert result.outputs["label"][0] == label, sample
        checker.add_receipt(client.address, result.receipt)


def change_stake(checker, machine, palisade, operator):
    """Bonds, or unbonds most of what was bonded. The operator signs offline."""
    is_high = checker.stakes[operator.address] > 100 * book.PAL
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
