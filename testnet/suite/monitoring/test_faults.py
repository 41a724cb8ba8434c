"""Each fault fires an alert that names its cause. Every test has a new Prometheus, which knows no earlier fault."""

from concurrent.futures import ThreadPoolExecutor

import alerting
import httpx
import pytest


def watching(net, gateway):
    return alerting.prometheus(net, {"gateway": gateway.metrics})


def value(prometheus, expression):
    ((_, number),) = prometheus.query(expression)
    return number


def test_every_job_traps(net, start_gateway):
    gateway = start_gateway()
    with watching(net, gateway) as prometheus:
        prometheus.wait_until_quiet()
        assert [gateway.look_up(5).status_code for _ in range(3)] == [422] * 3
        alert = prometheus.wait_for_alert("PalisadeJobsFailing", reason="requests_failed")
        assert alert["annotations"]["description"].startswith("100% of the chain's jobs")
        prometheus.wait_for_alert("PalisadeGatewayFailing", route="infer", outcome="job_failed")


def test_the_daily_limit_is_reached_and_the_gateway_dies(net, start_gateway):
    first = start_gateway()
    first.look_up().raise_for_status()
    page = httpx.get(f"http://{first.metrics}/metrics", timeout=120, trust_env=False).text
    spent = int(page.split("\npalisade_gateway_spent_today_upal ")[1].split()[0])
    first.process.kill()
    first.process.wait()
    gateway = start_gateway(f"--daily-limit={1.1 * spent / 1e6:.6f}PAL")
    with watching(net, gateway) as prometheus:
        prometheus.wait_for_alert("PalisadeGatewayNearDailyLimit", instance="gateway")
        assert [gateway.look_up().status_code for _ in range(3)] == [402] * 3
        prometheus.wait_for_alert("PalisadeGatewayFailing", outcome="daily_limit")
        gateway.process.kill()
        prometheus.wait_for_alert("PalisadeGatewayDown", instance="gateway")
        assert not prometheus.query('ALERTS{instance="gateway",alertname=~"Palisade(Node|Worker)Down"}')


def test_the_account_is_empty(net, start_gateway, tmp_path):
    password = tmp_path / "password"
    password.touch(0o600)
    password.write_text("a long password")
    home = ["--home", tmp_path / "home", "--password-file", password]
    chain = ["--chain", *net.folder.glob("*/*/genesis.toml"), "--genesis-hash", net.json("status")["chain_id"]]
    net.json(*home, "init", *chain, "--role", "client")
    net.json(*home, "keys", "new", "--role", "wallet")
    gateway = start_gateway("--wallet", *tmp_path.glob("home/keys/wallet-*.json"), "--password-file", password)
    with watching(net, gateway) as prometheus:
        prometheus.wait_for_alert("PalisadeGatewayBalanceLow", instance="gateway")
        assert [gateway.look_up().status_code for _ in range(3)] == [402] * 3
        prometheus.wait_for_alert("PalisadeGatewayFailing", outcome="no_funds")


def test_callers_give_up_or_wait_while_the_chain_stands_still(net, start_gateway):
    gateway = start_gateway("--node-timeout=600")
    gateway.look_up().raise_for_status()
    with watching(net, gateway) as prometheus, ThreadPoolExecutor() as threads:
        net.palisade("testnet", "fault", "pause", "carol", "dave")
        try:
            patient = threads.submit(gateway.look_up)
            for _ in range(3):
                with pytest.raises(httpx.ReadTimeout):
                    gateway.look_up(timeout=5)
            prometheus.wait_for_alert("PalisadeGatewayFailing", outcome="abandoned")
            prometheus.wait_for_alert("PalisadeNodeDown", instance="carol")
            prometheus.wait_for_alert("PalisadeConsensusStalled", instance="alice")
            assert value(prometheus, 'palisade_gateway_request_duration_seconds_count{route="infer"}') == 4
            for_a_minute = "min_over_time(palisade_gateway_requests_in_flight[65s]) == 1"
            alerting.wait(lambda: prometheus.query(for_a_minute), lambda: "no caller is waiting")
        finally:
            net.palisade("testnet", "fault", "resume", "carol", "dave")
        patient.result().raise_for_status()
        alert = prometheus.wait_for_alert("PalisadeGatewaySlow", route="infer")
        # The calls that came behind the first one may have waited for their turn inside the gateway.
        assert alert["annotations"]["description"].endswith(("longest phase is submit.", "longest phase is gateway."))
