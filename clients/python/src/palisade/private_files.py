"""Writes a private file so that no interruption leaves a hidden copy behind."""

from __future__ import annotations

import contextlib
import os
import secrets
from pathlib import Path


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
