"""Shows the warnings of proofs, and that rows were skipped, without a line for each of many."""

from __future__ import annotations

import inspect
import warnings

from palisade.errors import PalisadeError, PalisadeWarning
from palisade.results import Result


class Notices:
    """Warns once of each kind in a call."""

    def __init__(self) -> None:
        self._shown: set[str] = set()

    def show(self, entry: object, position: int | None = None) -> None:
        """`position` is that among several inputs. No text has a reference, as logs outlive it."""
        if isinstance(entry, Result):
            for code, message in entry._listed_warnings():
                first = "" if position is None else f"inputs[{position}] and perhaps others: "
                self._once(code, f"{first}{message} ({code}) See result.warnings.")
        elif isinstance(entry, PalisadeError):
            text = f"inputs[{position}] and perhaps others are skipped, and have an error as result"
            self._once("skipped", text)

    def _once(self, kind: str, text: str) -> None:
        if kind not in self._shown:
            self._shown.add(kind)
            warnings.warn(text, PalisadeWarning, stacklevel=_level_of_caller())


def _level_of_caller() -> int:
    """Python shows an equal warning once for each line, which must be a line of the user's."""
    level = 0
    frame = inspect.currentframe()
    while frame and frame.f_globals.get("__package__") == __package__:
        frame = frame.f_back
        level += 1
    return level
