"""Private files and folders of which no interruption leaves a hidden copy behind."""

from __future__ import annotations

import contextlib
import os
import secrets
import tempfile
from collections.abc import Iterator
from pathlib import Path

from palisade.process import after_exit

# A command that has just lost its parent may still be adding a file.
_REMOVE = 'rm -rf -- "$0" || { sleep 2; rm -rf -- "$0"; }'


@contextlib.contextmanager
def temporary_folder() -> Iterator[Path]:
    """Only its owner can read it. It is removed however this program ends, even by `kill -9`."""
    folder = tempfile.TemporaryDirectory(prefix="palisade-")
    with after_exit(_REMOVE, folder.name), folder:
        yield Path(folder.name)


def replace(path: Path, content: bytes) -> None:
    """Creates or replaces a file atomically. Only its owner can read it."""
    temporary = path.with_name(f"{secrets.token_hex(8)}.partial")
    try:
        try:
            _write_unnamed(temporary, content)
        except OSError:
            # Not every system has unnamed files. Any other error comes again.
            with os.fdopen(
                os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb"
            ) as file:
                file.write(content)
        temporary.replace(path)
    except BaseException:
        with contextlib.suppress(OSError):
            temporary.unlink()
        raise


def _write_unnamed(path: Path, content: bytes) -> None:
    """Until the file is complete and gets its name, the kernel deletes it with the process."""
    # Without the flag, opening a folder for writing fails.
    descriptor = os.open(path.parent, os.O_WRONLY | getattr(os, "O_TMPFILE", 0), 0o600)
    with os.fdopen(descriptor, "wb") as file:
        file.write(content)
        file.flush()
        # Python follows the link only if it gets a descriptor, which an absolute path then ignores.
        os.link(f"/proc/self/fd/{descriptor}", path, src_dir_fd=descriptor)
