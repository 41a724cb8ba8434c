"""One time limit for all steps of a call.

Whatever can block runs on another thread. The caller's thread only waits for a future, which both
the deadline and Ctrl-C can interrupt.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from numbers import Real
from typing import TypeVar

from palisade.errors import PalisadeError, UnavailableError

T = TypeVar("T")
# A signal that reaches another thread is handled only when the main thread wakes up.
_WAIT_SECONDS_MAX = 0.5


class Deadline:
    """The moment `timeout` seconds from now, or never if that is `None`."""

    def __init__(self, timeout: object) -> None:
        if timeout is None:
            timeout = math.inf
        if not (isinstance(timeout, Real) and float(timeout) >= 0):
            hint = "Give zero or more seconds, or None for no limit."
            raise PalisadeError("usage", f"timeout={timeout!r} is not a time limit", hint)
        self._seconds = float(timeout)
        self.restart()

    def restart(self) -> None:
        self._end = time.monotonic() + self._seconds

    def check(self, awaited: str) -> float:
        """Returns the seconds to wait before the next check, or raises `UnavailableError`."""
        left = self._end - time.monotonic()
        if left <= 0:
            detail = f"timed out after {self._seconds:g} s while waiting for {awaited}"
            raise UnavailableError("api.timeout", detail, "Try again, or with a longer timeout.")
        return min(left, _WAIT_SECONDS_MAX)

    def result(self, future: Future[T], awaited: str) -> T:
        """Waits for a future. Its work goes on after a timeout."""
        while not future.done():
            wait([future], self.check(awaited))
        return future.result()


def in_background(work: Callable[[], T]) -> Future[T]:
    """Starts work on a thread that, unlike an executor's, does not delay the program's exit."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except Exception as error:  # noqa: BLE001
            future.set_exception(error)

    threading.Thread(target=run, name="palisade", daemon=True).start()
    return future
