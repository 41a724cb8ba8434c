"""One testnet for all tests, and an environment without the user's own files."""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator

import pytest

from palisade import Client
from proxy import Liar
from support import ECHO, EXAMPLES, PACKAGE, REPOSITORY, Net

pytest_plugins = ["pytest_palisade"]


@pytest.fixture(scope="session", autouse=True)
def _environment(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        built = next(REPOSITORY.glob("target/*/debug/palisade"), "palisade")
        patch.setenv("PALISADE", os.environ.get("PALISADE", str(built)))
        patch.setenv("PYTHONPATH", str(PACKAGE / "src"))
        for name in ("XDG_STATE_HOME", "XDG_DATA_HOME", "XDG_CACHE_HOME"):
            patch.setenv(name, str(tmp_path_factory.mktemp("home")))
        for name in ("HOME", "CHECKPOINT", "MODELS", "DATABASE", "DATABASE_PASSWORD_FILE", "KEEP"):
            patch.delenv(f"PALISADE_{name}", raising=False)
        yield


@pytest.fixture(scope="session")
def palisade_session_net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Net]:
    with Net(tmp_path_factory.mktemp("net")) as net:
        (net.directory / "examples").symlink_to(EXAMPLES)
        net.run("model", "push", ECHO)
        yield net


@pytest.fixture
def net(palisade_net: Net, monkeypatch: pytest.MonkeyPatch) -> Net:
    """The shared testnet, in the working directory."""
    monkeypatch.chdir(palisade_net.directory)
    return palisade_net


@pytest.fixture
def client(net: Net, palisade_client: Client) -> Client:  # noqa: ARG001
    return palisade_client


@pytest.fixture
def liar(net: Net) -> Iterator[Liar]:
    with Liar(net.url) as liar:
        threading.Thread(target=liar.serve_forever).start()
        yield liar
        liar.shutdown()
