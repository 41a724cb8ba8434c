#!/usr/bin/env python3
"""Tests the HTTP API of a testnet against its description, docs/reference/openapi.json.

    pip install -c .ci/requirements.txt cryptography numpy openapi-python-client schemathesis
    python3 testnet/suite/openapi.py PALISADE [--minutes 10] [--seed N]

PALISADE is the release binary. openapi-python-client generates a client, which reads blocks and jobs. Then
schemathesis sends valid and invalid requests to all routes. The testnet runs in a temporary folder.
"""

import argparse
import json
import os
import pathlib
import secrets
import subprocess
import sys
import tempfile
import time
from base64 import b64encode
from urllib.parse import urlsplit
from urllib.request import urlopen

import schemathesis
from formats.chain import Key
from formats.encoding import sha256, tagged
from requests.auth import AuthBase
from schemathesis.cli import schemathesis as command_line

ROOT = pathlib.Path(__file__).resolve().parents[2]
DOCUMENT = ROOT / "docs/reference/openapi.json"
DIGITS = ROOT / "examples/digits"
# As in property tests, what fails is what changed. Search with other seeds.
SEED = 27592086009721293890420229516373696996
SIGNED_OPERATIONS = ["putChunk", "putManifest"]


def read_with_generated_client(api):
    """Generates a client, and reads blocks and jobs with it."""
    generate = ["generate", "--path", DOCUMENT, "--meta", "none", "--output-path", "generated", "--fail-on-warning"]
    # The generator formats the client with ruff, which is installed beside it.
    path = f"{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}"
    command = [sys.executable, "-m", "openapi_python_client", *generate]
    subprocess.run(command, check=True, env={**os.environ, "PATH": path})
    sys.path.insert(0, ".")
    from generated import Client
    from generated.api.chain import get_block, list_blocks
    from generated.api.jobs import get_job, list_jobs

    with Client(api, raise_on_unexpected_status=True) as client:
        blocks = list_blocks.sync(client=client, limit=5).blocks
        assert len(blocks) == 5
        for block in blocks:
            assert get_block.sync(str(block.height), client=client).id == block.id
        (job,) = list_jobs.sync(client=client).jobs
        assert job.status == "succeeded" and job.answer.outcome == "ok"
        assert int(job.attested_stake) * 3 > int(job.total_stake)
        assert get_job.sync(job.id, client=client).seats == job.seats
    print(f"the generated client has read blocks {blocks[-1].height} to {blocks[0].height} and job {job.id}")


class RequestSignature(AuthBase):
    """Signs requests with the key of a development account, as docs/reference/transactions.md specifies."""

    def __init__(self, key, chain, api):
        self.key = key
        self.chain = bytes.fromhex(chain)
        with urlopen(f"{api}/v1/status") as response:
            self.node = response.headers["Palisade-Node"]

    def __call__(self, request):
        body = request.body or b""
        body = body.encode() if isinstance(body, str) else body
        path, _, query = request.path_url.partition("?")
        headers = {"content-digest": f"sha-256=:{b64encode(sha256(body)).decode()}:", "palisade-node": self.node}
        derived = {"@method": request.method, "@authority": urlsplit(request.url).netloc, "@path": path, "@query": f"?{query}"}
        names = " ".join(f'"{name}"' for name in derived | headers)
        now = int(time.time())
        params = (
            f'({names});created={now};expires={now + 60};nonce="{secrets.token_urlsafe(16)}"'
            f';keyid="palisade:{self.chain.hex()[:8]}:{self.key.public.hex()}";tag="palisade-api-v1"'
        )
        components = derived | headers | {"@signature-params": params}
        base = "\n".join(f'"{name}": {value}' for name, value in components.items())
        signature = b64encode(self.key.sign(tagged("http", self.chain, base.encode()))).decode()
        request.headers.update(headers | {"signature-input": f"pal={params}", "signature": f"pal=:{signature}:"})
        return request


@schemathesis.check
def error_code_is_documented(_, response, case):
    """The description of a response names its error codes. All operations have those of `Error` as well."""
    if response.status_code < 400 or "code" not in response.json():
        return
    found = case.operation.responses.find_by_status_code(response.status_code)
    common = case.operation.schema.raw_schema["components"]["responses"]["Error"]
    code = response.json()["code"]
    assert f"`{code}`" in found.definition["description"] + common["description"], code


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument("--minutes", type=float, default=0.7, help="how long schemathesis runs")
    parser.add_argument("--seed", type=int, default=SEED, help="draws other requests")
    given = parser.parse_args()
    program = given.palisade.resolve()

    def palisade(*args):
        command = [program, "--quiet", "--output", "json", *args]
        return json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout or "null")

    with tempfile.TemporaryDirectory() as work:
        os.chdir(work)
        net = palisade("testnet", "up", "--detach", "--no-gateway", "--idle-block-time", "1s")
        try:
            palisade("run", DIGITS / "digits.onnx", DIGITS / "samples/digit-00.npy")
            palisade("testnet", "fault", "byzantine", "dave", "--profile", "double-vote")
            palisade("testnet", "wait", "tombstoned(dave)")
            read_with_generated_client(net["api"])
            accounts = json.loads(pathlib.Path("palisade-testnet/default/accounts.json").read_text())["accounts"]
            (secret,) = (row["private_key"] for row in accounts if row["name"] == "client-0")
            signature = RequestSignature(Key(bytes.fromhex(secret)), net["chain_id"], net["api"])
            schemathesis.auth.set_from_requests(signature).apply_to(operation_id=SIGNED_OPERATIONS)
            extent = ["--max-time", str(round(given.minutes * 60)), "--seed", str(given.seed)]
            settings = ["--config-file", str(ROOT / "schemathesis.toml")]
            command_line([*settings, "run", str(DOCUMENT), "--url", net["api"], *extent])
        finally:
            palisade("testnet", "down")


if __name__ == "__main__":
    main()
