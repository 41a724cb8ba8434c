"""Tiles: the hashes of the history as static files (<https://c2sp.org/tlog-tiles>)."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import cache

from palisade.proof.history import Checkpoint, HistoryPath
from palisade.proof.merkle import Subtree, root_of
from palisade.protocol.encoding import MalformedError

_HEIGHT = 8
_WIDTH = 1 << _HEIGHT
TILE_BYTES_MAX = 32 * _WIDTH


def tile_name(level: int, index: int, width: int) -> str:
    """Returns the path of a tile, such as `tile/0/x001/234` or `tile/1/004.p/210`."""
    name = f"{index % 1000:03}"
    while index := index // 1000:
        name = f"x{index % 1000:03}/{name}"
    return f"tile/{level}/{name}" + (f".p/{width}" if width < _WIDTH else "")


def path_from_tiles(
    read_file: Callable[[str], bytes | None], index: int, checkpoint: Checkpoint
) -> HistoryPath | None:
    """Returns the path of a leaf to a checkpoint; `None` if tiles are missing or wrong.

    `read_file` gives a file of the folder by its relative path, or `None`. No file that it is
    asked for is longer than `TILE_BYTES_MAX`.
    """
    read_file = cache(read_file)
    # The size that the folder has reached gives the names of its partial tiles.
    reached = checkpoint.size
    with suppress(ValueError):
        reached = Checkpoint.parse((read_file("checkpoint") or b"").decode().strip()).size

    def read_subtree(subtree: Subtree) -> bytes:
        level, above = divmod(subtree.level, _HEIGHT)
        tile, start = divmod(subtree.position << above, _WIDTH)
        end = start + (1 << above)

        def width_at(size: int) -> int:
            return min((size >> level * _HEIGHT) - tile * _WIDTH, _WIDTH)

        for width in (width_at(reached), _WIDTH, width_at(checkpoint.size)):
            data = read_file(tile_name(level, tile, width)) if width >= end else None
            if data is not None and len(data) == 32 * width:
                return root_of(data[32 * at : 32 * at + 32] for at in range(start, end))
        raise MalformedError("a tile is missing")

    try:
        path = HistoryPath.read(index, checkpoint.size, read_subtree)
    except MalformedError:
        return None
    return path if path.checkpoint() == checkpoint else None
