"""Transactions that were sent and may not be in a block yet, shared by all processes of a user.

The command line uses the same files, which docs/reference/transactions.md describes.
"""

from __future__ import annotations

import errno
import os
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from palisade.errors import PalisadeError
from palisade.protocol.encoding import MalformedError
from palisade.protocol.transactions import SignedTransaction, read_signed

if sys.platform != "win32":
    import fcntl

_FILE_BYTES_MAX = 16 << 20
# How many used nonces are remembered: those of the blocks that a ready node may lack.
_KEPT = 2_048
_HINT = "Nothing was sent: set XDG_STATE_HOME to a directory that you can write to."

_THREADS: dict[str, threading.Lock] = {}
"""For Windows, where only the threads of a process share the lock."""
_READ: dict[Path, tuple[tuple[int, ...], list[SignedTransaction]]] = {}
"""What each file held when this process last had its lock, and how to tell that it is unchanged."""


class SentTransactions:
    """Those of one account on one chain."""

    def __init__(self, path: Path, chain: bytes) -> None:
        self._path = path
        version, known = _READ.pop(path, ((), []))
        self.all = known if version and version == _version(path) else _read(path, chain)
        self._is_written = True

    def ends_with(self, transaction: SignedTransaction) -> bool:
        return bool(self.all) and self.all[-1].id == transaction.id

    def remember(self) -> None:
        """Saves this process the parsing of the file, unless it changes before the next use."""
        if self._is_written:
            # Without the files of jobs, which can be large.
            self.all[-1:] = map(_plain, self.all[-1:])
            _READ[self._path] = _version(self._path), self.all

    def add(self, transaction: SignedTransaction) -> None:
        """Writes a transaction to the disk, which must happen before it is sent."""
        self.all.append(transaction)
        try:
            if len(self.all) > 1:
                self._append(transaction)
            else:
                self._write()
        except BaseException:
            # The file may have it all the same, and then the next payment would send it.
            with suppress(PalisadeError):
                self.remove(transaction)
            raise

    def remove(self, transaction: SignedTransaction) -> None:
        """Removes a transaction that no node will include."""
        self._keep([other for other in self.all if other.id != transaction.id])

    def forget(self, nonce: int, height: int) -> None:
        """Removes what no longer matters to an account with this next nonce, at this height.

        Nodes that are a little behind still offer the last nonces that were used.
        """
        recent = [sent for sent in self.all if sent.nonce + _KEPT >= nonce]
        self._keep([sent for sent in recent if sent.valid_until > height])

    def _keep(self, kept: list[SignedTransaction]) -> None:
        if len(kept) < len(self.all):
            self.all = kept
            self._write()

    def _append(self, transaction: SignedTransaction) -> None:
        """Adds a line durably, or raises an error and leaves the file as it was."""
        with _file_errors(), self._path.open("a+b", buffering=0) as file:
            length = file.seek(-1, os.SEEK_END) + 1
            line = (
                b"" if file.read(1) == b"\n" else b"\n"
            ) + f"{transaction.data.hex()}\n".encode()
            try:
                if file.write(line) != len(line):
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
                os.fsync(file.fileno())
            except BaseException:
                file.truncate(length)
                raise

    def _write(self) -> None:
        """Replaces the file durably, or raises an error and leaves it as it was."""
        self._is_written = False
        temporary = self._path.with_suffix(f".tmp-{os.getpid()}")
        try:
            with _file_errors():
                descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
                with os.fdopen(descriptor, "w") as file:
                    file.writelines(f"{transaction.data.hex()}\n" for transaction in self.all)
                    file.flush()
                    os.fsync(file.fileno())
                temporary.replace(self._path)
                _sync_folder(self._path.parent)
            self._is_written = True
        finally:
            with suppress(OSError):
                temporary.unlink()


def _version(path: Path) -> tuple[int, ...]:
    """Returns what changes whenever a file is appended to or replaced; nothing if it is missing."""
    try:
        status = path.stat()
    except OSError:
        return ()
    return status.st_ino, status.st_size, status.st_mtime_ns


def _plain(sent: SignedTransaction) -> SignedTransaction:
    return SignedTransaction(sent.id, sent.nonce, sent.fee, sent.valid_until, sent.data)


@contextmanager
def _file_errors() -> Iterator[None]:
    """Says of failures of the file system that nothing was sent."""
    try:
        yield
    except OSError as error:
        raise PalisadeError("storage.failed", error, _HINT) from None


def _sync_folder(folder: Path) -> None:
    """Makes the new name of a file durable."""
    if sys.platform != "win32":
        descriptor = os.open(folder, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


@contextmanager
def locked(chain: bytes, address: str) -> Iterator[SentTransactions]:
    """Yields the sent transactions of an account, while nobody else can send any from it."""
    folder = _folder()
    with _THREADS.setdefault(address, threading.Lock()):
        with _file_errors():
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            lock = os.open(folder / f"{address}.lock", os.O_WRONLY | os.O_CREAT, 0o600)
        try:
            with _file_errors():
                if sys.platform != "win32":
                    fcntl.flock(lock, fcntl.LOCK_EX)
                sent = SentTransactions(folder / f"{address}-{_ending(chain)}", chain)
            yield sent
            sent.remember()
        finally:
            if sys.platform != "win32":
                # Closing is not enough if the program has forked meanwhile.
                with suppress(OSError):
                    fcntl.flock(lock, fcntl.LOCK_UN)
            os.close(lock)


def find(chain: bytes, identifier: str) -> SignedTransaction | None:
    """Returns the sent transaction of any account with this id, if there is one."""
    for path in _folder().glob(f"*-{_ending(chain)}"):
        with suppress(OSError):
            for transaction in _read(path, chain):
                if transaction.id.hex() == identifier:
                    return transaction
    return None


def state_folder() -> Path:
    """Returns the folder for the state of this user's clients."""
    given = os.environ.get("XDG_STATE_HOME")
    state = Path(given) if given else Path.home() / ".local" / "state"
    return state / "palisade"


def _folder() -> Path:
    return state_folder() / "sent"


def _ending(chain: bytes) -> str:
    return f"{chain.hex()[:16]}.txt"


def _read(path: Path, chain: bytes) -> list[SignedTransaction]:
    """Reads a file. Lines that are damaged are skipped, as nothing can be done with them."""
    try:
        with path.open("rb") as file:
            lines = file.read(_FILE_BYTES_MAX).decode(errors="replace").splitlines()
    except FileNotFoundError:
        return []
    found = []
    for line in lines:
        try:
            found.append(read_signed(chain, bytes.fromhex(line)))
        except (MalformedError, ValueError):
            continue
    return found
