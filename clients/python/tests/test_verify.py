"""What the recipient of a proof gets from `palisade.verify`."""

from __future__ import annotations

import itertools
import os
import pickle
import stat
import subprocess
import sys
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import forge
from fake_node import IMAGE, MODEL, FakeNode
from palisade import (
    Client,
    FalseProofError,
    JobProof,
    Model,
    PalisadeError,
    ProofError,
    UndecidedProofError,
    update_proof,
    verify,
)
from palisade.proof import Proof, Statement, StatementPath

# Verifies a proof, and fails if that opens a socket or any other file.
AUDITED = """
import sys
import palisade

def audit(event, arguments):
    if event.startswith(("open", "os.", "socket.")):
        print(event, *arguments[:2])

sys.addaudithook(audit)
palisade.verify(sys.argv[1], checkpoint=sys.argv[2])
"""


@pytest.fixture
def proof(client: Client) -> JobProof:
    return client.run(MODEL, IMAGE, note={"case": "17"}).proof


def verdict(file: bytes, **arguments: Any) -> str:
    try:
        return verify(file, **arguments).report.verdict
    except ProofError as error:
        assert isinstance(error, FalseProofError) == (error.code == "proof.false")  # noqa: PT017
        return f"{error.code} {error.reason}"


def forgery(node: FakeNode, chain: forge.Chain) -> bytes:
    """Returns a proof of the node's first job in the next block of another chain."""
    job = next(iter(node.jobs))
    chain.changes = {"cost_max": 1}
    chain.take(node.transactions[0])
    parts = {name: bytes.fromhex(text) for name, text in chain.certified_statement(job).items()}
    statement, path = Statement.decode(parts["statement"]), StatementPath.decode(parts["path"])
    return Proof(statement, path).to_bytes()


def test_the_input_and_the_note_are_disclosed_on_request(proof: JobProof, tmp_path: Path) -> None:
    file = tmp_path / "proof.json"
    file.touch(0o644)
    proof.save(file)
    shown = verify(file, checkpoint=proof.checkpoint)
    assert (shown.job, shown.inputs, shown.note) == (proof.job, None, {})
    assert "The input is withheld" in repr(shown)
    proof.save(file, with_input=True)
    shown = verify(file, checkpoint=proof.checkpoint)
    np.testing.assert_equal((shown.inputs, shown.outputs), ({"image": IMAGE}, {"label": [1]}))
    assert (shown.note, stat.S_IMODE(file.stat().st_mode)) == ({"case": "17"}, 0o600)


def test_a_resumed_job_has_no_input(client: Client, proof: JobProof) -> None:
    with pytest.raises(PalisadeError, match="input is only known"):
        client.job(proof.job).result().proof.to_bytes(with_input=True)


def test_a_proof_serves_for_no_other_job_model_or_input(proof: JobProof) -> None:
    file, root = proof.to_bytes(with_input=True), Model.of(MODEL).file.reference.model_root()
    rows: list[tuple[dict[str, Any], str]] = [
        ({"model": MODEL, "job": proof.job, "inputs": IMAGE.tolist()}, "proven"),
        ({"model": root.hex(), "inputs": {"image": IMAGE}}, "proven"),
        ({"inputs": IMAGE}, "proven"),
        ({"job": "0" * 64}, "proof.false other_job"),
        ({"model": "0" * 64}, "proof.false other_model"),
        ({"model": MODEL.parents[1] / "demo" / "echo.onnx"}, "proof.false other_model"),
        ({"inputs": IMAGE + 1}, "proof.false other_input"),
        ({"inputs": {"other": IMAGE}}, "proof.false other_input"),
    ]
    for expected, result in rows:
        assert verdict(file, checkpoint=proof.checkpoint, **expected) == result
    withheld = verdict(proof.to_bytes(), checkpoint=proof.checkpoint, inputs=IMAGE)
    assert withheld == "proof.undecided input_withheld"


@pytest.mark.parametrize("name", ["digits", "other"])
def test_a_file_confirms_only_its_own_name(proof: JobProof, name: str) -> None:
    model = Model(MODEL.read_bytes(), name)
    proven = verify(proof.to_bytes(), checkpoint=proof.checkpoint, model=model).report.proven
    assert proven
    assert (proven.model.confirmed, proven.model.name_confirmed) == (True, name == "digits")


def test_no_trust_comes_from_the_surroundings(
    proof: JobProof, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PALISADE_CHECKPOINT", proof.checkpoint)
    with pytest.raises(UndecidedProofError) as caught:
        verify(proof.to_bytes())
    size, root = proof.checkpoint.split(":")
    assert pickle.loads(pickle.dumps(caught.value)).needed_size == int(size)
    assert root not in str(caught.value)


def test_verifying_touches_nothing_but_the_file(proof: JobProof, tmp_path: Path) -> None:
    proof.save(tmp_path / "proof.json", with_input=True)
    command = [sys.executable, "-c", AUDITED, "proof.json", proof.checkpoint]
    environment = {"PYTHONPATH": os.pathsep.join(sys.path)}
    assert subprocess.check_output(command, cwd=tmp_path, env=environment) == b"open proof.json r\n"


def test_no_order_of_files_changes_a_verdict(
    node: FakeNode, client: Client, proof: JobProof
) -> None:
    node.chain.rotate(1)
    files = {
        proof.to_bytes(): "proven",
        client.run(MODEL, IMAGE).proof.to_bytes(): "proven",
        forgery(node, forge.Chain()): "proof.false not_in_history",
        b"{}": "proof.false malformed",
    }
    for order in itertools.permutations(files):
        assert {file: verdict(file, checkpoint=node.url) for file in order} == files
    client.run(MODEL, IMAGE)


def test_a_later_checkpoint_needs_a_path_from_anybody(
    node: FakeNode, proof: JobProof, tmp_path: Path
) -> None:
    node.chain.grow(200)
    file, later = proof.to_bytes(with_input=True), node.chain.checkpoint
    name, hashes = f"tile/0/000.p/{node.height}", b"".join(node.chain.leaves)
    (tmp_path / name).parent.mkdir(parents=True)
    (tmp_path / name).write_bytes(hashes)
    os.mkfifo(tmp_path / "checkpoint")
    node.replaced["GET /mirror/checkpoint"] = lambda request: request.send(f"{later}\n".encode())
    node.replaced[f"GET /mirror/{name}"] = lambda request: request.send(hashes)
    assert verdict(file, checkpoint=later) == "proof.undecided no_path"
    assert verdict(file, checkpoint=f"{node.url}/mirror/") == "proven"
    for history in (node.url, tmp_path, [tmp_path / "none", f"{node.url}/mirror"]):
        assert verdict(file, checkpoint=later, history=history) == "proven"
    updated = update_proof(file, checkpoint=later, history=tmp_path)
    assert verify(updated, checkpoint=later).note == {"case": "17"}
    assert len(updated) < len(file) + 1_000
    with pytest.raises(FalseProofError):
        update_proof(forgery(node, forge.Chain()), checkpoint=node.url)
    node.chain.leaves.reverse()
    assert verdict(file, checkpoint=later, history=node.url) == "proof.undecided no_path"


def test_a_source_that_fails_is_not_skipped(node: FakeNode, proof: JobProof) -> None:
    line = proof.checkpoint.encode()
    node.replaced["GET /moved"] = lambda request: request.send(line, 302, Location=node.url)
    with pytest.raises(UndecidedProofError, match="moved serves no checkpoint"):
        verify(proof.to_bytes(), checkpoint=[node.url, f"{node.url}/moved"])


@pytest.mark.usefixtures("proof")
def test_one_false_source_cannot_extend_the_true_history(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("palisade.recipient._LAG_SECONDS", 0)
    with FakeNode(chain=forge.Chain(earlier=node.chain.leaves)) as false:
        file = forgery(node, false.chain)
        assert verdict(file, checkpoint=false.url) == "proven"
        assert verdict(file, checkpoint=[false.url, node.url]) == "proof.undecided early_checkpoint"


def test_a_program_gets_the_codes_of_the_caveats(proof: JobProof) -> None:
    bare = verify(proof.to_bytes(), checkpoint=proof.checkpoint)
    assert {"unconfirmed_model", "input_withheld"} <= set(bare.caveats)
    full = verify(proof.to_bytes(with_input=True), checkpoint=proof.checkpoint, model=MODEL)
    assert set(full.caveats) - {"local_chain"} == {"note"}
