"""Renders the chart with the values that validator.py does not install, and has the API server validate it."""

import yaml
from machines import ROOT, say
from page import attempt, read_blocks, run

RENDER = """helm template other deploy/helm/palisade --namespace default --values - \
    --set images.palisade=$IMAGE,images.tools=$TOOLS_IMAGE"""
VALIDATE = "kubectl create --dry-run=server --validate=strict --warnings-as-errors --filename -"
# The cluster does not have the definitions of these.
CUSTOM_KINDS = {"PodMonitor", "PrometheusRule", "ScaledObject"}
# Invalid values, and what the error must name.
REFUSED = {
    "node: {replicas: 2}": "replicas",
    "worker: {podLabel: {}}": "podLabel",
    "worker: {autoscaling: {minReplicas: 0}}": "minReplicas",
    "worker: {autoscaling: {mode: keda}}": "prometheusUrl",
    "{node: {enabled: false}, worker: {autoscaling: {mode: keda, prometheusUrl: x}}}": "nodeLabels",
    "worker: {resources: {limits: {memory: null}}}": "memory",
    "gateway: {database: /data/records.db}": "database",
    "gateway: {enabled: true, api: [x], models: [x], dailyLimit: 1PAL}": "gateway.database",
}
# What each of node, broker and worker takes.
POD_VALUES = yaml.safe_load("""
annotations: {a: workload}
podLabels: {a: label, app.kubernetes.io/name: other}
podAnnotations: {a: annotation}
serviceAccount: {annotations: {a: account}}
podSecurityContext: {runAsUser: 7}
containerSecurityContext: {readOnlyRootFilesystem: false}
priorityClassName: high
runtimeClassName: other
affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone, labelSelector: {}}]}}
topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {}}]
dnsConfig: {searches: [example.org]}
hostAliases: [{ip: 192.0.2.1, hostnames: [peer]}]
livenessProbe: {failureThreshold: 9}
extraEnv: [{name: A, value: b}]
extraEnvFrom: [{secretRef: {name: a}}]
extraVolumes: [{name: extra, emptyDir: {}}]
extraVolumeMounts: [{name: extra, mountPath: /extra}]
extraInitContainers: [{name: before, image: a}]
extraContainers: [{name: beside, image: a}]
""")
SHARED_CLAIM = """{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: shared},
spec: {accessModes: [ReadWriteOnce], storageClassName: none, resources: {requests: {storage: 1Gi}}}}"""


def validate(values):
    """Returns the rendered objects by their kind."""
    objects = list(filter(None, yaml.safe_load_all(run(RENDER, values))))
    run(VALIDATE, yaml.safe_dump_all(it for it in objects if it["kind"] not in CUSTOM_KINDS))
    kinds = {}
    for it in objects:
        kinds.setdefault(it["kind"], []).append(it)
    return kinds


def check_pod_values():
    extra = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "{{ .Release.Name }}"}}
    kinds = validate(yaml.safe_dump(dict.fromkeys(["node", "broker", "worker"], POD_VALUES) | {"extraObjects": [extra]}))
    assert kinds["ConfigMap"][0]["metadata"]["name"] == "other"
    accounts = {it["metadata"]["name"]: it["metadata"]["annotations"] for it in kinds["ServiceAccount"]}
    for workload in kinds["StatefulSet"] + kinds["Deployment"]:
        metadata, pod = (workload["spec"]["template"][part] for part in ("metadata", "spec"))
        main = pod["containers"][0]
        maps = [workload["metadata"]["annotations"], metadata["labels"], metadata["annotations"]]
        assert [it["a"] for it in maps] == ["workload", "label", "annotation"]
        assert accounts[pod["serviceAccountName"]] == {"a": "account"}
        for key, value in POD_VALUES.items():
            if key.startswith("extra"):
                assert (pod | main)[key[5].lower() + key[6:]][-1:] == value, key
        for key in ("priorityClassName", "runtimeClassName", "topologySpreadConstraints", "dnsConfig", "hostAliases"):
            assert pod[key] == POD_VALUES[key], key
        assert main["livenessProbe"]["failureThreshold"] == 9
        # The chart's own protections stay, unless they are overridden by name.
        assert pod["securityContext"]["runAsUser"] == 7 and pod["securityContext"]["runAsNonRoot"]
        assert not main["securityContext"]["readOnlyRootFilesystem"] and main["securityContext"]["capabilities"]
        (terms,) = pod["affinity"]["podAntiAffinity"].values()
        assert [term["topologyKey"] for term in terms] == ["kubernetes.io/hostname", "zone"]


def check_adapted(kinds):
    assert all(it["metadata"]["labels"]["team"] == "risk" for objects in kinds.values() for it in objects)
    node = kinds["StatefulSet"][0]["spec"]
    assert "PersistentVolumeClaim" not in kinds and node["updateStrategy"] == {"type": "OnDelete"}
    assert node["template"]["spec"]["volumes"][0]["persistentVolumeClaim"] == {"claimName": "validator"}
    assert sorted(it["spec"]["replicas"] for it in kinds["Deployment"]) == [1, 4]
    assert kinds["PodDisruptionBudget"][0]["spec"]["minAvailable"] == 3
    run("kubectl create --filename -", yaml.safe_dump(yaml.safe_load(SHARED_CLAIM)))
    refused = attempt(f"{RENDER} --dry-run=server", "node: {storage: {existingClaim: shared}}")
    assert "ReadWriteOncePod" in refused.stderr, refused.stderr


def check_alerts(kinds):
    shipped = yaml.safe_load((ROOT / "deploy/prometheus/alerts.yml").read_text())
    assert kinds["PrometheusRule"][0]["spec"] == shipped
    alerts = lambda file: {it["alert"]: it for group in file["groups"] for it in group["rules"] if "alert" in it}
    first, *others = alerts(shipped)
    values = {"enabled": True, "disabled": [first], "alertLabels": {"team": "a"}, "runbookUrl": "https://book"}
    changed = alerts(validate(yaml.safe_dump({"prometheusRule": values}))["PrometheusRule"][0]["spec"])
    assert list(changed) == others
    for alert in changed.values():
        assert {"team", "severity"} <= alert["labels"].keys(), alert
        assert alert["annotations"]["runbook_url"].startswith("https://book"), alert


def check():
    say("variants of the chart")
    for values, name in REFUSED.items():
        done = attempt(RENDER, values)
        assert done.returncode != 0 and name in done.stderr, (values, done.stderr)

    examples = read_blocks("yaml")
    rendered = {heading: validate(values) for heading, (values,) in examples.items()}
    assert "StatefulSet" not in rendered["A node outside the cluster"]
    assert len(rendered["Monitoring"]["PodMonitor"]) == 2
    check_pod_values()
    check_adapted(rendered["Adapt the pods"])
    check_alerts(rendered["Monitoring"])
    validate("worker: {strategy: {type: Recreate}}")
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
