"""Finds a model by the name that `palisade model import` has given it, or by its root."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path
from urllib.parse import quote

from palisade.errors import PalisadeError, UnprovenError
from palisade.files import bytes_of
from palisade.models import Model, ModelFile
from palisade.node import Node
from palisade.open_file import contents_of
from palisade.protocol.documents import hex_member
from palisade.protocol.encoding import MalformedError
from palisade.protocol.manifests import MANIFEST_BYTES_MAX
from palisade.transport import Transport

_ROOT = re.compile(r"[0-9a-f]{64}")
# The manifest in hexadecimal, and the same inputs and outputs as JSON.
_DETAILS_BYTES_MAX = 3 * MANIFEST_BYTES_MAX


def root_of(name: str) -> str | None:
    """Returns the root that a text stands for, if any. A name never comes from a node."""
    if not _ROOT.fullmatch(name):
        with suppress(OSError, ValueError):
            name = (_folder() / "names" / quote(name, safe="")).read_text().strip()
    return name if _ROOT.fullmatch(name) else None


def find_model(node: Node, root: str) -> Model:
    """Returns the user's import with this root, or else the network's model without its file."""
    folder = _folder() / root
    if not (folder / "manifest.bin").exists():
        return node.repeat(lambda: _registered(node, root))
    manifest = bytes_of(folder / "manifest.bin", MANIFEST_BYTES_MAX)
    try:
        with (folder / "model.onnx").open("rb") as file:
            return _checked(ModelFile(contents_of(file), manifest), root)
    except (OSError, MalformedError) as error:
        hint = "Import it again with palisade model import."
        raise PalisadeError("model.refused", f"{folder}: {error}", hint) from None


def manifest_at(transport: Transport, root: str) -> bytes:
    """Returns what a node says is the manifest of a model; raises `MalformedError`."""
    return hex_member(transport.get(f"/v1/models/{root}", limit=_DETAILS_BYTES_MAX), "manifest")


def _registered(node: Node, root: str) -> Model:
    try:
        return _checked(ModelFile(b"", manifest_at(node.transport, root)), root)
    except MalformedError as error:
        raise UnprovenError("api.bad_request", f"the node's answer for {root}: {error}") from None


def _checked(file: ModelFile, root: str) -> Model:
    if file.root != root:
        raise MalformedError("the manifest is that of another model")
    return Model.described_by(file)


def _folder() -> Path:
    given = Path(os.environ.get("XDG_DATA_HOME", ""))
    return (given if given.is_absolute() else Path.home() / ".local/share") / "palisade/models"
