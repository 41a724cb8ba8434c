#!/usr/bin/env python3
"""Governs a founded chain by the book, while clients pay and run jobs.

    python3 governance.py PALISADE NEXT

NEXT is the build with the feature `rehearsal`: the next protocol, and an engine with a fault.
"""

import csv
import hashlib
import json
import pathlib
import shutil
import sys
import time

import book
import clients
from book import PAL, balance, blocks_pass, decide, get, height, metric_becomes, status, validators
from checker import Checker
from machines import PASSWORD, each, isolated, say, wait

BINARY, NEXT = (pathlib.Path(path).resolve() for path in sys.argv[1:])
NEXT_HASH = hashlib.sha256(NEXT.read_bytes()).hexdigest()
WALLET = "--home wallet --password-file /root/password"
JOB = f"{WALLET} run digits.onnx digit-00.npy"
FUNDS = 100_000 * PAL
RULES = {
    "idle_block_interval_ms": 500,
    "voting_ms": 60_000,
    "slash_hold_ms": 120_000,
    "timelock_blocks": 10,
    "timelock_ms": 5_000,
    "pause_blocks": 40,
    "pause_ms": 20_000,
}


def installed(host):
    return host.must("sha256sum /usr/local/bin/palisade")[:64]


def stops(host):
    """The reasons for which the node has halted so far."""
    lines = (line for line in host.log().splitlines() if '"node_halts"' in line)
    return [json.loads(line)["detail"] for line in lines]


def settled(host, job):
    """The record of a job, once it has been paid."""
    return wait("the payment", lambda: (record := get(host, f"/v1/jobs/{job}"))["paid"] != "0" and record)


def stake_and_earnings(ada, *_):
    power = lambda: int(validators(ada.host)["ada"]["power"])
    ada.follow("earnings", "Add to the bond")
    wait("more power", lambda: power() == 11_000 * PAL)
    ada.follow("earnings", "Withdraw a part")
    wait("less power", lambda: power() == 10_600 * PAL)

    def exported_kinds():
        ada.follow("earnings", "Export earnings and slashes")
        with open(ada.media / "earnings.csv") as file:
            return {row["kind"] for row in csv.DictReader(file)}

    # A founder that has missed its first turn is passed over for a minute.
    wait("a block reward", lambda: "blocks" in exported_kinds())


def a_parameter_changes(ada, bob, cyd, _):
    def cost():
        job = ada.host.ask(JOB)["job"]
        ada.host.must(f"palisade {WALLET} job watch {job} --proof fetched-{job}.json")
        return int(settled(ada.host, job)["cost"])

    # Only the first job pays for loading the model.
    ada.host.ask(JOB)
    before = cost()
    ada.follow("governing", "Write a proposal")
    decide(ada, [ada, bob, cyd])
    # Two seats, and the protocol's fee of 2 %.
    assert cost() == before + 2 * 5_100


def the_guardian_pauses(ada, *others):
    pause = lambda: get(ada.host, "/v1/governance")["paused_until"]
    # While three validators are drained, a job with an expiry stays queued.
    each(others, lambda it: it.host.must("palisade node drain --force"))
    job = ada.host.ask(f"{JOB} --no-wait --expiry 1000")["job"]
    ada.follow("governing", "Pause")
    assert not pause()
    ada.guardian.must("gov pause")
    each(others, lambda it: it.host.must("palisade node drain --off"))
    metric_becomes(ada.host, "palisade_governance_paused", 1)
    assert "job.paused" in ada.host.run(f"palisade {JOB}").stderr
    before = balance(ada.host, ada.variables["CLIENT"])
    ada.host.ask(f"{WALLET} job cancel {job}")
    assert balance(ada.host, ada.variables["CLIENT"]) > before + 30_000 and pause()
    wait("the end of the pause", lambda: not pause())
    assert "gov.not_guardian" in ada.follow("governing", "Pause", code=5)


def a_faulty_engine_costs_nothing(ada, bob, cyd, dan):
    held = lambda: validators(ada.host)["dan"]["held_slashes"]

    def slashes_after_a_job():
        # This limit triggers the fault of that release. The others outvote it.
        settled(ada.host, ada.host.ask(f"{JOB} --fuel-limit 73000000")["job"])
        return held()

    dan.run_release(NEXT)
    (slash,) = wait("the verdict", slashes_after_a_job)
    assert slash["amount"] == str(500 * PAL)
    wait("the warning", lambda: "check.held_slash" in book.failing(dan.host))
    metric_becomes(ada.host, "palisade_slashing_held", 1)
    assert "wrong result" in dan.follow("engine-fault", "1. Contain it", JOB=slash["job"])
    dan.follow("engine-fault", "2. Remove the cause")
    ada.follow("engine-fault", "3. Cancel the slash", VALIDATOR=validators(ada.host)["dan"]["id"])
    # Ada has added to her bond, so she and Bob have more than half. A third vote could come too late.
    decide(ada, [ada, bob])
    wait("the cancellation", lambda: not validators(dan.host)["dan"]["held_slashes"])
    dan.follow("engine-fault", "4. Check")
    assert validators(ada.host)["dan"]["stake"] == str(10_000 * PAL)


def upgrade(ada, bob, cyd, dan):
    """Ada is prepared, Bob is late, Cyd installs early, and Dan is off across the time."""
    for operator in (ada, bob, dan):
        shutil.copy(NEXT, operator.media / "palisade-next")
    cyd.run_release(NEXT)
    tried = ada.follow("upgrades", "Try it first")
    assert "with protocol 3" in tried and NEXT_HASH in tried
    begins = int(time.time()) + 65
    ada.follow("upgrades", "1. Propose", TIME=book.time_text(begins))
    # An upgrade by time is executed only when it begins.
    decide(ada, [ada, bob, dan], until="scheduled")

    assert "upgrade.wrong_binary" in bob.host.type("palisade node upgrade palisade", code=5)
    each([ada, bob, dan], lambda it: it.follow("upgrades", "2. Prepare"))
    bob.host.must("echo tampered >> /usr/local/bin/palisade.next")
    for operator, is_unprepared in [(ada, 0), (bob, 1), (cyd, 0)]:
        metric_becomes(operator.host, "palisade_upgrade_unprepared", is_unprepared)
    for command in ("status", "node check"):
        assert "not prepared" in bob.host.run(f"palisade {command}").stdout
    ada.host.must("systemctl restart palisade")
    assert installed(ada.host) != NEXT_HASH, "switched early"
    say(f"prepared {begins - time.time():.0f} s before the upgrade")
    wait("the last blocks", lambda: time.time() >= begins - 4)
    dan.host.power_off()

    wait("the switch", lambda: installed(ada.host) == NEXT_HASH and status(ada.host))
    ada.host.must("cmp /usr/local/bin/palisade.previous palisade")
    wait("the unit to give up", lambda: bob.host.service("ActiveState") == "inactive")
    assert "exit 74" in bob.host.run("palisade status").stdout
    # Without its halt file the old binary does start, and finds out again.
    bob.host.run("rm $PALISADE_HOME/run/halt.json; systemctl start palisade")
    wait("the unit to give up", lambda: bob.host.service("ActiveState") == "inactive")
    assert NEXT_HASH in bob.host.run("palisade status").stdout and not status(bob.host)
    first = height(ada.host) + 1
    assert height(cyd.host) == first - 1
    before, last = (get(ada.host, f"/v1/blocks/{first - back}")["time_ms"] for back in (2, 1))
    assert before < begins * 1_000 <= last
    bob.follow("upgrades", "If you are late")
    blocks_pass(ada.host, 3)
    dan.host.power_on()
    wait("the last switch", lambda: status(dan.host).get("height", 0) > first)

    (reason,) = stops(ada.host)
    assert f"block {first} needs protocol 3" in reason and NEXT_HASH in reason
    assert [stops(it.host) for it in (bob, cyd, dan)] == [[reason], [], [reason]]
    say(reason)


def a_new_node_joins(ada, *_):
    eve = ada.invite("eve", NEXT)
    # It has begun at a snapshot, and now executes the blocks of both protocols.
    eve.host.must("systemctl stop palisade; palisade node restore --from-peers; systemctl start palisade")
    eve.host.must("palisade status --until synced; palisade chain show 1")
    assert status(eve.host)["governance"]["protocol"] == 3
    proofs = list(ada.media.glob("fetched-*.json"))
    assert len(proofs) == 2
    for proof in proofs:
        book.assert_proven(ada.host, proof.name, eve.host)
    eve.host.power_off()


def burned_in_a_block(host):
    """On an idle chain: nothing under protocol 2, and one upal under that of the rehearsal."""
    start = get(host, "/v1/chain")
    blocks_pass(host, 3)
    end = get(host, "/v1/chain")
    burned = int(end["compartments"]["burned"]) - int(start["compartments"]["burned"])
    return burned / (end["height"] - start["height"])


DRILLS = [
    stake_and_earnings,
    a_parameter_changes,
    the_guardian_pauses,
    a_faulty_engine_costs_nothing,
    upgrade,
    a_new_node_joins,
]


def main(site):
    guardian, *wallets = (clients.Wallet(BINARY, site.folder / f"wallet-{it}") for it in range(3))
    balances = {wallet.address: FUNDS for wallet in wallets}
    founders = book.found(site, BINARY, "1h", RULES, balances | {guardian.address: PAL}, guardian.address)
    ada = founders[0]
    hosts = [founder.host for founder in founders]
    guardian.connect([ada.host.url], ada.media / "genesis.toml", ada.variables["HASH"])
    ada.guardian = guardian
    for name in ["digits.onnx", "samples/digit-00.npy"]:
        shutil.copy(book.DIGITS / name, ada.media)
    (ada.media / "reasons.md").write_text("As discussed.\n")
    init = f"init --chain genesis.toml --genesis-hash {ada.variables['HASH']} --role client"
    ada.host.must(f"umask 077; echo {PASSWORD} > /root/password; palisade {WALLET} {init}")
    assert burned_in_a_block(ada.host) == 0

    checker = Checker(ada.media / "genesis.toml", balances)
    readers = clients.Loops()
    # What the page on earnings bonds and unbonds.
    checker.acknowledged |= {1_000 * PAL, 400 * PAL}
    for host in hosts:
        readers.start(1, checker.read, host)
    load = clients.start(founders, wallets, checker, seed=1)
    for drill in DRILLS:
        drill(*founders)
        outputs = checker.outputs
        wait("a job", lambda known=outputs: load.raise_errors() or checker.outputs > known)
        say(f"ok: {drill.__name__}")
    tip = clients.finish(checker, load, readers, hosts)
    assert burned_in_a_block(ada.host) == 1
    book.assert_followed(lambda page: page in book.OF_GOVERNANCE)
    print(f"errors that clients have seen: {dict(clients.ERRORS)}")
    print(
        f"{tip} blocks without a fork; {len(checker.acknowledged)} payments made once; "
        f"{checker.outputs} outputs of {checker.proven.total()} jobs; nobody slashed"
    )
    print(f"governance: {len(DRILLS)} passed, 0 failed")


isolated(main)
