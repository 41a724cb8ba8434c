"""Finds the transaction that used a nonce, in a block that the chain's validators have certified.

Without this proof, a node could withhold a payment, say that its nonce is used, and have both the
payment and the one that is signed instead included.
"""

from __future__ import annotations

import time
from collections.abc import Iterator

from palisade.errors import PalisadeError, UnavailableError, UnprovenError
from palisade.node import Node
from palisade.protocol.blocks import Header, read_block
from palisade.protocol.encoding import MalformedError
from palisade.protocol.receipt import RECEIPT_BYTES_MAX, verify_header
from palisade.protocol.transactions import SignedTransaction, read_signed

_PATIENCE_SECONDS = 60


def find_spender(node: Node, sent: SignedTransaction, blocks: range) -> bytes | None:
    """Returns the id of the transaction that has the account and the nonce of `sent`.

    Returns `None` if none of these blocks has one. That is proven if they reach the last height of
    `sent`: each is the parent of the next, and the last is certified. Raises `UnprovenError` if the
    node cannot prove a block, and `UnavailableError` if it takes more than a minute, or has deleted
    or never had what proves it: another one may have that.
    """
    until, parent = time.monotonic() + _PATIENCE_SECONDS, None
    for height in blocks:
        if time.monotonic() >= until:
            detail = "the node took too long to send its blocks"
            raise UnavailableError("api.timeout", detail)
        path = f"/v1/blocks/{height}"
        try:
            data = node.transport.exchange("GET", path, canonical=True, limit=RECEIPT_BYTES_MAX)
            header, encoded = read_block(data)
            for found in _transactions(node.genesis.id, encoded):
                if (found.signer, found.nonce) == (sent.signer, sent.nonce):
                    _check_certified(node, header)
                    return found.id
            if header.height != height or parent not in (None, header.parent):
                raise MalformedError("it does not follow the block before")
            parent = header.id
            if height == sent.valid_until:
                _check_certified(node, header)
        except MalformedError as error:
            raise UnprovenError("receipt.false", f"block {height}: {error}") from None
        except PalisadeError as error:
            if error.code not in ("block.pruned", "receipt.no_path"):
                raise
            raise UnavailableError(error.code, error.detail, error.hint) from None
    return None


def _check_certified(node: Node, header: Header) -> None:
    path = f"/v1/blocks/{header.height}/proof"
    proof = node.transport.exchange("GET", path, limit=RECEIPT_BYTES_MAX)
    proven = verify_header(proof, node.genesis)
    if proven.header != header:
        raise MalformedError("the proof is for another block")
    node.trust.check(proven, node.transport)


def _transactions(chain: bytes, encoded: list[bytes]) -> Iterator[SignedTransaction]:
    """Reads the transactions of a block that accounts have signed."""
    for data in encoded:
        try:
            yield read_signed(chain, data)
        except MalformedError:
            continue
