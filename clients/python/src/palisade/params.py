"""The chain's current parameters. Values that differ from the genesis need a proof."""

from __future__ import annotations

from typing import Any

from palisade.errors import UnprovenError
from palisade.node import Node, number
from palisade.protocol.state import changed_params

# A node can prove new values only with the next header. It gets this many idle blocks for it.
_PROOF_BLOCKS = 4


def refresh_params(node: Node) -> dict[str, int]:
    """Updates `node.params`. A node can withhold a change, and the chain then refuses the job."""
    deadline = node.clock.now() + _PROOF_BLOCKS * node.params["idle_block_interval_ms"] / 1_000
    while True:
        answer = node.transport.get("/v1/chain/params")
        if not _agrees(answer, node.params) and isinstance(answer.get("proof"), dict):
            node.params = node.genesis.params | _proven(node, answer["proof"])
        if _agrees(answer, node.params):
            return node.params
        if node.clock.now() >= deadline:
            raise UnprovenError("api.bad_request", "the node cannot prove its parameters")
        node.clock.pause(node.poll_seconds)


def _agrees(answer: dict[str, Any], params: dict[str, int]) -> bool:
    claimed = answer.get("params")
    return isinstance(claimed, dict) and params.items() <= claimed.items()


def _proven(node: Node, proof: dict[str, Any]) -> dict[str, int]:
    known = node.trust.known()
    proven = node.trust.fetch(node.transport, number(proof, "height"))
    node.trust.check(proven, node.transport, known)
    try:
        record, path = (bytes.fromhex(str(proof.get(name))) for name in ("record", "path"))
        return changed_params(proven.header.state_root, record, path)
    except ValueError as error:
        raise UnprovenError("api.bad_request", f"proof of the parameters: {error}") from None
