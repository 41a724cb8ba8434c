"""The header that a paying client trusts, and how it moves forward.

Its cache is shared with the command line, and described in docs/reference/transactions.md.
"""

from __future__ import annotations

import threading
import time
import warnings
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import lru_cache

from palisade.errors import PalisadeError, UnavailableError, UnprovenError
from palisade.files import bytes_of, file_lock, replace_file, state_folder
from palisade.proof import Checkpoint
from palisade.protocol.blocks import Header
from palisade.protocol.digests import sha256
from palisade.protocol.documents import PART_BYTES_MAX, decode_member
from palisade.protocol.encoding import MalformedError, decode
from palisade.protocol.genesis import Genesis
from palisade.protocol.light_client import CheckpointBlock, LightBlock, TrustedHeader
from palisade.sources import CheckpointSource, node_path
from palisade.transport import Transport

# How far the cache may lag while the validator set stays the same.
_CACHE_LAG_MS = 60_000
# How long one node may take to lead through the changes of the set. Progress is kept.
_CATCH_UP_SECONDS = 60
_LACKING = ("block.pruned", "block.unknown", "history.missing", "history.unknown")
_HINT = (
    'Client(..., checkpoint="SIZE:ROOT") takes a recent checkpoint, or the https:// address of a '
    "source of them. Ask somebody you trust: palisade chain checkpoint prints one."
)


@contextmanager
def proving(what: str) -> Iterator[None]:
    """Tells a node's false answer from its lack of data, which it or another may have later."""
    try:
        yield
    except MalformedError as error:
        hint = "Do not believe this node. Ask another one."
        raise UnprovenError("proof.false", f"{what}: {error}", hint) from None
    except PalisadeError as error:
        if error.code not in _LACKING:
            raise
        raise UnavailableError(error.code, error.detail, error.hint) from None


def light_block(node: Transport, height: int | str) -> LightBlock:
    return decode_member(node.get(f"/v1/light-blocks/{height}"), "light_block", LightBlock.read)


def _checkpoint_block(node: Transport, size: int) -> CheckpointBlock:
    return decode_member(node.get(f"/v1/history/block?size={size}"), "block", CheckpointBlock.read)


class Trust:
    """Verifies what nodes say about blocks. Call its methods inside `proving`."""

    def __init__(self, genesis: Genesis, source: CheckpointSource | None) -> None:
        self.genesis = genesis
        self.sources: Sequence[CheckpointSource] = [source] if source else []
        """The first one that answers is used."""
        literal = source.literal if source else None
        origin = literal.root.hex() if literal else "genesis"
        self._file = state_folder() / "trusted" / f"{genesis.id.hex()}-{origin}"
        # Whoever names a checkpoint no longer trusts the keys of the genesis.
        is_first = literal in (None, genesis.history)
        self._header = TrustedHeader.of_genesis(genesis) if is_first else None
        self._saved: TrustedHeader | None = None
        self._lock = threading.Lock()

    def header(self, node: Transport) -> TrustedHeader:
        """Returns the trusted header, which is never older than the unbonding period."""
        if header := self._unexpired():
            return header
        why = self._ask_source(node)
        if header := self._unexpired():
            return header
        detail = f"no trusted header is younger than the unbonding period, and {why}"
        raise UnprovenError("checkpoint.needed", detail, _HINT)

    def follow(self, block: LightBlock, node: Transport) -> bool:
        """Returns whether the trusted validators have signed a block, and moves on to it."""
        trusted = self.header(node)
        # A block wakes the threads of all its jobs. The first verifies the signatures, and the
        # others then find them in the cache.
        with self._lock:
            newer = trusted.follow(block)
        if newer:
            self._advance(newer)
        return newer is not None

    def catch_up(self, newest: LightBlock, node: Transport) -> None:
        """Verifies a node's newest block, through the changes of the set or else the source."""
        if self._bisect(newest, node):
            return
        why = self._ask_source(node)
        if self._bisect(newest, node):
            return
        height = self.header(node).height
        if newest.header.height <= height:
            raise UnavailableError("api.not_ready", f"{node.url} is not beyond height {height}")
        detail = f"{node.url} cannot show who has followed the validators of height {height}"
        raise UnprovenError("checkpoint.needed", f"{detail}, and {why}", _HINT)

    def check_prefix(self, checkpoint: Checkpoint, node: Transport) -> None:
        """Raises unless the trusted history begins with that of a checkpoint."""
        if checkpoint.size > self.header(node).history.size:
            self.catch_up(light_block(node, "latest"), node)
        trusted = self.header(node).history
        if checkpoint.size > trusted.size:
            raise MalformedError("the trusted validators have signed no header after its block")
        if node_path(node, checkpoint.size - 1, trusted).prefix_of(trusted) != checkpoint:
            raise MalformedError("its block is not in the chain's history")

    def check_committed(self, header: Header, node: Transport) -> None:
        """Raises unless the trusted history has a block.

        Signatures cannot show that: honest validators may sign several blocks of one height.
        """
        last = _checkpoint_block(node, self.genesis.history.size + header.height)
        if last.header != header or last.checkpoint.size <= self.genesis.history.size:
            raise MalformedError("the history has another block at this height")
        self.check_prefix(last.checkpoint, node)

    def _bisect(self, target: LightBlock, node: Transport) -> bool:
        """Looks for blocks that lead to `target` ("A Tendermint Light Client", 2020)."""
        pending, pruned, until = [target], 0, time.monotonic() + _CATCH_UP_SECONDS
        while pending:
            low = max(self.header(node).height, pruned)
            middle = (low + pending[-1].header.height) // 2
            # Another thread may have passed a block that only led to the target.
            if self.follow(pending[-1], node) or (pending[1:] and pending[-1].header.height <= low):
                pending.pop()
            elif middle <= low:
                return False
            elif time.monotonic() >= until:
                raise UnavailableError("api.timeout", f"{node.url} sends its headers too slowly")
            elif block := _kept_block(node, middle):
                pending.append(block)
            else:
                pruned = middle
        return True

    def _ask_source(self, node: Transport) -> str:
        """Moves on to the source's checkpoint. Returns what to say if that does not help."""
        why = "the client has no checkpoint source"
        for source in self.sources:
            try:
                checkpoint = source.fetch()
            except PalisadeError as error:
                why = error.detail
                continue
            if checkpoint.size > (self._header or self.genesis).history.size:
                try:
                    last = _checkpoint_block(node, checkpoint.size)
                except PalisadeError as error:
                    if error.code != "block.pruned":
                        raise
                else:
                    self._advance(TrustedHeader.of_checkpoint(self.genesis, checkpoint, last))
            return f"the checkpoint {checkpoint} is too old"
        return why

    def _unexpired(self) -> TrustedHeader | None:
        # Another process may know of a change of the set that this one's node conceals.
        if cached := self._cached():
            self._saved = cached
            self._advance(cached)
        header, oldest_ms = self._header, time.time() * 1_000 - self.genesis.params["unbonding_ms"]
        return header if header and (self.genesis.is_local or header.time_ms >= oldest_ms) else None

    def _cached(self) -> TrustedHeader | None:
        """A damaged file counts as missing: the age limit then applies to the origin."""
        with suppress(PalisadeError, MalformedError):
            data = bytes_of(self._file, PART_BYTES_MAX)
            if data.startswith(self.genesis.id) and sha256(data[:-32]) == data[-32:]:
                return _decode_header(data[:-32])
        return None

    def _advance(self, new: TrustedHeader) -> None:
        with self._lock:
            if self._header and self._header.height >= new.height:
                return
            self._header, saved = new, self._saved
            if saved and saved.voters == new.voters and new.time_ms < saved.time_ms + _CACHE_LAG_MS:
                return
            self._saved = new
        try:
            with file_lock(self._file.with_suffix(".lock")):
                if (cached := self._cached()) is None or cached.height < new.height:
                    replace_file(self._file, new.encode() + sha256(new.encode()))
        except OSError as error:
            warnings.warn(f"cannot write {self._file}: {error.strerror}", stacklevel=1)


@lru_cache(maxsize=4)
def _decode_header(data: bytes) -> TrustedHeader:
    return decode(data, TrustedHeader.read, PART_BYTES_MAX)


def _kept_block(node: Transport, height: int) -> LightBlock | None:
    try:
        block = light_block(node, height)
    except PalisadeError as error:
        if error.code not in _LACKING:
            raise
        return None
    return block if block.header.height == height else None
