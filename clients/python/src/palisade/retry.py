"""Pauses between attempts at something that is safe to repeat."""

from __future__ import annotations

import random
import time

OUTAGE_SECONDS = 180
"""How long an outage is waited out: all nodes restart, and may wait a minute before they vote."""

_FIRST_SECONDS = 0.5
_LONGEST_SECONDS = 15.0


class Clock:
    """Time in seconds, and pauses. Tests replace both."""

    def now(self) -> float:
        return time.monotonic()

    def pause(self, seconds: float) -> None:
        time.sleep(seconds)


class Backoff:
    """Pauses that double up to a limit, until `seconds` have passed since its creation.

    Each is shortened by a random part of up to half: the clients of a node that restarts should not
    all come back at the same moment.
    """

    def __init__(self, clock: Clock, seconds: float) -> None:
        self._clock = clock
        self._until = clock.now() + seconds
        self._longest = _FIRST_SECONDS

    def wait(self) -> bool:
        """Pauses before the next attempt. Returns `False` at once if the time is over."""
        left = self._until - self._clock.now()
        if left <= 0:
            return False
        self._clock.pause(min(self._longest * random.uniform(0.5, 1), left))  # noqa: S311
        self._longest = min(self._longest * 2, _LONGEST_SECONDS)
        return True
