"""Transactions that were sent and may not be in a block yet, shared by all processes of a user.

The command line uses the same files, which docs/reference/transactions.md describes.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from palisade.errors import PalisadeError
from palisade.files import file_lock, replace_file, state_folder
from palisade.protocol.transactions import SignedTransaction, read_signed

_FILE_BYTES_MAX = 16 << 20
# How many used nonces are remembered: those of the blocks that a ready node may lack.
_KEPT = 2_048
# Limits on rejected transactions that may have been included all the same.
_REJECTED_MAX = 1_024
_REJECTED_BLOCKS = 100_000
_HINT = "Nothing was sent: set XDG_STATE_HOME to a directory that you can write to."


@dataclass(frozen=True)
class Rejected:
    """A transaction that nodes have rejected. One of them could still get it into a block."""

    sent: SignedTransaction
    seed: bytes
    """The random bytes of its job's input, by which an equal job is recognised; else empty."""


_Lines = tuple[list[SignedTransaction], list[Rejected]]
_READ: dict[Path, tuple[tuple[int, ...], _Lines]] = {}
"""What each file held when this process last had its lock, and how to tell that it is unchanged."""


class SentTransactions:
    """Those of one account on one chain: `all` that hold their nonce, and the `rejected`."""

    def __init__(self, path: Path, chain: bytes) -> None:
        self._path = path
        version, known = _READ.pop(path, ((), ([], [])))
        is_unchanged = version and version == _version(path)
        self.all, self.rejected = known if is_unchanged else _read(path, chain)
        self._is_written = True

    def ends_with(self, transaction: SignedTransaction) -> bool:
        return bool(self.all) and self.all[-1].id == transaction.id

    def remember(self) -> None:
        """Saves this process the parsing of the file, unless it changes before the next use."""
        if self._is_written:
            # Without the files of jobs, which can be large.
            self.all[-1:] = map(_plain, self.all[-1:])
            _READ[self._path] = _version(self._path), (self.all, self.rejected)

    def add(self, transaction: SignedTransaction) -> None:
        """Writes a transaction to the disk, which must happen before it is sent."""
        held, rejected = list(self.all), self.rejected
        self.all.append(transaction)
        self.rejected = [other for other in rejected if other.sent.id != transaction.id]
        try:
            if held and len(self.rejected) == len(rejected):
                self._append(transaction)
            else:
                self._write()
        except BaseException:
            # The file may have it all the same, and then the next payment would send it.
            with suppress(PalisadeError):
                self._keep(held, rejected)
            raise

    def remove(self, transaction: SignedTransaction) -> None:
        """Removes a transaction that no node will include."""
        self._keep(self._without(transaction), self.rejected)

    def reject(self, transaction: SignedTransaction, seed: bytes) -> None:
        """Frees the nonce of a transaction, but keeps it for an equal payment."""
        if not self.is_rejected(transaction):
            rejected = [*self.rejected, Rejected(_plain(transaction), seed)]
            self._keep(self._without(transaction), rejected[-_REJECTED_MAX:])

    def is_rejected(self, transaction: SignedTransaction) -> bool:
        return any(other.sent.id == transaction.id for other in self.rejected)

    def has_rejected(self, nonce: int) -> bool:
        return any(other.sent.nonce == nonce for other in self.rejected)

    def forget_rejected(self, nonce: int) -> None:
        self._keep(self.all, [other for other in self.rejected if other.sent.nonce != nonce])

    def forget(self, nonce: int, height: int) -> None:
        """Removes what no longer matters, given the proven nonce after the blocks below `height`.

        Nodes that are a little behind still offer the last nonces that were used.
        """

        def may_be_paid(sent: SignedTransaction) -> bool:
            return height <= sent.valid_until + (_REJECTED_BLOCKS if nonce > sent.nonce else 0)

        recent = [sent for sent in self.all if sent.nonce + _KEPT >= nonce]
        self._keep(
            [sent for sent in recent if height <= sent.valid_until],
            [rejected for rejected in self.rejected if may_be_paid(rejected.sent)],
        )

    def _without(self, transaction: SignedTransaction) -> list[SignedTransaction]:
        return [other for other in self.all if other.id != transaction.id]

    def _keep(self, held: list[SignedTransaction], rejected: list[Rejected]) -> None:
        if (held, rejected) != (self.all, self.rejected):
            self.all, self.rejected = held, rejected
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
        lines = [f"rejected {each.sent.data.hex()} {each.seed.hex()}" for each in self.rejected]
        lines += [sent.data.hex() for sent in self.all]
        with _file_errors():
            replace_file(self._path, "".join(f"{line.strip()}\n" for line in lines).encode())
        self._is_written = True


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


@contextmanager
def locked(chain: bytes, address: str) -> Iterator[SentTransactions]:
    """Yields the sent transactions of an account, while nobody else can send any from it."""
    folder = _folder()
    with ExitStack() as stack:
        with _file_errors():
            stack.enter_context(file_lock(folder / f"{address}.lock"))
            sent = SentTransactions(folder / f"{address}-{_ending(chain)}", chain)
        yield sent
        sent.remember()


@contextmanager
def registering(address: str) -> Iterator[None]:
    """Lets one process at a time register a model, so that the others see its lease."""
    with ExitStack() as stack:
        with _file_errors():
            stack.enter_context(file_lock(_folder() / f"{address}.lease.lock"))
        yield


def find(chain: bytes, identifier: str) -> SignedTransaction | Rejected | None:
    """Returns the sent transaction of any account with this id, if there is one."""
    found: dict[str, SignedTransaction | Rejected] = {}
    for path in _folder().glob(f"*-{_ending(chain)}"):
        with suppress(OSError):
            held, rejected = _read(path, chain)
            found |= {each.sent.id.hex(): each for each in rejected}
            found |= {each.id.hex(): each for each in held}
    return found.get(identifier)


def _folder() -> Path:
    return state_folder() / "sent"


def _ending(chain: bytes) -> str:
    return f"{chain.hex()[:16]}.txt"


def _read(path: Path, chain: bytes) -> _Lines:
    """Reads a file. Lines that are damaged are skipped, as nothing can be done with them."""
    try:
        with path.open("rb") as file:
            lines = file.read(_FILE_BYTES_MAX).decode(errors="replace").splitlines()
    except FileNotFoundError:
        lines = []
    held, rejected = [], []
    for line in lines:
        with suppress(ValueError):
            match line.split():
                case [data]:
                    held.append(read_signed(chain, bytes.fromhex(data)))
                case ["rejected", data, *seed]:
                    sent = read_signed(chain, bytes.fromhex(data))
                    rejected.append(Rejected(sent, bytes.fromhex("".join(seed))))
    return held, rejected
