"""Where checkpoints come from, which are trusted, and paths in the history, which are verified."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path

from palisade.errors import PalisadeError, UnavailableError, UnprovenError
from palisade.files import bytes_of
from palisade.proof import TILE_BYTES_MAX, Checkpoint, HistoryPath, path_from_tiles
from palisade.transport import Transport

Location = str | os.PathLike[str]

_URL = re.compile(r"(https?://[^/]*)([!-~]*?)/?")
_FORMS = "Give SIZE:ROOT, or the https:// address of a source that you trust."


def node_path(node: Transport, index: int, checkpoint: Checkpoint, prefix: str = "") -> HistoryPath:
    """Asks a node for the path of a leaf; raises unless it leads to the checkpoint."""
    answer = node.get(f"{prefix}/v1/history/path?index={index}&size={checkpoint.size}")
    with suppress(KeyError, TypeError, ValueError):
        leaf, *siblings = map(bytes.fromhex, [answer["leaf"], *answer["siblings"]])
        path = HistoryPath(index, checkpoint.size, leaf, siblings)
        if path.checkpoint() == checkpoint:
            return path
    raise UnprovenError("api.bad_request", f"{node.url} has sent a wrong path in the history")


class HistorySource:
    """A node, a web server with tiles, or a folder of tiles."""

    def __init__(self, location: Location, ca: Location | None) -> None:
        url = _URL.fullmatch(location) if isinstance(location, str) else None
        self.server = Transport(url[1], ca) if url else None
        self._location, self._prefix = location, url[2] if url else ""

    def path(self, index: int, checkpoint: Checkpoint) -> HistoryPath:
        """Returns the verified path of a leaf to a checkpoint."""
        if self.server:
            with suppress(PalisadeError):
                return node_path(self.server, index, checkpoint, self._prefix)
        if path := path_from_tiles(self.read, index, checkpoint):
            return path
        raise PalisadeError("history.missing", f"{self._location} has no path to the checkpoint")

    def read(self, name: str) -> bytes | None:
        """Returns a small file by its relative path; `None` if it is missing."""
        if self.server is None:
            # The folder may be the sender's, and opening a named pipe would wait for ever.
            file = Path(self._location, name)
            return bytes_of(file, TILE_BYTES_MAX) if os.path.isfile(file) else None  # noqa: PTH113
        try:
            return self.server.exchange("GET", f"{self._prefix}/{name}", limit=TILE_BYTES_MAX)
        except UnavailableError:
            raise
        except PalisadeError:
            return None


class CheckpointSource:
    """`SIZE:ROOT`, or the address of a server that is trusted to name the newest checkpoint."""

    def __init__(self, text: str, ca: Location | None) -> None:
        self.text = str(text).strip()
        self.literal: Checkpoint | None = None
        with suppress(ValueError):
            self.literal = Checkpoint.parse(self.text)
        self.history = HistorySource(self.text, ca)
        server = self.history.server
        if not (self.literal or server):
            raise PalisadeError("checkpoint.invalid", f"{text!r} is not a checkpoint", _FORMS)
        if server and not server.is_authentic:
            detail = f"anybody on the way to {text} could replace its checkpoint"
            raise PalisadeError("checkpoint.invalid", detail, _FORMS)

    def fetch(self) -> Checkpoint:
        if self.literal:
            return self.literal
        for name in ("v1/history/checkpoint", "checkpoint"):
            with suppress(ValueError):
                return Checkpoint.parse((self.history.read(name) or b"").decode().strip())
        raise PalisadeError("checkpoint.invalid", f"{self.text} serves no checkpoint", _FORMS)
