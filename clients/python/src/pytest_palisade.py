"""The pytest plugin: fixtures that run an application's tests against a private testnet.

pytest loads this module in every project of an environment. It is outside the package `palisade`,
so that neither that nor NumPy is imported until a test uses one of these fixtures.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from palisade import Client
    from palisade.testing import Network

_MODELS_VARIABLE = "PALISADE_MODELS"
_DATABASE_VARIABLES = ("PALISADE_DATABASE", "PALISADE_DATABASE_PASSWORD_FILE", "PALISADE_KEEP")


def pytest_configure(config: pytest.Config) -> None:
    """Gives the tests a temporary copy of the developer's imported models.

    An import binds a name, which would otherwise stand for a test's model from then on. This is no
    fixture, because a test can import a model without one, and even while it is collected.
    """
    folder = tempfile.TemporaryDirectory(prefix="palisade-models-")
    config.add_cleanup(folder.cleanup)
    for part in _models_folder().glob("*"):
        # `incoming` has the files of unfinished imports.
        if part.is_dir() and part.name != "incoming":
            shutil.copytree(part, Path(folder.name, part.name), copy_function=_copy)
    patch = pytest.MonkeyPatch()
    patch.setenv(_MODELS_VARIABLE, folder.name)
    config.add_cleanup(patch.undo)


def _models_folder() -> Path:
    """Where `palisade model import` stores models."""
    if chosen := os.environ.get(_MODELS_VARIABLE):
        return Path(chosen).absolute()
    data = os.environ.get("XDG_DATA_HOME") or os.path.expanduser("~/.local/share")  # noqa: PTH111
    return Path(data, "palisade/models").absolute()


def _copy(source: str, target: str) -> None:
    """Links a model's large file. An import or a removal replaces the link, not its target."""
    if source.endswith(".onnx"):
        Path(target).symlink_to(source)
    else:
        shutil.copy(source, target)


@pytest.fixture(scope="session")
def palisade_options() -> Sequence[str]:
    """The options of `palisade testnet up`. Override this fixture to change them."""
    return ["--nodes=1"]


@pytest.fixture(scope="session")
def palisade_session_net(
    palisade_options: Sequence[str], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Network]:
    """The testnet of this pytest process, for fixtures that outlast a test."""
    from palisade.testing import Network

    with pytest.MonkeyPatch.context() as patch:
        # Without these, the testnet records into its own folder, and not among real decisions.
        for name in _DATABASE_VARIABLES:
            patch.delenv(name, raising=False)
        with Network(tmp_path_factory.mktemp("palisade"), *palisade_options) as network:
            yield network


@pytest.fixture
def palisade_net(
    palisade_session_net: Network, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Network]:
    """The testnet, with OPENAI_BASE_URL and OPENAI_API_KEY set. It is reset after the test."""
    monkeypatch.setenv("OPENAI_BASE_URL", palisade_session_net.base_url)
    monkeypatch.setenv("OPENAI_API_KEY", palisade_session_net.api_key)
    yield palisade_session_net
    palisade_session_net.reset()


@pytest.fixture
def palisade_client(palisade_net: Network) -> Iterator[Client]:
    """A new `palisade.Client` of the testnet."""
    with palisade_net.client() as client:
        yield client
