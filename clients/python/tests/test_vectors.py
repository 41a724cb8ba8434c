"""Every golden vector of the Rust sources that a client can make, read from those sources."""

from __future__ import annotations

import re

import forge
from palisade.models import summary_of
from palisade.protocol.digests import chain_id, sha256
from palisade.protocol.encoding import items, optional, u8, u16, u32, u64
from palisade.protocol.identifiers import (
    address_text,
    parse_address,
    validator_id,
    validator_text,
)
from palisade.protocol.keys import ORDER, SecretKey, address_of, verify
from palisade.protocol.manifests import (
    Axis,
    FileDigest,
    InputTensor,
    Port,
    Reference,
    input_manifest,
    input_reference,
    model_manifest,
)
from palisade.protocol.tensors import root_of_result
from palisade.protocol.transactions import (
    JobSpec,
    cancel_job,
    fee_min,
    job_id,
    output_grant,
    register_model,
    sign,
    transfer,
)
from palisade.request_signature import signature_headers

KEY = SecretKey(b"\1" * 32)
CHAIN = chain_id(b"palisade-local")
JOB = sha256(b"job")


def golden(path: str, name: str) -> list[str]:
    """The texts in the Rust constant or test of this name."""
    source = (forge.REPOSITORY / path).read_text()
    item = rf"const {name}\b.*?;\n|fn {name}\b.*?\n(?:    )?\}}\n"
    found = re.search(item, source, re.DOTALL)
    assert found is not None, f"{name} is gone from {path}"
    return re.findall(r'"((?:[^"\\\n]|\\.)+)"', found[0])


def test_identities() -> None:
    begins, ends = golden("chain/primitives/src/digest.rs", "chain_id_vector")[1:3]
    assert CHAIN.hex().startswith(begins)
    assert CHAIN.hex().endswith(ends)
    address = address_of(KEY.public)
    text = golden("chain/primitives/src/text.rs", "address_vector")[0]
    assert address_text(address) == text
    assert parse_address(text) == address
    identifier = validator_id(CHAIN, address, 0)
    begins, ends = golden("chain/primitives/src/text.rs", "validator_vector")[1:3]
    assert identifier.hex().startswith(begins)
    assert identifier.hex().endswith(ends)
    assert len(validator_text(identifier)) == 66


def test_transactions() -> None:
    path = "chain/protocol/src/tx/tests.rs"
    signed = sign(KEY, CHAIN, 7, 11, transfer(b"\5" * 20, 3), fee=9)
    assert [signed.id.hex()] == golden(path, "GOLDEN_TRANSFER_ID")
    assert len(signed.data) == 156
    assert fee_min(transfer(b"\5" * 20, 3)) == 100 + 2 * 156 + 500
    signature = signed.data[-64:]
    high_s = (ORDER - int.from_bytes(signature[32:], "big")).to_bytes(32, "big")
    assert verify(KEY.public, signed.id, signature)
    assert not verify(KEY.public, signed.id, signature[:32] + high_s)
    spec = JobSpec(
        model=Reference(1, sha256(b"model")),
        input=Reference(1, sha256(b"input")),
        input_proof=sha256(b"shown"),
        outputs=(),
        output_bytes=16 << 20,
        memory_bytes=2 << 30,
        fuel_limit=1,
        max_price=9,
        priority_fee=2,
        expiry=50,
        engine=1,
    )
    sponsor = KEY.public + b"\3" * 64
    answer = u8(0) + sha256(b"result") + u32(9) + u64(1) + sha256(b"trace hash")
    statements = u32(0) + answer + sha256(b"seal"), u32(1) + u8(2), u32(2) + sha256(b"trace")
    entries = items(JOB + statement for statement in statements)
    report = u32(7) + u64(4) + u8(1) + optional(u32(1) + u8(3)) + entries
    report += items([sha256(b"held")]) + optional(sha256(b"lost")) + optional(u64(3 << 30))
    report += optional((12).to_bytes(2, "big"))
    found = {
        0: transfer(b"\5" * 20, 3),
        5: spec.encode() + optional(sponsor),
        6: cancel_job(JOB),
        7: report,
        18: register_model(spec.model, 8, 9),
    }
    bodies = golden(path, "GOLDEN_BODIES")
    assert len(bodies) == 21
    for kind, body in found.items():
        assert sha256(body).hex() == bodies[kind], f"kind {kind}"


def test_jobs() -> None:
    client = address_of(KEY.public)
    begins, ends = golden("chain/protocol/src/job.rs", "job_id_vector")[:2]
    job = job_id(CHAIN, client, 7, b"spec")
    assert job.hex().startswith(begins)
    assert job.hex().endswith(ends)
    grant = output_grant(KEY, b"\2" * 32, b"\1" * 32, 1_300_000)
    (digest,) = golden(
        "chain/protocol/src/output_grant.rs", "a_grant_holds_for_one_job_on_one_chain_for_a_time"
    )
    assert grant[:-64] == b"\1" * 32 + u64(1_300_000) + KEY.public
    assert verify(KEY.public, bytes.fromhex(digest), grant[-64:])


def test_manifests() -> None:
    path = "chain/primitives/src/manifest.rs"
    file = b"\7" * ((256 << 10) + 1)
    image = Port("image", 1, (Axis(64), Axis(8)))
    # The vector bounds its first axis by 64, for which files have no word.
    manifest = model_manifest(
        "digits", "Apache-2.0", FileDigest.of(file), [image], [Port("label", 7, (Axis(1),))]
    )
    manifest = manifest.replace(u32(0) + u64(64), u32(1) + u64(64))
    root = summary_of(manifest).reference().model_root()
    assert [root.hex()] == golden(path, "MODEL_ROOT")
    source = input_manifest([InputTensor("image", 1, (2, 8), 32)], bytes(96))
    assert [input_reference(source, bytes(96)).input_root().hex()] == golden(path, "INPUT_ROOT")


def test_results() -> None:
    probs = bytes.fromhex("0000803f0000c07f00000080")
    label = u8(5) + b"label" + u8(7) + u8(1) + u64(1) + (2).to_bytes(8, "little")
    blob = (
        bytes([5]) * 32
        + u16(2)
        + u8(5)
        + b"probs"
        + u8(1)
        + u8(2)
        + u64(1)
        + u64(3)
        + probs
        + label
    )
    expected = golden("chain/primitives/src/result.rs", "result_root_vector")
    assert [root_of_result(forge.padded(blob)).hex()] == expected


def test_signed_requests() -> None:
    texts = golden("common/api/src/auth/tests.rs", "auth_vector")
    headers = signature_headers(
        KEY,
        CHAIN,
        "POST",
        "node.example:8645",
        "16Uiu2HAm.0123456789abcdef",
        "/v1/jobs/estimate",
        b'{"limit":10}',
        created=1_790_000_000,
        nonce=bytes(range(16)),
    )
    assert headers["Signature"] in texts


def test_the_state_root() -> None:
    """The vector of docs/protocol/state.md: its leaves give its root, each by its own proof."""
    page = (forge.REPOSITORY / "docs" / "protocol" / "state.md").read_text()
    vector = page[page.index("State before the first block") :]
    leaves = {
        bytes.fromhex(key): bytes.fromhex("".join(value.split()))
        for key, value in re.findall(r"^([0-9a-f]{4,}) ((?:[0-9a-f]+ ?)+)$", vector, re.MULTILINE)
    }
    keyed = {}
    for key, value in leaves.items():
        if len(key) == 2 and key[0] in (1, 2):
            width = {b"\1\0": 20, b"\2\0": 32, b"\2\2": 40, b"\2\6": 52}[key]
            key, value = key + value[:width], value[width:]
        keyed[key] = value
    found = re.search(r"^root ([0-9a-f]{64})$", vector, re.MULTILINE)
    assert found is not None
    root = bytes.fromhex(found[1])
    for key, value in keyed.items():
        forge.state_path(keyed, key).check(root, key, value)
        forge.state_path(keyed, key + b"?").check(root, key + b"?", None)
