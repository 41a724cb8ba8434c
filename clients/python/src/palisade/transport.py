"""HTTP requests on connections that stay open, with limits of time and bytes for every answer."""

from __future__ import annotations

import http.client
import json
import os
import re
import selectors
import ssl
import time
import weakref
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar

from palisade.deadline import Deadline
from palisade.errors import TRY_AGAIN, PalisadeError, UnavailableError, UnprovenError, problem
from palisade.protocol.documents import read_json
from palisade.protocol.encoding import MalformedError
from palisade.protocol.keys import SecretKey
from palisade.request_signature import signature_headers

DOCUMENT_BYTES_MAX = 4 << 20
_CONNECT_SECONDS = 5
# A node answers within 10 seconds or gives up. In a testnet, the port of one that was killed takes
# connections all the same.
_ANSWER_SECONDS = 20
_FILE_SECONDS = 60
_PATIENCE_SECONDS = 60
# A node closes a connection after 15 seconds without a request.
_IDLE_SECONDS = 10
_IDLE_CONNECTIONS_MAX = 4
_PIECE_BYTES = 64 << 10
_START = "palisade testnet up --detach starts a local network; palisade node run a node."
_TRUST = (
    "If the node has a certificate authority of its own, its operator gives you the file ca.pem: "
    'Client(url, ca="ca.pem"), or name it in SSL_CERT_FILE.'
)

_ADDRESS = re.compile(
    r"(https?)://((?:[\w-]{1,63}\.)*[\w-]{1,63}\.?|\[[\da-fA-F:]+\])(?::(\d{1,5}))?/?", re.ASCII
)
_LOOPBACK = re.compile(r"localhost|127(\.(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)){3}|::1")
_NODE_ID = re.compile(r"[\w.]{1,128}", re.ASCII)

T = TypeVar("T")


@dataclass(frozen=True)
class _Idle:
    """A connection between two requests."""

    connection: http.client.HTTPConnection
    since: float
    process: int

    def is_usable(self) -> bool:
        if self.process != os.getpid() or time.monotonic() > self.since + _IDLE_SECONDS:
            return False
        # Between requests, there is something to read only if the node has closed it.
        with selectors.DefaultSelector() as selector:
            selector.register(self.connection.sock, selectors.EVENT_READ)
            return not selector.select(0)


def _close_all(connections: list[_Idle]) -> None:
    for idle in connections:
        idle.connection.close()


class Transport:
    """Sends requests to the node at `url`, `http://host:port` or `https://host`.

    `ca` is a PEM file with the authorities that may sign its certificate, by default the system's.
    """

    def __init__(self, url: str, ca: str | os.PathLike[str] | None = None) -> None:
        found = _ADDRESS.fullmatch(url)
        if found is None or int(found[3] or 0) >= 1 << 16:
            hint = "Write it as http://127.0.0.1:8645 or https://node.example."
            raise PalisadeError("api.address", f"{url} is no address of a node", hint)
        scheme, host, port = found[1], found[2].lower(), int(found[3] or 0)
        self._ca = ca
        self._is_secure = scheme == "https"
        usual = 443 if self._is_secure else 80
        self._host, self._port = host.strip("[]"), port or usual
        self.authority = host if self._port == usual else f"{host}:{port}"
        self.url = f"{scheme}://{self.authority}"
        self.is_loopback = _LOOPBACK.fullmatch(self._host) is not None
        self.is_authentic = self._is_secure or self.is_loopback
        """Whether nobody on the way can change an answer."""
        # As last announced. The node refuses any other id, with an answer that has its own.
        self._node_id = "unknown"
        self._idle: list[_Idle] = []
        weakref.finalize(self, _close_all, self._idle)

    def get(
        self, path: str, seconds: float | None = None, limit: int = DOCUMENT_BYTES_MAX
    ) -> dict[str, Any]:
        """Requests a JSON object. A node has `seconds` to answer, by default 20."""
        return _document(
            self.exchange("GET", path, seconds=seconds or _ANSWER_SECONDS, limit=limit)
        )

    def post(
        self,
        path: str,
        body: bytes,
        signer: Signer | None = None,
        kind: str = "application/octet-stream",
    ) -> dict[str, Any]:
        """Sends bytes and returns the JSON object of the answer."""
        return _document(
            self.exchange("POST", path, body, kind=kind, signer=signer, seconds=_ANSWER_SECONDS)
        )

    def post_json(self, path: str, document: dict[str, Any]) -> dict[str, Any]:
        """Sends a JSON object and returns that of the answer."""
        body = json.dumps(document).encode()
        return _document(self.exchange("POST", path, body, kind="application/json"))

    def exchange(
        self,
        method: str,
        path: str,
        body: bytes = b"",
        *,
        kind: str = "application/octet-stream",
        signer: Signer | None = None,
        limit: int = DOCUMENT_BYTES_MAX,
        seconds: float = _FILE_SECONDS,
        canonical: bool = False,
        extra: dict[str, str] | None = None,
    ) -> bytes:
        """Returns the body of an answer. Waits and tries again if the rate limit is exceeded.

        `canonical` asks for the canonical encoding of what is JSON by default. `extra` are headers.
        """
        until = time.monotonic() + _PATIENCE_SECONDS
        may_sign_again = signer is not None
        while True:
            headers = ({"Content-Type": kind} if body else {}) | (extra or {})
            if canonical:
                headers["Accept"] = "application/octet-stream"
            node_id = self._node_id
            if signer is not None:
                headers |= signer.headers(method, self.authority, node_id, path, body)
            status, wait, data = self._once(method, path, body, headers, limit, seconds)
            if status < 300:
                return data
            if status == 401 and may_sign_again and node_id != self._node_id:
                may_sign_again = False
                continue
            if status != 429 or time.monotonic() + wait > until:
                raise self.refusal(status, data)
            time.sleep(wait)

    def _once(
        self,
        method: str,
        path: str,
        body: bytes,
        headers: dict[str, str],
        limit: int,
        seconds: float,
    ) -> tuple[int, float, bytes]:
        """Returns the status, the seconds of Retry-After and the body."""

        def ask(connection: http.client.HTTPConnection) -> tuple[int, float, bytes]:
            deadline = Deadline(connection, seconds)
            answer = deadline.ask(method, path, body, {"Host": self.authority, **headers})
            if _NODE_ID.fullmatch(node_id := answer.headers.get("Palisade-Node", "")):
                self._node_id = node_id
            wait = answer.headers.get("Retry-After", "1")
            with answer:
                return answer.status, float(wait) if wait.isdecimal() else 1.0, _read(answer, limit)

        connection = self._reuse() or self.connect(seconds)
        try:
            answer = self.guarded(lambda: ask(connection))
        except BaseException:
            connection.close()
            raise
        if connection.sock is not None and len(self._idle) < _IDLE_CONNECTIONS_MAX:
            self._idle.append(_Idle(connection, time.monotonic(), os.getpid()))
        else:
            connection.close()
        return answer

    def _reuse(self) -> http.client.HTTPConnection | None:
        """Returns an open connection that no other thread or process uses."""
        while True:
            try:
                idle = self._idle.pop()
            except IndexError:
                return None
            if idle.is_usable():
                return idle.connection
            idle.connection.close()

    def connect(self, timeout: float) -> http.client.HTTPConnection:
        """Opens a connection. A read times out after `timeout` seconds."""
        connection: http.client.HTTPConnection
        if self._is_secure:
            context = _tls_context(self._ca)
            connection = http.client.HTTPSConnection(
                self._host, self._port, timeout=_CONNECT_SECONDS, context=context
            )
        else:
            connection = http.client.HTTPConnection(
                self._host, self._port, timeout=_CONNECT_SECONDS
            )
        self.guarded(connection.connect)
        connection.sock.settimeout(timeout)
        return connection

    def guarded(self, work: Callable[[], T]) -> T:
        """Calls `work`, and converts failures of the connection to `UnavailableError`."""
        try:
            return work()
        except (OSError, http.client.HTTPException) as error:
            detail = f"{self.url} does not answer: {type(error).__name__} {error}"
            hint = _TRUST if isinstance(error, ssl.SSLCertVerificationError) else _START
            raise UnavailableError("api.unreachable", detail, hint) from None

    def refusal(self, status: int, data: bytes) -> PalisadeError:
        try:
            return problem(read_json(data), status)
        except (MalformedError, KeyError):
            # The answer of a proxy.
            code = "api.unreachable" if status in TRY_AGAIN else "api.bad_request"
            return problem({"code": code, "title": self.url, "detail": f"status {status}"}, status)


class Signer:
    """Signs requests with the key of a wallet."""

    def __init__(self, key: SecretKey, chain: bytes) -> None:
        self._key, self._chain = key, chain

    def headers(
        self, method: str, authority: str, node: str, path: str, body: bytes
    ) -> dict[str, str]:
        return signature_headers(self._key, self._chain, method, authority, node, path, body)


def _tls_context(ca: str | os.PathLike[str] | None) -> ssl.SSLContext:
    try:
        return ssl.create_default_context(cafile=ca)
    except OSError as error:
        hint = "ca is a PEM file, as palisade certs init writes to HOME/tls/ca.pem."
        raise PalisadeError("tls.certificate", f"{ca}: {error}", hint) from None


def _read(answer: http.client.HTTPResponse, limit: int) -> bytes:
    parts, size = [], 0
    while part := answer.read(_PIECE_BYTES):
        parts.append(part)
        size += len(part)
        if size > limit:
            raise UnprovenError("api.bad_request", f"the answer is longer than {limit} bytes")
    if answer.length:
        raise http.client.IncompleteRead(b"", answer.length)
    return b"".join(parts)


def _document(data: bytes) -> dict[str, Any]:
    try:
        return read_json(data)
    except MalformedError as error:
        raise UnprovenError("api.bad_request", f"the answer is {error}") from None
