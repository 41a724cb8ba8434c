"""The documents say what the code does: vectors are computed anew, examples run as they stand."""

from __future__ import annotations

import re

import numpy as np

import forge
from palisade import Model
from palisade.protocol.digests import chain_id
from palisade.protocol.identifiers import address_text
from palisade.protocol.keys import SecretKey, address_of
from palisade.protocol.transactions import (
    JobSpec,
    cancel_job,
    fee_min,
    input_proof,
    job_id,
    output_grant,
    register_model,
    sign,
    submit_job,
    transfer,
)

PAGE = forge.REPOSITORY / "docs" / "reference" / "transactions.md"
ECHO = forge.REPOSITORY / "examples" / "demo" / "echo.onnx"


def vectors() -> dict[str, str]:
    """All vectors of the page by name."""
    key, chain = SecretKey(b"\1" * 32), chain_id(b"palisade-local")
    client = address_of(key.public)
    model = Model.of(ECHO)
    source = model.input(np.array([1, 2], "f4"), b"\7" * 32)
    spec = JobSpec(
        model=model.file.reference,
        input=source.reference,
        input_proof=input_proof(client, source.data),
        outputs=(),
        output_bytes=16 << 20,
        memory_bytes=2 << 30,
        fuel_limit=1_000_000,
        max_price=60_000,
        priority_fee=500,
        expiry=600,
    ).encode()
    job = job_id(chain, client, 7, spec)
    submitted = sign(key, chain, 7, 300, submit_job(spec))
    lease = register_model(model.file.reference, 1_790_086_400_000, 31_250)
    return {
        "chain id": chain.hex(),
        "public key": key.public.hex(),
        "address": address_text(client),
        "model manifest": model.file.manifest.hex(),
        "model root": model.file.reference.model_root().hex(),
        "input manifest": source.manifest.hex(),
        "input root": source.reference.input_root().hex(),
        "spec": spec.hex(),
        "job id": job.hex(),
        "fee": str(fee_min(submit_job(spec))),
        "submit_job id": submitted.id.hex(),
        "submit_job": submitted.data.hex(),
        "output grant": output_grant(key, chain, job, 1_790_000_300_000).hex(),
        "transfer id": sign(key, chain, 7, 11, transfer(b"\5" * 20, 3), fee=9).id.hex(),
        "cancel_job id": sign(key, chain, 8, 300, cancel_job(job)).id.hex(),
        "register_model id": sign(key, chain, 6, 300, lease).id.hex(),
    }


def test_vectors_of_the_reference() -> None:
    text = PAGE.read_text()
    block = text[text.index("## Vectors") :].split("```")[1]
    rows = re.findall(r"^([a-z_]+(?: [a-z]+)*)  +(\S+)$", block, re.MULTILINE)
    assert dict(rows) == vectors()


def test_purposes_and_numbers_of_the_reference() -> None:
    """The page's purposes are tags of the Rust sources, and its numbers those of their table."""
    text = PAGE.read_text()
    tags = (forge.REPOSITORY / "chain" / "primitives" / "src" / "digest.rs").read_text()
    purposes = set(re.findall(r'TH\("([a-z-]+)"', text))
    table = text[text.index("| purpose |") : text.index("Keys are on secp256k1")]
    purposes |= set(re.findall(r"`([a-z-]+)`", "".join(re.findall(r"^\| (.*?) \|", table, re.M))))
    assert len(purposes) > 12
    assert all(f'"palisade/{purpose}/v1"' in tags for purpose in purposes)
    bodies = (forge.REPOSITORY / "chain" / "protocol" / "src" / "tx" / "body.rs").read_text()
    kinds = re.findall(r"^### (\w+)\nNumber (\d+):", text, re.MULTILINE)
    assert len(kinds) == 4
    for name, number in kinds:
        assert re.search(rf'^ +{number} \w+\(\w+\) = "{name}";$', bodies, re.MULTILINE)
