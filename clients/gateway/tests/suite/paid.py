"""A request for each route that pays, and ways to interrupt it."""

import contextlib
import json
import socket
from dataclasses import dataclass, field, replace

import httpx
import pytest
from formats.proofs import ProofFile
from harness import IMAGE
from proxy import truth
from tiny import CHAT, CLASSIFIER, EMBEDDER, LOAN, RERANKER, TAGGER

# The tiny models have a token for each character. Clients expect that of digits, but not of words.
TEXT = "4711-0815-CONFIDENTIAL"
UNDERESTIMATED = "unexpectedly many tokens " * 12
MESSAGES = [{"role": "user", "content": TEXT}]
ROW = {"age": 40, "housing": "rent", "verified": False}
SCHEMA = {"type": "object", "properties": {"ok": {"type": "boolean"}}, "required": ["ok"], "additionalProperties": False}
TOOL = {"type": "function", "function": {"name": "decide", "parameters": SCHEMA}}


@dataclass(frozen=True)
class Request:
    path: str
    body: dict
    jobs: int = 1
    proofs: int = 1
    headers: dict = field(default_factory=dict)

    def but(self, **fields):
        return replace(self, body=self.body | fields)

    def with_headers(self, headers):
        return replace(self, headers=self.headers | headers)

    def unstored(self):
        return self.but(parameters={"store": False}) if self.path.endswith("/infer") else self.but(store=False)

    def send(self, gateway, key=None, reference=None):
        headers = self.headers | {"Idempotency-Key": key, "Palisade-Reference": reference}
        return gateway.http.post(self.path, content=json.dumps(self.body), headers={name: value for name, value in headers.items() if value})

    @contextlib.contextmanager
    def abandoned(self, gateway):
        """Sends the request. On leaving, hangs up and waits until the gateway has noticed."""
        url = httpx.URL(gateway.url)
        body = json.dumps(self.body)
        with socket.create_connection((url.host, url.port), timeout=300) as connection:
            head = f"POST {self.path} HTTP/1.1\r\nHost: gateway\r\nAuthorization: Bearer {gateway.token}\r\nContent-Length: {len(body)}"
            connection.sendall(f"{head}\r\n\r\n{body}".encode())
            yield
            connection.shutdown(socket.SHUT_WR)
            assert connection.recv(1024) == b""


SAMPLE = Request("/v1/chat/completions", {"model": CHAT, "messages": MESSAGES, "max_tokens": 16, "temperature": 1})
REQUESTS = {
    "stream": SAMPLE.but(stream=True),
    "schema": SAMPLE.but(response_format={"type": "json_schema", "json_schema": {"name": "verdict", "schema": SCHEMA}}, logprobs=True),
    "tools": SAMPLE.but(tools=[TOOL], tool_choice="required", max_tokens=100),
    "completions": Request("/v1/completions", {"model": CHAT, "prompt": [TEXT, TEXT], "max_tokens": 1, "echo": True, "logprobs": 1}, jobs=2, proofs=2),
    "responses": Request("/v1/responses", {"model": CHAT, "input": TEXT, "max_output_tokens": 16}),
    "embeddings": Request("/v1/embeddings", {"model": EMBEDDER, "input": [TEXT, "2"]}, proofs=2),
    "classification": Request(f"/models/{CLASSIFIER}", {"inputs": TEXT}),
    "entities": Request(f"/models/{TAGGER}", {"inputs": TEXT}),
    "predict": Request(f"/models/{CLASSIFIER}/predict", {"inputs": TEXT}),
    "rerank": Request(f"/models/{RERANKER}/rerank", {"query": TEXT, "texts": ["a", "b"]}),
    "cohere-v1": Request("/v1/rerank", {"model": RERANKER, "query": TEXT, "documents": ["a", "b"]}),
    "cohere-v2": Request("/v2/rerank", {"model": RERANKER, "query": TEXT, "documents": ["a", "b"]}),
    "rows": Request(f"/v1/models/{LOAN}:predict", {"instances": [ROW, ROW], "references": [TEXT, "2"]}, proofs=2),
    "infer": Request("/v2/models/digits/infer", {"inputs": [{"name": "image", "datatype": "FP32", "shape": IMAGE.shape, "data": IMAGE.ravel().tolist()}]}),
}
# Its second text needs a second job.
RESUBMITTED = REQUESTS["embeddings"].but(input=[TEXT, UNDERESTIMATED, "3"])
on_every_route = pytest.mark.parametrize("asked", REQUESTS.values(), ids=REQUESTS)


def rows(*instances, **fields):
    return Request(REQUESTS["rows"].path, {"instances": instances} | fields)


def job_of(answer, status=200):
    assert answer.status_code == status, answer.text
    return answer.headers["x-request-id"]


def output_of(gateway, job):
    """The output file of a job with one request."""
    proof = ProofFile(gateway.redacted(job))
    response = proof.parts["response"] + proof.parts["response_data"]
    record = proof.leaf.request + proof.leaf.response + len(response).to_bytes(4) + response
    return ((1).to_bytes(4) + record).ljust(proof.statement.run.output_bytes, b"\0")


def listed(gateway, **query):
    """The ids on one page of proofs."""
    return [proof["id"] for proof in gateway.http.get("/v1/proofs", params=query).raise_for_status().json()["data"]]


@contextlib.contextmanager
def jobs_held(node):
    """Meanwhile the node reports every job as queued, so a test decides how long a job takes."""

    def lie(request, honest):
        status, body = honest()
        if status == 200 and b'"palisade.job/1"' in body:
            body = json.dumps(json.loads(body) | {"status": "queued"}).encode()
        return (500, b"") if request.path.endswith("/statement") else (status, body)

    node.lie = lie
    try:
        yield
    finally:
        node.lie = truth
