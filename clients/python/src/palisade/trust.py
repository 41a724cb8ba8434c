"""The genesis, a checkpoint, and the newest validator set that this user has verified.

Whoever gets the keys of a past validator set can forge a path from the genesis. A header is
therefore accepted only if the newest known validators have signed it too. The command line uses
the same files, which docs/reference/transactions.md describes.
"""

from __future__ import annotations

import os
import re
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path

from palisade.errors import PalisadeError, UnavailableError, UnprovenError
from palisade.protocol.blocks import Header
from palisade.protocol.genesis import Genesis
from palisade.protocol.known_set import FILE_BYTES_MAX, KnownSet
from palisade.protocol.receipt import (
    RECEIPT_BYTES_MAX,
    FalseReceiptError,
    ProvenHeader,
    verify_header,
)
from palisade.sent import state_folder
from palisade.transport import Transport

if sys.platform != "win32":
    import fcntl

# A client may have to catch up from its checkpoint, and from the set that it remembers.
_CATCH_UPS_MAX = 2
# How long the block after a checkpoint is waited for.
_PATIENCE_SECONDS = 60
_POLL_SECONDS = 0.1
_WRITE_HINT = "palisade chain checkpoint HEIGHT:HASH --to FILE writes a checkpoint file."
_STORAGE_HINT = (
    "Set XDG_STATE_HOME to a directory that you can write to. If the file is damaged, delete it, "
    "then give the client a checkpoint."
)
_OUTDATED_HINT = (
    "It is genuine if somebody you trust confirms the height and hash of its block, or if you have "
    "had it since before the change. Then give Client or verify_receipt ignore_remembered=True."
)
_FALSE_HINT = (
    "Do not believe it. With the url of a node, the changes of the validators are followed. If "
    "that fails with a node that you trust, delete the file that the detail names, and give the "
    "client a checkpoint from somebody you trust."
)

_parse = lru_cache(maxsize=4)(KnownSet.parse)


@dataclass(frozen=True)
class _Bypass:
    """A header that a known validator set has not signed."""

    block: Header
    known: Header
    file: Path | None

    @property
    def is_old(self) -> bool:
        return self.block.height <= self.known.height

    def error(self) -> UnprovenError:
        source = "" if self.file is None else f", remembered in {self.file}"
        detail = (
            f"validators: block {self.block.checkpoint} is not signed by more than a third of the "
            f"validators after block {self.known.checkpoint}{source}"
        )
        if self.is_old:
            why = "it is older, and cannot be told from a forgery with keys that were retired since"
            return UnprovenError("receipt.outdated", f"{detail}: {why}", _OUTDATED_HINT)
        why = "it is forged with retired keys, or its path omits how those validators were replaced"
        return UnprovenError("receipt.false", f"{detail}: {why}", _FALSE_HINT)


class Trust:
    """What receipts and blocks are verified against."""

    def __init__(self, genesis: Genesis, *, remembers: bool = True) -> None:
        self.genesis = genesis
        name = f"{genesis.id.hex()}.json"
        self._file = state_folder() / "validators" / name if remembers else None
        # Kept apart from the remembered set, which may be higher and yet come from a forged path.
        self._pinned: KnownSet | None = None
        self._lock = threading.Lock()

    def pin(self, checkpoint: str | os.PathLike[str], transport: Transport | None) -> None:
        """Trusts a checkpoint file, or `HEIGHT:HASH`, whose validator set any node can supply."""
        if isinstance(checkpoint, str) and re.fullmatch(r"[1-9]\d*:[0-9a-fA-F]{64}", checkpoint):
            if transport is None:
                detail = "a checkpoint that is no file needs the url of a node"
                raise PalisadeError("config.invalid", detail, _WRITE_HINT)
            known = self._fetch_checkpoint(checkpoint.lower(), transport)
        else:
            try:
                known = self._read(Path(checkpoint))
            except (OSError, ValueError) as error:
                code = "file.unreadable" if isinstance(error, OSError) else "config.invalid"
                raise PalisadeError(code, f"{checkpoint}: {error}", _WRITE_HINT) from None
        with self._lock:
            self._remember(known)
            self._pinned = known

    def known(self) -> list[KnownSet]:
        """Returns the sets that must sign a header now."""
        return [known for known in (self._pinned, self._remembered()) if known is not None]

    def check(
        self,
        proven: ProvenHeader,
        transport: Transport | None,
        at_start: Sequence[KnownSet] | None = None,
    ) -> None:
        """Raises `UnprovenError` unless the known validators have signed a header.

        If its path from the genesis skips them, the node is asked for a path through them.

        `at_start` has the sets that were known when a job was submitted. They may prove an older
        header too: the receipt of a later job can arrive first, and show their successors.
        """
        catch_ups = 0
        while bypass := self._follow(proven):
            if bypass.is_old and at_start is not None and all(k.follow(proven) for k in at_start):
                return
            if bypass.is_old or transport is None or catch_ups == _CATCH_UPS_MAX:
                raise bypass.error()
            catch_ups += 1
            try:
                longer = self.fetch(transport, bypass.block.height, f"?via={bypass.known.height}")
            except UnavailableError:
                raise
            except PalisadeError:
                raise bypass.error() from None
            self._follow(longer)

    def _follow(self, proven: ProvenHeader) -> _Bypass | None:
        """Checks that the known validators have signed a header, and learns their successors."""
        with self._lock:
            if self._pinned is not None:
                if (pinned := self._pinned.follow(proven)) is None:
                    return _Bypass(proven.header, self._pinned.header, None)
                self._pinned = pinned
            known = self._remembered()
            newer = KnownSet.last_of(proven) if known is None else known.follow(proven)
            if known is not None and newer is None:
                return _Bypass(proven.header, known.header, self._file)
            if newer is not None and newer != known:
                self._remember(newer)
            return None

    def fetch(self, transport: Transport, height: int, query: str = "") -> ProvenHeader:
        """Returns a header with its path from the genesis, which `check` has yet to judge."""
        path = f"/v1/blocks/{height}/proof{query}"
        data = transport.exchange("GET", path, limit=RECEIPT_BYTES_MAX)
        try:
            return verify_header(data, self.genesis)
        except FalseReceiptError as error:
            raise UnprovenError("receipt.false", f"block {height}: {error}") from None

    def _fetch_checkpoint(self, checkpoint: str, transport: Transport) -> KnownSet:
        """The set is part of the proof of the next block."""
        height, until = int(checkpoint.partition(":")[0]), time.monotonic() + _PATIENCE_SECONDS
        while transport.get("/v1/status").get("height") == height and time.monotonic() < until:
            time.sleep(_POLL_SECONDS)
        known = KnownSet.last_of(self.fetch(transport, height + 1))
        if known is None or known.header.checkpoint != checkpoint:
            detail = f"the node's chain does not contain the checkpoint {checkpoint}"
            hint = "Compare the checkpoint with its source, or ask another node."
            raise UnprovenError("receipt.false", detail, hint)
        return known

    def _read(self, path: Path) -> KnownSet:
        with path.open("rb") as file:
            return _parse(file.read(FILE_BYTES_MAX), self.genesis.id)

    def _remembered(self) -> KnownSet | None:
        """A damaged file must not count as missing, or retired keys would be trusted again."""
        with self._file_errors():
            try:
                return None if self._file is None else self._read(self._file)
            except FileNotFoundError:
                return None

    def _remember(self, known: KnownSet) -> None:
        """Writes a set to the file, unless that has a newer one."""
        if self._file is None:
            return
        with self._file_errors():
            self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with self._file.with_suffix(".lock").open("wb") as lock:
                if sys.platform != "win32":
                    fcntl.flock(lock, fcntl.LOCK_EX)
                old = self._remembered()
                if old is not None and (old.header.height > known.header.height or old == known):
                    return
                temporary = self._file.with_suffix(f".tmp-{os.getpid()}")
                with temporary.open("wb") as file:
                    file.write(known.encode(self.genesis.id))
                    file.flush()
                    os.fsync(file.fileno())
                temporary.replace(self._file)

    @contextmanager
    def _file_errors(self) -> Iterator[None]:
        try:
            yield
        except (OSError, ValueError) as error:
            raise PalisadeError("storage.failed", f"{self._file}: {error}", _STORAGE_HINT) from None
