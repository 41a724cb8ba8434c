"""The pytest plugin: fixtures that run an application's tests against a private testnet.

pytest loads this module in every project of an environment. It is outside the package `palisade`,
so that neither that nor NumPy is imported until a test uses one of these fixtures.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from palisade import Client
    from palisade.testing import Network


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
