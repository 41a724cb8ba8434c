"""Prometheus in the rehearsal, with the shipped rules and intervals, and the judge of what it has raised.

An event announces each alert that it causes, and later waits for its end. An alert that has fired at any other
time, or with other labels, fails the rehearsal.
"""

import contextlib
import dataclasses
import json
import math
import sys
import time

import yaml
from machines import HERE, ROOT, say, wait

sys.path.append(str(HERE.parent))
import alerting

SHIPPED_CONFIG = ROOT / "deploy/prometheus/prometheus.yml"
# The longest `for` that an event waits out is three minutes.
PATIENCE_SECONDS = 480
FIRING = 'ALERTS{alertstate="firing"}'


@dataclasses.dataclass
class Expected:
    """Alerts of one name. `instances` must all raise it, and `others` may. Times are those of the wall clock."""

    name: str
    instances: set
    others: set
    labels: dict
    since: float = dataclasses.field(default_factory=time.time)
    until: float = math.inf

    def matches(self, labels):
        wanted = {"alertname": f"Palisade{self.name}", **self.labels}
        return wanted.items() <= labels.items() and labels["instance"] in self.instances | self.others


class AlertWatch:
    def __init__(self, folder):
        self.folder = folder
        self.started = time.time()
        self.server = None
        self.targets = {"nodes": {}, "gateways": {}}
        self.expected = []
        # For each instance, the times between which it may be down.
        self.outages = []

    def add_target(self, job, instance, address):
        self.targets[job][instance] = address
        groups = [{"targets": [address], "labels": {"instance": name}} for name, address in self.targets[job].items()]
        (self.folder / "targets.new").write_text(json.dumps(groups))
        (self.folder / "targets.new").replace(self.folder / f"{job}.json")

    @contextlib.contextmanager
    def running(self, authority):
        jobs = {job: {"job_name": job, "file_sd_configs": [{"files": [f"{job}.json"]}]} for job in self.targets}
        jobs["nodes"] |= {"scheme": "https", "tls_config": {"ca_file": str(authority)}}
        shipped = yaml.safe_load(SHIPPED_CONFIG.read_text())
        config = shipped | {"rule_files": [str(alerting.RULES)], "scrape_configs": list(jobs.values())}
        (self.folder / "prometheus.yml").write_text(yaml.safe_dump(config))
        with alerting.running(self.folder / "prometheus.yml") as self.server:
            try:
                self.wait_for_all_targets()
                yield
            finally:
                (self.folder / "alerts.txt").write_text("".join(f"{describe(*it)}\n" for it in self.history("ALERTS")))

    def wait_for_all_targets(self):
        instances = {name for targets in self.targets.values() for name in targets}
        fresh = f"up == 1 and timestamp(up) > {time.time()}"
        wait("all targets", lambda: {labels["instance"] for labels, _ in self.server.query(fresh)} == instances)

    @contextlib.contextmanager
    def outage_of(self, member):
        """Scrapes of this target may fail meanwhile."""
        since = time.time()
        yield
        self.wait_for_all_targets()
        self.outages.append((member.name, since, time.time()))

    def expect(self, name, *, must=(), may=(), labels=()):
        """From now on, the targets in `must` have to raise this alert, and those in `may` can."""
        expected = Expected(name, set(map(str, must)), set(map(str, may)), dict(labels))
        self.expected.append(expected)
        return expected

    def raising(self, expected, states):
        alerts = self.server.get("alerts")["alerts"]
        return {it["labels"]["instance"] for it in alerts if it["state"] in states and expected.matches(it["labels"])}

    def wait_until_raised(self, expected):
        is_raised = lambda: expected.instances <= self.raising(expected, {"firing"})
        wait(f"the alert {expected}", is_raised, PATIENCE_SECONDS)
        say(f"  alert {expected.name} of {', '.join(sorted(expected.instances))}")

    def wait_until_over(self, *all_expected):
        """After this, these alerts are no longer expected."""
        self.wait_for_rules()
        for expected in all_expected:
            wait(f"the end of {expected}", lambda it=expected: not self.raising(it, {"firing", "pending"}), PATIENCE_SECONDS)
            expected.until = time.time()

    def wait_for_rules(self):
        """Waits until the rules have seen the present state."""
        self.wait_for_all_targets()
        before = self.server.evaluations()
        wait("the rules", lambda: not before & self.server.evaluations())

    def history(self, selector):
        """The labels of each series, and all its samples as pairs of a time and a value."""
        series = self.server.get("query", query=f"{selector}[{math.ceil(time.time() - self.started)}s]")["result"]
        return [(row["metric"], row["values"]) for row in series]

    def judge(self):
        """Returns the instances that have raised each alert, and the number of successful scrapes."""
        self.wait_for_rules()
        fired = self.history(FIRING)
        is_expected = lambda labels, at: any(it.matches(labels) and it.since <= at <= it.until for it in self.expected)
        wrong = [describe(labels, samples) for labels, samples in fired if not all(is_expected(labels, at) for at, _ in samples)]
        assert not wrong, "\n".join(["alerts without a cause:", *wrong])
        for expected in self.expected:
            raised = {labels["instance"] for labels, _ in fired if expected.matches(labels)}
            assert expected.instances <= raised, expected

        scrapes = [(labels["instance"], at, value) for labels, samples in self.history("up") for at, value in samples]
        is_excused = lambda instance, at: any(name == instance and since <= at <= until for name, since, until in self.outages)
        failed = [(instance, clock(at)) for instance, at, value in scrapes if value == "0" and not is_excused(instance, at)]
        assert not failed, f"scrapes have failed without a cause: {failed}"

        alerts = {}
        for labels, _ in fired:
            alerts.setdefault(labels["alertname"], set()).add(labels["instance"])
        return alerts, sum(value == "1" for _, _, value in scrapes)


def clock(seconds):
    return time.strftime("%T", time.localtime(seconds))


def describe(labels, samples):
    return f"{clock(samples[0][0])} to {clock(samples[-1][0])}: {labels}"
