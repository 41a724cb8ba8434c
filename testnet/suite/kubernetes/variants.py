"""Renders the chart with the values that validator.py does not install, and has the API server validate it."""

import yaml
from machines import say
from page import attempt, read_blocks, run

RENDER = """helm template other deploy/helm/palisade --namespace default --values - \
    --set images.palisade=$IMAGE,images.tools=$TOOLS_IMAGE"""
VALIDATE = "kubectl create --dry-run=server --validate=strict --warnings-as-errors --filename -"
# The cluster does not have the definitions of these.
CUSTOM_KINDS = {"PodMonitor", "ScaledObject"}
# Invalid values, and what the error must name.
REFUSED = {
    "node: {replicas: 2}": "replicas",
    "worker: {autoscaling: {minReplicas: 0}}": "minReplicas",
    "worker: {autoscaling: {mode: keda}}": "prometheusUrl",
    "{node: {enabled: false}, worker: {autoscaling: {mode: keda, prometheusUrl: x}}}": "nodeLabels",
    "worker: {resources: {limits: {memory: null}}}": "memory",
}


def validate(values):
    """Returns the rendered objects by their kind."""
    objects = list(filter(None, yaml.safe_load_all(run(RENDER, values))))
    run(VALIDATE, yaml.safe_dump_all(it for it in objects if it["kind"] not in CUSTOM_KINDS))
    kinds = {}
    for it in objects:
        kinds.setdefault(it["kind"], []).append(it)
    return kinds


def check():
    say("variants of the chart")
    for values, name in REFUSED.items():
        done = attempt(RENDER, values)
        assert done.returncode != 0 and name in done.stderr, (values, done.stderr)

    examples = read_blocks("yaml")
    rendered = {heading: validate(values) for heading, (values,) in examples.items()}
    assert "StatefulSet" not in rendered["A node outside the cluster"]
    assert len(rendered["Monitoring"]["PodMonitor"]) == 2
    assert "HorizontalPodAutoscaler" in validate("worker: {autoscaling: {mode: cpu}}")
    (keda,) = validate("worker: {autoscaling: {mode: keda, prometheusUrl: x}}")["ScaledObject"]
    rule = {"record": "demand", "expr": keda["spec"]["triggers"][0]["metadata"]["query"]}
    run("promtool check rules /dev/stdin", yaml.safe_dump({"groups": [{"name": "keda", "rules": [rule]}]}))

    # An empty list must close a port, whereas a rule with an empty list opens it to everybody.
    policies = validate("networkPolicy: {metricsFrom: [], dnsTo: []}")["NetworkPolicy"]
    rules = [rule for it in policies for way in ("ingress", "egress") for rule in it["spec"].get(way) or []]
    open_rules = [rule for rule in rules if not rule.get("from") and not rule.get("to")]
    assert {port["port"] for rule in open_rules for port in rule["ports"]} == {8640}

    run("kubectl label namespace default pod-security.kubernetes.io/warn=restricted")
    assert "hostPath" in attempt(f"{RENDER} | {VALIDATE}").stderr
    validate(examples["Pod security"][0])
