"""A receipt is true once and false after any change, and two implementations agree on which."""

from __future__ import annotations

import json
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from random import Random

import numpy as np
import pytest
from mutations import RESULT, mutated

import forge
from fake_node import DIGITS, IMAGE, MODEL
from palisade import PalisadeError, UnprovenError, verify_receipt
from palisade.protocol.encoding import MalformedError
from palisade.protocol.receipt import FalseReceiptError, verify, verify_header
from palisade.protocol.tensors import root_of_result

RECEIPTS = 1_000
SEED = 20_261_220
FINAL = (forge.DATA / "receipt.json").read_bytes()
CONTESTED = (forge.DATA / "contested.json").read_bytes()


def cause(data: bytes, result: bytes | None = None) -> str | None:
    """The part of a receipt that does not hold."""
    try:
        verify(data, forge.CHAIN, result)
    except FalseReceiptError as error:
        return error.part
    return None


def test_golden_receipts_hold() -> None:
    genesis, result = forge.DATA / "genesis.toml", forge.DATA / "result.bin"
    receipt = verify_receipt(FINAL, genesis, result)
    assert (receipt.state, receipt.outcome, len(receipt.validators)) == ("final", "ok", 2)
    assert receipt.outputs is not None
    assert receipt.outputs["label"].tolist() == [1]
    secret = (forge.DATA / "input.bin").read_bytes()[:32]
    assert receipt.is_for(MODEL, np.load(DIGITS / "samples" / "digit-07.npy"), secret)
    with pytest.raises(PalisadeError, match="without its secret"):
        receipt.is_for(MODEL, IMAGE)
    contested = verify_receipt(CONTESTED, genesis)
    assert (contested.is_contested, len(contested.validators), contested.outputs) == (True, 3, None)


def test_another_genesis_is_false() -> None:
    other = forge.GENESIS.replace(b"local-demo", b"local-other")
    with pytest.raises(UnprovenError, match="trust: the receipt is for chain"):
        verify_receipt(FINAL, other)
    with pytest.raises(PalisadeError, match="is no new key"):
        verify_receipt(FINAL, forge.GENESIS + b"\nx = " + b"9" * 5_000)


def test_what_would_take_much_memory_is_refused_unparsed() -> None:
    many = b'{"a":[' + b"[0]," * (1 << 16) + b"0]}"
    with pytest.raises(FalseReceiptError, match="more than 65536 values"):
        verify(many, forge.CHAIN)
    with pytest.raises(FalseReceiptError, match="result: the result has root "):
        verify(FINAL, forge.CHAIN, b"no result")


def test_every_changed_byte_of_a_result_is_false() -> None:
    root = root_of_result(RESULT)
    for at in range(len(RESULT)):
        changed = bytearray(RESULT)
        changed[at] ^= 0x10
        with suppress(MalformedError):
            assert root_of_result(bytes(changed)) != root, f"byte {at}"
    assert cause(FINAL, bytes(changed)) == "result"


def test_changed_bytes_are_false() -> None:
    """One bit turned at some hundred places, a few in each member of the file."""
    random = Random(SEED)
    for data in (FINAL, CONTESTED):
        for at in random.sample(range(len(data)), 100):
            changed = bytearray(data)
            changed[at] ^= 1
            assert cause(bytes(changed)) is not None, f"byte {at}"


def test_the_broken_part_is_named() -> None:
    whole, other = json.loads(FINAL), json.loads(CONTESTED)
    parts = {
        "trust": {"trust_path": whole["trust_path"] * 2},
        "certificate": {"certificate": whole["trust_path"][0]["certificate"]},
        "inclusion": {"record": other["record"]},
        "malformed": {"schema": "palisade.receipt/2"},
    }
    for part, change in parts.items():
        assert cause(forge.to_bytes(whole | change)) == part


def test_errors_read_as_those_of_the_binary() -> None:
    """Compares with the texts in clients/rust/src/receipt/verify.rs."""
    whole, other = json.loads(FINAL), json.loads(CONTESTED)
    link = whole["trust_path"][0]
    changes: dict[str, dict[str, object]] = {
        'malformed: schema "palisade.receipt/2", expected': {"schema": "palisade.receipt/2"},
        "trust: the header of height ": {"trust_path": [link, link]},
        "trust: header of the path: ": {"trust_path": [link | {"header": "00"}]},
        "certificate: the certificate is for another block": {"certificate": link["certificate"]},
        "inclusion: proof does not match the key and value": {"record": other["record"]},
    }
    for text, change in changes.items():
        with pytest.raises(FalseReceiptError) as caught:
            verify(forge.to_bytes(whole | change), forge.CHAIN)
        assert str(caught.value).startswith(text)


def members(power: int) -> list[tuple[bytes, bytes, int]]:
    return [(forge.IDS[n], forge.dev_key(n, "consensus").public, power) for n in forge.NAMES]


@pytest.mark.parametrize(
    ("part", "change"),
    [
        (None, {}),
        (None, {"voters": sorted(forge.CONSENSUS)[1:]}),
        ("certificate", {"voters": sorted(forge.CONSENSUS)[2:]}),
        ("certificate", {"voters": sorted(forge.CONSENSUS)[::-1]}),
        ("certificate", {"voters": sorted([*forge.CONSENSUS, *forge.CONSENSUS][:6])}),
        ("certificate", {"voters": sorted([*forge.CONSENSUS, *forge.SESSION])}),
        (None, {"links": [forge.Link(5, members(1)), forge.Link(6, members(2))]}),
        ("trust", {"links": [forge.Link(6, members(1)), forge.Link(5, members(2))]}),
        (None, {"links": [forge.Link(5, members(1)), forge.Link(6, members(1))]}),
        ("trust", {"links": [forge.Link(300, members(1))]}),
        (None, {"total_stake": 6 * forge.STAKE - 1}),
        ("attestations", {"total_stake": 6 * forge.STAKE}),
        (None, {"threshold": 1, "total_stake": 4 * forge.STAKE - 1}),
        ("attestations", {"threshold": 1}),
        ("attestations", {"answer": (0, bytes(32), 1)}),
        ("attestations", {"answer": None}),
    ],
)
def test_each_rule_refuses_by_itself(part: str | None, change: dict[str, object]) -> None:
    """All signatures are valid; only one rule is broken."""
    known = json.loads(FINAL)
    made = forge.draft(bytes.fromhex(known["job_id"]), bytes.fromhex(known["spec"]), RESULT)
    assert cause(forge.to_bytes(replace(made, **change).receipt())) == part  # type: ignore[arg-type]


def test_a_block_is_proved_by_the_validators_of_its_height() -> None:
    """Those of an earlier height may have signed another block, which was not committed."""

    def proof(last: int) -> bytes:
        draft = forge.Draft(b"", bytes(32), [], links=[forge.Link(last, members(1))])
        return forge.to_bytes(draft.receipt())

    assert verify_header(proof(299), forge.CHAIN).header.height == 300
    with pytest.raises(FalseReceiptError, match="height 298, not at the parent of height 300"):
        verify_header(proof(298), forge.CHAIN)
    other = forge.Draft(b"", bytes(32), [], links=[forge.Link(299, members(2))]).trust_path()
    with pytest.raises(FalseReceiptError, match="another block than the header's parent"):
        verify_header(forge.to_bytes(json.loads(proof(299)) | {"trust_path": other}), forge.CHAIN)


def verdict(data: bytes, result: bytes | None) -> dict[str, object]:
    """What `palisade verify receipt` should say."""
    try:
        record = verify(data, forge.CHAIN, result).record
    except FalseReceiptError as error:
        return {"ok": False, "cause": error.part}
    answer = record.answer
    return {
        "ok": True,
        "cause": None,
        "state": record.phase,
        "outcome": answer and answer.outcome,
        "result_root": answer and answer.result_root.hex(),
        "cost": str(record.cost),
    }


@pytest.mark.binary
def test_two_implementations_agree(palisade: Path, tmp_path: Path) -> None:
    """Goal: what one accepts, the other does, and they refuse for the same cause.

    Method: seeded changes at every depth of a receipt, with all signatures made anew, so that each
    check is the first to fail in some of them. Half are compared with a result, too.
    """
    genesis = tmp_path / "genesis.toml"
    genesis.write_bytes(forge.GENESIS)

    def compare(number: int) -> object:
        data, has_result = mutated(Random(f"{SEED}/{number}")), number % 2 == 0
        file = tmp_path / f"{number}.json"
        file.write_bytes(data)
        command = [str(palisade), "--output", "json", "verify", "receipt", str(file)]
        command += ["--genesis", str(genesis), "--ignore-remembered"]
        command += ["--result", str(forge.DATA / "result.bin")] if has_result else []
        run = subprocess.run(command, capture_output=True, check=False)
        theirs, ours = json.loads(run.stdout), verdict(data, RESULT if has_result else None)
        assert {name: theirs[name] for name in ours} == ours, file
        assert (run.returncode == 0) == ours["ok"]
        file.unlink()
        return ours["cause"]

    with ThreadPoolExecutor(2) as threads:
        causes = Counter(threads.map(compare, range(RECEIPTS)))
    parts = (None, "malformed", "trust", "certificate", "inclusion", "attestations", "result")
    assert all(causes[part] >= RECEIPTS // 200 for part in parts), causes
