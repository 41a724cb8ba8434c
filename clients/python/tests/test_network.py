"""Properties of the network whose tests need Python's libraries."""

from __future__ import annotations

import json
from base64 import b64decode
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest
from sigstore._internal import merkle
from sigstore.errors import VerificationError
from skl2onnx import to_onnx
from sklearn.datasets import load_breast_cancer
from sklearn.tree import DecisionTreeClassifier

from palisade import Client
from support import ECHO, Net


def test_public_fuel_and_length_do_not_tell_a_diagnosis(net: Net, client: Client) -> None:
    data = load_breast_cancer()
    rows = data.data.astype(np.float32)
    labels = data.target_names[data.target]
    model = to_onnx(DecisionTreeClassifier(random_state=0).fit(rows, labels), rows[:1])
    results = client.map(model, rows[::24, np.newaxis])
    assert {result.outputs["output_label"][0] for result in results} == {"benign", "malignant"}
    answers = [net.get(f"/v1/jobs/{result.proof.job}")["answer"] for result in results]
    assert [(int(it["fuel"]), it["output_bytes"]) for it in answers] == [(100_000, 512)] * 24


def test_a_stock_rfc_6962_library_confirms_the_history(net: Net, client: Client) -> None:
    """Sigstore verifies the log of Rekor with this code. It has no public name for it."""
    proof = client.run(ECHO, [1]).proof
    net.wait_for_blocks(3)
    size, root = net.read("/v1/history/checkpoint").decode().strip().split(":")
    block = bytes.fromhex(net.run("chain", "show", proof.height)["id"])
    index = proof.height - 1
    # The job is alone in its block, so its statement's hash is the root of the block's results.
    leaf = block + merkle._hash_leaf(b64decode(json.loads(proof.to_bytes())["statement"]))
    siblings = net.get(f"/v1/history/path?index={index}&size={size}")["siblings"]

    def confirm(body: bytes) -> None:
        path = SimpleNamespace(log_index=index, tree_size=int(size), root_hash=bytes.fromhex(root))
        path.hashes = [bytes.fromhex(sibling) for sibling in siblings]
        inner = SimpleNamespace(inclusion_proof=path, canonicalized_body=body)
        entry: Any = SimpleNamespace(_inner=inner)
        merkle.verify_merkle_inclusion(entry)

    confirm(leaf)
    with pytest.raises(VerificationError, match="invalid root hash"):
        confirm(leaf + b"!")

    full, rest = divmod(int(size), 256)
    names = [f"{number:03}" for number in range(full)] + [f"{full:03}.p/{rest}"] * bool(rest)
    tiles = b"".join(net.read(f"/v1/history/tile/0/{name}") for name in names)
    level = [tiles[at : at + 32] for at in range(0, len(tiles), 32)]
    assert level[index] == merkle._hash_leaf(leaf)
    while len(level) > 1:
        unpaired = level[len(level) // 2 * 2 :]
        level = [*map(merkle._hash_children, level[::2], level[1::2]), *unpaired]
    assert level == [bytes.fromhex(root)]
