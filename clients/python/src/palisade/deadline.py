"""One time limit for a request and its answer.

A socket's own timeout begins anew with every byte that trickles in or out.
"""

from __future__ import annotations

import http.client
import io
import socket
import time
from collections.abc import Iterator
from typing import Any

# A TLS record, which is sent within one timeout.
_RECORD_BYTES = 16 << 10


class Deadline:
    """Lets all use of an open connection raise `TimeoutError` from `seconds` on."""

    def __init__(self, connection: http.client.HTTPConnection, seconds: float) -> None:
        self._connection, self._socket = connection, connection.sock
        self._until = time.monotonic() + seconds

    def ask(
        self, method: str, path: str, body: bytes, headers: dict[str, str]
    ) -> http.client.HTTPResponse:
        """Sends a request. Returns the answer, of which the head has been read."""
        self.apply()
        length = {"Content-Length": str(len(body))} if body else {}
        self._connection.request(
            method, path, self._records(body) if body else None, headers | length
        )
        self._connection.response_class = self._response  # type: ignore[assignment]
        try:
            return self._connection.getresponse()
        finally:
            del self._connection.response_class

    def apply(self) -> None:
        """Sets the timeout of the socket to the time that is left."""
        left = self._until - time.monotonic()
        if left <= 0:
            raise TimeoutError("timed out")
        self._socket.settimeout(left)

    def _records(self, body: bytes) -> Iterator[bytes]:
        for start in range(0, len(body), _RECORD_BYTES):
            self.apply()
            yield body[start : start + _RECORD_BYTES]

    def _response(self, opened: socket.socket, method: str) -> http.client.HTTPResponse:
        answer = http.client.HTTPResponse(opened, method=method)
        answer.fp = io.BufferedReader(_Reader(answer.fp, self))
        return answer


class _Reader(io.RawIOBase):
    def __init__(self, file: io.BufferedReader, deadline: Deadline) -> None:
        self._file, self._deadline = file, deadline

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        self._deadline.apply()
        return self._file.readinto1(buffer)

    def close(self) -> None:
        self._file.close()
        super().close()
