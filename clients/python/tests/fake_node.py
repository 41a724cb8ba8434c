"""A node for tests: it answers honestly unless a test replaces an answer."""

from __future__ import annotations

import json
import queue
import re
import ssl
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from typing import Any

import numpy as np

import forge
from palisade import Client, Wallet
from palisade.protocol.digests import sha256, tagged
from palisade.protocol.keys import SecretKey, address_of, verify
from palisade.protocol.state import PARAMS_KEY, account_key
from palisade.retry import Clock

Answer = Callable[["Request"], None]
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
    """A node of a new chain, or of the `chain` of another node."""

    def __init__(self, tls: ssl.SSLContext | None = None, chain: forge.Chain | None = None) -> None:
        self._server = FakeServer(("127.0.0.1", 0), Request)
        if tls is not None:
            self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
        self._server.node = self
        self._lock = threading.Lock()
        self.url = f"{'http' if tls is None else 'https'}://127.0.0.1:{self._server.server_port}"
        self.chain = chain or forge.Chain()
        self.pruned = 0
        """The height up to which it has deleted its blocks."""
        self.is_down = False
        """Connections end without an answer."""
        self.events: list[tuple[int, int, str]] = []
        """Height, index and domain of each event."""
        self.hosts = [1]
        """The counted hosts of each validator."""
        self.balance = 1_000_000_000
        self.priority_fee = 700
        """The fee that it suggests."""
        self.blobs: set[str] = set()
        self.inputs: list[bytes] = []
        """The inputs that came along with their jobs."""
        self.transactions: list[bytes] = []
        """All that it was sent, whatever it has answered."""
        self.seen: list[str] = []
        """Method and path of each request."""
        self.stream: queue.SimpleQueue[str | None] | None = None
        """The jobs that the stream of the client announces, if there is one; `None` ends it."""
        self.replaced: dict[str, Answer] = {}
        """Answers of a test, by a pattern for the beginning of method and path."""

    @property
    def height(self) -> int:
        return self.chain.height

    @property
    def jobs(self) -> dict[str, tuple[int, bytes]]:
        return self.chain.jobs

    def lease(self) -> dict[str, object]:
        chain = self.chain
        own = 0 if chain.lease_until_ms is None else 16 << 20
        return {
            "state": chain.lease_state,
            "until_ms": chain.lease_until_ms,
            "holders": [],
            "loadable_bytes_max": chain.loadable_bytes_max,
            "held_power": "3" if chain.is_held else "1",
            "total_power": "4",
            "registry_bytes": chain.other_leases_bytes + own,
        }

    def resume(self) -> None:
        """Lets a halted chain include what waits."""
        self.chain.is_halted = False
        self.chain.include_waiting(CLIENT)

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
            if asked == "POST /v1/tx":
                self.transactions.append(request.body)
        for beginning, answer in self.replaced.items():
            if re.match(beginning, asked):
                return answer(request)
        return self.honest(request)

    def honest(self, request: Request) -> None:
        if request.path.startswith("/v1/events"):
            return self._honest(request)
        with self.chain.lock:
            return self._honest(request)

    def _honest(self, request: Request) -> None:
        parts, chain = request.path.split("/")[2:], self.chain
        match [request.command, *parts]:
            case ["GET"]:
                request.document(ok=True)
            case ["GET", "status"]:
                request.document(chain_id=chain.genesis.id.hex(), height=self.height)
            case ["GET", "validators"]:
                request.document(validators=[{"counted_hosts": hosts} for hosts in self.hosts])
            case ["GET", "genesis"]:
                request.send(chain.file)
            case ["GET", "accounts", _]:
                nonce = chain.nonce(CLIENT)
                following = next(free for free in count(nonce) if free not in chain.waiting)
                request.document(balance=str(self.balance), nonce=nonce, next_nonce=following)
            case ["GET", "accounts", _, "proof"]:
                request.document(**chain.state_proof(account_key(CLIENT)))
            case ["GET", "light-blocks", name]:
                if self._has(request, height := self.height if name == "latest" else int(name)):
                    request.document(light_block=chain.light_block(height))
            case ["GET", "blocks", name]:
                if self._has(request, height := int(name)):
                    request.send(chain.blocks[height].header + chain.blocks[height].body)
            case ["GET", "history", "checkpoint"]:
                request.send(f"{chain.checkpoint}\n".encode())
            case ["GET", "history", query] if query.startswith("block?size="):
                height = int(query.partition("=")[2]) - chain.genesis.history.size
                if self._has(request, height):
                    request.document(block=chain.checkpoint_block(height))
            case ["GET", "history", query] if query.startswith("path?"):
                path = chain.path(*map(int, re.findall(r"\d+", query)))
                request.document(leaf=path.leaf.hex(), siblings=[*map(bytes.hex, path.siblings)])
            case ["POST", "blobs", "manifests"]:
                request.document(missing=self._missing(request.body))
            case ["PUT", "blobs", name]:
                assert sha256(request.body).hex() == name
                self.blobs.add(name)
                request.send(b"", 201)
            case ["POST", "tx"]:
                if refusal := self.include(request.body):
                    request.problem(422, refusal)
                else:
                    request.document(202)
            case ["GET", "tx", name] if name in chain.heights:
                height = chain.heights[name]
                request.document(status="included", height=height, result={"applied": True})
            case ["GET", "tx", name]:
                is_pending = any(sent.id.hex() == name for sent in chain.waiting.values())
                request.document(status="pending" if is_pending else "unknown")
            case ["GET", "chain", "params"]:
                request.document(params=chain.params, proof=chain.state_proof(PARAMS_KEY))
            case ["POST", "jobs", "estimate"]:
                request.document(max_price="50000", priority_fee=str(self.priority_fee))
            case ["GET", "models", _, "lease"]:
                request.document(**self.lease())
            case ["GET", "jobs", job] if job in self.jobs:
                request.document(state="settled")
            case ["GET", "jobs", job, "statement"] if job in self.jobs:
                request.document(**chain.certified_statement(job))
            case ["GET", "jobs", job, "output"]:
                grant = bytes.fromhex(request.headers["Palisade-Output-Grant"])
                digest = tagged("output-grant", chain.genesis.id, bytes.fromhex(job), grant[32:40])
                assert verify(KEY.public, digest, grant[-64:])
                request.send(forge.padded(chain.result))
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

    def _has(self, request: Request, height: int) -> bool:
        """Returns whether it has a block, and refuses the request if not."""
        if not (has := self.pruned < height <= self.height):
            request.problem(404, "block.unknown" if height > self.height else "block.pruned")
        return has

    def include(self, data: bytes) -> str | None:
        """Gives a transaction to the chain. Returns the code of its refusal, if there is one."""
        known = len(self.jobs)
        refusal = self.chain.take(data)
        if self.stream is not None:
            for job in list(self.jobs)[known:]:
                self.stream.put(job)
        return refusal


def client_of(
    *nodes: FakeNode, checkpoint: str | None = None, clock: Clock | None = None
) -> Client:
    """Returns a client whose pauses take no time, unless it has a real `clock`."""
    urls, chain = [node.url for node in nodes], nodes[0].chain.genesis.id.hex()
    client = Client(urls, Wallet(KEY), chain=chain, checkpoint=checkpoint)
    client._node.clock, client._node._changed_at = clock or FakeClock(), 0
    return client
