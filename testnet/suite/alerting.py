"""A real Prometheus with the shipped alert rules, which scrapes a testnet. `prometheus` must be in PATH.

    with alerting.prometheus(net) as prometheus:
        prometheus.wait_until_quiet()
        ...  # cause a fault
        prometheus.wait_for_alert("PalisadeWorkerCacheFull", reason="disk")
"""

import contextlib
import json
import pathlib
import socket
import subprocess
import tempfile
import time
import urllib.request
from urllib.parse import urlencode, urlsplit

import yaml
from local_net import ROOT

RULES = ROOT / "deploy/prometheus/alerts.yml"
TIMEOUT_SECONDS = 180
# It judges the machine that runs the test.
IGNORED = {"PalisadeDiskFilling"}
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def wait(condition, describe_failure, meanwhile=None):
    """Returns the first true value of `condition`, and calls `meanwhile` between its tries."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (value := condition()):
        assert time.monotonic() < deadline, describe_failure()
        if meanwhile:
            meanwhile()
        time.sleep(0.5)
    return value


class Prometheus:
    def __init__(self, address):
        self.address = address

    def get(self, path, **parameters):
        with OPENER.open(f"http://{self.address}/api/v1/{path}?{urlencode(parameters)}") as response:
            return json.load(response)["data"]

    def query(self, expression):
        """The labels and the value of each series."""
        return [(row["metric"], float(row["value"][1])) for row in self.get("query", query=expression)["result"]]

    def alerts(self, ignoring=()):
        """Those that fire or are pending, each with its `state`, `labels` and `annotations`."""
        return [it for it in self.get("alerts")["alerts"] if it["labels"]["alertname"] not in {*IGNORED, *ignoring}]

    def wait_for_alert(self, name, meanwhile=None, **labels):
        """Returns the alert with this name and these labels as soon as it fires."""
        wanted = {"alertname": name, **labels}.items()

        def find():
            return next((it for it in self.alerts() if it["state"] == "firing" and wanted <= it["labels"].items()), None)

        return wait(find, lambda: f"{name} {labels} does not fire: {self.alerts()}", meanwhile)

    def wait_until_quiet(self, ignoring=()):
        """Waits until the rules have seen the present state, and no alert fires or is pending."""
        self.wait_for_scrapes()
        # The first of these evaluations may have begun before the scrapes.
        for _ in range(2):
            before = self.evaluations()
            wait(lambda before=before: not before & self.evaluations(), lambda: "the rules are not evaluated")
        wait(lambda: not self.alerts(ignoring), lambda: f"alerts remain: {self.alerts(ignoring)}")

    def evaluations(self):
        groups = self.get("rules")["groups"]
        broken = [rule for group in groups for rule in group["rules"] if rule["health"] == "err"]
        assert groups and not broken, broken
        return {(group["name"], group["lastEvaluation"]) for group in groups}

    def wait_for_scrapes(self):
        """Waits until each target has been scraped once more, successfully or not."""
        fresh = f"timestamp(up) > {time.time()}"

        def is_done():
            # While Prometheus starts, it refuses connections or answers with 503.
            with contextlib.suppress(OSError):
                return 0 < len(self.get("targets")["activeTargets"]) == len(self.query(fresh))

        wait(is_done, lambda: self.get("targets"))


@contextlib.contextmanager
def running(config):
    """Runs Prometheus with a configuration file, and waits for the first samples, from which increases count."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    with tempfile.TemporaryDirectory() as data:
        options = [f"--config.file={config}", f"--storage.tsdb.path={data}", f"--web.listen-address={address}"]
        with subprocess.Popen(["prometheus", *options, "--log.level=error"]) as process:
            try:
                server = Prometheus(address)
                server.wait_for_scrapes()
                yield server
            finally:
                process.kill()


def hastened_rules():
    """The shipped rules, with a second for each minute of `for`. The expressions are unchanged."""
    rules = yaml.safe_load(RULES.read_text())
    for group in rules["groups"]:
        for rule in group["rules"]:
            if "for" in rule:
                rule["for"] = rule["for"].replace("m", "s").replace("h", "m")
    return rules


def targets_of(net):
    """The address of the metrics of each node and worker, by its name."""
    nodes = {node["name"]: urlsplit(node["metrics"]).netloc for node in net.endpoints()}
    processes = net.json("testnet", "status").get("pool_processes", [])
    return nodes | {it["name"]: it["address"] for it in processes if it["role"] == "worker"}


@contextlib.contextmanager
def prometheus(net, extra_targets=None, only=None):
    """Scrapes a `LocalNet` and further addresses by name. All are in one job, whose name the rules must not need.

    `only` names the targets to keep, as a firm scrapes only its own.
    """
    targets = targets_of(net) | (extra_targets or {})
    groups = [{"targets": [address], "labels": {"instance": name}} for name, address in targets.items() if not only or name in only]
    config = {
        "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
        "rule_files": ["alerts.yml"],
        "scrape_configs": [{"job_name": "anything", "static_configs": groups}],
    }
    with tempfile.TemporaryDirectory() as folder:
        for name, content in [("prometheus.yml", config), ("alerts.yml", hastened_rules())]:
            pathlib.Path(folder, name).write_text(yaml.safe_dump(content))
        with running(f"{folder}/prometheus.yml") as server:
            wait(lambda: not server.query("up == 0"), lambda: server.get("targets"))
            yield server
