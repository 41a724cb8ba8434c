"""`verify` passes on every expectation, and returns only for a true proof."""

from __future__ import annotations

import json
import os
import signal
from pathlib import Path
from typing import Any

import pytest

from palisade import (
    Client,
    FalseProofError,
    PalisadeError,
    UndecidedProofError,
    update_proof,
    verify,
)
from support import DIGITS, ECHO, IMAGES, REPOSITORY, Net, Program, wait_until

VECTORS = REPOSITORY / "chain/proof/tests/vectors"
CASES = [json.loads(line) for line in (VECTORS / "cases.jsonl").read_bytes().splitlines()]
# The others get their checkpoint from a named host.
CASES = [case for case in CASES if case["source"] is None]
ERRORS = {"false": FalseProofError, "undecided": UndecidedProofError}


@pytest.mark.parametrize("case", CASES, ids=[case["name"] for case in CASES])
def test_each_vector_gets_its_verdict(case: dict[str, Any]) -> None:
    file = VECTORS / case["proof"]
    wanted = case["report"]
    options = {"checkpoint": case["checkpoints"], "model": case["model"], "job": case["job"]}
    options["history"] = VECTORS / case["history"] if case["history"] else ()
    options["text"] = case["texts"]
    if case["index"] is not None:
        options["job"] += f"-{case['index']}"
    if wanted["verdict"] == "proven":
        proven = verify(file, **options)
        assert proven.warnings == tuple(warning["code"] for warning in wanted["warnings"])
        assert bool(proven) == wanted["conclusive"]
        assert str(proven).startswith(wanted["headline"])
    else:
        with pytest.raises(ERRORS[wanted["verdict"]]) as caught:
            verify(file, **options)
        assert caught.value.reason == wanted["reason"]


def test_a_saved_proof_has_its_input_and_reference(client: Client, tmp_path: Path) -> None:
    reference = "case\t17\\u{41}\n\u202e"
    file = tmp_path / "--help"
    proof = client.run(DIGITS, IMAGES[0], reference=reference).proof
    proof.save(file)
    assert (file.stat().st_mode & 0o777, list(tmp_path.iterdir())) == (0o600, [file])
    true: dict[str, Any] = {"model": DIGITS, "job": proof.job, "inputs": IMAGES[0]}
    assert verify(file, checkpoint=proof.checkpoint, **true).request["reference"] == reference
    for name, other in {"model": ECHO, "job": "0" * 64, "inputs": IMAGES[1]}.items():
        with pytest.raises(FalseProofError):
            verify(file, checkpoint=proof.checkpoint, **{**true, name: other})
    with pytest.raises(PalisadeError, match="must be an array"):
        verify(file, checkpoint=proof.checkpoint, inputs=IMAGES[0].tolist())


def test_a_rerun_needs_the_request_and_reproduces_its_answer(
    net: Net, client: Client, tmp_path: Path
) -> None:
    proof = client.run(DIGITS, IMAGES[0]).proof
    file = proof.save(tmp_path / "proof.json")
    options: dict[str, Any] = {"checkpoint": proof.checkpoint, "model": DIGITS, "rerun": True}
    assert verify(file, **options).report["rerun"]["verdict"] == "reproduced"
    redacted = tmp_path / "redacted.json"
    net.run("proof", "redact", file, "--withhold=request", f"--to={redacted}")
    with pytest.raises(UndecidedProofError) as caught:
        verify(redacted, **options)
    assert caught.value.reason == "rerun_withheld"


def test_no_trust_comes_from_the_surroundings(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    proof = client.run(ECHO, [1]).proof
    monkeypatch.setenv("PALISADE_CHECKPOINT", proof.checkpoint)
    with pytest.raises(UndecidedProofError) as caught:
        verify(proof.to_bytes())
    assert caught.value.needed_size == int(proof.checkpoint.split(":")[0])


def test_a_later_checkpoint_needs_a_path_from_anybody(net: Net, client: Client) -> None:
    file = client.run(ECHO, [1]).proof.to_bytes()
    net.wait_for_blocks(3)
    later = client.checkpoint()
    with pytest.raises(UndecidedProofError):
        update_proof(file, checkpoint=later)
    updated = update_proof(file, checkpoint=later, history=net.url)
    assert verify(updated, checkpoint=later).checkpoint == later


def test_a_missing_file_or_a_folder_has_no_verdict(tmp_path: Path) -> None:
    for path in (tmp_path / "missing.json", tmp_path):
        with pytest.raises(PalisadeError) as caught:
            verify(path)
        assert type(caught.value) is PalisadeError


@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_a_program_that_is_ended_leaves_no_copy_of_a_proof(
    ending: signal.Signals, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    code = """
        def texts():
            print("the proof is written")
            yield input()
        verify(b"an application", text=texts())
    """
    with Program(code) as program:
        program.read()
        assert [it.read_bytes() for it in tmp_path.glob("*/proof.json")] == [b"an application"]
        os.killpg(program.process.pid, ending)
        wait_until(lambda: not any(tmp_path.iterdir()))
