"""Text from nodes and files reaches a terminal only with its control characters escaped."""

from __future__ import annotations

import json
import traceback
from collections.abc import Callable
from pathlib import Path

import pytest
from test_wallet import changed, write

import forge
from fake_node import FakeNode, Request
from palisade import Client, PalisadeError, Wallet, verify
from palisade.protocol.digests import chain_id

EVIL = "\x1b]0;evil\x07"


@pytest.mark.usefixtures("clock")
@pytest.mark.parametrize(
    "act",
    [
        lambda client, _: client.balance(),
        lambda _, wallet: Wallet.open(wallet, "x"),
        lambda *_: verify(b"", checkpoint=f"https://{EVIL}"),
    ],
)
def test_tracebacks(
    node: FakeNode, client: Client, tmp_path: Path, act: Callable[[Client, Path], object]
) -> None:

    def no_http(request: Request) -> None:
        request.wfile.write(EVIL.encode())

    node.replaced["GET /v1/accounts/"] = no_http
    wallet = write(tmp_path / "wallet.json", changed(kdf=EVIL))
    with pytest.raises(PalisadeError) as caught:
        act(client, wallet)
    shown = "".join(traceback.format_exception(caught.value))
    assert "evil" in shown
    assert "\x1b" not in shown


def test_names(node: FakeNode, tmp_path: Path) -> None:
    genesis = tmp_path / "genesis.toml"
    genesis.write_bytes(forge.GENESIS.replace(b"local-demo", EVIL.encode()))
    chain = chain_id(genesis.read_bytes()).hex()
    node.replaced["GET /v1/status"] = lambda request: request.document(chain_id=chain, height=1)
    event = f"id: 1-0\nevent: {EVIL}\ndata: {json.dumps({'name': EVIL, 'by': EVIL})}\n\n"
    node.replaced["GET /v1/events"] = lambda request: request.send(event.encode())
    client = Client(node.url, chain=genesis)
    found = next(client.events())
    for text in (repr(client), found.domain, found.name, found.fields["by"]):
        assert "evil" in text
        assert "\x1b" not in text
