"""Notes: what a client binds to its job without giving it to the model."""

from __future__ import annotations

from dataclasses import dataclass

from palisade.protocol.digests import tagged
from palisade.protocol.encoding import Reader, decode, items, text


@dataclass(frozen=True, repr=False)
class Note:
    """The client's own words. A proof shows that they were fixed before the job ran, no more."""

    salt: bytes
    """32 bytes. They must be random and secret, because the job's secret follows from the note."""
    entries: tuple[tuple[str, str], ...]

    @classmethod
    def decode(cls, data: bytes) -> Note:
        """Raises `MalformedError` unless `data` is the canonical encoding of a note."""

        def read(reader: Reader) -> Note:
            return cls(reader.take(32), tuple(reader.items(lambda: (reader.text(), reader.text()))))

        return decode(data, read, len(data))

    def encode(self) -> bytes:
        return self.salt + items(text(name) + text(value) for name, value in self.entries)

    def job_secret(self) -> bytes:
        """Returns the secret that the job's input must begin with."""
        return tagged("note", self.encode())
