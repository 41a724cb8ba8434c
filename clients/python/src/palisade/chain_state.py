"""Nonces, parameters, the time and the newest checkpoint, each proven by a recent header."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any, TypeVar

from palisade.errors import UnavailableError, UnprovenError
from palisade.node import Node, ProvenNonce
from palisade.proof import Checkpoint
from palisade.protocol.blocks import Header
from palisade.protocol.documents import decode_member, hex_member
from palisade.protocol.identifiers import address_text
from palisade.protocol.light_client import LightBlock
from palisade.protocol.state import (
    PARAMS_KEY,
    StatePath,
    account_key,
    account_nonce,
    changed_params,
)
from palisade.trust import light_block, proving

# How far a node may lag behind the chain.
_LAG_BLOCKS = 40

T = TypeVar("T")


def proven_nonce(node: Node, address: bytes) -> ProvenNonce:
    def ask() -> tuple[Header, ProvenNonce]:
        answer = node.transport.get(f"/v1/accounts/{address_text(address)}/proof")
        header, record = _record(node, answer, account_key(address))
        return header, ProvenNonce(header.height, account_nonce(record))

    return _recent(node, "the account", ask)


def refresh_params(node: Node) -> dict[str, int]:
    """Updates `node.params`."""

    def ask() -> tuple[Header, dict[str, int]]:
        # A node can prove new values only with the next header.
        until = node.clock.now() + node.patience_seconds
        while True:
            answer = node.transport.get("/v1/chain/params")
            claimed, proof = answer.get("params"), answer.get("proof")
            if not isinstance(proof, dict):
                raise UnavailableError("api.not_ready", "the node has no proof of its parameters")
            header, record = _record(node, proof, PARAMS_KEY)
            params = node.genesis.params | changed_params(record)
            if isinstance(claimed, dict) and params.items() <= claimed.items():
                return header, params
            if node.clock.now() >= until:
                raise UnprovenError("api.bad_request", "the node cannot prove its parameters")
            node.clock.pause(node.poll_seconds)

    node.params = _recent(node, "the parameters", ask)
    return node.params


def newest_checkpoint(node: Node) -> Checkpoint:
    def ask() -> tuple[Header, Checkpoint]:
        block = light_block(node.transport, "latest")
        node.trust.catch_up(block, node.transport)
        return block.header, node.trust.header(node.transport).history

    return _recent(node, "the newest block", ask)


def block_time_ms(node: Node) -> int:
    """Returns the Unix time of a recent block."""

    def ask() -> tuple[Header, int]:
        block = light_block(node.transport, "latest")
        node.trust.catch_up(block, node.transport)
        return block.header, block.header.time_ms

    return _recent(node, "the newest block", ask)


def _record(node: Node, proof: dict[str, Any], key: bytes) -> tuple[Header, bytes | None]:
    block = decode_member(proof, "light_block", LightBlock.read)
    node.trust.catch_up(block, node.transport)
    record = None if proof.get("record") is None else hex_member(proof, "record")
    decode_member(proof, "path", StatePath.read).check(block.header.state_root, key, record)
    return block.header, record


def _recent(node: Node, what: str, ask: Callable[[], tuple[Header, T]]) -> T:
    """Returns the first answer with a recent header, or else the newest of all nodes' answers.

    An old answer has a valid proof too, so a node could replay it.
    """
    params, answers = node.params, []
    age_ms_max = params["idle_block_interval_ms"] + _LAG_BLOCKS * params["block_interval_ms"]

    def is_recent() -> bool:
        with proving(what):
            known = node.trust.header(node.transport).height
            header, value = ask()
        if header.height + _LAG_BLOCKS < known:
            detail = f"{node.transport.url} is at height {header.height} of {known}"
            raise UnavailableError("api.not_ready", detail)
        answers.append((header.height, value))
        return header.height >= known and time.time() * 1_000 <= header.time_ms + age_ms_max

    for _ in node.transports():
        if node.repeat(is_recent):
            break
        node.ask_another()
    return max(answers, key=lambda answer: answer[0])[1]
