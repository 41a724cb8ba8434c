#!/usr/bin/env python3
"""Follows `docs/operations/signer.md` through the life of a validator whose key was never on its node.

    python3 custody.py PALISADE SIGNER
"""

import hashlib
import pathlib
import sys

import book
from book import blocks_pass, failing, height, validators
from machines import isolated, say, wait
from signers import HOME, UNIT, Signer

BINARY, SIGNER = (pathlib.Path(path).resolve() for path in sys.argv[1:3])


def assert_votes(ada):
    tip = height(ada.host)
    wait("a vote of Dan", lambda: (validators(ada.host)["dan"]["last_vote"] or 0) > tip + 1)


def new_stake_becomes_active(ada, dan):
    """That takes a heartbeat, which the consensus key signs too."""
    ada.sign(f"account transfer {dan.address} 2000PAL")
    ada.host.must("palisade account broadcast tx.signed --wait")
    wait("the money", lambda: book.balance(dan.host, dan.address) > 2_000 * book.PAL)
    dan.sign("validator bond 1000PAL")
    dan.host.must("palisade account broadcast tx.signed --wait")
    wait("its power", lambda: int(validators(ada.host)["dan"]["power"]) == 11_000 * book.PAL)
    book.assert_healthy(dan.host)
    assert_votes(ada)
    voted = validators(ada.host)["dan"]["last_vote"]
    watermark = book.metric(dan.signer.machine, "palisade_signer_height", 9617)
    assert voted <= watermark, f"Dan has voted at height {voted}, but his signer reports {watermark}"


def the_key_is_replaced(_, dan):
    signer = dan.signer
    old = dan.signer.key
    assert "palisade-signer keys new" in signer.follow("6. Move a running validator", 1, code=3)
    signer.key = signer.follow("Replace the key", 0).strip()
    for block in (1, 2, 3):
        signer.follow("6. Move a running validator", block)
    signer.wait_for_key()
    signer.follow("Replace the key", 1, OLD_KEY=old)


def the_sign_state_is_lost(ada, dan):
    machine = dan.signer.machine
    machine.must(f"systemctl stop {UNIT}; rm -r {HOME}/sign-state")
    assert machine.run(f"systemctl start {UNIT}").returncode and machine.service("ExecMainStatus", UNIT) == "75"
    wait("the check", lambda: "check.signer" in failing(dan.host))
    assert not book.status(dan.host)["signing"]
    assert "PalisadeSignerFailing" in book.alerts_of(dan.host)
    assert "Connection refused" in dan.host.run("palisade node check").stdout
    assert machine.address not in str(book.status(dan.host)), "the public API names the signer"
    blocks_pass(dan.host, 2)
    dan.signer.follow("If the sign-state is lost", HEIGHT=height(ada.host))


def the_floor_is_mistyped(ada, dan):
    set_floor = lambda floor: dan.signer.machine.must(f"systemctl stop {UNIT} && {UNIT} floor {floor} && systemctl start {UNIT}")
    set_floor(5_000_000)
    wait("the remedy", lambda: "--lower" in dan.host.run("palisade status --signer 2>&1").stdout)
    set_floor(f"{height(ada.host) + 2} --lower")


def replace_the_node(ada, dan):
    dan.host.power_off()
    dan.prepare_host()
    dan.signer.follow("Replace the node", NODE=dan.signer.node_identity())
    run_a_new_node(ada, dan)


def run_a_new_node(ada, dan):
    dan.signer.connect()
    dan.run_a_new_node(ada.checkpoint())


def the_node_is_lost(ada, dan):
    before = validators(ada.host)["dan"]
    dan.follow("recovery", "Back up", BACKUP="backup")
    replace_the_node(ada, dan)
    assert_votes(ada)
    dan.follow("recovery", "2. Take over")
    after = validators(ada.host)["dan"]
    assert after["consensus_pk"] == before["consensus_pk"] and after["session_pk"] != before["session_pk"]


def the_signer_is_lost(_, dan):
    dan.signer.machine.power_off()
    dan.signer = Signer(dan, SIGNER, "second-signer").take_over()


def record_a_stolen_vote(signer, chain, at):
    """Leaves the watermark of a thief's precommit at a height, which would take hours to reach by requests."""
    signer.machine.must(f"systemctl stop {UNIT} && {UNIT} floor {at}")
    file = signer.machine.root / HOME.lstrip("/") / "sign-state" / chain
    record = bytearray(file.read_bytes()[32:])
    voted = slice(42, 50)
    assert 0 < int.from_bytes(record[voted], "big") < at, "the format of the sign-state has changed"
    record[voted] = at.to_bytes(8, "big")
    file.write_bytes(hashlib.sha256(b"palisade-signer/sign-state/1" + bytes.fromhex(chain) + record).digest() + record)
    signer.machine.must(f"systemctl start {UNIT}")


def assert_remedy(host, commands):
    for command in commands:
        shown = host.run(f"palisade {command} 2>&1").stdout
        assert "signer.md#after-a-break-in" in shown and "--lower" not in shown, f"{command}: {shown}"


def a_thief_moves_the_watermark(ada, dan):
    before = validators(ada.host)["dan"]
    signer = dan.signer
    record_a_stolen_vote(signer, dan.variables["HASH"], 1_000_000)
    wait("the remedy in the log", lambda: "already signed at height 1000000" in dan.host.log())
    assert "new signer home and key" in dan.host.log()
    assert_remedy(dan.host, ["status --signer", "status --why", "node check"])

    # Dan first tries a new node alone, which adopts the watermark and so never gets a refusal.
    replace_the_node(ada, dan)
    wait("the check", lambda: "check.signer_ahead" in failing(dan.host))
    assert_remedy(dan.host, ["status --why", "node check"])

    dan.host.power_off()
    assert f"erased {signer.key}" in signer.follow("After a break-in")
    dan.prepare_host()
    signer.create_home()
    signer.follow("4. Name the chain", HEIGHT=height(ada.host))
    run_a_new_node(ada, dan)
    dan.host.must("rm -f takeover.unsigned takeover.signed")
    dan.follow("recovery", "2. Take over")
    signer.wait_for_key()
    after = validators(ada.host)["dan"]
    assert after["consensus_pk"] == signer.key != before["consensus_pk"] and after["session_pk"] != before["session_pk"]
    assert (after["id"], after["stake"]) == (before["id"], before["stake"])


DRILLS = [
    new_stake_becomes_active,
    the_key_is_replaced,
    the_sign_state_is_lost,
    the_floor_is_mistyped,
    the_node_is_lost,
    the_signer_is_lost,
    a_thief_moves_the_watermark,
]


def main(site):
    ada, *_, dan = book.found(site, BINARY, "600s", {"idle_block_interval_ms": 500}, make_signer=lambda it: Signer(it, SIGNER))
    dan.signer.wait_for_key()
    for drill in DRILLS:
        drill(ada, dan)
        assert_votes(ada)
        book.assert_nobody_is_punished(ada.host)
        say(f"ok: {drill.__name__}")
    assert "invalid signature" not in ada.host.log() + dan.host.log(), "a node warns of its own votes"
    book.assert_followed(lambda page: page in book.OF_CUSTODY)
    print(f"custody: {len(DRILLS)} passed, 0 failed")


isolated(main)
