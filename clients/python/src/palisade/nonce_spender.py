"""Finds the transaction that used a nonce, in a block that is proven to be committed.

Without this proof, a node could withhold a payment, say that its nonce is used, and have both the
payment and the one that is signed instead included.
"""

from __future__ import annotations

import time
from contextlib import suppress

from palisade.errors import UnavailableError
from palisade.node import Node
from palisade.protocol.blocks import Header, read_block
from palisade.protocol.encoding import MalformedError
from palisade.protocol.transactions import SignedTransaction, read_signed
from palisade.trust import light_block, proving

VALID_BLOCKS = 200
"""How many blocks may include a transaction after the one at which it is signed."""
_PATIENCE_SECONDS = 60


def find_spender(node: Node, sent: SignedTransaction, proven_height: int) -> bytes | None:
    """Returns the id of the transaction that has used the nonce of `sent`, below a proven height.

    Returns `None` if all blocks in which `sent` was valid are proven to have none. Raises
    `UnprovenError` for a false block, and `UnavailableError` if the node takes more than a minute,
    or has deleted the blocks: another one may have them.
    """
    until, parent = time.monotonic() + _PATIENCE_SECONDS, None
    for height in range(max(sent.valid_until - VALID_BLOCKS, 1), proven_height):
        if time.monotonic() >= until:
            raise UnavailableError("api.timeout", "the node took too long to send its blocks")
        with proving(f"block {height}"):
            header, transactions = _block(node, height)
            if parent not in (None, header.parent):
                raise MalformedError("it does not follow the block before")
            parent = header.id
            spenders = {(each.signer, each.nonce): each.id for each in transactions}
            spender = spenders.get((sent.signer, sent.nonce))
            if spender or height == sent.valid_until:
                node.trust.check_committed(header, node.transport)
                return spender
    with proving(f"nonce {sent.nonce}"):
        raise MalformedError("it is used, but none of the node's blocks shows that")


def check_included(node: Node, transaction: str, height: int) -> None:
    """Raises unless the validators have signed a block of this height with the transaction."""
    if transaction in node.included.get(height, ()):
        return
    with proving(f"block {height}"):
        header, transactions = _block(node, height)
        signed, found = light_block(node.transport, height), {tx.id.hex() for tx in transactions}
        if signed.header != header or transaction.lower() not in found:
            raise MalformedError("it is not a signed block with the transaction")
        if height > node.trust.header(node.transport).height:
            node.trust.catch_up(signed, node.transport)
        elif not node.trust.follow(signed, node.transport):
            # The set has changed since. Only a later header has this block in its history.
            if light_block(node.transport, "latest").header.height <= height:
                raise UnavailableError("api.not_ready", f"no block has followed block {height}")
            node.trust.check_committed(header, node.transport)
    node.included = {height: found}
    node.see(height)


def _block(node: Node, height: int) -> tuple[Header, list[SignedTransaction]]:
    """Returns an unverified header, and the transactions in its block that accounts have signed."""
    data = node.transport.exchange("GET", f"/v1/blocks/{height}", canonical=True)
    header, encoded = read_block(data)
    if header.height != height:
        raise MalformedError("it has another height")
    transactions = []
    for each in encoded:
        with suppress(MalformedError):
            transactions.append(read_signed(node.genesis.id, each))
    return header, transactions
