"""Reads ONNX files, with the external data in their folder."""

from __future__ import annotations

from pathlib import Path

from palisade.files import read_at_most
from palisade.protocol.encoding import MalformedError
from palisade.protocol.external_data import ExternalData, embed_external_data
from palisade.protocol.manifests import MODEL_BYTES_MAX


def read_model(path: Path) -> bytes:
    """Returns an ONNX file with its external data embedded.

    Raises `OSError` if the file cannot be read, and `MalformedError` if its external data cannot.
    """
    with path.open("rb") as opened:
        file = read_at_most(opened, MODEL_BYTES_MAX + 1)
    bytes_left = MODEL_BYTES_MAX - len(file)

    def read(external: ExternalData) -> bytes:
        nonlocal bytes_left
        try:
            data = _read_external(path, external, max(0, bytes_left))
        except (OSError, ValueError) as error:
            raise MalformedError(f"external data {external.location!r}: {error}") from None
        bytes_left -= len(data)
        return data

    return embed_external_data(file, read)


def _read_external(model: Path, external: ExternalData, bytes_max: int) -> bytes:
    """Reads the data of one constant; raises `OSError` if it is elsewhere or has another length.

    It may be anywhere below the folder of the model. If the model is a link, as in the cache of
    Hugging Face, it may also be right beside the target. Hidden files and folders are never read.
    """
    folder, location = model.parent.resolve(), Path(external.location)
    # Resolves symbolic links, which may lead out of both folders.
    path = (folder / location).resolve()
    names: tuple[str, ...] = ()
    if path.is_relative_to(folder):
        names = path.relative_to(folder).parts
    elif path.parent == model.resolve().parent:
        names = (path.name,)
    is_below = not location.is_absolute() and ".." not in location.parts
    if not is_below or not names or any(name.startswith(".") for name in names):
        raise OSError("it is not in the folder of the model, or hidden")
    with path.open("rb") as file:
        file.seek(external.offset)
        # One byte more than allowed, to notice that there are too many.
        limit = bytes_max + 1
        data = read_at_most(file, limit if external.length is None else min(external.length, limit))
    if len(data) > bytes_max:
        raise OSError(f"with it, the model has more than {MODEL_BYTES_MAX} bytes")
    if external.length not in (None, len(data)):
        raise OSError(f"{len(data)} bytes instead of {external.length}")
    return data
