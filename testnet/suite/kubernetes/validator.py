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
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import variants
from machines import ROOT, say, wait
from page import NOT_FOLLOWED, attempt, follow, get, run

WORK = pathlib.Path.cwd()
HOST = "10.99.0.1"
API = "http://palisade-api.palisade.svc:8645"
FOUNDER = WORK / "net/nodes/alice"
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


class Pod:
    def __init__(self, document):
        self.name, self.status = document["metadata"]["name"], document["status"]
        ports = document["spec"]["containers"][0]["ports"]
        self.ports = {port["name"]: port["containerPort"] for port in ports}

    def metric(self, name):
        text = fetch(f"http://{self.status['podIP']}:{self.ports['metrics']}/metrics")
        return float(re.search(f"(?m)^palisade_{name} (.*)", text)[1])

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
    shown = run(f"""{CLIENT} --api {API} job submit --watch --no-proof --no-estimate \
        --fuel-limit 50000000000 --model examples/demo/spin.onnx --input examples/demo/spin-x.npy""")
    assert re.search("attested by.*kube", shown), shown


def found_chain():
    run(f"""palisade testnet init --dir {WORK}/net --nodes 1 --addr {HOST} \
        --keys random --chain-name kubernetes-1 --client client""")
    with open("founder.log", "w") as log:
        subprocess.Popen(["palisade", "--home", FOUNDER, "node", "run"], stderr=log)


def prepare_operator():
    """Sets the variables of the page, and funds the operator."""
    wait("the founder", lambda: attempt(f"palisade --home {FOUNDER} health --ready").returncode == 0)
    api = (FOUNDER / "run/api").read_text().strip()
    status = json.loads(fetch(f"{api}/v1/status"))
    os.environ.update(
        GENESIS=f"{FOUNDER}/genesis.toml",
        HASH=status["chain_id"],
        MEDIA=str(WORK),
        NAME="kube",
        PASSWORD_FILE=f"{WORK}/password",
        PEER=f"/ip4/{HOST}/udp/8640/quic-v1/p2p/{status['peer_id']}",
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
    follow("2. Create the Secrets")
    follow("3. Install the chart")
    evict_worker()
    follow("4. Start the node")

    say("no worker runs on the node's host, unless that is allowed")
    wait("a pending worker", lambda: any(it.waits_for("anti-affinity") for it in pods("worker")))
    run(f"{UPGRADE} --set worker.separateHosts=false")
    pool_has(1)
    run("cmp /var/lib/kubelet/seccomp/palisade/*.json deploy/seccomp-palisade.json")

    follow("5. Register")
    run(f"{OFFLINE} tx sign $MEDIA/join.unsigned --to $MEDIA/join.signed --yes")
    follow("5. Register")
    say("a paid job runs in a worker pod")
    pay_for_job()
    (worker,) = pods("worker")
    assert worker.metric("worker_seats_total") >= 1
    assert worker.metric('sandbox_tier{tier="no-cgroup"}') == 1


def freeze_a_run(client):
    """Submits a job and stops its sandbox, so that it cannot end before the fault. Returns job and pod."""
    run("kubectl rollout status deployment palisade-worker")
    pool_has(3)
    workers = pods("worker")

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


def delete_workers(client):
    (node,) = pods("node")
    say("a deleted pod finishes its job")
    job, worker = freeze_a_run(client)
    claims = node.metric("pool_claims_total")
    run(f"kubectl delete pod {worker.name} --wait=false")
    wait("the worker drains", lambda: worker.metric("worker_ready") == 0)
    assert not job.done()
    send(signal.SIGCONT, worker.processes())
    job.result()
    assert node.metric("pool_claims_total") == claims
    run(f"kubectl wait --for delete pod/{worker.name} --timeout 200s")

    say("the job of a pod that is deleted by force runs in another one")
    job, worker = freeze_a_run(client)
    claims, processes = node.metric("pool_claims_total"), worker.processes()
    run(f"kubectl delete pod {worker.name} --force --grace-period 0")
    # A kubelet that is alive may still grant the whole grace period. A failed host does not.
    send(signal.SIGKILL, processes)
    job.result()
    assert node.metric("pool_claims_total") > claims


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
    pay_for_job()
    assert json.loads(fetch(f"{API}/v1/slashes"))["slashes"] == []

    run("helm uninstall palisade")
    assert "deletionTimestamp" not in get("pvc palisade-node")["metadata"]


def main():
    found_chain()
    variants.check()
    prepare_operator()
    install()
    follow("Scale")
    delete_workers(ThreadPoolExecutor())
    replace_certificate()
    protect_node()
    assert not any(NOT_FOLLOWED.values()), NOT_FOLLOWED
    say("all checks passed")


if __name__ == "__main__":
    try:
        main()
    except Exception:
        logs = "logs --selector app.kubernetes.io/name=palisade --prefix --ignore-errors --tail 20"
        for command in ("get pods", "events --types Warning", logs):
            print(attempt(f"kubectl {command}").stdout)
        raise
