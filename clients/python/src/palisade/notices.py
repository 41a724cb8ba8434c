"""Learns from one event stream when the jobs of an account are decided, so that none is polled.

Nothing depends on what the stream says: a notice only makes the client ask for a statement.
"""

from __future__ import annotations

import http.client
import os
import socket
import threading
import time
from collections.abc import Collection
from contextlib import suppress

from palisade.errors import PalisadeError
from palisade.protocol.documents import read_json
from palisade.protocol.encoding import MalformedError
from palisade.transport import Transport

# The node sends a comment every 15 seconds.
_SILENCE_SECONDS = 45
_ANSWER_SECONDS = 5
# A node gives an address only a few streams, so one that is not used is closed.
_UNUSED_SECONDS = 20
_LINE_BYTES_MAX = 16 << 10
_NOTICES_MAX = 16_384
_DECISIONS = ("Final", "Failed", "Ambiguous", "Cancelled", "Expired", "Displaced")


class Notices:
    """The ids of the account's jobs that were decided since the stream was opened."""

    def __init__(self, transport: Transport, address: str) -> None:
        """Opens the stream; raises `PalisadeError` if the node gives none."""
        self.transport = transport
        self._changed = threading.Condition()
        self._decided: dict[str, None] = {}
        self._is_open, self._used, self._process = True, time.monotonic(), os.getpid()
        connection = transport.connect(_ANSWER_SECONDS)
        self._socket = connection.sock
        watchdog = threading.Timer(_ANSWER_SECONDS, _shut_down, [self._socket])
        watchdog.daemon = True
        watchdog.start()
        try:
            path, headers = f"/v1/events?client={address}", {"Host": transport.authority}
            transport.guarded(lambda: connection.request("GET", path, headers=headers))
            answer = transport.guarded(connection.getresponse)
            if answer.status != 200:
                answer.close()
                raise PalisadeError("api.unreachable", f"no event stream: status {answer.status}")
            transport.guarded(lambda: self._socket.settimeout(_SILENCE_SECONDS))
        except BaseException:
            connection.close()
            raise
        finally:
            watchdog.cancel()
        threading.Thread(target=self._read, args=(connection, answer), daemon=True).start()

    def keep_open(self) -> bool:
        """Counts as a use of the stream. Returns whether it is still open."""
        self._used = time.monotonic()
        return self._is_open and self._process == os.getpid()

    def has(self, job: str) -> bool:
        return job in self._decided

    def wait(self, jobs: Collection[str], seconds: float) -> None:
        """Waits until one of these jobs is decided, the stream ends, or the time is over."""
        with self._changed:
            self._changed.wait_for(lambda: not self._is_open or any(map(self.has, jobs)), seconds)

    def close(self) -> None:
        if self._process == os.getpid():
            _shut_down(self._socket)

    def _read(
        self, connection: http.client.HTTPConnection, answer: http.client.HTTPResponse
    ) -> None:
        with suppress(OSError, http.client.HTTPException, MalformedError), answer:
            while time.monotonic() < self._used + _UNUSED_SECONDS:
                line = answer.readline(_LINE_BYTES_MAX)
                if not line or line.startswith(b"event: gap"):
                    break
                if line.startswith(b"data: "):
                    event = read_json(line.removeprefix(b"data: "))
                    if event.get("name") in _DECISIONS:
                        self._note(str(event.get("job"))[:64])
        connection.close()
        with self._changed:
            self._is_open = False
            self._changed.notify_all()

    def _note(self, job: str) -> None:
        with self._changed:
            self._decided[job] = None
            if len(self._decided) > _NOTICES_MAX:
                del self._decided[next(iter(self._decided))]
            self._changed.notify_all()


def _shut_down(opened: socket.socket) -> None:
    """Ends the reads of another thread."""
    with suppress(OSError):
        # Of the plain socket: that of TLS would change under the thread that reads.
        socket.socket.shutdown(opened, socket.SHUT_RDWR)
