"""Requests to a gateway, shared or private. Most go to its routes under `/client`."""

from __future__ import annotations

import copy
import http.client
import json
import os
import shutil
import socket
import ssl
import sys
import tempfile
import uuid
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Future, wait
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import IO, Any
from urllib.parse import urlsplit

from palisade.arguments import PathLike, authority, http_address
from palisade.deadline import Deadline, in_background
from palisade.errors import (
    PalisadeError,
    QueueFullError,
    RetentionError,
    UnavailableError,
    UnprovenError,
)
from palisade.process import Process

# More than the largest outputs together with their proofs.
_RESPONSE_BYTES_MAX = 512 << 20
_CONNECT_SECONDS = 30
_EXIT_SECONDS = 1


@dataclass(frozen=True, repr=False)
class Response:
    status: int
    document: dict[str, Any]
    binary: memoryview
    """What follows the JSON."""

    def checked(self) -> dict[str, Any]:
        """Returns the JSON, or raises the error that it describes."""
        if self.status >= 300:
            raise self.error()
        return self.document

    def error(self) -> PalisadeError:
        code = self.document["code"]
        hint = self.document["hint"] or ""
        kind = PalisadeError
        if code == "job.queue_full":
            kind = QueueFullError
            hint = 'Try again later, or with priority_fee="auto".'
        elif code == "records.retention":
            kind = RetentionError
        elif self.status == 502 or code == "checkpoint.needed":
            kind = UnprovenError
        elif self.status in (429, 503):
            kind = UnavailableError
        return kind(code, self.document["detail"], hint)


class Gateway(ABC):
    def __init__(self) -> None:
        self.id = uuid.uuid4()
        self.is_closed = False
        self.waits_for_nodes = True
        """Whether a job's request is repeated for a while if no node can be reached."""

    @abstractmethod
    def request(self, path: str, body: bytes | None, headers: Mapping[str, str]) -> Response:
        """Sends a POST, or without a body a GET, and waits for as long as the gateway takes."""

    @abstractmethod
    def table(self, query: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
        """Yields the lines of the register's table as they arrive."""

    def call(self, path: str, body: object, deadline: Deadline, awaited: str) -> dict[str, Any]:
        """Exchanges JSON within a deadline. `awaited` is for the message of a timeout."""
        encoded = None if body is None else json.dumps(body).encode()
        deadline.check(awaited)
        response = in_background(lambda: self.request(path, encoded, {}))
        return deadline.result(response, awaited).checked()

    def is_outdated(self) -> bool:
        """Returns whether further calls need a new gateway."""
        return False

    def close(self) -> None:
        self.is_closed = True

    def check_open(self) -> None:
        if self.is_closed:
            raise PalisadeError("client.closed", "the client is closed", "Create a new Client.")


class RunningGateway(Gateway):
    """A gateway with a known address."""

    def __init__(self, url: str, token: str, ca: PathLike | None = None) -> None:
        super().__init__()
        self._url = urlsplit(http_address(url, "http://127.0.0.1:8650"))
        ca = authority(ca)
        self._token = token.strip() if isinstance(token, str) else ""
        if not (self._token and self._token.isascii() and self._token.isprintable()):
            raise PalisadeError("usage", "that is no token", "`palisade gateway token` prints it.")
        self._tls = ssl.create_default_context(cafile=ca) if self._url.scheme == "https" else None

    def request(self, path: str, body: bytes | None, headers: Mapping[str, str]) -> Response:
        with self._exchange(f"client/{path}", body, headers) as response:
            return _read(response)

    def proof(self, identifier: str) -> bytes:
        """Returns a proof file that the gateway has stored, with its request."""
        with self._exchange(f"v1/proofs/{identifier}", None, {}) as response:
            _check_status(response)
            return response.read(_RESPONSE_BYTES_MAX)

    def table(self, query: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
        body = json.dumps(query).encode()
        headers = {"Content-Type": "application/json"}
        with self._exchange("v1/register/table", body, headers) as response:
            _check_status(response)
            part: dict[str, Any] = {}
            for part in map(json.loads, response):
                yield part
            # A proxy can pass on a body that was cut as if it had ended.
            if "open_jobs" not in part:
                raise ValueError("the table is incomplete")

    @contextmanager
    def _exchange(
        self, path: str, body: bytes | None, headers: Mapping[str, str]
    ) -> Iterator[http.client.HTTPResponse]:
        self.check_open()
        headers = {**headers, "Authorization": f"Bearer {self._token}"}
        method = "GET" if body is None else "POST"
        try:
            with closing(self._connect()) as connection:
                connection.request(method, f"{self._url.path}/{path}", body, headers)
                with connection.getresponse() as response:
                    yield response
        except (OSError, ValueError, http.client.HTTPException) as error:
            detail = f"no answer from a gateway at {self._url.geturl()}: {error}"
            hint = "Give the address of `palisade gateway`, not of a node, and check that it runs."
            if isinstance(error, ssl.SSLCertVerificationError):
                hint = "Pass the authority that has signed the gateway's certificate as ca=."
            raise UnavailableError("gateway.unreachable", detail, hint) from None

    def _connect(self) -> http.client.HTTPConnection:
        host = self._url.netloc
        connection = (
            http.client.HTTPSConnection(host, timeout=_CONNECT_SECONDS, context=self._tls)
            if self._tls
            else http.client.HTTPConnection(host, timeout=_CONNECT_SECONDS)
        )
        connection.connect()
        # A job may take an hour, during which the gateway sends nothing.
        connection.sock.settimeout(None)
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        return connection


class PrivateGateway(Gateway):
    """A gateway that only this program uses. Its first request waits until it has started."""

    def __init__(
        self, options: Sequence[str], cwd: Path | None = None, password: str | None = None
    ) -> None:
        super().__init__()
        arguments = ["gateway", "--private", *options]
        if password is None:
            self._process = Process(arguments, cwd)
        else:
            with _secret_file(password) as file:
                arguments.append(f"--password-file=/dev/fd/{file.fileno()}")
                self._process = Process(arguments, cwd, [file.fileno()])
        started = self._process.document
        self._process.failure.add_done_callback(lambda _: _remove_token(started))

    def request(self, path: str, body: bytes | None, headers: Mapping[str, str]) -> Response:
        with self._started() as gateway:
            return gateway.request(path, body, headers)

    def table(self, query: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
        with self._started() as gateway:
            yield from gateway.table(query)

    @contextmanager
    def _started(self) -> Iterator[RunningGateway]:
        self._process.document.result()
        self._check_running()
        try:
            yield self._running
        except (PalisadeError, OSError):
            # If the gateway is ending, its own error says why.
            wait([self._process.failure], _EXIT_SECONDS)
            self._check_running()
            raise

    @cached_property
    def _running(self) -> RunningGateway:
        started = self._process.document.result()
        if started is None:
            hint = "Set PALISADE to the binary of the same release as this package."
            raise PalisadeError("binary.failed", "palisade has not started a gateway", hint)
        return RunningGateway(started["url"], Path(started["token_file"]).read_text())

    def _check_running(self) -> None:
        self.check_open()
        if self._process.failure.done():
            ended = UnavailableError("binary.failed", "palisade has ended", "Create a new Client.")
            raise copy.copy(self._process.failure.result()) or ended

    def is_outdated(self) -> bool:
        # A gateway that was killed is not replaced, because a new one would not recognise retries.
        if self._process.parent != os.getpid():
            return True
        error = self._process.failure.result() if self._process.failure.done() else None
        return error is not None and error.code == "testnet.unavailable"

    def close(self) -> None:
        super().close()
        self._process.stop()


def _read(response: http.client.HTTPResponse) -> Response:
    if response.length is not None and response.length > _RESPONSE_BYTES_MAX:
        raise ValueError(f"a response of {response.length} bytes")
    body = response.read(_RESPONSE_BYTES_MAX)
    if response.length or response.read(1):
        raise ValueError("the response is incomplete")
    document, rest = split_json(body)
    if not isinstance(document, dict) or (response.status >= 300 and "receipt" not in document):
        raise ValueError(f"status {response.status}")
    return Response(response.status, document, rest)


def _check_status(response: http.client.HTTPResponse) -> None:
    """Raises the error of a route under `/v1`, which has OpenAI's format."""
    if response.status == 200:
        return
    try:
        error = json.loads(response.read(_RESPONSE_BYTES_MAX))["error"]
        kind = UnavailableError if response.status in (429, 503) else PalisadeError
        raise kind(error["code"], error["message"])
    except (KeyError, TypeError):
        raise ValueError(f"status {response.status}") from None


def split_json(data: bytes) -> tuple[Any, memoryview]:
    """Returns the JSON in the first line, and the bytes after that line."""
    end = data.find(b"\n") + 1 or len(data)
    return json.loads(data[:end]), memoryview(data)[end:]


def _remove_token(started: Future[Any]) -> None:
    """A private gateway removes the folder of its token itself, unless it is killed."""
    if document := started.result():
        shutil.rmtree(Path(document["token_file"]).parent, ignore_errors=True)


def _secret_file(secret: str) -> IO[bytes]:
    """Returns a file without a name, because others can read arguments and the environment."""
    file: IO[bytes]
    if sys.platform == "linux" and hasattr(os, "memfd_create"):
        file = os.fdopen(os.memfd_create("password"), "w+b")
    else:
        file = tempfile.TemporaryFile()  # noqa: SIM115
    os.fchmod(file.fileno(), 0o600)
    file.write(secret.encode() + b"\n")
    file.flush()
    file.seek(0)
    return file
