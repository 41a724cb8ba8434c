#!/usr/bin/env python3
"""Upgrades a busy members' chain of the last release by the book.

    python3 upgrading.py PREVIOUS PALISADE

PREVIOUS is the binary of that release. It founds the chain, and runs the first gateway.
"""

import hashlib
import json
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
import uuid

import book
import numpy as np
from book import PAL, get, height, status
from machines import Site, each, isolated, say, wait

import clients

PREVIOUS: pathlib.Path = pathlib.Path(sys.argv[1]).resolve()
BINARY: pathlib.Path = pathlib.Path(sys.argv[2]).resolve()
MEMBER = "bank.example"
MODEL = f"{MEMBER}/digits"
TOKEN = "not-secret-" * 4
CALLERS = 3
TERMS = {"timelock_blocks": 10, "timelock_ms": 5_000}
# More than the proposal, the votes and the trials take, at ten blocks a second.
BLOCKS_TO_UPGRADE = 900
SAMPLE: pathlib.Path = book.DIGITS / "samples/digit-00.npy"
JOB = f"run {MODEL} {SAMPLE}"


class Gateway:
    """The lender's gateway, and the answers that its callers have got."""

    def __init__(self, wallet: clients.Wallet, log: pathlib.Path) -> None:
        self.wallet = wallet
        self.log = log
        self.answered: list[str] = []
        (wallet.folder / "token").touch(0o600)
        (wallet.folder / "token").write_text(TOKEN)
        self.process = self.start()

    def start(self) -> subprocess.Popen[bytes]:
        options = f"--model {MODEL} --token-file token --daily-limit 9000PAL"
        command = self.wallet.command(f"gateway {options}")
        with self.log.open("a") as log:
            return subprocess.Popen(
                command, cwd=self.wallet.folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def ask(self) -> None:
        """Repeats a call under one idempotency key until it is answered, as the book says."""
        reference = str(uuid.uuid4())
        pixels = np.load(SAMPLE).ravel().tolist()
        image = {"name": "image", "shape": [1, 1, 8, 8], "datatype": "FP32", "data": pixels}
        request = urllib.request.Request(
            f"http://127.0.0.1:8650/v2/models/{MODEL}/infer",
            json.dumps({"inputs": [image]}).encode(),
            {
                "Authorization": f"Bearer {TOKEN}",
                "Content-Type": "application/json",
                "Idempotency-Key": reference,
                "Palisade-Reference": reference,
            },
        )
        answer = json.loads(wait("an answer", lambda: try_once(request)))
        assert {it["name"]: it["data"] for it in answer["outputs"]}["label"] == [4], answer
        self.answered.append(reference)


def try_once(request: urllib.request.Request) -> bytes | None:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(request, timeout=60) as response:
            return bytes(response.read())
    except urllib.error.HTTPError as refusal:
        if refusal.status not in (429, 503):
            raise AssertionError(refusal.read()) from refusal
        clients.note(f"status {refusal.status}", refusal.read().decode())
    except OSError as error:
        clients.note("no response", repr(error))
    return None


def found(site: Site, wallet: clients.Wallet) -> list[book.Operator]:
    founders: list[book.Operator] = each(
        book.FOUNDERS, lambda name: book.Operator(site, f"{name}.example", PREVIOUS, "1h")
    )
    rules = book.write_rules(founders[0], TERMS)
    rules += f'\n[[account]]\naddress = "{wallet.address}"\nbalance = {100_000 * PAL}\n'
    rules += f'\n[[member]]\nname = "{MEMBER}"\naccount = "{wallet.address}"\n'
    book.enter(founders, f"{rules}may_validate = false\n")
    book.start(founders, each(founders, lambda it: it.follow("ceremony", "3. Build the genesis")))
    urls = [it.host.url for it in founders]
    wallet.connect(urls, founders[0].media / "genesis.toml", founders[0].variables["HASH"])
    wallet.must(f"model push {book.DIGITS}/digits.onnx")
    wallet.must(f"model publish {book.DIGITS}/digits.onnx digits --yes")
    return founders


def upgrade_the_client(gateway: Gateway) -> None:
    gateway.stop()
    gateway.wallet.binary = BINARY
    gateway.wallet.must("database migrate")
    gateway.process = gateway.start()


def upgrade_the_chain(founders: list[book.Operator]) -> None:
    """Cyd installs the release early. The units of the others switch to it."""
    ada, bob, cyd, dan = founders
    for operator in founders:
        shutil.copy(BINARY, operator.media / "palisade-next")
    cyd.run_release(BINARY)
    assert "with protocol 2" in ada.follow("upgrades", "Try it first")
    (ada.media / "reasons.md").write_text("As discussed.\n")
    first = height(ada.host) + BLOCKS_TO_UPGRADE
    ada.follow("upgrades", "From protocol 1", HEIGHT=first)
    book.decide(ada, [ada, bob, cyd])
    each([ada, bob, dan], lambda it: it.follow("upgrades", "2. Prepare"))
    say(f"prepared {first - height(ada.host)} blocks before the upgrade")
    wait("the switch", lambda: all(status(it.host).get("height", 0) > first for it in founders))
    digest = hashlib.sha256(BINARY.read_bytes()).hexdigest()
    for operator in founders:
        assert operator.host.must("sha256sum /usr/local/bin/palisade").startswith(digest)
        assert status(operator.host)["governance"]["protocol"] == 2


def an_old_client_pays_nothing(wallet: clients.Wallet, ada: book.Operator) -> None:
    def nonce() -> int:
        return int(get(ada.host, f"/v1/accounts/{wallet.address}")["nonce"])

    before = nonce()
    wallet.binary = PREVIOUS
    with tempfile.TemporaryDirectory() as folder:
        refused = wallet.run(f"--database {folder}/records.db {JOB}")
    wallet.binary = BINARY
    book.blocks_pass(ada.host, 2)
    assert refused.returncode, refused
    assert nonce() == before
    say(f"a client of the last release: {refused.stderr.splitlines()[0]}")


def one_audit_spans_the_switch(gateway: Gateway, ada: book.Operator, first_day: str) -> str:
    wallet = gateway.wallet
    wallet.must("decisions export --file all.jsonl")
    book.blocks_pass(ada.host, 2)
    checkpoint = get(ada.host, "/v1/status")["checkpoint"]
    # With its own copy of the model, the audit also runs a sample again.
    models = f"--model {MODEL} --model {book.DIGITS}/digits.onnx"
    scope = f"--member {MEMBER} {models} --from {first_day} --checkpoint {checkpoint}"
    shown: str = wallet.must(f"audit all.jsonl {scope} --rows rows.jsonl")
    rows = map(json.loads, (wallet.folder / "rows.jsonl").read_text().splitlines())
    audited = [row["reference"] for row in rows if row["status"] == "shown"]
    assert sorted(audited) == sorted([*gateway.answered, "before", "after"])
    return shown.splitlines()[-1]


def a_new_node_joins(ada: book.Operator, proofs: list[pathlib.Path]) -> None:
    eve = ada.invite("eve.example", BINARY)
    # It has begun at a snapshot, and now executes the blocks of both protocols.
    eve.host.must("systemctl stop palisade; palisade node restore --from-peers")
    eve.host.must("systemctl start palisade; palisade status --until synced; palisade chain show 1")
    for file in [*proofs, book.DIGITS / "digits.onnx"]:
        shutil.copy(file, ada.media)
    for proof in proofs:
        book.assert_proven(ada.host, proof.name, eve.host)


def main(site: Site) -> None:
    first_day = time.strftime("%F", time.gmtime())
    wallet = clients.Wallet(PREVIOUS, site.folder / "lender")
    founders = found(site, wallet)
    ada = founders[0]
    wallet.must(f"{JOB} --reference before --proof before.json")
    gateway = Gateway(wallet, site.notes / "gateway.log")
    callers = clients.Loops()
    for _ in range(CALLERS):
        callers.start(0.3, gateway.ask)

    def wait_for_answers(when: str) -> None:
        enough = len(gateway.answered) + 3 * CALLERS
        wait("answers", lambda: callers.raise_errors() or len(gateway.answered) >= enough)
        say(f"{len(gateway.answered)} answers {when}")

    wait_for_answers("with the last release")
    upgrade_the_client(gateway)
    wait_for_answers("when the gateway is upgraded")
    upgrade_the_chain(founders)
    wait_for_answers("when the chain is upgraded")
    callers.stop()
    gateway.stop()

    wallet.must(f"{JOB} --reference after --proof after.json")
    an_old_client_pays_nothing(wallet, ada)
    say(one_audit_spans_the_switch(gateway, ada, first_day))
    a_new_node_joins(ada, [wallet.folder / "before.json", wallet.folder / "after.json"])
    book.assert_nobody_is_punished(ada.host)
    print(f"errors that callers have seen: {dict(clients.ERRORS)}")
    print(f"upgrade: {len(gateway.answered)} answers, each audited once; nobody is slashed")


isolated(main)
