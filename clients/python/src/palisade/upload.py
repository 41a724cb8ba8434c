"""Uploads a model or a large input to one node.

The node answers a manifest with chunks that it lacks, until there are none. It keeps what it has
got, so an interrupted upload resumes without any record at the client.
"""

from __future__ import annotations

import math
from concurrent.futures import ThreadPoolExecutor

from palisade.errors import PalisadeError, UnavailableError, UnprovenError, claim
from palisade.models import InputFile, ModelFile
from palisade.progress import Progress
from palisade.protocol.digests import sha256
from palisade.protocol.manifests import CHUNK_BYTES
from palisade.retry import Clock
from palisade.transport import Signer, Transport

# How often a node can make the client send a whole file.
_ATTEMPTS = 3
# The most chunks that a node lists at once.
_MISSING_MAX = 4_096
_CONNECTIONS = 4
# How long the client waits for a node that has a part of a leased model.
_PATIENCE_SECONDS = 60
# The slowest verification that the client waits for.
_ASSEMBLY_BYTES_PER_SECOND = 8 << 20
_PAUSE_SECONDS = 0.5


class Upload:
    """`lease` is the root of a registered model, whose upload nodes do not limit in speed."""

    def __init__(
        self, transport: Transport, signer: Signer, file: ModelFile | InputFile, lease: str | None
    ) -> None:
        self._transport, self._signer, self._file = transport, signer, file
        self._query = f"?lease={lease}" if lease else ""
        self._offsets = {key.hex(): at * CHUNK_BYTES for at, key in enumerate(file.digest.chunks)}

    def offer(self) -> list[str]:
        """Sends only the manifest, and returns the chunks to send next."""
        path = f"/v1/blobs/manifests{self._query}"
        missing = self._transport.post(path, self._file.manifest, self._signer).get("missing")
        if not isinstance(missing, list):
            raise UnprovenError(
                "api.bad_request", "the node's answer has no list of missing chunks"
            )
        if missing and not self._file.data:
            hint = "Upload it from a machine that has it: palisade model push MODEL."
            raise claim("blob.missing", "neither the node nor this client has the file", hint)
        return list(map(str, missing))

    def send(self, clock: Clock, progress: Progress) -> None:
        """Sends what the node lacks, and waits until it has stored the file."""
        size, count = self._file.digest.size, len(self._file.digest.chunks)
        rounds_left, chunks_left = _ATTEMPTS * math.ceil(count / _MISSING_MAX), _ATTEMPTS * count
        connections, until, assembly_end = _CONNECTIONS if self._query else 1, -math.inf, math.inf
        while True:
            try:
                if not (missing := self.offer()):
                    return
                if rounds_left <= 0 or chunks_left <= 0:
                    break
                if until == -math.inf:
                    until = clock.now() + _PATIENCE_SECONDS
                names = [name for name in missing if name in self._offsets][:count]
                with ThreadPoolExecutor(connections) as threads:
                    try:
                        for offset in threads.map(self._put, names):
                            chunks_left, until = chunks_left - 1, clock.now() + _PATIENCE_SECONDS
                            progress.show(f"sending {offset >> 20} of {size >> 20} MiB")
                    finally:
                        threads.shutdown(cancel_futures=True)
                rounds_left -= 1
            except PalisadeError as error:
                is_restarted = error.code in ("blob.missing", "api.timeout")
                if error.code == "blob.assembling":
                    seconds = _PATIENCE_SECONDS + size / _ASSEMBLY_BYTES_PER_SECOND
                    until = assembly_end = min(assembly_end, clock.now() + seconds)
                elif not (self._query and (is_restarted or isinstance(error, UnavailableError))):
                    raise
                if clock.now() >= until:
                    raise
                # On a slow link, parallel chunks all miss the node's time limit for a body.
                connections = max(1, connections // 2)
                progress.show(f"waiting for the node: {error.detail}")
                clock.pause(_PAUSE_SECONDS)
        raise claim("blob.missing", "the node lacks chunks that it was sent", "Use another node.")

    def _put(self, name: str) -> int:
        offset = self._offsets[name]
        chunk = self._file.data[offset : offset + CHUNK_BYTES]
        # The file may have been overwritten, and other contents must not be published.
        if sha256(chunk).hex() != name:
            hint = "Read it again with Model.of(path), or import it again."
            raise PalisadeError("file.unreadable", "the model's file has changed", hint)
        self._transport.exchange(
            "PUT", f"/v1/blobs/{name}{self._query}", chunk, signer=self._signer
        )
        return offset
