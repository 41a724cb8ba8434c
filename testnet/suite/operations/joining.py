#!/usr/bin/env python3
"""Founds a network and lets newcomers join it, each on a host of its own, by the pages of the book.

    python3 joining.py PALISADE [young] [pruned] [founder_lost]

Three newcomers join each chain, with one command each, and must earn within five minutes. The command of a
fourth is killed at every step. Between hosts, only the port for peers is open. One newcomer has a firewall that
lets out only TCP, and nothing in. On a third chain, the founder moves, loses its host, and is left out of a
successor.
"""

import pathlib
import re
import shutil
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import book
from book import BLOCKS, FOLLOWED, PAL, height, validators
from machines import ROOT, Machine, each, isolated, say, wait

BINARY = pathlib.Path(sys.argv[1]).resolve()
SELECTED = sys.argv[2:]
SECONDS_MAX = 300
# What the page on founding grants.
GRANT = 1_000_000 * PAL
((_, JOIN),) = BLOCKS["joining", "Become a validator"]
APPLICATION = r"(palisade-apply:\S+)\n"
# The test itself has the first address.
FIREWALL = "iifname eth0 ip saddr != 11.0.0.1 tcp flags & (syn | ack) == syn tcp dport != 8640 drop"
# Nodes keep the blocks of these terms, which is weeks with the preset. Their lengths in time stay.
FEW_BLOCKS = {name: value for name, value in book.TERMS.items() if name.endswith("_blocks")}
del FEW_BLOCKS["activation_blocks"]


class Member(book.Operator):
    """An organisation that has installed Palisade, and has done nothing else."""

    def __init__(self, site, name):
        self.site = site
        self.name = f"{name}.example"
        self.offline = None
        self.media = site.folder / f"{name}-media"
        shutil.copytree(ROOT / "deploy/systemd", self.media)
        shutil.copy(BINARY, self.media / "palisade")
        self.variables = {"NAME": self.name}
        self.set_up_host(name)

    def set_up_host(self, name):
        self.host = Machine(self.site, name, self.media)
        self.variables["IP"] = self.variables["ADDRESS"] = self.host.address
        close_other_ports(self.host)
        self.install()

    def install(self):
        self.follow("systemd", "Install")

    def vote(self, application):
        self.follow("founding", "3. Admit", APPLICATION=application)

    def join(self, invitation, watch, *, code=0, prefix=""):
        FOLLOWED.add(JOIN)
        script = JOIN.replace("palisade", f"{prefix}palisade")
        return self.host.type(script, self.variables | {"INVITATION": invitation}, code, watch)

    def join_until(self, invitation, text, prefix=""):
        """Kills `join` as soon as it shows this text, unless `prefix` does that earlier."""

        def watch(shown):
            if re.search(text, shown):
                self.host.run("pkill -KILL --full '^palisade join'")

        return self.join(invitation, watch, code=None, prefix=prefix)


class MemberWithoutService(Member):
    def install(self):
        self.host.install(BINARY)
        self.variables["PALISADE__SANDBOX__ALLOW_DEGRADED"] = '["cgroup"]'


class MemberWithOnlyOutgoingTcp(Member):
    def install(self):
        incoming = "iifname eth0 tcp flags & (syn | ack) == syn tcp dport 8640 drop; iifname eth0 meta l4proto udp drop"
        for hook, rules in [("input", incoming), ("output", "oifname eth0 meta l4proto udp drop")]:
            chain = f"chain on_{hook} {{ type filter hook {hook} priority 0; {rules}; }}"
            self.host.must(f"nft 'table ip strict {{ {chain}; }}'")
        super().install()


def close_other_ports(host):
    host.must(f"nft 'table ip only {{ chain in {{ type filter hook input priority 0; {FIREWALL}; }}; }}'")


def invitation_of(member):
    return re.search(r"palisade-invite:\S+", member.follow("founding", "2. Invite"))[0]


def admit(application, members):
    """All vote at the same time. The treasury pays the bond."""
    first, *others = members
    if isinstance(first, Member):
        each(members, lambda it: it.vote(application))
        return
    # The key of a ceremony's founder is offline.
    first.sign(f"member admit {application} --yes")
    first.host.must("palisade account broadcast tx.signed --wait")
    each(others, lambda it: it.vote(application))


def wait_for_earnings(newcomer, founder):
    row = lambda: validators(founder.host).get(newcomer.name, {})
    wait(f"earnings of {newcomer}", lambda: int(row().get("earnings", {}).get("blocks", 0)))
    assert int(row()["stake"]) == int(row()["power"]) == 10_000 * PAL, row()
    # All of a set of two or three must run a job, so a newcomer without a model would stop its jobs.
    for model in book.get(founder.host, "/v1/registry")["models"]:
        assert model["state"] == "ready", model


def join(newcomer, members, invitation=None):
    """By default the newest member invites. The time includes the vote, and ends with the first reward."""
    invitation = invitation or invitation_of(members[-1])
    started = time.monotonic()
    screen = [""]
    with ThreadPoolExecutor(1) as pool:
        joined = pool.submit(newcomer.join, invitation, screen.append)
        application = lambda: re.search(APPLICATION, screen[-1]) or (joined.done() and joined.result())
        line = wait("the application", application)[1]
        assert all(member.name in screen[-1] for member in members), screen[-1]
        admit(line, members)
        assert "\ncan earn" in joined.result()
    wait_for_earnings(newcomer, members[0])
    seconds = time.monotonic() - started
    say(f"{newcomer} earns after {seconds:.0f} s")
    assert seconds < SECONDS_MAX
    members.append(newcomer)


def join_with_interruptions(newcomer, members):
    invitation = invitation_of(members[-1])
    host = newcomer.host
    shown = ""
    # Each file appears by a rename. Each run but the first completes one, and dies just before the next.
    for writes in range(20):
        kill = f"strace -o /dev/null -e inject=/^rename:signal=KILL:when={2 if writes else 1} "
        shown += newcomer.join_until(invitation, "starting the (service|node)", kill)
        if "starting the" in shown:
            break
    assert 6 < writes < 19, shown

    line = re.search(APPLICATION, newcomer.join_until(invitation, APPLICATION))[1]
    assert line in newcomer.join_until(invitation, "waiting: "), "the application has changed"
    assert "cannot earn: check.not_admitted" in host.must("palisade status")
    admit(line, members)
    wait("the money", lambda: "next: palisade join" in host.must("palisade status") and is_funded(host))
    assert newcomer.name not in validators(members[0].host)
    newcomer.join_until(invitation, "double signing costs")
    newcomer.join_until(invitation, "bonded 10|waiting for (active|signing|doppelganger|available)|can earn")
    # No command runs now.
    wait_for_earnings(newcomer, members[0])
    assert "\ncan earn" in newcomer.join(invitation, lambda shown: None)
    row = validators(members[0].host)[newcomer.name]
    assert int(row["stake"]) == 10_000 * PAL and f"backup of the account {row['operator']}" in shown
    assert len(host.ask("keys list")["keys"]) == 4
    say(f"{newcomer} earns, after {writes + 5} kills")


def is_funded(host):
    (check,) = (it for it in host.ask("status")["checks"] if it["check"] == "registered")
    return check["code"] == "check.registered" and "needs" not in check["detail"]


def pay_for_a_job(founder):
    wallet = book.address_in(founder.follow("founding", "4. Pay for a job", 0))
    assert "label i64 [1] = 4" in founder.follow("founding", "4. Pay for a job", 1, WALLET=wallet)


def grant_money(member, voters):
    host = voters[0].host
    treasury = lambda: int(book.get(host, "/v1/members")["treasury"])
    account = validators(host)[member.name]["operator"]
    old_treasury = treasury()
    old_balance = book.balance(host, account)
    each(voters, lambda it: it.follow("founding", "Grant money to a member", MEMBER=member.name))
    wait("the grant", lambda: treasury() == old_treasury - GRANT)
    assert book.balance(host, account) >= old_balance + GRANT


def move_the_key_offline(member):
    remedy = "palisade keys export main --role operator"
    assert remedy in member.host.run("palisade node check").stdout
    # The password that the service has does not open the key.
    stored = "systemd-creds decrypt /etc/credstore.encrypted/keystore-password"
    member.host.must(f"umask 077; {stored} > stored")
    payout = f"validator update --payout {validators(member.host)[member.name]['operator']}"
    assert "key.password" in member.host.run(f"palisade --password-file stored {payout}").stderr
    member.offline = Machine(member.site, f"{member.host}-offline", member.media, networked=False)
    member.offline.install(BINARY)
    member.follow("joining", "Move the operator key offline")
    assert remedy not in member.host.run("palisade node check").stdout
    member.sign(payout)
    member.host.must("palisade account broadcast tx.signed --wait")


def copy_digits(operator):
    for name in ["digits.onnx", "samples/digit-00.npy"]:
        shutil.copy(book.DIGITS / name, operator.media)


def young(site):
    """The preset `network` and the node's defaults, so there is no snapshot."""
    ada = Member(site, "ada")
    started = time.monotonic()
    ada.variables["HASH"] = book.hash_in(ada.follow("founding", "1. Found"))
    say(f"{ada} has founded a chain in {time.monotonic() - started:.0f} s")
    # A second run must not replace the chain of this home, whatever it is asked for.
    for other in ["borealis-1", "aurora-1 --open", "aurora-1 --name other.example"]:
        assert "home.exists" in ada.host.run(f"palisade found {other}").stderr, other
    assert book.hash_in(ada.follow("founding", "1. Found")) == ada.variables["HASH"]
    # Each newcomer has to get this model before it becomes active.
    copy_digits(ada)
    pay_for_a_job(ada)
    members = [ada]
    for kind, name in [(Member, "bob"), (MemberWithOnlyOutgoingTcp, "cyd"), (Member, "dan")]:
        join(kind(site, name), members)
        assert "joining_by_blocks" in members[-1].host.log()
    assert height(ada.host) < 1_000 and ":" in ada.host.must("palisade chain checkpoint --offline")
    assert "label i64 [1] = 4" in ada.host.type("palisade --home wallet run digits.onnx digit-00.npy")
    # The founder has no part in it.
    grant_money(ada, members[1:])

    eve = Member(site, "eve")
    join_with_interruptions(eve, members)
    each(members, lambda it: it.host.type(f"palisade member expel {eve}"))
    wait("the refusal", lambda: "check.refused" in book.failing(eve.host))
    # Its node knows the cause, unless it was refused before it got that block.
    is_member = any(it["name"] == eve.name for it in book.get(eve.host, "/v1/members")["members"])
    assert f"cannot earn: check.{'refused' if is_member else 'expelled'}" in eve.host.must("palisade status")
    members[-1].follow("joining", "Leave")
    wait("the exit", lambda: "cannot earn: check.left" in members[-1].host.must("palisade status"))
    # Each of the three that are left is needed for every job.
    wait("the smaller set", lambda: validators(ada.host)[members[-1].name]["power"] == "0")
    assert "--force" in ada.host.type("palisade node drain", code=5)
    move_the_key_offline(members[1])
    book.assert_nobody_is_punished(ada.host)


def pruned(site):
    """The ceremony founds this chain, because `found` cannot shorten the terms for which blocks are kept."""
    fay = book.Operator(site, "fay.example", BINARY, "1s")
    close_other_ports(fay.host)
    book.enter([fay], book.write_rules(fay, FEW_BLOCKS))
    book.start([fay], [fay.follow("ceremony", "3. Build the genesis")])
    old_invitation = invitation_of(fay)
    copy_digits(fay)
    assert "label i64 [1] = 4" in fay.follow("ceremony", "5. Pay for a job")
    block = max(1, int(old_invitation.split(":")[3]))
    is_pruned = lambda: "block.pruned" in fay.host.run(f"palisade chain show {block}").stderr
    wait("pruning", is_pruned, 900)

    members = [fay]
    gus = Member(site, "gus")
    assert "the invitation is too old" in gus.join(old_invitation, lambda shown: None, code=2)
    for newcomer in [gus, Member(site, "hal"), Member(site, "ida")]:
        join(newcomer, members)
        assert "snapshot_found" in newcomer.host.log()
    join_with_interruptions(MemberWithoutService(site, "jon"), members)
    book.assert_nobody_is_punished(fay.host)


def move_to_a_host_with_a_name(founder, others):
    credential = "/etc/credstore.encrypted/keystore-password"
    keys = lambda: {(key["role"], key["name"]) for key in founder.host.ask("keys list")["keys"]}
    old_keys = keys()
    founder.host.must(f"umask 077; systemd-creds decrypt {credential} > node-password")
    founder.follow("recovery", "1. Export")
    founder.host.power_off()
    founder.set_up_host(f"{founder.host}-moved")
    founder.host.write("etc/hosts", f"{founder.host.address} node.{founder}\n")
    founder.host.write("etc/resolv.conf", "nameserver 127.0.0.1\n")
    founder.host.must(f"""
        install -d -m 0700 /etc/credstore.encrypted
        systemd-creds encrypt --name=keystore-password node-password {credential}
    """)
    founder.follow("recovery", "2. Import", ADDRESS=f"node.{founder}")
    founder.follow("recovery", "3. Clean up")
    assert keys() == old_keys and f"/dns/node.{founder}/" in invitation_of(founder)
    each(others, lambda it: book.assert_invites_to(it, founder.host))


def come_back_with_new_keys(founder, others):
    move_the_key_offline(founder)
    founder.follow("recovery", "Back up", BACKUP="backup")
    founder.host.power_off()
    founder.set_up_host(f"{founder.host}-again")
    founder.follow("systemd", "Store the password")
    founder.run_a_new_node(others[0].checkpoint(), invitation_of(others[0]))
    founder.follow("recovery", "2. Take over", OPERATOR=validators(founder.host)[founder.name]["operator"])
    each(others, lambda it: book.assert_invites_to(it, founder.host))


def founder_lost(site):
    """The founder invites everybody while it is alone, so nobody is configured with another address."""
    kim, *others = (Member(site, name) for name in ["kim", "lou", "max", "ned"])
    kim.follow("founding", "1. Found")
    invitation = invitation_of(kim)
    members = [kim]
    for newcomer in others:
        join(newcomer, members, invitation)
    move_to_a_host_with_a_name(kim, others)
    say(f"{kim} has moved")
    come_back_with_new_keys(kim, others)
    say(f"{kim} has come back")
    book.assert_nobody_is_punished(kim.host)

    *survivors, ned = others
    each([kim, ned], lambda it: it.host.power_off())
    wait("the chain to stop", lambda: not any(book.status(it.host)["can_earn"] for it in survivors))
    wait("the same height", lambda: len({height(it.host) for it in survivors}) == 1)
    shown = each(survivors, lambda it: it.follow("chain-stopped", "1. Export", LOST=f"{kim},{ned}"))
    each(survivors, lambda it: it.follow("chain-stopped", "2. Adopt", HASH=book.hash_in(shown[0])))
    book.blocks_pass(survivors[0].host, 2)


def main(site):
    chains = [it for it in (young, pruned, founder_lost) if it.__name__ in SELECTED or not SELECTED]
    assert chains, __doc__
    # A third chain at the same time would slow down the newcomers of the others.
    for together in (chains[:2], chains[2:]):
        each(together, lambda chain: chain(site) or say(f"ok: {chain.__name__}"))
    if not SELECTED:
        book.assert_followed(lambda page: page in book.OF_JOINING)
    print(f"joining: {len(chains)} passed, 0 failed")


isolated(main)
