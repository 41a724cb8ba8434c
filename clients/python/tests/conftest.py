"""What several tests need: a node for tests with its client, and the `palisade` binary."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

import forge
from fake_node import KEY, FakeClock, FakeNode
from palisade import Client, Wallet


@pytest.fixture(scope="session")
def palisade() -> Path:
    """Returns $PALISADE, else the newest binary of the repository, else the one on the path."""
    target = forge.REPOSITORY / "target"
    built = [*target.glob("*/palisade"), *target.glob("*/*/palisade")]
    newest = max(built, key=lambda path: path.stat().st_mtime, default=None)
    found = os.environ.get("PALISADE") or newest or shutil.which("palisade")
    if found is None:
        pytest.fail("no binary: `cargo build`, or leave these tests out with -m 'not binary'")
    subprocess.run([found, "--version"], check=True, capture_output=True)
    return Path(found)


@pytest.fixture(autouse=True)
def _state(monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory) -> None:
    """A test shares sent transactions with the programs that it starts, and with no others."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path_factory.mktemp("state")))
    monkeypatch.delenv("PALISADE_CHECKPOINT", raising=False)


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeNode]:
    """A node of a new chain, which is old enough for any height that a test needs."""
    monkeypatch.setattr("palisade.node._SKEW_SECONDS", 1_000_000_000)
    with FakeNode() as node:
        yield node


@pytest.fixture
def client(node: FakeNode) -> Client:
    return Client(node.url, Wallet(KEY), chain=forge.CHAIN.id.hex())


@pytest.fixture
def clock(client: Client) -> FakeClock:
    """The clock by which the client repeats requests."""
    client._node.clock = clock = FakeClock()
    return clock
