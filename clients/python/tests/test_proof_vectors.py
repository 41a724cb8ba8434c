"""The verifier on the vectors that those in Rust and JavaScript run too."""

from __future__ import annotations

import json
import tracemalloc
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

import palisade
from palisade.proof import Checkpoint, Expected, HistoryPath, Proof, Report, path_from_tiles, verify
from palisade.proof.tiles import tile_name

VECTORS = Path(__file__).resolve().parents[3] / "chain/proof/tests/vectors"
LINES = (VECTORS / "cases.jsonl").read_bytes().splitlines()
CASES = {case["name"]: case for case in map(json.loads, LINES)}
NEWEST = Checkpoint.parse((VECTORS / "history/checkpoint").read_text().strip())


def file_of(name: str) -> bytes:
    return (VECTORS / f"proofs/{name}.json").read_bytes()


def path_in(folder: str, index: int, checkpoint: Checkpoint) -> HistoryPath | None:
    def read(name: str) -> bytes | None:
        file = VECTORS / folder / name
        return file.read_bytes() if file.exists() else None

    return path_from_tiles(read, index, checkpoint)


def report_of(case: dict[str, Any]) -> Report:
    job, model = (case[name] and bytes.fromhex(case[name]) for name in ("job", "model"))
    checkpoints = map(Checkpoint.parse, case["checkpoints"])
    find_path = case["history"] and partial(path_in, case["history"])
    file = (VECTORS / case["proof"]).read_bytes()
    return verify(file, checkpoints, Expected(job, model), find_path)


@pytest.mark.parametrize("name", CASES)
def test_each_vector_gets_its_report(name: str) -> None:
    report, wanted = report_of(CASES[name]), CASES[name]["report"]
    assert json.loads(json.dumps(report.to_json(), allow_nan=False)) == wanted
    assert bool(report) == (wanted["verdict"] == "proven")
    headline, *lines = str(report).split("\n")
    assert headline == wanted["headline"]
    assert bool(lines) == bool(report)
    assert all(line.isprintable() and not line.startswith("Proven") for line in lines)


@pytest.mark.parametrize("name", CASES)
def test_the_public_function_gives_the_same_verdict(name: str) -> None:
    case, verdict = CASES[name], "proven"
    try:
        palisade.verify(
            VECTORS / case["proof"],
            checkpoint=case["checkpoints"],
            history=[VECTORS / case["history"]] if case["history"] else [],
            model=case["model"],
            job=case["job"],
        )
    except palisade.ProofError as error:
        verdict = error.code.removeprefix("proof.")
    assert verdict == case["report"]["verdict"]


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("forced-by-seed", 'own choice: written 0.09 % | "Yes" preferred 88.25 % | "No"'),
        ("forced-among-punctuation", "<|im_end|> Token 3 overrode"),
        ("forced-with-innocent-schema", 'true: | "metadata.case": "2027-114" | "constraint"'),
        ("logprobs", '77.88 % (log-probability -0.2500) 88.25 % | "Yes" or 8.21 % | "No"'),
        ("scored", '88.25 % | " sky" 0.09 % | " blue" The model wrote nothing.'),
        ("classifier", 'Labels of text 1: 75.00 % | "spam" 25.00 % | "fine"'),
        ("entities", '75.00 % | "LOC" | " blue" Entities in text 2: none'),
        ("reranker", 'Rank 2: text 1, score -4.5 (sigmoid 1.10 %) | "No"'),
    ],
)
def test_a_decision_is_printed_in_words(name: str, words: str) -> None:
    assert words in " ".join(str(report_of(CASES[name])).split())


def test_text_cannot_pose_as_a_control_token() -> None:
    case = CASES["chat-with-hostile-text"]
    text, mark = case["report"]["text"], "  control token | "
    pieces = [*text["read"][0], *text["written"]]
    marked = [line for line in str(report_of(case)).split("\n") if line.startswith(mark)]
    assert marked == [mark + piece["control"] for piece in pieces if "control" in piece]


@pytest.mark.parametrize("name", ["chat-with-lying-note", "all-types", "expired", "later-card"])
def test_a_proof_is_written_as_rust_writes_it(name: str) -> None:
    assert Proof.parse(file_of(name)).to_bytes() == file_of(name)


def test_withholding_the_input_drops_its_tokens_too() -> None:
    proof = Proof.parse(file_of("chat"))
    ours, rusts = (
        json.loads(proof.without_input().to_bytes()),
        json.loads(file_of("input-withheld")),
    )
    assert ours.keys() == rusts.keys()
    assert ours["vocabulary"] == rusts["vocabulary"] != json.loads(file_of("chat"))["vocabulary"]


def test_an_updated_proof_needs_no_path() -> None:
    proof = Proof.parse(file_of("score"))
    own, other = (path_in("history", index, NEWEST) for index in (proof.path.index, 0))
    assert own
    assert other
    assert proof.updated(other) is None
    updated = proof.updated(own)
    assert updated
    assert verify(proof, [NEWEST]).verdict == "undecided"
    assert verify(updated.to_bytes(), [NEWEST]).verdict == "proven"


def test_a_path_with_shifted_bytes_cannot_make_a_true_proof_false() -> None:
    proof = Proof.parse(file_of("score"))
    path = path_in("history", proof.path.index, NEWEST)
    assert path
    assert path.index % 2 == 1, "the first sibling must be on the left"
    first, *rest = path.siblings
    shifted = replace(path, leaf=first[1:] + path.leaf, siblings=[first[:1], *rest])
    assert verify(proof, [NEWEST], find_path=lambda *_: shifted).verdict == "undecided"


def test_an_expected_input_is_compared() -> None:
    proof = Proof.parse(file_of("score"))
    assert proof.inputs
    same = proof.inputs[0]
    other = replace(same, elements=bytes(len(same.elements)))

    def compare(proof: Proof, *inputs: Any) -> dict[str, Any]:
        return verify(proof, [proof.checkpoint], Expected(inputs=inputs)).to_json()

    assert compare(proof, same)["inputs"][0]["compared"]
    assert compare(proof, same, other)["reason"] == "other_input"
    assert compare(proof.without_input(), same)["reason"] == "input_withheld"


def test_tiles_have_the_names_of_the_specification() -> None:
    assert tile_name(0, 1_234_067, 256) == "tile/0/x001/x234/067"
    assert tile_name(1, 4, 210) == "tile/1/004.p/210"


@pytest.mark.parametrize(
    "file",
    [
        file_of("long-token-repeated"),
        file_of("huge-length"),
        b'{"a":[' + b"{}," * 100_000 + b"{}]}",
        b'{"a":' * 100_000,
    ],
    ids=["long token", "huge length", "many values", "deep nesting"],
)
def test_memory_is_proportional_to_the_file(file: bytes) -> None:
    trusted = [Proof.parse(file_of("long-token-repeated")).checkpoint]
    tracemalloc.start()
    str(verify(file, trusted))
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert peak < 10 * len(file) + 50_000
