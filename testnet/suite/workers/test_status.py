"""What `status` and `node check` say about a pool, and to whom."""

import json

from pool_net import WORKERS, fetch, wait


def test_only_the_operator_sees_the_workers_and_what_is_wrong(pair):
    run = pair.as_operator

    def doctor():
        return {row["check"]: row["verdict"] for row in json.loads(run("node", "check", "--output", "json").stdout)["checks"]}

    def assert_public_status_has_no_details():
        text = fetch(pair.api() + "/v1/status")
        assert "pool" not in json.loads(text)
        assert WORKERS[0] not in text and pair.process("alice-broker")["address"] not in text

    wait("alice to earn", lambda: run("status", "--check").returncode == 0)
    wait("both workers", lambda: all(f"worker {name} " in run("status", "--why").stdout for name in WORKERS))
    assert_public_status_has_no_details()
    rows = wait("the workers' memory", lambda: "memory" in (rows := doctor()) and rows)
    assert {rows[name] for name in ("broker", "pool certificates", "workers", "revocations", "memory")} == {"pass"}
    assert not rows.keys() & {"tier", "conformance", "processor"}

    with pair.added_worker("small", "--memory", "128MiB"):
        wait("the failing check", lambda: "check.memory" in run("status", "--check").stderr)
        assert "the smallest worker has 128 MiB" in run("status", "--why").stdout
        assert doctor()["memory"] == "fail"
        # The operator forgets to reload the broker.
        assert run("node", "pool", "--revoke", "small").returncode == 0
        assert doctor()["revocations"] == "fail"

    pair.fault("kill", "alice-broker")
    wait("the remedy", lambda: "that nats-server runs there" in run("status").stdout)
    wait("the failing check", lambda: "check.broker" in run("status", "--check").stderr)
    assert_public_status_has_no_details()
    assert doctor()["broker"] == "fail"
    wait("the node to be ready without its broker", lambda: run("status", "--probe", "ready").returncode == 0)
