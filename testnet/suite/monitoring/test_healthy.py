"""What Prometheus and Grafana get from a network in which all is well."""

import json
import math
import re
import subprocess
from string import Template

import alerting
import httpx
import yaml
from local_net import ROOT

MONITORING = "palisade-testnet/default/monitoring"
# What Grafana inserts for all instances and a scrape interval of 15 seconds.
VARIABLES = {"job": ".+", "instance": ".+", "__rate_interval": "1m"}


def get(url, headers=None):
    return httpx.get(url, headers=headers, timeout=120, trust_env=False).raise_for_status()


def panel_queries():
    """The queries of all dashboards, without a final condition that hides what is healthy."""
    for path in ROOT.glob("deploy/grafana/dashboards/*.json"):
        for panel in json.loads(path.read_text())["panels"]:
            for target in panel.get("targets", []):
                if not target["expr"].startswith("ALERTS"):
                    yield re.sub(" (>|==) 0$", "", Template(target["expr"]).substitute(VARIABLES))


def test_every_endpoint_follows_the_conventions_of_prometheus(net, start_gateway):
    gateway = start_gateway()
    targets = alerting.targets_of(net)
    for program, url, token in [
        ("node", f"http://{targets['alice']}", {}),
        ("node", f"http://{targets['bob']}", {}),
        ("worker", f"http://{targets['alice-worker-1']}", {}),
        ("gateway", f"http://{gateway.metrics}", {}),
        ("gateway", gateway.url, gateway.headers),
    ]:
        for encoding in ["gzip", "identity"]:
            page = get(f"{url}/metrics", {"Host": "any.example:1", "Accept-Encoding": encoding, **token})
            assert page.headers.get("Content-Encoding", "identity") == encoding
            assert page.headers["Content-Type"] == "text/plain; version=0.0.4; charset=utf-8"
            assert f'palisade_build_info{{program="{program}",version=' in page.text
            assert "process_start_time_seconds" in page.text
        subprocess.run(["promtool", "check", "metrics"], input=page.content, check=True)


def test_health_and_metrics_answer_head(net, start_gateway):
    gateway = start_gateway()
    gateway.look_up().raise_for_status()
    targets = alerting.targets_of(net)
    for base, paths, token in [
        (net.endpoints()[0]["api"], ["/livez", "/healthz", "/readyz"], {}),
        (f"http://{targets['alice']}", ["/livez", "/healthz", "/readyz", "/metrics"], {}),
        (f"http://{targets['alice-worker-1']}", ["/livez", "/readyz", "/metrics"], {}),
        (f"http://{gateway.metrics}", ["/metrics"], {}),
        (gateway.url, ["/v2/health/live", "/v2/health/ready"], {}),
        (gateway.url, ["/metrics"], gateway.headers),
    ]:
        with httpx.Client(base_url=base, headers=token, timeout=120, trust_env=False) as client:
            for path in paths:
                alerting.wait(lambda path=path: client.head(path).status_code == 200, lambda path=path: client.head(path))
    assert httpx.head(f"{gateway.url}/metrics", timeout=120, trust_env=False).status_code == 401


def test_the_link_of_every_alert_opens_its_runbook(net):
    groups = yaml.safe_load((net.folder / MONITORING / "alerts.yml").read_text())["groups"]
    links = [rule["annotations"]["runbook_url"].split("#") for group in groups for rule in group["rules"]]
    (url,) = {url for url, _ in links}
    sections = re.findall('<section id="(.*?)"', get(url).text)
    assert sections == ["incident-response", *(anchor for _, anchor in links)]


def test_every_panel_has_data_and_no_alert_fires(net, start_gateway):
    gateway = start_gateway()
    config = net.folder / MONITORING / "prometheus.yml"
    config.write_text(config.read_text().replace("127.0.0.1:9615", gateway.metrics))
    with alerting.running(config) as prometheus:
        # Enough for the rules that need several jobs or seats.
        for _ in range(20):
            gateway.look_up().raise_for_status()
        empty = set(panel_queries())

        def all_have_data():
            gateway.look_up().raise_for_status()
            empty.difference_update([it for it in empty if any(not math.isnan(value) for _, value in prometheus.query(it))])
            return not empty

        alerting.wait(all_have_data, lambda: f"no data: {empty}")
        prometheus.wait_until_quiet()
        assert len(prometheus.query("palisade_build_info")) == 7
        fired = prometheus.query('max_over_time(ALERTS{alertstate="firing"}[1h])')
        assert {labels["alertname"] for labels, _ in fired} <= alerting.IGNORED
