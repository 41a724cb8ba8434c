"""An operator's mistakes: the message names the remedy, the node keeps voting, and no client pays."""

import datetime

import numpy as np
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from pool_net import ECHO, WORKERS, wait


def expire(pool, member):
    """Replaces a certificate by an equal one that expired yesterday."""
    file = pool / f"{member}.pem"
    old = x509.load_pem_x509_certificate(file.read_bytes())
    now = datetime.datetime.now(datetime.UTC)
    new = x509.CertificateBuilder().issuer_name(old.issuer).subject_name(old.subject)
    new = new.public_key(old.public_key()).serial_number(old.serial_number)
    new = new.not_valid_before(now - datetime.timedelta(days=2)).not_valid_after(now - datetime.timedelta(days=1))
    for extension in old.extensions:
        new = new.add_extension(extension.value, extension.critical)
    key = serialization.load_pem_private_key((pool / "authority/key.pem").read_bytes(), None)
    old, new = (it.public_bytes(serialization.Encoding.PEM) for it in (old, new.sign(key, hashes.SHA256())))
    file.write_bytes(file.read_bytes().replace(old, new))


def assert_only_alice_loses(net, client):
    """Submits a job at once, usually before the chain knows that alice cannot run it."""
    job = client.submit(ECHO, np.float32([1]))
    net.wait_for_availability("no_workers")
    # No block is committed without her vote.
    net.wait_for_blocks(5)
    wait("her seat to end", lambda: net.get(f"/v1/jobs/{job.id}")["status"] != "running")
    record = net.get(f"/v1/jobs/{job.id}")
    if record["status"] != "queued":
        assert (record["status"], record["reason"]) == ("failed", "not_attested")
        assert record["refunded"] == record["locked"]


def assert_recovers(net, client):
    net.wait_for_availability("available")
    assert client.run(ECHO, np.float32([2])).outputs["y"] == [2]
    net.expect("slashes == 0 && none(slash_held, validators)")


def test_wrong_broker_address(pair):
    client = pair.client()
    config = pair.home / "node.toml"
    client.push(ECHO)
    correct = config.read_text()
    config.write_text(correct.replace(':8642"', ':1"'))
    pair.fault("restart", "alice")
    assert_only_alice_loses(pair, client)
    pair.wait_for_log("alice", "check the address (workers.broker")
    config.write_text(correct)
    pair.fault("restart", "alice")
    assert_recovers(pair, client)


@pytest.mark.parametrize(
    ("member", "reporter"), [("node", "alice"), ("broker/broker", "alice"), (f"workers/{WORKERS[0]}", WORKERS[0])]
)
def test_expired_certificate(pair, member, reporter):
    client = pair.client()
    client.push(ECHO)
    pair.wait_for_model_on_all_workers()
    pair.fault("kill", WORKERS[1])
    expire(pair.home / "pool", member)
    # Certificates are checked when a connection is made.
    pair.fault("restart", "alice-broker")
    assert_only_alice_loses(pair, client)
    pair.wait_for_log(reporter, "run palisade node pool --renew")
    # The remedy needs no restart.
    pair.pool("--renew")
    assert_recovers(pair, client)
