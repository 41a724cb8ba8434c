"""Reads files within a limit, and replaces them atomically."""

from __future__ import annotations

import io
import os
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from palisade.errors import PalisadeError

if sys.platform != "win32":
    import fcntl

PathOrBytes = str | os.PathLike[str] | bytes

_PIECE_BYTES = 64 << 20
_THREADS: dict[Path, threading.Lock] = {}
"""For Windows, where only the threads of a process share a lock."""


def state_folder() -> Path:
    """Returns the folder for the state of this user's clients."""
    given = os.environ.get("XDG_STATE_HOME")
    state = Path(given) if given else Path.home() / ".local" / "state"
    return state / "palisade"


def read_at_most(file: io.BufferedIOBase, bytes_max: int) -> bytes:
    """As `file.read(bytes_max)`, which would allocate that much however short the file is."""
    pieces = []
    while piece := file.read(min(bytes_max, _PIECE_BYTES)):
        pieces.append(piece)
        bytes_max -= len(piece)
    return b"".join(pieces)


def bytes_of(source: PathOrBytes, limit: int) -> bytes:
    """Reads at most one byte more than the limit, so that the caller can refuse a longer file."""
    if isinstance(source, bytes):
        return source
    try:
        with Path(source).open("rb") as file:
            return read_at_most(file, limit + 1)
    except OSError as error:
        raise PalisadeError("file.unreadable", error) from None


def replace_file(path: Path, data: bytes) -> None:
    """Writes a file durably, with mode 0600. Readers never see a part of it. Raises `OSError`."""
    descriptor, temporary = tempfile.mkstemp(prefix=".tmp-", dir=path.parent)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        Path(temporary).replace(path)
    finally:
        Path(temporary).unlink(missing_ok=True)
    if sys.platform != "win32":
        folder = os.open(path.parent, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)


@contextmanager
def file_lock(path: Path) -> Iterator[None]:
    """Excludes other threads and processes, the command line among them. Raises `OSError`."""
    with _THREADS.setdefault(path, threading.Lock()):
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        lock = os.open(path, os.O_WRONLY | os.O_CREAT, 0o600)
        try:
            if sys.platform != "win32":
                fcntl.flock(lock, fcntl.LOCK_EX)
            yield
        finally:
            if sys.platform != "win32":
                # Closing is not enough if the program has forked meanwhile.
                with suppress(OSError):
                    fcntl.flock(lock, fcntl.LOCK_UN)
            os.close(lock)
