"""One of four members stops. A firm that scrapes only its own node is paged with that member's name."""

import os
import pathlib
import subprocess

import alerting
import local_net
import pytest


@pytest.fixture(scope="module")
def net():
    with local_net.running(pathlib.Path(os.environ["PALISADE"]), "--access=members", "--idle-block-time=2s") as net:
        yield net


def test_a_stopped_member_pages_the_others_by_name(net):
    def ask(*args):
        return subprocess.run([net.program, "--api", net.api(), *args], cwd=net.folder, capture_output=True, text=True, check=False)

    def wait_until_healthy():
        alerting.wait(lambda: ask("status", "--check").returncode == 0, lambda: ask("status", "--why"))

    own, *_, absent = (node["name"] for node in net.endpoints())
    (name,) = (row["member"] for row in net.json("chain", "validators")["validators"] if row["moniker"] == absent)
    sentence = f"{name} does not vote; one more loss stops the chain"
    wait_until_healthy()
    with alerting.prometheus(net, only=[own]) as prometheus:
        # Longer than the node waits for a vote, and many of these blocks close with three signatures.
        all_present = "count(count_over_time(palisade_validator_missing{reason='none'}[10m]) > 20) == 4"
        alerting.wait(lambda: prometheus.query(all_present), lambda: prometheus.query("palisade_validator_missing"))
        prometheus.wait_until_quiet()
        assert not prometheus.query('max_over_time(ALERTS{alertname="PalisadeValidatorMissing"}[1h])')
        assert name in ask("status", "--peers").stdout.partition("without a direct connection")[0]

        net.palisade("testnet", "fault", "kill", absent)
        alert = prometheus.wait_for_alert("PalisadeValidatorMissing", severity="critical")
        assert alert["annotations"]["description"].startswith(sentence)
        assert [it["labels"].get("name") for it in prometheus.alerts() if it["state"] == "firing"] == [name]
        checked = ask("status", "--check")
        assert checked.returncode == 8 and sentence in checked.stderr, checked
        assert sentence in ask("chain", "validators").stdout
        assert ask("status", "--probe", "ready").returncode == 0
        assert ask("status", "--until", "earning").returncode == 0

        net.palisade("testnet", "fault", "resume", absent)
        wait_until_healthy()
        prometheus.wait_until_quiet()
