#!/usr/bin/env python3
"""Keeps one proof while everything else on a founded chain is replaced, and verifies it after each step.

    python3 lifetime.py PALISADE NEXT

NEXT is the build with the feature `rehearsal`. The recipient has neither a home nor
a genesis, and never upgrades. After each step a new client also pays for a job, through the newest node.
"""

import pathlib
import shutil
import sys
import threading
import time

import book
from book import PAL, blocks_pass, fetch, get, height, status, validators
from machines import PASSWORD, Machine, each, isolated, say, wait

BINARY, NEXT = (pathlib.Path(path).resolve() for path in sys.argv[1:])
PASSWORD_FILE = "--password-file password"
RULES = {"idle_block_interval_ms": 500, "timelock_blocks": 10, "timelock_ms": 5_000}
ADDED_BOND_PAL = 85_000
GROWTH_BYTES_MAX = 1_000


class Users:
    """The clients and the recipient, who share a machine but no home."""

    def __init__(self, site, founder):
        self.folder = site.folder / "users-media"
        self.clients = 0
        self.folder.mkdir()
        for name in ["digits.onnx", "samples/digit-00.npy"]:
            shutil.copy(book.DIGITS / name, self.folder)
        shutil.copy(founder.media / "wallet/keys/wallet-main.json", self.folder)
        self.machine = Machine(site, "users", self.folder)
        self.machine.install(BINARY)
        self.machine.must(f"umask 077; echo {PASSWORD} > password")
        self.use_chain(founder.media / "genesis.toml", founder.variables["HASH"])

    def use_chain(self, genesis, chain):
        shutil.copy(genesis, self.folder / "genesis.toml")
        self.chain = chain

    def pay(self, host, checkpoint, proof):
        """Runs a job as a client that knows only the genesis and a checkpoint."""
        self.clients += 1
        home = f"client-{self.clients}"
        self.machine.must(f"""
            export XDG_STATE_HOME=$PWD/{home}/state
            palisade --home {home} init --chain genesis.toml --genesis-hash {self.chain} --role client
            cp -p wallet-main.json {home}/keys/
            palisade --home {home} --api {host.url} {PASSWORD_FILE} run --checkpoint {checkpoint} \\
                digits.onnx digit-00.npy --proof {proof}
        """)

    def verify(self, proof, trust):
        report = self.machine.ask(f"verify {proof} {trust} --model digits.onnx --input digit-00.npy")
        _, label = (row["tensor"] for row in report["answer"])
        assert report["verdict"] == "proven" and label["values"] == [4], report

    def check_first_proof(self, step, checkpoint, history):
        trust = f"--checkpoint {checkpoint} --history {history}"
        self.verify("first.json", trust)
        self.machine.must(f"rm -f updated.json; palisade proof update first.json {trust} --to updated.json")
        self.verify("updated.json", f"--checkpoint {checkpoint}")
        first, updated = ((self.folder / name).stat().st_size for name in ["first.json", "updated.json"])
        assert updated - first < GROWTH_BYTES_MAX, (first, updated)
        say(f"ok: {step}: proven from {checkpoint[:18]}…, {first} + {updated - first} bytes")


def checkpoint_of(host):
    return wait("a checkpoint", lambda: fetch(host, "/v1/history/checkpoint", "text/plain")).decode().strip()


def wait_for_tiles(host):
    wait(f"the tiles of {host}", lambda: status(host).get("missing_tiles") == 0)


def change_bond(operator, verb, power_pal):
    operator.sign(f"validator {verb} {ADDED_BOND_PAL}PAL")
    operator.host.must("palisade account broadcast tx.signed --wait")
    wait("the new power", lambda: validators(operator.host)[operator.name]["power"] == str(power_pal * PAL))
    blocks_pass(operator.host, 3)


def two_thirds_of_the_stake_are_new(_users, ada, *_):
    change_bond(ada, "bond", 10_000 + ADDED_BOND_PAL)
    return ada


def two_thirds_of_the_stake_leave(_users, ada, *_):
    change_bond(ada, "unbond", 10_000)
    return ada


def all_keys_rotate_twelve_times(_users, *founders):
    # Encrypting new keys takes seconds of processor time, which all machines share here.
    processor = threading.Lock()

    def rotate(operator):
        key = lambda: validators(operator.host)[operator.name]["consensus_pk"]
        keys = {key()}
        while len(keys) <= 12:
            with processor:
                operator.sign("validator rotate")
            operator.host.must("palisade account broadcast tx.signed --wait")
            # A validator may rotate four times in an unbonding period.
            blocks_pass(operator.host, book.TERMS["unbonding_blocks"] // 4 + 1)
            wait("the new key", lambda: key() not in keys)
            keys.add(key())

    each(founders, rotate)
    return founders[0]


def its_block_is_pruned(users, *founders):
    trust = f"--checkpoint {checkpoint_of(founders[0].host)} --history {founders[0].host.url}"
    block = users.machine.ask(f"verify first.json {trust} --model digits.onnx")["job"]["height"]
    is_pruned = lambda host: "block.pruned" in host.run(f"palisade chain show {block}").stderr
    wait("pruning", lambda: all(is_pruned(it.host) for it in founders))
    return founders[0]


def every_node_is_replaced_from_a_snapshot(_users, *founders):
    """No file of an old host is used. Each new one begins with the newest other one as its peer."""
    for peer, operator in zip([founders[-1], *founders], founders, strict=False):
        operator.host.power_off()
        operator.prepare_host()
        operator.join_at(peer)
        operator.follow("recovery", "2. Take over")
        wait_for_tiles(operator.host)
    return founders[-1]


def an_upgrade(_users, *founders):
    ada = founders[0]
    for operator in founders:
        operator.run_release(NEXT)
    shutil.copy(NEXT, ada.media / "palisade-next")
    (ada.media / "reasons.md").write_text("As discussed.\n")
    ada.follow("upgrades", "1. Propose", TIME=book.time_text(int(time.time()) + 55))
    book.decide(ada, founders[:3])
    wait("the upgrade", lambda: get(founders[-1].host, "/v1/governance")["protocol"] == 3)
    return founders[-1]


def a_successor_chain(users, ada, bob, *lost):
    survivors = [ada, bob]
    book.know_only(lost[0], survivors)
    each(lost, lambda it: it.host.power_off())
    wait("the chain to stop", lambda: not any(status(it.host)["can_earn"] for it in survivors))
    wait("the same height", lambda: height(ada.host) == height(bob.host))
    shown = each(survivors, lambda it: it.follow("chain-stopped", "1. Export", LOST="cyd,dan"))
    chain = book.hash_in(shown[0])
    each(survivors, lambda it: it.follow("chain-stopped", "2. Adopt", HASH=chain))
    users.use_chain(ada.media / "successor.toml", chain)
    return bob


# Each returns the operator of the newest node.
STEPS = [
    two_thirds_of_the_stake_are_new,
    two_thirds_of_the_stake_leave,
    all_keys_rotate_twelve_times,
    its_block_is_pruned,
    every_node_is_replaced_from_a_snapshot,
    an_upgrade,
    a_successor_chain,
]


def main(site):
    founders = book.found(site, BINARY, "60s", RULES)
    users = Users(site, founders[0])
    host = founders[0].host
    users.pay(host, checkpoint_of(host), "first.json")
    for step in STEPS:
        name = step.__name__
        host = step(users, *founders).host
        users.pay(host, checkpoint_of(host), f"{name}.json")
        checkpoint = checkpoint_of(host)
        users.verify(f"{name}.json", f"--checkpoint {checkpoint} --history {host.url}")
        wait_for_tiles(host)
        users.check_first_proof(name, checkpoint, host.url)

    host.must("systemctl stop palisade")
    shutil.copytree(host.home / "data/history", users.folder / "tiles")
    each(founders[:2], lambda it: it.host.power_off())
    users.check_first_proof("only_a_folder_of_tiles_is_left", checkpoint, "tiles")
    print(f"lifetime: {len(STEPS) + 1} passed, 0 failed")


isolated(main)
