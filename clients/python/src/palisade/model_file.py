"""Opens ONNX files, with their external data.

A model says which files hold its data, and the result is public. So they must be named like the
model and must not be links: otherwise a downloaded model could publish any file of its user. The
rules are those of `engine/model-files`.
"""

from __future__ import annotations

import os
import re
import stat
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import BinaryIO

from palisade.protocol.encoding import MalformedError
from palisade.protocol.external_data import ExternalData, Span, plan_inlining
from palisade.protocol.manifests import MODEL_BYTES_MAX

_BLOCK_BYTES = 1 << 20
# Without `O_NONBLOCK`, opening a named pipe would wait for a writer. Windows has only `O_BINARY`.
_READ = os.O_RDONLY | getattr(os, "O_NONBLOCK", 0) | getattr(os, "O_BINARY", 0)


def open_model(path: Path) -> BinaryIO:
    """Opens an ONNX file. If it has external data, the result is a temporary file that includes it.

    Raises `OSError` if the file cannot be read, and `MalformedError` if its external data cannot.
    """
    with ExitStack() as stack:
        model = stack.enter_context(_regular(os.open(path, _READ)))
        files: dict[str, BinaryIO] = {}

        def locate(external: ExternalData) -> Span:
            name, start = re.sub(r"^(\./)+", "", external.location), external.offset
            if name not in files:
                files[name] = stack.enter_context(_open_data(path, name))
            size = _size(files[name])
            end = size if external.length is None else start + external.length
            if max(start, end) > size:
                raise MalformedError(f"external data {name!r} is shorter than the model says")
            return Span(files[name], start, end)

        _check_length(_size(model))
        if _mentions_location(model) and (parts := plan_inlining(model, _size(model), locate)):
            _check_length(sum(map(len, parts)))
            return _concatenate(parts)
        model.seek(0)
        stack.pop_all()
        return model


def _size(file: BinaryIO) -> int:
    return os.fstat(file.fileno()).st_size


def _check_length(size: int) -> None:
    if size > MODEL_BYTES_MAX:
        raise MalformedError(f"the model has more than {MODEL_BYTES_MAX} bytes")


def _mentions_location(file: BinaryIO) -> bool:
    """A model without this word has no external data; searching is much faster than decoding."""
    word, tail = b"location", b""
    while block := file.read(_BLOCK_BYTES):
        if word in tail + block:
            return True
        tail = block[-len(word) :]
    return False


def _open_data(model: Path, name: str) -> BinaryIO:
    is_alike = re.fullmatch(re.escape(model.name) + "[._]data[0-9._-]*", name)
    if not is_alike or model.suffix != ".onnx" or name.startswith("."):
        raise MalformedError(
            f"external data {name!r} is not named like the model: NAME.onnx may only use "
            "NAME.onnx.data or NAME.onnx_data in its own folder"
        )
    try:
        folder = model.parent.resolve()
        target = Path(os.path.realpath(folder / name, strict=True))
        if base := folder if target == folder / name else _cache_of(folder, target):
            return _open_below(base, target)
        why = f"a symbolic link leads from it to {str(target)!r}, which is not a file of the model"
    except OSError as error:
        why = str(error)
    raise MalformedError(f"external data {name!r}: {why}")


def _cache_of(folder: Path, target: Path) -> Path | None:
    """Returns the cache of Hugging Face in which `folder` is a snapshot and `target` its blob."""
    snapshots = next((above for above in folder.parents if above.name == "snapshots"), None)
    if snapshots is None or not snapshots.parent.name.startswith("models--"):
        return None
    repository, name = snapshots.parent, target.name
    is_shared = len(name) == 64 and target.parent == repository.parent / "blobs" / name[:2]
    is_blob = is_shared or target.parent == repository / "blobs"
    return repository.parent if is_blob and re.fullmatch("[0-9a-fA-F]+", name) else None


def _open_below(base: Path, target: Path) -> BinaryIO:
    """Follows no link below `base`, so that one which appears after the check is an error."""
    if os.open not in os.supports_dir_fd:
        return _regular(os.open(target, _READ))
    opened = os.open(base, _READ)
    for name in target.relative_to(base).parts:
        folder = opened
        try:
            opened = os.open(name, _READ | os.O_NOFOLLOW, dir_fd=folder)
        finally:
            os.close(folder)
    return _regular(opened)


def _regular(descriptor: int) -> BinaryIO:
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise OSError("it is not a regular file")
    return os.fdopen(descriptor, "rb")


def _concatenate(parts: list[bytes | Span]) -> BinaryIO:
    with ExitStack() as stack:
        output = stack.enter_context(tempfile.TemporaryFile())
        for part in parts:
            if isinstance(part, bytes):
                output.write(part)
                continue
            part.file.seek(part.start)
            for at in range(part.start, part.end, _BLOCK_BYTES):
                output.write(part.file.read(min(_BLOCK_BYTES, part.end - at)))
        if output.tell() != sum(map(len, parts)):
            raise OSError("a file of the model shrank while it was read")
        output.flush()
        output.seek(0)
        stack.pop_all()
        return output
