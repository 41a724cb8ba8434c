"""The programs under test."""

import functools
import json
import os
import pathlib
import re
import subprocess
import time
import uuid

import httpx
import numpy as np
import openai

ROOT = pathlib.Path(__file__).resolve().parents[4]
MINILM = "sentence-transformers/all-MiniLM-L6-v2"
CHAT = "HuggingFaceTB/SmolLM2-135M-Instruct"
DIGITS = ROOT / "examples/digits/digits.onnx"
IMAGE = np.load(ROOT / "examples/digits/samples/digit-00.npy")
LABEL = 4
# Without a shared context, httpx parses all CA certificates for each client, even one for plain HTTP.
TLS = httpx.create_ssl_context()


class Palisade:
    def __init__(self, program, folder, **env):
        self.program = program
        self.folder = folder
        self.env = env

    def run(self, *args):
        env = os.environ | {name: str(value) for name, value in self.env.items()}
        return subprocess.run([self.program, *args], cwd=self.folder, env=env, capture_output=True, text=True)

    def json(self, *args):
        done = self.run("--output", "json", *args)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def fails(self, *args):
        """The problem of a command that must fail."""
        done = self.run(*args)
        assert done.returncode != 0, done.stdout
        return json.loads(done.stderr.splitlines()[-1])


class Gateway:
    def __init__(self, palisade, *options, log=None):
        self.palisade = palisade
        command = [palisade.program, "gateway", "--listen", "127.0.0.1:0", "--output", "json", *options]
        self.process = subprocess.Popen(command, cwd=palisade.folder, env=os.environ | palisade.env, stdout=subprocess.PIPE, stderr=log)
        line = self.process.stdout.readline()
        assert line, f"the gateway has ended with the code {self.process.wait()}"
        started = json.loads(line)
        self.url = started["url"]
        self.account = started["account"]
        self.token = pathlib.Path(started["token_file"]).read_text().strip()
        self.http = httpx.Client(base_url=self.url, headers=self.headers, timeout=300, limits=httpx.Limits(), verify=TLS)

    @functools.cached_property
    def openai(self):
        return openai.OpenAI(base_url=f"{self.url}/v1", api_key=self.token)

    @property
    def headers(self):
        """A new dictionary each time, because tritonclient adds to it."""
        return {"Authorization": f"Bearer {self.token}"}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def metric(self, name):
        page = self.http.get("/metrics").text
        found = re.search(f"^palisade_gateway_{name} (.*)$", page, re.M)
        assert found, page
        return int(found[1])

    def is_ready(self):
        return self.http.get("/v2/health/ready").status_code == 200

    def proof(self, request_id):
        return self.http.get(f"/v1/proofs/{request_id}").raise_for_status().content

    def redacted(self, request_id):
        """The proof without its request."""
        file = self.palisade.folder / f"redacted-{uuid.uuid4()}.json"
        whole = file.with_suffix(".whole")
        whole.write_bytes(self.proof(request_id))
        self.palisade.json("proof", "redact", whole, "--to", file)
        redacted = file.read_bytes()
        whole.unlink()
        file.unlink()
        return redacted

    def proven(self, request_id):
        """The request and the response in a proof."""
        proof = json.loads(self.proof(request_id))
        return json.loads(proof["request"]), json.loads(proof["response"])

    def classify(self, request_id=None, image=IMAGE, key=None):
        """Sends an image, by default the sample digit. Requests with the same id are equal; `key` is an Idempotency-Key."""
        tensor = {"name": "image", "datatype": "FP32", "shape": image.shape, "data": image.ravel().tolist()}
        body = {"id": request_id or str(uuid.uuid4()), "inputs": [tensor], "outputs": [{"name": "label"}]}
        return self.http.post("/v2/models/digits/infer", json=body, headers={"Idempotency-Key": key} if key else {})


class Recipient:
    """Verifies proofs offline, with the models that `user` has imported."""

    def __init__(self, user, node_url):
        self.user = user
        self.node_url = node_url

    def arguments(self, proof):
        (self.user.folder / "received.json").write_bytes(proof)
        size = json.loads(proof)["checkpoint"].split(":")[0]
        checkpoint = httpx.get(f"{self.node_url}/v1/history/checkpoint?size={size}", verify=TLS)
        return ["verify", "received.json", "--checkpoint", checkpoint.text.strip()]

    def reads(self, proof, model):
        done = self.user.run(*self.arguments(proof), "--model", model)
        assert done.returncode == (0 if self.report(proof, model)["conclusive"] else 10), done
        return done.stdout

    def report(self, proof, model, *options, exit_code=None):
        """Without `exit_code`, the proof must be true, and conclusive exactly if it has no warning."""
        done = self.user.run("--output", "json", *self.arguments(proof), "--model", model, *options)
        report = json.loads(done.stdout)
        if exit_code is None:
            assert report["verdict"] == "proven", done
            exit_code = 10 if warnings(report) else 0
        assert done.returncode == exit_code, done
        return report


def warnings(report):
    """Those of a report, besides the one that all proofs of a test chain have."""
    first, *others = (warning["code"] for warning in report["warnings"])
    assert first == "local_chain"
    return others


def texts(rows):
    """The text of each row of a report."""
    return ["".join(piece["text"] for piece in row["text"]) for row in rows]


def marked(rows, mark):
    return [piece["text"] for row in rows for piece in row["text"] if mark in piece.get("marks", [])]


def wait_for(condition):
    deadline = time.monotonic() + 300
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.1)


def write_certificate(folder):
    """A new certificate for the loopback address, and its key."""
    certificate = folder / "cert.pem"
    key = folder / "key.pem"
    request = ["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=gateway"]
    subprocess.run([*request, "-addext", "subjectAltName=IP:127.0.0.1", "-out", certificate, "-keyout", key], check=True, capture_output=True)
    return certificate, key


def account(node_url, address):
    """The nonce and the balance of an account."""
    found = httpx.get(f"{node_url}/v1/accounts/{address}", verify=TLS).json()
    return int(found["next_nonce"]), int(found["balance"])
