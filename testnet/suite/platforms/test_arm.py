"""The ARM binary on an emulated ARM kernel."""

import functools
import os
import pathlib
import subprocess

import pytest
from arm_machine import HOST, booted
from harness import wait_for

# The guest's clock then counts a nanosecond for each instruction, so time limits are those of a slow real processor.
COUNTED_TIME = ("-icount", "shift=0,sleep=off")


@pytest.fixture(scope="module")
def reruns(net, prove):
    return prove(net.program)


@pytest.fixture
def boot(work, tmp_path):
    return functools.partial(booted, pathlib.Path(os.environ["ARM_MACHINE"]), os.environ["PALISADE_ARM"], work, tmp_path)


def test_all_attacks_are_blocked(boot):
    with boot(*COUNTED_TIME) as guest:
        assert guest.json("node check --sandbox")["tier"] == "full"
        for profile in ("runner", "native"):
            attacks = guest.json(f"node check --attacks {profile}", None)["attacks"]
            assert len(attacks) > 100 and [it for it in attacks if not it["blocked"]] == []
            print(f"{profile}: {len(attacks)} attacks blocked")


def test_proofs_of_x86_validators_are_reproduced_in_the_sandbox(reruns, boot):
    with boot(*COUNTED_TIME) as guest:
        for command in reruns:
            code, shown = guest.run(f"palisade {command}")
            # The tiny chat model may write until its limit, which makes a true proof inconclusive.
            assert code == (10 if "(answer cut short):" in shown else 0), shown
            assert "in a sandbox" in shown and "Reproduced:" in shown, shown


def test_a_validator_conforms_but_takes_no_seats_on_a_slow_processor(boot):
    with boot("-icount", "shift=2,sleep=off") as guest:
        checks = {row["check"]: row for row in guest.json("node check", None)["checks"]}
        assert checks["conformance"]["ok"] and not checks["speed"]["ok"], checks
        # A local chain would not ask for speed.
        guest.json("testnet up --files-only net --names alice --addr 127.0.0.1 --keys random --chain-name slow-1")
        guest.run("palisade --home net/nodes/alice node run 2> log &")
        state = lambda: guest.run("palisade --home net/nodes/alice status --why")[1]
        wait_for(lambda: "this host is too slow" in (shown := state()) and "not_conforming" in shown)


@pytest.mark.usefixtures("reruns")
def test_a_node_follows_the_x86_chain_to_the_same_state_root(net, work, boot):
    """The guest reaches only the host's 127.0.0.1, so it gets the blocks through a full node there."""
    (work / "password").touch(0o600)

    def create_home(name, peer):
        home = ["--home", work / name, "--password-file", work / "password"]
        chain = ["--chain", work / "genesis.toml", "--genesis-hash", net.chain]
        net.palisade(*home, "init", *chain, "--role", "full", "--peer", peer)
        return home, net.json(*home, "keys", "new", "--role", "peer")["peer_id"]

    relay, peer_id = create_home("relay", net.endpoints()[0]["p2p"])
    create_home("arm", f"/ip4/127.0.0.1/tcp/8641/p2p/{peer_id}")
    ports = {"PALISADE__API__LISTEN": "127.0.0.1:18645", "PALISADE__METRICS__LISTEN": "127.0.0.1:19464"}
    with boot() as guest, subprocess.Popen([net.program, *relay, "node", "run"], env=os.environ | ports) as process:
        try:
            # A node of a local chain stays on loopback.
            guest.run(f"nc -ll -p 8641 -e nc {HOST} 8640 &")
            guest.run("palisade --home arm --password-file password node run 2> log &")
            height = net.json("status")["height"] + 20
            wait_for(lambda: guest.run(f"palisade --home arm chain show {height}")[0] == 0)
            own = guest.json("--home arm chain show")
            wait_for(lambda: net.json("status")["height"] > own["height"] + 1)
            assert own["state_root"] == net.json("chain", "show", str(own["height"] + 1))["state_root"]
            print(f"state root {own['state_root']} after height {own['height']}")
        finally:
            process.kill()
