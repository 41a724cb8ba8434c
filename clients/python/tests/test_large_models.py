"""Large models stay on disk, their uploads resume, and a root is enough to use one."""

from __future__ import annotations

import tracemalloc
from pathlib import Path
from random import Random

import pytest

from fake_node import IMAGE, MODEL, FakeNode, Request
from palisade import Client, Model, PalisadeError, UnavailableError, UnprovenError
from palisade.models import ModelFile
from palisade.protocol.encoding import items, octets, text, u8, u32, u64

MIB = 1 << 20


@pytest.fixture
def large(tmp_path: Path) -> Path:
    """The example with a `doc_string` (field 6) of 10 MiB."""
    padding = bytes([6 << 3 | 2, 0x80, 0x80, 0x80, 5]) + Random(1).randbytes(5 * MIB).hex().encode()
    (path := tmp_path / "large.onnx").write_bytes(MODEL.read_bytes() + padding)
    return path


def take_uploads(node: FakeNode, model: Model, errors: list[str]) -> list[str]:
    """Lets the node restart after ten chunks, and give these errors after the last one."""
    stored: list[str] = []
    failures = [(404, "blob.missing"), (503, "node.stopping")]
    node.chain.lease_until_ms = None

    def manifest(request: Request) -> None:
        missing = [key.hex() for key in model.file.digest.chunks if key.hex() not in stored]
        if errors and not missing:
            return request.problem(503, errors.pop())
        return request.document(missing=missing)

    def chunk(request: Request) -> None:
        with node.chain.lock:
            if not node.chain.rents:
                return request.problem(422, "model.not_registered")
            if len(stored) == 10 and failures:
                return request.problem(*failures.pop())
            stored.append(request.path.split("/")[3].removesuffix(f"?lease={model.file.root}"))
        return request.send(b"", 201)

    node.replaced |= {"POST /v1/blobs": manifest, r"PUT /v1/blobs/.*\?lease": chunk}
    return stored


def test_a_large_model_is_not_read_into_memory(large: Path) -> None:
    tracemalloc.start()
    model = Model.of(large)
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert peak < 5 * MIB
    assert model.file.root == Model(large.read_bytes(), "large").file.root


@pytest.mark.usefixtures("clock")
def test_an_upload_follows_the_rent_and_resumes(
    node: FakeNode, client: Client, large: Path
) -> None:
    model = Model.of(large)
    stored = take_uploads(node, model, ["blob.assembling"] * 3)
    client.push(model)
    assert sorted(stored) == sorted(key.hex() for key in model.file.digest.chunks)
    assert len(node.chain.rents) == 1


@pytest.mark.usefixtures("clock")
def test_an_endless_assembly_is_given_up(node: FakeNode, client: Client, large: Path) -> None:
    model = Model.of(large)
    take_uploads(node, model, ["blob.assembling"] * 10_000)
    with pytest.raises(UnavailableError, match=r"blob\.assembling"):
        client.push(model)


def test_an_overwritten_file_is_not_published(node: FakeNode, client: Client, large: Path) -> None:
    model = Model.of(large)
    stored = take_uploads(node, model, [])
    large.write_bytes(b"a secret")
    with pytest.raises(PalisadeError, match="has changed"):
        client.push(model)
    assert not stored


def with_card() -> ModelFile:
    """The example, with a card whose formula is 1 + 100,000 x the height of the image."""
    formula = items([u64(1) + items([]), u64(100_000) + items([u8(0) + u8(2)])])
    card = u8(1) + u8(1) + u32(1) + bytes(32) + items([]) + formula + u8(0) + u8(0)
    file, licence = Model.of(MODEL).file, text("NOASSERTION")
    return ModelFile(
        file.data, file.manifest.replace(licence + octets(b""), licence + octets(card))
    )


def test_a_registered_model_runs_by_its_root_and_formula(node: FakeNode, client: Client) -> None:
    file = with_card()
    node.replaced[r"GET /v1/models/\w+$"] = lambda it: it.document(manifest=file.manifest.hex())
    assert client.run(file.root, IMAGE).proof.statement.limits.fuel == 900_000
    assert not any("blobs" in asked for asked in node.seen)
    with pytest.raises(UnprovenError, match="another model"):
        client.run("0" * 64, IMAGE)


def test_an_import_runs_by_its_name(
    client: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    file, store = with_card(), tmp_path / "palisade/models"
    for name, data in {
        "names/owner%2Fdigits": file.root.encode(),
        f"{file.root}/manifest.bin": file.manifest,
        f"{file.root}/model.onnx": file.data[:],
    }.items():
        (store / name).parent.mkdir(parents=True, exist_ok=True)
        (store / name).write_bytes(data)
    statement = client.run("owner/digits", IMAGE).proof.statement
    assert (statement.model_root.hex(), statement.limits.fuel) == (file.root, 900_000)
