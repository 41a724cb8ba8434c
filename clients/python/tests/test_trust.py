"""A paying client follows the validators, and refuses before it pays if it cannot."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

import forge
from fake_node import IMAGE, MODEL, FakeNode, client_of
from palisade import Client, PalisadeError, UnprovenError
from palisade.protocol.blocks import ValidatorSet
from palisade.protocol.digests import chain_id, sha256
from palisade.protocol.encoding import MalformedError, Reader
from palisade.protocol.light_client import LightBlock, TrustedHeader

DAY_MS = 86_400_000


def cache(origin: str = "genesis") -> Path:
    folder = Path(os.environ["XDG_STATE_HOME"]) / "palisade" / "trusted"
    return folder / f"{forge.CHAIN.id.hex()}-{origin}"


def cached_height() -> int:
    data = cache().read_bytes()
    assert sha256(data[:-32]) == data[-32:]
    return TrustedHeader.read(Reader(data)).height


def refusal(client: Client) -> str:
    """Returns the code with which a job is refused before anything is paid."""
    with pytest.raises(PalisadeError) as caught:
        client.run(MODEL, IMAGE)
    assert caught.value.transaction is None
    return caught.value.code


@pytest.fixture
def forger() -> Iterator[FakeNode]:
    """A node with a long chain of its own, which the keys of the genesis have signed."""
    with FakeNode() as forger:
        forger.chain.grow(100)
        yield forger


@pytest.fixture
def network(node: FakeNode) -> FakeNode:
    """A node of a chain that is not local, and older than its unbonding period of a day."""
    began = int(time.time() * 1_000) - 2 * DAY_MS
    genesis = forge.GENESIS.replace(b"palisade-local-demo", b"palisade-net-1")
    genesis = genesis.replace(b"%d" % forge.CHAIN.time_ms, b"%d" % began)
    genesis = genesis.replace(b"unbonding_ms = 60000", b"unbonding_ms = %d" % DAY_MS)
    node.chain = forge.Chain(genesis)
    return node


def test_more_than_two_thirds_of_the_trusted_set_prove_a_header() -> None:
    encoded = bytes.fromhex(forge.Chain().light_block(1))
    block, trusted = LightBlock.read(Reader(encoded)), TrustedHeader.of_genesis(forge.CHAIN)
    a, b, c, d = block.certificate.signatures

    def signed(*signatures: tuple[bytes, bytes]) -> LightBlock:
        return replace(block, certificate=replace(block.certificate, signatures=signatures))

    three = ValidatorSet(tuple(each for each in trusted.voters.members if each.key != d[0]))
    assert trusted.follow(signed(a, b, c))
    assert replace(trusted, voters=three).follow(signed(a, b, c, d))
    assert replace(trusted, voters=three).follow(signed(a, b, d)) is None
    for false, why in [
        (signed(a, b, b), "ascending"),
        (signed(a, b, (c[0], d[1])), "does not verify"),
        (replace(block, header=replace(block.header, id=bytes(32))), "another block"),
    ]:
        with pytest.raises(MalformedError, match=why):
            trusted.follow(false)
    with pytest.raises(MalformedError, match="not the one that its header names"):
        LightBlock.read(Reader(encoded[:-1] + b"\1"))


def test_twelve_rotations_are_followed_by_bisection(node: FakeNode, client: Client) -> None:
    for rotation in range(1, 13):
        node.chain.rotate(rotation)
        node.chain.grow(200)
    proof = client.run(MODEL, IMAGE).proof
    assert len(proof.to_bytes(with_input=True)) < 8_000
    assert 12 <= sum("light-blocks" in asked for asked in node.seen) <= 12 * 10
    node.seen.clear()
    assert client_of(node).checkpoint() == proof.checkpoint
    assert [asked for asked in node.seen if "light" in asked] == ["GET /v1/light-blocks/latest"]


def test_a_rotation_does_not_cost_a_result(node: FakeNode, client: Client) -> None:
    """One result is signed by an earlier set than the trusted one, and one by a later set."""
    early = client.submit(MODEL, IMAGE)
    node.chain.is_halted = True
    late = client.submit(MODEL, IMAGE)
    node.chain.rotate(1)
    node.resume()
    for job in (client.job(late.id), early):
        assert job.result().outputs["label"].tolist() == [1]


@pytest.mark.parametrize("blocks", [0, 100])
def test_retired_keys_cannot_answer_a_job(node: FakeNode, client: Client, blocks: int) -> None:
    node.chain.rotate(1)
    job, forged = client.submit(MODEL, IMAGE), forge.Chain()
    assert job.sent
    forged.grow(blocks)
    forged.take(job.sent.data)
    node.replaced[f"GET /v1/jobs/{job.id}/statement"] = lambda request: request.document(
        **forged.certified_statement(job.id)
    )
    with pytest.raises(
        UnprovenError, match="no header after" if blocks else "not in the"
    ) as caught:
        job.result()
    assert caught.value.code == "proof.false"
    node.replaced.clear()
    assert job.result().proof.job == job.id, "the forgery has left no trace"


def test_retired_keys_get_no_payment(node: FakeNode, forger: FakeNode) -> None:
    running = client_of(forger)
    node.chain.rotate(1)
    client_of(node).checkpoint()
    assert refusal(running) == refusal(client_of(forger)) == "checkpoint.needed"
    client_of(forger, node).run(MODEL, IMAGE)
    assert (len(forger.jobs), len(node.jobs)) == (0, 1)


def test_a_checkpoint_replaces_the_genesis_and_its_cache(node: FakeNode, forger: FakeNode) -> None:
    client_of(forger).checkpoint()
    node.chain.rotate(1)
    checkpoint = node.chain.checkpoint
    assert refusal(client_of(forger, checkpoint=checkpoint)) == "proof.false"
    client_of(node, checkpoint=checkpoint).run(MODEL, IMAGE)
    assert cache(checkpoint.partition(":")[2]).exists()


def test_a_pruned_change_of_the_set_needs_a_checkpoint(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = node.chain.checkpoint
    node.chain.rotate(1)
    node.pruned = node.height - 2
    assert refusal(client_of(node)) == "checkpoint.needed"
    assert refusal(client_of(node, checkpoint=old)) == "checkpoint.needed"
    client_of(node, checkpoint=node.chain.checkpoint).run(MODEL, IMAGE)
    monkeypatch.setenv("PALISADE_CHECKPOINT", node.url)
    client_of(node).run(MODEL, IMAGE)


def test_pruned_blocks_before_a_change_do_not_matter(node: FakeNode, client: Client) -> None:
    node.chain.grow(100)
    node.pruned = node.height
    node.chain.rotate(1)
    client.run(MODEL, IMAGE)


def test_a_header_expires_after_the_unbonding_period(
    network: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert refusal(client_of(network)) == "checkpoint.needed"
    pinned = client_of(network, checkpoint=network.chain.checkpoint)
    sourced = client_of(network, checkpoint=network.url)
    job = pinned.submit(MODEL, IMAGE)
    sourced.run(MODEL, IMAGE)
    client_of(network).run(MODEL, IMAGE)
    assert network.seen.count("GET /v1/history/checkpoint") == 1

    network.chain.time_ms += DAY_MS + 1_000
    network.chain.grow(1)
    monkeypatch.setattr(time, "time", lambda: network.chain.time_ms / 1_000)
    assert refusal(client_of(network)) == "checkpoint.needed"
    with pytest.raises(UnprovenError, match="unbonding period"):
        job.result()
    assert sourced.job(job.id).result().proof.job == job.id


def test_a_successor_continues_the_history(node: FakeNode) -> None:
    old = node.chain
    frontier = ":".join([str(old.history.size), *(root.hex() for root in old.history.roots)])
    node.chain = forge.Chain(f'history = "{frontier}"\n'.encode() + forge.GENESIS, old.leaves)
    for checkpoint in (None, old.checkpoint, node.chain.checkpoint):
        proof = client_of(node, checkpoint=checkpoint).run(MODEL, IMAGE).proof
        assert proof.checkpoint.startswith(f"{old.height + proof.height}:")
    old.grow(1)
    node.replaced["GET /v1/history/block"] = lambda r: r.document(block=old.checkpoint_block(8))
    with pytest.raises(UnprovenError, match="another chain"):
        client_of(node, checkpoint=old.checkpoint).checkpoint()


def test_the_cache_moves_forward_with_the_set_or_once_a_minute(
    node: FakeNode, client: Client
) -> None:
    client.run(MODEL, IMAGE)
    assert cached_height() == 7
    node.chain.time_ms += 60_000
    node.chain.grow(1)
    newest = client.checkpoint()
    assert cached_height() == 10
    node.replaced["GET /v1/light"] = lambda r: r.document(light_block=node.chain.light_block(2))
    assert (client_of(node).checkpoint(), cached_height()) == (newest, 10)
    node.replaced.clear()
    node.chain.rotate(1)
    client.checkpoint()
    assert cached_height() == 11


@pytest.mark.binary
def test_a_new_testnet_with_the_same_chain_id_begins_anew(
    palisade: Path, client: Client, tmp_path: Path
) -> None:
    def cache_of(folder: str) -> Path:
        command = ["testnet", "init", "-d", folder, "--nodes", "1", "--genesis-time-ms", "1"]
        subprocess.run([palisade, *command], cwd=tmp_path, capture_output=True, check=True)
        chain = chain_id((tmp_path / folder / "genesis.toml").read_bytes())
        return cache().with_name(f"{chain.hex()}-genesis")

    client.checkpoint()
    file = cache().rename(cache_of("first"))
    assert cache_of("second") == file
    assert not file.exists()


def test_a_damaged_cache_is_replaced(node: FakeNode, client: Client) -> None:
    expected, data = client.checkpoint(), cache().read_bytes()
    cache().write_bytes(data[:32] + b"\1" + data[33:])
    assert (client_of(node).checkpoint(), cache().read_bytes()) == (expected, data)


def test_a_cache_that_cannot_be_written_is_a_warning(client: Client) -> None:
    cache().mkdir(parents=True)
    with pytest.warns(UserWarning, match="cannot write"):
        client.run(MODEL, IMAGE)


@pytest.mark.parametrize(
    "text",
    ["", "7", "file.json", "http://node.example", "http://127.0.0.1.example", "http://127.0.0.999"],
)
def test_a_source_must_be_authentic(node: FakeNode, text: str) -> None:
    with pytest.raises(PalisadeError) as caught:
        client_of(node, checkpoint=text)
    assert caught.value.code == "checkpoint.invalid"
