"""Two replicas of the chart's gateway share a PostgreSQL outside the cluster, which they reach over TLS."""

import json
import os
import pathlib
import secrets
import shutil
import subprocess
import urllib.request

from machines import ROOT, say, wait
from page import attempt, follow, run

# The cluster has its own /var/lib, which other users can enter.
SERVER = pathlib.Path("/var/lib/postgres")
AS_NOBODY = "setpriv --reuid nobody --regid nogroup --clear-groups"
DIGITS = ROOT / "examples/digits/digits.onnx"


def start_postgres(host, files):
    SERVER.mkdir()
    shutil.copy(files / "database-password", SERVER)
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1"
    run(f"""cd {SERVER}
        openssl req -x509 {key} -subj /CN=authority -keyout ca.key -out ca.pem
        openssl req -x509 {key} -subj /CN=database -CA ca.pem -CAkey ca.key -keyout server.key -out server.crt \
            -addext subjectAltName=IP:{host} -addext basicConstraints=CA:FALSE
        cp ca.pem {files}
        chown -R nobody .
        {AS_NOBODY} $(realpath $(command -v initdb)) data --username palisade --pwfile database-password --auth scram-sha-256
        cp -p server.crt server.key data
        echo 'hostssl all all all scram-sha-256' >data/pg_hba.conf""")
    program = os.path.realpath(shutil.which("postgres"))
    options = ["-D", "data", "-l", "-h", host, "-k", ""]
    with open("postgres.log", "w") as log:
        subprocess.Popen([*AS_NOBODY.split(), program, *options], cwd=SERVER, stderr=log)


def check(host, api, client, replicas):
    """`client` is the command of a funded client, and `replicas` returns the gateway's pods."""
    home = pathlib.Path(client.split()[-1])
    files = pathlib.Path("gateway").resolve()
    files.mkdir()
    token = secrets.token_hex()
    (files / "token").write_text(token)
    (files / "database-password").write_text(secrets.token_hex())
    shutil.copy(home / "genesis.toml", files)
    shutil.copy(home / "keys/wallet-client.json", files / "wallet.json")
    shutil.copy(home / "password", files / "wallet-password")
    start_postgres(host, files)
    pushed = json.loads(run(f"{client} --api {api} --output json model push {DIGITS}"))
    os.environ.update(
        DATABASE=f"postgres://palisade@{host}/postgres?sslrootcert=/credentials/ca.pem",
        GATEWAY=str(files),
        MODEL=f"digits={pushed['root']}",
        NODES=api,
        TRUSTED=json.load(urllib.request.urlopen(f"{api}/v1/status", timeout=60))["checkpoint"],
    )
    follow("A gateway")

    def decide(pod):
        image = {"name": "image", "datatype": "FP32", "shape": [1, 1, 8, 8], "data": [0] * 64}
        request = urllib.request.Request(
            f"http://{pod.status['podIP']}:8650/v2/models/digits/infer",
            json.dumps({"inputs": [image]}).encode(),
            {"Authorization": f"Bearer {token}", "Idempotency-Key": "case-1"},
        )
        with urllib.request.urlopen(request, timeout=120) as response:
            return response.headers["x-request-id"]

    say("a retry gets the same decision from the other replica, and from a new one")
    first, second = replicas()
    decision = decide(first)
    assert decide(second) == decision
    run(f"kubectl delete pod {first.name} {second.name}; kubectl rollout status deployment palisade-gateway")
    assert decide(replicas()[0]) == decision

    say("a replica refuses a database whose certificate it cannot verify")
    unverified = f"--database postgres://palisade@{host}/postgres --database-password-file /tmp/secrets/database-password"
    refused = attempt(f"kubectl exec {replicas()[0].name} -- palisade {unverified} database status")
    assert refused.returncode != 0 and "certificate" in refused.stderr, refused
    run("helm upgrade palisade deploy/helm/palisade --reuse-values --set gateway.enabled=false")
    wait("the replicas to stop", lambda: not replicas())
