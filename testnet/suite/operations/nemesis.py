#!/usr/bin/env python3
"""Injects faults into a founded chain while clients pay, run jobs and change their stake.

The seed decides the faults, their order and their victims. Each kind comes once, and then again
until the time is over. After each, every node must vote again without a person, unless it has
stopped with a true message. The method is that of Jepsen (https://jepsen.io).

Two of the four validators run their jobs on workers, and two sign through SoftHSM. One does both.
"""

import argparse
import collections
import itertools
import pathlib
import time
from random import Random

import book
import clients
import faults
import pool_faults
import signers
from checker import Checker
from machines import PASSWORD, Machine, each, isolated, say, wait
from pools import Pool

FUNDS = 100_000 * book.PAL
JOB_CLIENTS = 2
# The time of 200 busy blocks, for which a client's transaction is valid.
RETENTION = "100s"


def start_clients(founders, wallets, checker, seed):
    ada = founders[0]
    urls = [it.host.url for it in founders]
    load = clients.start(founders, wallets, checker, seed)
    desk = Machine(ada.site, "desk", ada.media)
    desk.install(ada.media / "palisade")
    palisade = f"palisade --home wallet --password-file /root/password --api {','.join(urls)}"
    init = f"init --chain genesis.toml --genesis-hash {checker.chain.hex()} --role client"
    desk.must(f"umask 077; echo {PASSWORD} > /root/password; {palisade} {init}")
    load.start(4, clients.pay, checker, lambda arguments: desk.run(f"{palisade} {arguments}"), wallets[0].address)
    load.start(20, clients.change_stake, checker, desk, palisade, ada)
    return load


def recover(hosts):
    """Waits until every node is in sync, and has voted at a new height."""
    tip = wait("a node", lambda: max(book.status(host).get("height", 0) for host in hosts))

    def is_back(host):
        if not (found := book.status(host)):
            assert host.service("ActiveState") != "failed", f"{host} has stopped"
            return False
        return found["height"] > tip + 1 and found["sync"]["state"] == "synced"

    wait("all nodes to be in sync", lambda: all(map(is_back, hosts)))
    votes = lambda: [row["last_vote"] or 0 for row in book.validators(hosts[0]).values()]
    wait("all nodes to vote", lambda: min(votes()) > tip + 1)


def jobs_without_output(checker, load):
    """Counts them once the job that each client has under way has ended."""
    before = checker.proven.copy()
    wait("the open jobs", lambda: load.raise_errors() or len(checker.proven - before) == JOB_CLIENTS)
    with checker.lock:
        return checker.proven.total() - checker.outputs


def plan(options):
    """Yields the faults, each with a generator of its own."""
    random = Random(options.seed)
    end = time.monotonic() + 60 * options.minutes
    kinds = faults.QUICK + pool_faults.ALL + signers.FAULTS + (faults.SLOW if options.minutes else [])
    kinds = [fault for fault in kinds if options.only in fault.__name__]
    for repetition in itertools.count():
        for fault in random.sample(kinds, len(kinds)):
            if repetition and time.monotonic() >= end:
                return
            yield fault, Random(random.random())


def main(site, options):
    wallets = [clients.Wallet(options.palisade, site.folder / f"wallet-{index}") for index in range(2 * JOB_CLIENTS)]
    balances = {wallet.address: FUNDS for wallet in wallets}
    founders = book.found(site, options.palisade, RETENTION, accounts=balances)
    ada = founders[0]
    hosts = [founder.host for founder in founders]
    remote = each(founders[1:3], lambda founder: signers.Signer(founder, options.signer).take_over())
    pools = [Pool(founder, size=2) for founder in founders[2:]]
    checker = Checker(ada.media / "genesis.toml", balances | {ada.variables["CLIENT"]: FUNDS})
    readers = clients.Loops()
    for host in hosts:
        readers.start(1, checker.read, host)
    load = start_clients(founders, wallets, checker, options.seed)

    times = collections.defaultdict(list)
    for fault, random in plan(options):
        victims = pools if fault in pool_faults.ALL else remote if fault in signers.FAULTS else hosts
        if victims is pools:
            failed = jobs_without_output(checker, load)
        say(f"{fault.__name__}: {fault(random.sample(victims, len(victims)), random)}")
        ended = time.monotonic()
        recover(hosts)
        times[fault.__name__].append(time.monotonic() - ended)
        each(pools, lambda pool: pool.assert_works(pool.workers, load.raise_errors))
        if victims is pools:
            assert jobs_without_output(checker, load) == failed, "a job has failed"
            say(f"  redeliveries: {[int(pool.metric('redeliveries_total')) for pool in pools]}")
        readers.raise_errors()
        load.raise_errors()

    is_pruned = lambda host: "block.pruned" in host.run("palisade chain show 1").stderr
    wait("pruning", lambda: all(map(is_pruned, hosts)))
    tip = clients.finish(checker, load, readers, hosts)
    assert checker.outputs and checker.stakes and len(checker.acknowledged) > len(checker.refused)

    print(f"errors that clients have seen: {dict(clients.ERRORS)}")
    for name, seconds in sorted(times.items()):
        print(f"{name:<20} {len(seconds):3} times, all nodes back within {max(seconds):5.1f} s")
    print(
        f"seed {options.seed}: {tip} blocks without a fork; {len(checker.acknowledged)} payments and "
        f"changes of stake made once, {len(checker.refused)} refused and not made; "
        f"{checker.outputs} outputs of {checker.proven.total()} jobs; no client blamed; nobody slashed"
    )
    print(f"nemesis: {sum(map(len, times.values()))} passed, 0 failed")


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("palisade", type=lambda path: pathlib.Path(path).resolve(), help="the binary")
parser.add_argument("signer", type=lambda path: pathlib.Path(path).resolve(), help="a dynamic palisade-signer")
parser.add_argument("--seed", type=int, default=1)
parser.add_argument("--minutes", type=float, default=0)
parser.add_argument(
    "--only", default="", metavar="TEXT", help="only faults with this in their name"
)
arguments = parser.parse_args()
isolated(lambda site: main(site, arguments))
