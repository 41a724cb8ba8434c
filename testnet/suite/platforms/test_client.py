"""The binaries without the node, as macOS gets them, but built for this host."""

import os
import pathlib

import pytest
from harness import DIGITS, Palisade

SAMPLE = DIGITS.with_name("samples") / "digit-00.npy"


@pytest.fixture
def client(work):
    client = Palisade(pathlib.Path(os.environ["PALISADE_CLIENT"]), work)
    assert client.json("--version")["features"] == ["client-only", "test-hooks"]
    return client


def test_import_gateway_and_verifier(client, prove):
    for command in prove(client.program):
        done = client.run(*command.split())
        # The tiny chat model may write until its limit, which makes a true proof inconclusive.
        assert done.returncode == (10 if "(answer cut short):" in done.stdout else 0), done
        assert "Reproduced:" in done.stdout and "without a sandbox" in done.stderr, done


def test_a_new_wallet_pays_for_a_job(client, net, work):
    (work / "password").touch(0o600)
    home = ["--home", "desk", "--password-file", "password", "--api", net.api()]
    client.json(*home, "init", "--chain", "genesis.toml", "--genesis-hash", net.chain, "--role", "client")
    net.palisade("account", "transfer", client.json(*home, "keys", "new", "--role", "wallet")["address"], "5PAL")
    done = client.run(*home, "run", DIGITS, SAMPLE, "--checkpoint", net.api())
    assert "label i64 [1] = 4" in done.stdout, done


def test_a_model_from_the_network_is_not_run_without_a_sandbox(client, net, tmp_path):
    root = net.json("model", "push", DIGITS)["root"]
    client = Palisade(client.program, net.folder, XDG_DATA_HOME=tmp_path)
    assert client.fails("run", root, "--input", SAMPLE)["code"] == "check.sandbox"
