"""A file that is read in parts, because it may not fit into memory."""

from __future__ import annotations

import mmap
import os
import sys
import weakref
from typing import BinaryIO

from palisade.errors import PalisadeError

# A shorter file is read at once, so that it takes no descriptor and may be overwritten.
_IN_MEMORY_BYTES_MAX = 8 << 20


class OpenFile:
    """Gives the slices of a file, to any thread. It is closed when it is no longer used."""

    def __init__(self, file: BinaryIO) -> None:
        self._descriptor = os.dup(file.fileno())
        self._size = os.fstat(self._descriptor).st_size
        weakref.finalize(self, os.close, self._descriptor)

    def __len__(self) -> int:
        return self._size

    def __getitem__(self, part: slice, /) -> bytes:
        start, stop, _ = part.indices(self._size)
        try:
            if sys.platform == "win32":
                return self.mapped()[part]
            return os.pread(self._descriptor, stop - start, start)
        except OSError as error:
            raise PalisadeError("file.unreadable", error) from None

    def mapped(self) -> mmap.mmap:
        return mmap.mmap(self._descriptor, 0, access=mmap.ACCESS_READ)


def contents_of(file: BinaryIO) -> bytes | OpenFile:
    """Returns the contents of a file, which the caller may close afterwards."""
    file.flush()
    opened = OpenFile(file)
    return opened if len(opened) > _IN_MEMORY_BYTES_MAX else opened[:]
