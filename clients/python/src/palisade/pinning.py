"""The genesis that a client trusts. A node could serve one of its own making."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from palisade.errors import PalisadeError, UnprovenError
from palisade.files import PathOrBytes, bytes_of
from palisade.protocol.digests import chain_id
from palisade.protocol.encoding import MalformedError
from palisade.protocol.genesis import GENESIS_BYTES_MAX, Genesis
from palisade.testnet import Testnet
from palisade.transport import Transport

# A longer genesis has to be given as a file.
_SERVED_GENESIS_BYTES_MAX = 64 << 20


def pinned_genesis(
    transports: Sequence[Transport], chain: str | os.PathLike[str] | None
) -> Genesis:
    """Returns the genesis with this id or path, by default the one on this machine.

    That of a local chain is the default for nodes on this machine only.
    """
    if isinstance(chain, str) and re.fullmatch("[0-9a-fA-F]{64}", chain):
        return load_genesis(_served(transports, chain.lower()))
    if chain is not None:
        return load_genesis(chain)
    for path in (_home() / "genesis.toml", Testnet("default", ".").genesis):
        if path.exists():
            genesis = load_genesis(path)
            # A node off this machine could sign with the public keys of a local chain.
            if not genesis.is_local or all(transport.is_loopback for transport in transports):
                return genesis
    found = chain_id(_served(transports)).hex()
    hint = f'Compare it with a source that you trust, then Client(url, wallet, chain="{found}").'
    raise PalisadeError("home.missing", f"the node says that its chain is {found}", hint)


def load_genesis(source: PathOrBytes) -> Genesis:
    try:
        return Genesis.parse(bytes_of(source, GENESIS_BYTES_MAX))
    except MalformedError as error:
        raise PalisadeError("config.invalid", error) from None


def _served(transports: Sequence[Transport], chain: str | None = None) -> bytes:
    """Returns the genesis of the first node that serves this chain, or any chain."""

    def ask(transport: Transport) -> bytes:
        served = transport.exchange("GET", "/v1/genesis", limit=_SERVED_GENESIS_BYTES_MAX)
        if chain not in (None, found := chain_id(served).hex()):
            raise UnprovenError("chain.other", f"the node serves chain {found}, not {chain}")
        return served

    for transport in transports[:-1]:
        with suppress(PalisadeError):
            return ask(transport)
    return ask(transports[-1])


def _home() -> Path:
    """Returns the command line's home."""
    if home := os.environ.get("PALISADE_HOME"):
        return Path(home)
    data = os.environ.get("XDG_DATA_HOME")
    return (Path(data) if data else Path.home() / ".local" / "share") / "palisade"
