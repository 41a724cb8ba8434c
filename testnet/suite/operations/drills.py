#!/usr/bin/env python3
"""Puts a founded chain through one disaster after another, and recovers from each by the book.

    python3 drills.py PALISADE NEXT [DRILL...]

NEXT is the build with the feature `rehearsal`. If you name drills, only these run; most need `first_job`.
Otherwise it fails unless every block of commands in `docs/operations` that names its machine was run,
here, or by `governance.py`, `custody.py`, `joining.py` or `rehearsal.py`.
"""

import json
import pathlib
import re
import shutil
import sys
import time
import tomllib

import book
from book import PAL, balance, blocks_pass, failing, fetch, get, height, status, validators
from machines import LOG_ADDITIONS, each, isolated, say, wait
from pools import Pool, readiness

BINARY, NEXT = (pathlib.Path(path).resolve() for path in sys.argv[1:3])
SELECTED = sys.argv[3:]
JOB = "run digits.onnx digit-00.npy"


def first_job(ada, *_):
    for name in ["digits.onnx", "samples/digit-00.npy"]:
        shutil.copy(book.DIGITS / name, ada.media)
    shown = ada.follow("ceremony", "5. Pay for a job")
    assert "label i64 [1] = 4" in shown, shown
    book.assert_proven(ada.host, "proof.json", ada.host)
    job = wait("the index", lambda: get(ada.host, "/v1/jobs")["jobs"])[0]["id"]
    events = get(ada.host, f"/v1/jobs/{job}/events")["events"]
    ada.variables["OLD_JOB"] = job
    ada.variables["OLD_TX"] = next(event["tx"] for event in events if event["name"] == "Queued")


def offline_key(ada, bob, *_):
    payout = book.address_in(bob.offline.type("palisade keys new --role wallet"))
    shown = bob.follow("offline-key", "Send a transaction", PAYOUT=payout)
    assert f"pay all future earnings of the validator to {payout}" in shown, shown
    assert "10000 PAL" in shown and "null" not in shown, shown
    job = f"palisade --home wallet {JOB}"
    wait("earnings", lambda: ada.host.type(job) and balance(ada.host, payout) > 10_000)
    old_key = validators(bob.host)["bob"]["consensus_pk"]
    bob.sign("validator rotate")
    bob.send_file("tx.signed", [ada])
    ada.host.must("palisade account broadcast tx.signed --wait")
    wait("new keys", lambda: validators(bob.host)["bob"]["consensus_pk"] != old_key)


def a_new_operator_key(ada, bob, *_):
    """Bob's later drills sign with the new key."""
    before = validators(bob.host)["bob"]
    heir = book.address_in(bob.follow("offline-key", "Replace the key", 0))
    for block in range(1, 4):
        shown = bob.follow("offline-key", "Replace the key", block, NEW=heir)
    after = validators(bob.host)["bob"]
    assert (after["id"], after["operator"], after["stake"]) == (before["id"], heir, before["stake"]), shown
    ada.sign(f"account transfer {heir} 200PAL")
    ada.host.must("palisade account broadcast tx.signed --wait")
    bob.address = bob.variables["OPERATOR"] = heir
    wait("the money", lambda: balance(bob.host, heir) >= 200 * PAL)
    assert "to the stake of this key's validator" in bob.sign("validator bond 100PAL")
    bob.sign(f"validator update --payout {heir}")
    bob.host.must("palisade account broadcast tx.signed --wait")


def run_job(client):
    shown = client.host.type(f"palisade --home wallet {JOB}")
    assert "label i64 [1] = 4" in shown, shown


def gateway_service(ada, *_):
    """A gateway runs under its unit, and finds a case again after its database was lost."""
    host = ada.host
    host.write("etc/pam.d/runuser", "auth sufficient pam_rootok.so\nsession required pam_permit.so\n")
    host.add_to_unit("machine", LOG_ADDITIONS, "palisade-gateway")
    host.must("install -m 0644 palisade-gateway.service /etc/systemd/system/")
    (wallet,) = (ada.media / "wallet/keys").glob("wallet*.json")
    root = get(host, "/v1/jobs")["jobs"][0]["model_root"]
    options = {"WALLET": wallet.relative_to(ada.media), "MODEL": f"digits={root}", "LIMIT": "20PAL"}
    ada.follow("gateway", "Install", 0, NODES=host.url, TRUSTED=status(host)["checkpoint"], **options)
    curl = "curl --silent --fail-with-body 127.0.0.1:8650"
    wait("the gateway", lambda: not host.run(f"{curl}/v2/health/ready").returncode)
    token = ada.follow("gateway", "Install", 1).split()[0]
    wait("the token", lambda: not host.run(f"{curl}/v1/models --oauth2-bearer {token}").returncode)

    def decide(reference):
        image = {"name": "image", "datatype": "FP32", "shape": [1, 1, 8, 8], "data": [0] * 64}
        body = json.dumps({"inputs": [image]})
        headers = f"--oauth2-bearer {token} --header 'Palisade-Reference: {reference}'"
        host.type(f"{curl}/v2/models/digits/infer {headers} --data '{body}'")

    decide("before the backup")
    ada.follow("gateway", "Back up")
    decide("after the backup")
    ada.follow("gateway", "Restore")
    wait("the gateway", lambda: not host.run(f"{curl}/v2/health/ready").returncode)
    host.must("systemctl reload palisade-gateway")
    decide("after the restore")
    assert host.service("NRestarts", "palisade-gateway") == "0"
    host.must("systemctl disable --now palisade-gateway")
    found = host.must("palisade --database /var/lib/palisade-gateway/records.db decisions find")
    assert "before the backup" in found and "after the restore" in found, found
    assert "after the backup" not in found, found


def workers(ada, bob, cyd, dan):
    """The life of a pool, from its first worker to its removal. The firewall hides Bob's API meanwhile."""
    host = bob.host
    job = lambda: run_job(ada)
    host.must("install -m 0644 palisade-firewall.service palisade-bans.* /etc/systemd/system/")
    host.must("systemctl enable --now palisade-firewall")
    # If the broker does not start, the node must keep running jobs itself. The page then repeats the command.
    host.must("install /bin/false /usr/local/bin/nats-server")
    failed = host.run(f"palisade node pool --add early --yes --broker {host.address} --listen {host.address}:4222")
    assert "cannot be reached" in failed.stderr, failed
    assert "[workers]" not in (host.home / "node.toml").read_text()
    # systemd keeps starting this file, and a running program cannot be overwritten.
    host.must("rm /usr/local/bin/nats-server")
    pool = Pool(bob, size=1)
    # Every job now needs a result of Bob's.
    each([cyd, dan], lambda it: it.host.must("palisade node drain --force"))
    pool.add_worker()
    first, second = pool.workers
    pool.assert_works([first, second], job)
    assert not host.run(f"pgrep --parent {host.service('MainPID')}").stdout, "the node has a sandbox"
    assert len({"0", host.service("UID"), host.service("UID", "palisade-broker")}) == 3

    pool.follow("Revoke a worker", worker=second)
    pool.wait_for([first])
    wait("the remedy", lambda: "does not list this certificate" in readiness(second))
    assert first.name in pool.follow("Troubleshooting", worker=second)
    pool.follow("Restrict the broker's port", SUBNET=first.address)
    wait("the firewall", lambda: "cannot be reached" in readiness(second))
    second.power_off()

    in_use = [(host, "/run/palisade-broker"), (first, "/run/credentials/palisade-worker.service")]
    certificates = lambda: {machine.must(f"cat {folder}/*.pem") for machine, folder in in_use}
    old = certificates()
    host.must("echo OPTIONS=--lockdown --keep tcp/22 >> /etc/palisade/firewall")
    host.must("systemctl reload palisade-firewall")
    host.must("echo damaged > $PALISADE_HOME/pool/broker/broker.pem")
    assert host.run("systemctl reload palisade-broker").returncode, "a failed reload was not reported"
    pool.follow("Renew the certificates", worker=first)
    assert not old & certificates()
    # The node has to log in with files that root has written.
    host.must("systemctl restart palisade-broker")
    pool.assert_works([first], job)

    pool.follow("Stop a worker", worker=first)
    assert first.service("Result", "palisade-worker") == "success"
    wait("the chain to know", lambda: validators(ada.host)["bob"]["availability"]["state"] == "no_workers")
    # The steps of "Replace the pool".
    host.must("systemctl stop palisade-broker; rm -r $PALISADE_HOME/pool")
    assert host.service("Result", "palisade-broker") == "success"
    pool.follow("The first worker", worker=first)
    pool.assert_works([first], job)

    each([cyd, dan], lambda it: it.host.must("palisade node drain --off; palisade status --until earning"))
    pool.follow("Remove the pool", worker=first)
    first.power_off()
    host.must("systemctl disable --now palisade-bans.path palisade-firewall")
    wait("a run on the node", lambda: job() or book.metric(host, "palisade_sandbox_loaded_models"))
    wait("one host", lambda: validators(ada.host)["bob"]["hosts"] == 1)


def behind_sentries(ada, bob, cyd, dan):
    """Blocks and jobs depend on Cyd, who has no link to another validator. Every role is healthy."""

    def restart_with(host, wait_for="status --until synced", **settings):
        lines = (f"Environment='PALISADE__{key}={value}'\n" for key, value in settings.items())
        host.add_to_unit("role", "[Service]\n" + "".join(lines))
        host.must(f"systemctl daemon-reload; systemctl restart palisade; palisade {wait_for}")

    sentries = [ada.invite(f"sentry{number}", BINARY).host for number in (1, 2)]
    for sentry in sentries:
        restart_with(sentry, NODE__ROLE="sentry", NET__PRIVATE_PEER_IDS=f'["{status(cyd.host)["peer_id"]}"]')
    addresses = json.dumps([f"/ip4/{it.address}/udp/8640/quic-v1/p2p/{status(it)['peer_id']}" for it in sentries])
    cyd.host.cut_off([ada.host, bob.host, dan.host])
    restart_with(cyd.host, NET__LISTEN=[], NET__ANNOUNCE=[], NET__PERSISTENT=[], NET__SENTRIES=addresses)
    each([ada.host, cyd.host, *sentries], book.assert_healthy)
    assert "palisade join" not in sentries[0].must("palisade status --why")

    each([bob, dan], lambda it: it.host.must("palisade node drain --force"))
    dan.host.must("systemctl stop palisade")
    blocks_pass(ada.host, 10)
    run_job(ada)
    assert book.metric(cyd.host, "palisade_sandbox_loaded_models")
    dan.host.must("systemctl start palisade")

    sentries[0].power_off()
    wait("the check", lambda: "check.sentry_lost" in failing(cyd.host))
    assert "PalisadeCheckFailing" in book.alerts_of(cyd.host)
    sentries[1].must("systemctl stop palisade")
    wait("the cause", lambda: "no sentry is connected" in cyd.host.run("palisade status --check").stderr)
    assert status(cyd.host)["reason"] == "check.sentries"
    cyd.host.cut_off([])
    restart_with(cyd.host)
    each([bob, dan], lambda it: it.host.must("palisade node drain --off; palisade status --until earning"))

    restart_with(sentries[1], NODE__ROLE="full")
    book.assert_healthy(sentries[1])
    restart_with(sentries[1], NODE__ROLE="client", NET__LISTEN=[], NET__ANNOUNCE=[])
    book.assert_healthy(sentries[1])
    sentries[1].must("sed -i /^checkpoint/d $PALISADE_HOME/node.toml")
    restart_with(sentries[1], "status --probe live", NODE__ROLE="seed", NET__PERSISTENT=[])
    book.assert_healthy(sentries[1])
    sentries[1].power_off()


def two_crashes_do_not_pause_the_chain(ada, bob, cyd, _):
    for host in [bob.host, cyd.host]:
        host.signal("KILL")
    started = time.monotonic()
    blocks_pass(ada.host, 3)
    say(f"three blocks within {time.monotonic() - started:.1f} s of two kills")
    for host in [bob.host, cyd.host]:
        wait("the restart", lambda host=host: status(host))
        assert host.log().count("doppelganger_check_started") == 1, "only at the founding"


def backup_and_restore(*founders):
    each(founders, lambda it: it.follow("recovery", "Back up", BACKUP="backup"))
    ada = founders[0]
    names = {path.name for path in (ada.media / "backup").rglob("*")}
    assert not names & {"keys", "sign-state", "wal"}, names
    ada.host.must("cp -a backup damaged; truncate --size 1000 $(ls damaged/data/blocks/*.plsr | head -n 1)")
    for command in ["backup --check", "restore"]:
        assert "is cut short" in ada.host.type(f"palisade node {command} damaged", code=8)
    assert time.time() - book.metric(ada.host, "palisade_backup_timestamp_seconds") < 3_600
    blocks_pass(ada.host, 5)
    # Neither a restore nor a reset loses the newer blocks, and no successor is made without them.
    tip = height(ada.host)
    ada.host.must("systemctl stop palisade")
    assert ada.host.ask("node restore backup")["height"] < tip
    ada.host.cut_off([it.host for it in founders[1:]])
    ada.host.must("systemctl start palisade")
    assert "check.watermark" in failing(ada.host) and not status(ada.host)["signing"]
    ada.host.must("systemctl stop palisade")
    assert "had reached" in ada.host.type("palisade chain genesis export --name other", code=8)
    assert ada.host.ask("node restore --from-peers")["kept"]["height"] >= tip
    assert ada.host.ask("node restore $PALISADE_HOME/data/former")["height"] >= tip
    ada.host.cut_off([])
    ada.follow("recovery", "Restore", BACKUP="backup")


def site_and_refill(ada, *others):
    """The node loses its tiles, and has no peer to ask."""
    ada.follow("history", "Publish a site", SITE="site", ORIGIN="ada.example/proofs")
    ada.host.cut_off([it.host for it in others])
    first = fetch(ada.host, "/v1/history/checkpoint?size=1")
    ada.host.must("systemctl stop palisade; rm -r $PALISADE_HOME/data/history")
    ada.host.must("systemctl start palisade")
    wait("the node to miss its tiles", lambda: status(ada.host).get("missing_tiles"))
    ada.follow("history", "Refill from a folder", SITE="site")
    wait("all tiles", lambda: status(ada.host).get("missing_tiles") == 0)
    assert first and fetch(ada.host, "/v1/history/checkpoint?size=1") == first
    ada.host.cut_off([])
    ada.host.must("palisade status --until earning")


def wrong_release(ada, bob, *_):
    ada.run_release(NEXT)
    # This payment triggers the bug of that release.
    ada.host.type(f"palisade --home wallet --api {bob.host.url} account transfer {bob.address} 73upal")
    wait("the halt", lambda: "exit 73" in ada.host.run("palisade status").stdout)
    # This ends the time for which a halted node serves its metrics.
    ada.host.run("pkill --oldest --exact palisade")
    ada.follow("recovery", "After the wrong release")


def pay_during_an_outage(payer, node, peers):
    """The node proposes no block, so only its gossip can get the payment included."""
    payer.sign(f"account transfer {node.address} 1PAL")
    payer.send_file("tx.signed", [node])
    each(peers, lambda host: host.cut_off([node.host]))
    node.host.cut_off(peers)
    sent = node.host.ask("account broadcast tx.signed")["id"]
    wait("the links to time out", lambda: "check.peers" in failing(node.host))
    each([node.host, *peers], lambda host: host.cut_off([]))
    wait("the payment", lambda: get(payer.host, f"/v1/tx/{sent}")["status"] == "included")
    node.host.must("palisade status --until synced")


def host_died(ada, bob, cyd, dan):
    """Dan is the founder. Only the addresses in the backup lead the new host to the others."""
    book.know_only(dan, [ada, bob, cyd])
    shutil.rmtree(dan.media / "backup", ignore_errors=True)
    dan.follow("recovery", "Back up", BACKUP="backup")
    before = validators(ada.host)["dan"]
    lost = dan.host
    lost.must("palisade node drain")
    blocks_pass(bob.host, 1)
    assert "drained too" in bob.host.type("palisade node drain && palisade node drain --off")
    lost.power_off()
    assert "not voting: dan" in bob.follow("manual-setup", "3. Leave", 0, code=5)
    bob.sign("validator unbond 10000PAL")
    assert "not voting: dan" in bob.host.type("palisade account broadcast tx.signed", code=5)
    wrong_host = f"palisade validator rotate --takeover --from {dan.address} --unsigned never"
    assert "bob has this node's keys" in bob.host.type(wrong_host, code=5)

    dan.prepare_host()
    dan.run_a_new_node(ada.checkpoint())
    dan.follow("recovery", "2. Take over")
    after = validators(ada.host)["dan"]
    assert (after["id"], after["stake"]) == (before["id"], before["stake"])
    assert after["consensus_pk"] != before["consensus_pk"]
    each([ada, bob, cyd], lambda it: book.assert_invites_to(it, dan.host))
    each([bob, cyd, dan], lambda it: it.follow("networking", "Add a peer", PEER=f"{ada.host.address}:8640"))
    dan.follow("recovery", "1. Run a new node", 1, INVITATION=ada.host.must("palisade member invite"))
    assert any(f"/{bob.host.address}/" in address for address in dan.host.ask("node peers")["persistent"])

    # The new node lacks the old blocks, and must not say that an old payment can be repeated.
    old = ada.variables["OLD_TX"]
    assert get(dan.host, f"/v1/tx/{old}")["covers"]["from"] > 1
    assert "Do not pay again" in dan.host.type(f"palisade chain show {old} --wait", code=9)
    bob.send_file("payout.signed", [dan])
    assert "Do not pay again" in dan.host.type("palisade account broadcast payout.signed", code=9)
    book.assert_proven(ada.host, "proof.json", dan.host)

    lost.power_on()
    wait("the old host", lambda: failing(lost) & {"check.replaced", "check.pruned"})
    assert not status(lost)["can_earn"]
    lost.power_off()


def wiped_data_and_pruned_peers(ada, bob, cyd, _):
    for host in [ada.host, bob.host]:
        wait(
            "pruning", lambda host=host: "block.pruned" in host.run("palisade chain show 1").stderr
        )
    assert "lacks the earlier ones" in ada.host.type(f"palisade job show {ada.variables['OLD_JOB']}", code=3)
    cyd.host.must("""
        systemctl stop palisade
        find $PALISADE_HOME/data -mindepth 1 -maxdepth 1 ! -name sign-state -exec rm -r {} +
        systemctl start palisade
    """)
    assert "node restore --from-peers --checkpoint" in cyd.host.type("palisade status --until synced", code=8)
    cyd.follow("recovery", "Reset", 1, CHECKPOINT=ada.checkpoint())


def a_newcomer_joins_and_leaves(ada, *others):
    eve = ada.invite("eve", BINARY)
    ada.host.type(f"palisade --home wallet account transfer {eve.address} 10001PAL")
    pay_during_an_outage(ada, eve, [it.host for it in (ada, *others)])
    eve.follow("manual-setup", "2. Register")
    eve.follow("manual-setup", "3. Leave")
    blocks_pass(ada.host, 3)
    assert validators(ada.host)["eve"]["state"] == "unbonding"
    eve.host.power_off()


def sizing(ada, *_):
    assert "process_resident_memory_bytes" in ada.follow("sizing", "Measure your node")
    ada.follow("sizing", "Keep fewer blocks")
    assert 'block_retention = "9d"' in (ada.host.home / "node.toml").read_text()
    assert '"summary"' in ada.host.log()


def a_move_while_the_chain_waits(ada, bob, cyd, dan):
    """Bob is the founder, and has a site."""
    book.know_only(bob, [ada, cyd, dan])
    publish = "chain site moving-site"
    site_key = bob.host.ask(f"{publish} --origin bob.example")["verifier_key"]
    each([cyd.host, dan.host], lambda host: host.power_off())
    wait("the survivor to know", lambda: not status(ada.host)["can_earn"], 20)
    assert fetch(ada.host, "/readyz") is None
    assert "stalled" in ada.follow("chain-stopped", "Find the cause")
    bob.follow("recovery", "1. Export")
    assert bob.host.run("systemctl start palisade").returncode != 0, "the key has left"
    bob.host.power_off()
    bob.prepare_host()
    bob.follow("recovery", "2. Import")
    assert "check.doppelganger" in failing(bob.host) and not status(bob.host)["signing"]
    # A copy of this home without its sign-state cannot go back to that of the export.
    bob.host.must("mkdir -m 700 copy; cp -a $PALISADE_HOME/{keys,*.toml} copy; chown -R 0 copy")
    again = "keys import --role consensus --keystore move/consensus.json"
    bob.host.type(f"palisade --home copy {again}", code=75)
    assert "D3 sign-state" in bob.host.run("palisade --home copy node check").stderr
    # Three of four are up, so no block comes without the vote of the new host.
    cyd.host.power_on()
    bob.follow("recovery", "3. Clean up")
    blocks_pass(ada.host, 3)
    each([ada, cyd], lambda it: book.assert_invites_to(it, bob.host))
    assert bob.host.ask(publish)["verifier_key"] == site_key


def two_hosts_are_lost_for_good(ada, bob, cyd, dan):
    """Cyd is the founder, and is among them."""
    book.know_only(cyd, [ada, bob])
    # The successor chain has to keep this stake.
    ada.sign("validator bond 100PAL")
    ada.host.must("palisade account broadcast tx.signed --wait")
    wait("its power", lambda: int(validators(ada.host)["ada"]["power"]) == 10_100 * PAL)
    blocks_pass(ada.host, 2)
    survivors = [ada, bob]
    client = ada.variables["CLIENT"]
    ada.sign(f"account transfer {bob.address} 1PAL")
    cyd.host.power_off()
    wait("the chain to stop", lambda: not any(status(it.host)["can_earn"] for it in survivors))
    wait("the same height", lambda: height(ada.host) == height(bob.host))
    book.assert_nobody_is_punished(ada.host)
    before = {address: balance(ada.host, address) for address in [client, dan.address]}
    deposits = lambda: {it["root"]: it["deposits"] for it in get(ada.host, "/v1/registry")["models"]}
    old_deposits = deposits()
    (model,) = old_deposits

    # The survivors also upgrade, for which the chain can no longer vote.
    each(survivors, lambda it: it.host.install(NEXT))
    shown = each(survivors, lambda it: it.follow("chain-stopped", "1. Export", LOST="cyd,dan"))
    assert len({(it.media / "successor.toml").read_bytes() for it in survivors}) == 1
    chain = book.hash_in(shown[0])
    each(survivors, lambda it: it.follow("chain-stopped", "2. Adopt", HASH=chain))
    ada.follow("chain-stopped", "3. Tell the clients", HASH=chain)
    assert balance(bob.host, client) == before[client]
    powers = {name: int(row["power"]) for name, row in validators(bob.host).items()}
    assert powers == {"ada": 10_100 * PAL, "bob": 10_000 * PAL} and deposits() == old_deposits
    wait("the holders", lambda: get(bob.host, f"/v1/registry/{model}")["state"] == "ready")
    voters = tomllib.loads((ada.media / "successor.toml").read_text())["validator"]
    assert {row["self_bond"] for row in voters} == set(powers.values())
    assert balance(bob.host, dan.address) == before[dan.address] + 10_000 * PAL
    assert "signature" in ada.host.type("palisade account broadcast tx.signed", code=5)
    ada.host.type(f"palisade --home wallet-2 {JOB} --proof successor.json")
    for proof in ["proof.json", "successor.json"]:
        book.assert_proven(ada.host, proof, ada.host)
    assert get(bob.host, "/v1/governance")["protocol"] == 3
    bob.host.install(BINARY)
    bob.host.run("systemctl restart palisade")
    wait("the old release to stop", lambda: "exit 74" in bob.host.run("palisade status").stdout)


DRILLS = [
    first_job,
    offline_key,
    a_new_operator_key,
    gateway_service,
    workers,
    behind_sentries,
    two_crashes_do_not_pause_the_chain,
    backup_and_restore,
    site_and_refill,
    wrong_release,
    host_died,
    wiped_data_and_pruned_peers,
    a_newcomer_joins_and_leaves,
    sizing,
    a_move_while_the_chain_waits,
    two_hosts_are_lost_for_good,
]


def main(site):
    by_name = {drill.__name__: drill for drill in DRILLS}
    drills = [by_name[name] for name in SELECTED] or DRILLS
    # An idle chain is as fast as a busy one, so that terms end and blocks are pruned soon.
    founders = book.found(site, BINARY, "60s", {"idle_block_interval_ms": 500, "job_record_blocks": 240})
    for drill in drills:
        drill(*founders)
        book.assert_nobody_is_punished(founders[0].host)
        say(f"ok: {drill.__name__}")
    if not SELECTED:
        book.assert_followed(lambda page: page not in book.OF_GOVERNANCE | book.OF_CUSTODY | book.OF_JOINING)
    print(f"drills: {len(drills)} passed, 0 failed")


isolated(main)
