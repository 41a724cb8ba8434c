"""One testnet for all tests, and an environment without the user's own files."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from palisade import Client
from support import ECHO, EXAMPLES, PACKAGE, REPOSITORY, Net


@pytest.fixture(scope="session", autouse=True)
def _environment(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        built = next(REPOSITORY.glob("target/*/debug/palisade"), "palisade")
        patch.setenv("PALISADE", os.environ.get("PALISADE", str(built)))
        patch.setenv("PYTHONPATH", str(PACKAGE / "src"))
        for name in ("XDG_STATE_HOME", "XDG_DATA_HOME"):
            patch.setenv(name, str(tmp_path_factory.mktemp("home")))
        for name in ("PALISADE_HOME", "PALISADE_CHECKPOINT"):
            patch.delenv(name, raising=False)
        yield


@pytest.fixture(scope="session")
def shared_net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Net]:
    net = Net(tmp_path_factory.mktemp("net"))
    (net.directory / "examples").symlink_to(EXAMPLES)
    try:
        net.up()
        net.run("model", "push", ECHO)
        yield net
    finally:
        net.run("testnet", "down", "--purge")


@pytest.fixture
def net(shared_net: Net, monkeypatch: pytest.MonkeyPatch) -> Net:
    """The shared testnet, in the working directory."""
    monkeypatch.chdir(shared_net.directory)
    return shared_net


@pytest.fixture
def client(net: Net) -> Iterator[Client]:
    with Client.testnet(directory=net.directory) as client:
        yield client
