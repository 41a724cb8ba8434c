"""A node for tests: it answers honestly unless a test replaces an answer."""

from __future__ import annotations

import json
import queue
import ssl
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import numpy as np

import forge
from palisade.protocol.digests import sha256, tagged
from palisade.protocol.keys import SecretKey, address_of, verify
from palisade.protocol.transactions import job_id
from palisade.retry import Clock

Answer = Callable[["Request"], None]
RESULT = (forge.DATA / "result.bin").read_bytes()
KEY = SecretKey(b"\1" * 32)
DIGITS = forge.REPOSITORY / "examples" / "digits"
MODEL = DIGITS / "digits.onnx"
IMAGE = np.load(DIGITS / "samples" / "digit-00.npy")
CLIENT = address_of(KEY.public)


class Request(BaseHTTPRequestHandler):
    """One request, and the ways to answer it."""

    server: FakeServer

    def _dispatch(self) -> None:
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path == "/v1/jobs":
            # Tests treat both ways to send a transaction alike.
            self.server.node.inputs.append(bytes.fromhex(json.loads(self.body)["input"]))
            self.path, self.body = "/v1/tx", bytes.fromhex(json.loads(self.body)["tx"])
        self.server.node.answer(self)

    do_GET = do_POST = do_PUT = _dispatch  # noqa: N815

    def send(self, data: bytes, status: int = 200, **headers: str) -> None:
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name.replace("_", "-"), value)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def document(self, code: int = 200, /, **members: Any) -> None:
        self.send(json.dumps(members).encode(), code)

    def problem(self, status: int, code: str, detail: str = "", **headers: str) -> None:
        members = {"title": "Refused", "status": status, "code": code, "detail": detail}
        hint = {"hint": f"hint of {code}", "request_id": "00ab"}
        self.send(json.dumps(members | hint).encode(), status, **headers)

    def log_message(self, format: str, *args: Any) -> None:  # noqa: A002
        pass


class FakeServer(ThreadingHTTPServer):
    daemon_threads = True
    node: FakeNode

    def verify_request(self, *_: object) -> bool:
        return not self.node.is_down


class FakeClock(Clock):
    """Its pauses take no time. `meanwhile` is what happens in each."""

    def __init__(self) -> None:
        self.pauses: list[float] = []
        self.meanwhile: Callable[[], object] = lambda: None

    def now(self) -> float:
        return sum(self.pauses)

    def pause(self, seconds: float) -> None:
        self.pauses.append(seconds)
        self.meanwhile()


class FakeNode:
    """A chain that includes each transaction at once, and answers each job with `result`."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        self._server = FakeServer(("127.0.0.1", 0), Request)
        if tls is not None:
            self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
        self._server.node = self
        self._lock = threading.Lock()
        self.url = f"{'http' if tls is None else 'https'}://127.0.0.1:{self._server.server_port}"
        self.result = RESULT
        self.height = 7
        self.is_down = False
        """Connections end without an answer."""
        self.events: list[tuple[int, int, str]] = []
        """Height, index and domain of each event."""
        self.waiting = 0
        """How many of the last transactions are in no block."""
        self.balance = 1_000_000_000
        self.blobs: set[str] = set()
        self.inputs: list[bytes] = []
        """The inputs that came along with their jobs."""
        self.jobs: dict[str, tuple[int, bytes]] = {}
        """Nonce and spec of each job that was paid for, by id."""
        self.seen: list[str] = []
        """Method and path of each request."""
        self.stream: queue.SimpleQueue[str | None] | None = None
        """The jobs that the stream of the client announces, if there is one; `None` ends it."""
        self.replaced: dict[str, Answer] = {}
        """Answers of a test, by the beginning of method and path."""

    def __enter__(self) -> FakeNode:
        threading.Thread(target=self._server.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        if self.stream is not None:
            self.stream.put(None)
        self._server.shutdown()
        self._server.server_close()

    def answer(self, request: Request) -> None:
        asked = f"{request.command} {request.path}"
        with self._lock:
            self.seen.append(asked)
        for beginning, answer in self.replaced.items():
            if asked.startswith(beginning):
                return answer(request)
        return self.honest(request)

    def honest(self, request: Request) -> None:
        parts = request.path.split("/")[2:]
        match [request.command, *parts]:
            case ["GET"]:
                request.document(ok=True)
            case ["GET", "status"]:
                request.document(chain_id=forge.CHAIN.id.hex(), height=self.height)
            case ["GET", "genesis"]:
                request.send(forge.GENESIS)
            case ["GET", "accounts", _]:
                with self._lock:
                    following = len(self.jobs)
                included = max(0, following - self.waiting)
                request.document(balance=str(self.balance), nonce=included, next_nonce=following)
            case ["POST", "blobs", "manifests"]:
                request.document(missing=self._missing(request.body))
            case ["PUT", "blobs", name]:
                assert sha256(request.body).hex() == name
                self.blobs.add(name)
                request.send(b"", 201)
            case ["POST", "tx"]:
                request.document(202, id=self.include(request.body))
            case ["GET", "tx", _]:
                request.document(status="included", height=self.height, result={"applied": True})
            case ["GET", "chain", "params"]:
                request.document(params=forge.CHAIN.params, proof=None)
            case ["POST", "jobs", "estimate"]:
                request.document(max_price="200000")
            case ["GET", "jobs", job] if job in self.jobs:
                request.document(state="settled")
            case ["GET", "jobs", job, "receipt"] if job in self.jobs:
                request.send(forge.to_bytes(self.draft(job).receipt()))
            case ["GET", "jobs", job, "output"]:
                grant = bytes.fromhex(request.headers["Palisade-Output-Grant"])
                digest = tagged("output-grant", forge.CHAIN.id, bytes.fromhex(job), grant[32:40])
                assert verify(KEY.public, digest, grant[-64:])
                request.send(self.result)
            case ["GET", events] if events.startswith("events?client=") and self.stream:
                stream = self.stream
                request.send_response(200)
                request.end_headers()
                while announced := stream.get():
                    event = json.dumps({"name": "Final", "job": announced})
                    request.wfile.write(f"event: jobs\ndata: {event}\n\n".encode())
            case ["GET", events] if events.startswith("events?topics="):
                request.send(self._events(request).encode())
            case _:
                request.problem(404, "job.unknown", request.path)

    def _events(self, request: Request) -> str:
        """The events so far that are asked for: each connection ends after them."""
        topics = request.path.partition("=")[2].split(",")
        height, index = map(int, request.headers["Last-Event-ID"].split("-"))
        if height > self.height:
            return f'event: behind\ndata: {{"newest": {self.height}}}\n\n'
        return ": palisade events\n\n" + "".join(
            f'id: {at}-{number}\nevent: {domain}\ndata: {{"name": "{domain} {at}"}}\n\n'
            for at, number, domain in self.events
            if (at, number) > (height, index) and (topics == [""] or domain in topics)
        )

    def _missing(self, manifest: bytes) -> list[str]:
        """The names of a file's chunks end its manifest, or stand before the tensors of a model."""
        names = {manifest[at : at + 32].hex() for at in range(len(manifest) - 31)}
        return [] if names & self.blobs else sorted(names)

    def include(self, data: bytes) -> str:
        """Takes a signed job: 60 bytes before its spec, and 65 after it."""
        nonce, spec = int.from_bytes(data[35:43], "big"), data[60:-65]
        with self._lock:
            job = job_id(forge.CHAIN.id, CLIENT, nonce, spec).hex()
            self.jobs[job] = nonce, spec
        if self.stream is not None:
            self.stream.put(job)
        return tagged("tx", forge.CHAIN.id, data[:-64]).hex()

    def draft(self, job: str) -> forge.Draft:
        return forge.draft(bytes.fromhex(job), self.jobs[job][1], self.result)
