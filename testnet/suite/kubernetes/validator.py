"""A validator that is installed by docs/operations/kubernetes.md joins a chain, earns, and survives faults.

The chain's founder runs outside the cluster. It has under two thirds of the stake, so every job needs a worker pod.
`.ci/run kubernetes` runs this inside the namespaces of cluster.sh.
"""

import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import gateway
import onnx
import variants
from machines import ROOT, say, wait
from page import NOT_FOLLOWED, attempt, follow, get, run

WORK = pathlib.Path.cwd()
HOST = "10.99.0.1"
API = "http://palisade-api.palisade.svc:8645"
FOUNDER = WORK / "net/nodes/alice"
MODEL = WORK / "spin.onnx"
CLIENT = f"palisade --home {WORK}/net/clients/client"
OFFLINE = f"palisade --home {WORK}/offline --password-file $PASSWORD_FILE"
UPGRADE = "helm upgrade palisade deploy/helm/palisade --reuse-values"

# Small requests, so that all pods fit on any machine.
VALUES = """
node:
  api: {enabled: true}
  config: {net: {allow_private: true}, storage: {reserve: 64MiB}}
  resources: {requests: {cpu: 100m, memory: 64Mi}}
broker:
  resources: {requests: {cpu: 100m, memory: 64Mi}}
worker:
  cacheGiB: 1
  resources: {requests: {cpu: 100m, memory: 64Mi}}
"""
TINY_CACHE = """
worker:
  cacheVolume: {emptyDir: {medium: Memory, sizeLimit: 1Mi}}
  progressDeadlineSeconds: 40
"""
VOLUME = """
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk}
spec:
  accessModes: [ReadWriteOncePod]
  capacity: {storage: 200Gi}
  local: {path: %s}
  nodeAffinity:
    required:
      nodeSelectorTerms: [matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]]
"""
# Refuses `kubectl exec` and `kubectl cp`, as many clusters do.
NO_EXEC = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: no-exec}
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CONNECT], resources: [pods/exec, pods/attach, pods/portforward]}
  validations: [expression: "false"]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: no-exec}
spec: {policyName: no-exec, validationActions: [Deny]}
"""


class Pod:
    def __init__(self, document):
        self.name = document["metadata"]["name"]
        self.status = document["status"]
        ports = document["spec"]["containers"][0]["ports"]
        self.ports = {port["name"]: port["containerPort"] for port in ports}

    def metric(self, name):
        """The sum of all series with this name, which may end in a pattern of labels."""
        text = fetch(f"http://{self.status['podIP']}:{self.ports['metrics']}/metrics")
        values = re.findall(rf"(?m)^palisade_{name}(?:{{.*}})? (.*)", text)
        assert values, name
        return sum(map(float, values))

    def has_started(self):
        return any(it.get("started") for it in self.status.get("containerStatuses", []))

    def processes(self):
        """The ids of the container's processes, the oldest first."""
        container = self.status["containerStatuses"][0]["containerID"].split("/")[-1]
        (file,) = pathlib.Path("/sys/fs/cgroup/pids").glob(f"**/{container}/cgroup.procs")
        return sorted(map(int, file.read_text().split()))

    def waits_for(self, reason):
        return any(reason in it.get("message", "") for it in self.status.get("conditions", []))


def pods(component):
    items = get(f"pods --selector app.kubernetes.io/component={component}")["items"]
    return [Pod(it) for it in items if "deletionTimestamp" not in it["metadata"]]


def fetch(url):
    with urllib.request.urlopen(url, timeout=60) as response:
        return response.read().decode()


def send(number, processes):
    for pid in processes:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def pool_has(count):
    (node,) = pods("node")
    wait(f"{count} workers", lambda: node.metric("pool_workers") == count)


def pay_for_job():
    """The client verifies the result. The high fuel limit gives a frozen run a distant deadline."""
    shown = run(f"""{CLIENT} --api {API} run --keep 30d --no-trial \
        --fuel-limit 50000000000 {MODEL} examples/demo/spin-x.npy""")
    assert re.search("signed by.*kube", shown), shown


def write_model():
    """`spin`, with unused weights that make it too large for TINY_CACHE."""
    model = onnx.load(ROOT / "examples/demo/spin.onnx")
    size = 2 << 20
    model.graph.initializer.add(name="unused", data_type=onnx.TensorProto.UINT8, dims=[size], raw_data=bytes(size))
    onnx.save(model, MODEL)


def found_chain():
    run(f"""palisade testnet up --files-only {WORK}/net --nodes 1 --addr {HOST} \
        --keys random --chain-name kubernetes-1 --client client""")
    with open("founder.log", "w") as log:
        subprocess.Popen(["palisade", "--home", FOUNDER, "node", "run"], stderr=log)


def prepare_operator():
    """Sets the variables of the page, and funds the operator."""
    wait("the founder", lambda: attempt(f"palisade --home {FOUNDER} status --probe ready").returncode == 0)
    api = (FOUNDER / "run/api").read_text().strip()
    os.environ.update(
        INVITATION=run(f"palisade --home {FOUNDER} member invite").strip(),
        MEDIA=str(WORK),
        NAME="kube",
        PASSWORD_FILE=f"{WORK}/password",
        POOL=f"{WORK}/pool",
        STAKE="600PAL",
        VALUES=f"{WORK}/values.yaml",
    )
    run("install -m 600 /dev/stdin $PASSWORD_FILE", "correct horse")
    os.environ["OPERATOR"] = re.search(r"pal1\w+", run(f"{OFFLINE} keys new --role operator"))[0]
    run(f"{CLIENT} --api {api} account transfer $OPERATOR 601PAL")


def evict_worker():
    say("node and broker take their host back from a worker")
    both = "statefulset/palisade-node deployment/palisade-broker"
    run(f"kubectl scale {both} --replicas 0")
    wait("a running worker", lambda: any(it.status["phase"] == "Running" for it in pods("worker")))
    run(f"kubectl scale {both} --replicas 1; kubectl rollout status statefulset palisade-node")


def install():
    (WORK / "values.yaml").write_text(VALUES)
    (WORK / "disk").mkdir()
    run("kubectl create --filename -", VOLUME % (WORK / "disk"))
    run("kubectl create --filename -", NO_EXEC)
    follow("2. Create the Secrets")
    follow("3. Install the chart")
    assert os.environ["INVITATION"] not in run("kubectl get all,controllerrevisions,configmaps --output json")
    evict_worker()

    say("no worker runs on the node's host, unless that is allowed")
    wait("a pending worker", lambda: any(it.waits_for("anti-affinity") for it in pods("worker")))
    run(f"{UPGRADE} --set worker.separateHosts=false")
    pool_has(1)
    run("cmp /var/lib/kubelet/seccomp/palisade/*.json deploy/seccomp-palisade.json")

    follow("4. Register")
    run(f"{OFFLINE} account sign $MEDIA/join.unsigned --to $MEDIA/join.signed --yes")
    follow("4. Register")
    say("a paid job runs in a worker pod")
    pay_for_job()
    (worker,) = pods("worker")
    assert pods("node")[0].metric("pool_results_total") >= 1
    assert worker.metric('sandbox_tier{tier="no-cgroup"}') == 1

    command = "kubectl exec palisade-node-0 -- true"
    assert "no-exec" in attempt(command).stderr
    run("kubectl delete --filename -", NO_EXEC)
    wait("exec to be allowed", lambda: attempt(command).returncode == 0)


@contextlib.contextmanager
def load():
    """Keeps two jobs open at a time. Yields a function that waits for more of them to succeed."""
    stop = threading.Event()
    finished = []

    def pay():
        while not stop.is_set():
            finished.append(pay_for_job())

    def more_jobs():
        count = len(finished) + 4
        wait("more jobs", lambda: any(it.done() and it.result() for it in clients) or len(finished) >= count)

    with ThreadPoolExecutor() as threads:
        clients = [threads.submit(pay) for _ in range(2)]
        try:
            yield more_jobs
        finally:
            stop.set()
    for client in clients:
        client.result()


def roll_out():
    """With a single worker, no other one can hide a gap between the old pod and the new."""
    (node,) = pods("node")
    (old,) = pods("worker")
    attested = lambda: node.metric('seats_total{outcome="attested"}')
    lost = lambda: node.metric('seats_total{outcome="(?!attested).*"}')
    new_pods = lambda: [it for it in pods("worker") if it.name != old.name and it.has_started()]
    attested_before = attested()
    lost_before = lost()
    with load() as more_jobs:
        say("a worker that cannot get its models replaces none that has them")
        run(f"{UPGRADE} --values -", TINY_CACHE)
        (cold,) = wait("a new pod", new_pods)
        pool_has(2)
        wait("its full disk", lambda: cold.metric('worker_missing_models{reason="disk"}'))
        progress = lambda: json.dumps(get("deployment palisade-worker")["status"]["conditions"])
        wait("the rollout to fail", lambda: "ProgressDeadlineExceeded" in progress())
        more_jobs()
        assert (old.metric("worker_ready"), cold.metric("worker_ready")) == (1, 0)

        say("a rollout under load loses no seat")
        run(f"{UPGRADE} --set worker.cacheVolume.emptyDir.sizeLimit=4Gi,worker.progressDeadlineSeconds=3600")
        wait("the old pod to stop", lambda: old.name not in [it.name for it in pods("worker")])
        (new,) = new_pods()
        assert new.metric("worker_missing_models") == 0
        run(f"kubectl wait --for delete pod/{old.name} --timeout 200s")
        more_jobs()
    assert pods("node")[0].processes()[0] == node.processes()[0], "a restart has reset the counters"
    say(f"seats attested: {attested() - attested_before:.0f}, lost: {lost() - lost_before:.0f}")
    assert lost() == lost_before and attested() > attested_before


def freeze_a_run(client):
    """Submits a job and stops its sandbox, so that it cannot end before the fault. Returns job and pod."""
    run("kubectl rollout status deployment palisade-worker")
    workers = pods("worker")
    pool_has(len(workers))

    def catch():
        job = client.submit(pay_for_job)
        while not job.done():
            for worker in workers:
                if worker.metric("sandbox_running"):
                    send(signal.SIGSTOP, worker.processes()[1:])
                    if worker.metric("sandbox_running"):
                        return job, worker
                    send(signal.SIGCONT, worker.processes())
            time.sleep(0.02)
        return job.result()

    return wait("a running job", catch)


def delete_only_worker(client):
    say("a deleted pod finishes its job")
    # No replacement can start and take the job over.
    run("kubectl cordon one")
    job, worker = freeze_a_run(client)
    run(f"kubectl delete pod {worker.name} --wait=false")
    wait("the worker drains", lambda: worker.metric("worker_ready") == 0)
    assert not job.done()
    send(signal.SIGCONT, worker.processes())
    job.result()
    run("kubectl uncordon one")
    run(f"kubectl wait --for delete pod/{worker.name} --timeout 200s")


def kill_worker(client):
    (node,) = pods("node")
    redeliveries = node.metric("pool_redeliveries_total")
    say("the job of a pod that is deleted by force runs in another one")
    job, worker = freeze_a_run(client)
    processes = worker.processes()
    run(f"kubectl delete pod {worker.name} --force --grace-period 0")
    # A kubelet that is alive may still grant the whole grace period. A failed host does not.
    send(signal.SIGKILL, processes)
    job.result()
    assert node.metric("pool_redeliveries_total") > redeliveries


def replace_certificate():
    run("kubectl rollout status deployment palisade-worker")
    pool_has(3)
    broker = pods("broker")[0].processes()[0]
    follow("Replace a certificate")
    pool_has(0)
    follow("Replace a certificate")
    pool_has(3)
    assert pods("broker")[0].processes()[0] == broker, "the broker has restarted"
    assert get("deployment palisade-worker")["spec"]["replicas"] == 3, "the upgrade has undone the scaling"


def protect_node():
    say("a second node does not start")
    run("kubectl scale statefulset palisade-node --replicas 2")
    wait("a pending node", lambda: any(it.waits_for("ReadWriteOncePod") for it in pods("node")))
    run("kubectl scale statefulset palisade-node --replicas 1")

    script = (ROOT / "deploy/helm/palisade/files/node.sh").read_text()
    for situation, refusal in [
        ("hostname() { echo palisade-node-1; }", "has one node"),
        ("PALISADE_HOME=/tmp/empty", "no home directory"),
    ]:
        done = attempt("kubectl exec --stdin palisade-node-0 -- sh -s run", f"{situation}\n{script}")
        assert done.returncode != 0 and refusal in done.stderr, done

    say("a node that has recorded a halt does not restart")
    (WORK / "disk/home/run/halt.json").write_text('{"code":72}')
    send(signal.SIGKILL, pods("node")[0].processes())
    wait("the refusal", lambda: "The node has halted" in attempt("kubectl logs palisade-node-0").stdout)
    follow("After a halt")
    # Some storage drivers do this at every mount.
    run(f"chmod -R g+rw {WORK}/disk")
    follow("After a halt")
    pool_has(3)
    run("kubectl exec palisade-node-0 -- palisade status --until earning")
    # Kubernetes routes a service to a pod some time after the pod is ready.
    wait("the API's service", lambda: attempt(f"{CLIENT} --api {API} status").returncode == 0)
    pay_for_job()
    assert json.loads(fetch(f"{API}/v1/slashes"))["slashes"] == []

    run("helm uninstall palisade")
    assert "deletionTimestamp" not in get("pvc palisade-node")["metadata"]


def main():
    write_model()
    found_chain()
    variants.check()
    prepare_operator()
    install()
    gateway.check(HOST, API, CLIENT, lambda: pods("gateway"))
    roll_out()
    delete_only_worker(ThreadPoolExecutor())
    follow("Scale")
    kill_worker(ThreadPoolExecutor())
    replace_certificate()
    protect_node()
    assert not any(NOT_FOLLOWED.values()), NOT_FOLLOWED
    say("all checks passed")


if __name__ == "__main__":
    try:
        main()
    except Exception:
        logs = "logs --selector app.kubernetes.io/name=palisade --all-containers --prefix --ignore-errors --tail 20"
        for command in ("get pods", "events --types Warning", logs):
            print(attempt(f"kubectl {command}").stdout)
        raise
