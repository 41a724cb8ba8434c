"""What a job costs, and what an error says about it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pytest

import forge
from fake_node import IMAGE, MODEL, FakeClock, FakeNode, Request, client_of
from palisade import (
    Amount,
    Client,
    JobError,
    PalisadeError,
    UnavailableError,
)
from palisade.proof import Run
from palisade.protocol.digests import sha256, tagged
from palisade.protocol.encoding import u8, u32


def test_a_job_gives_arrays_and_a_proof(node: FakeNode, client: Client) -> None:
    result = client.run(MODEL, {"image": IMAGE})
    assert result.outputs["label"].tolist() == [1]
    assert result.outputs["label"].dtype == np.int64
    result.outputs["label"] *= 100
    assert [validator.name for validator in result.proof.validators] == ["alice", "bob"]
    assert str(result.cost).endswith(" PAL")
    assert len(node.jobs) == 1


def test_what_a_job_cannot_return_costs_nothing(node: FakeNode, client: Client) -> None:
    wide = forge.REPOSITORY / "examples" / "demo" / "wide.onnx"
    for outputs, why in [
        ((), "more than 16777216 bytes, at least: 'y' 4, 'wide' 20000000"),
        (["y", "z"], "unknown: 'z'. The model has 'y', 'wide'"),
        (["y", "y"], "chosen twice"),
        ("y", "must be a list"),
    ]:
        with pytest.raises(PalisadeError, match=why) as caught:
            client.run(wide, [1.0], outputs=outputs)
        assert caught.value.code == "output.refused"
        assert "outputs=" in caught.value.hint
    assert not node.jobs
    assert not node.blobs


def test_a_node_that_has_lost_the_input_gets_it_again(node: FakeNode, client: Client) -> None:
    def lose(request: Request) -> None:
        node.blobs.clear()
        node.replaced = {}
        request.problem(422, "job.blob_missing")

    node.replaced["POST /v1/tx"] = lose
    client.run(MODEL, np.repeat(IMAGE, 300, axis=0))
    assert (len(node.blobs), len(node.jobs)) == (1, 1)


def test_a_large_input_is_uploaded(node: FakeNode, client: Client) -> None:
    client.run(MODEL, np.repeat(IMAGE, 300, axis=0))
    assert (len(node.blobs), node.inputs) == (1, [])


@pytest.mark.parametrize(
    ("outcome", "charge"),
    [
        ("displaced", "its priority fee were refunded"),
        ("run_aborted", "the whole fuel limit"),
        ("input_missing", "a tenth of the fuel limit"),
    ],
)
def test_a_failure_says_what_was_charged(
    node: FakeNode, client: Client, outcome: str, charge: str
) -> None:
    node.chain.changes = {"outcome": outcome, "run": None}
    state = "displaced" if outcome == "displaced" else "failed"
    node.replaced[r"GET /v1/jobs/\w+$"] = lambda request: request.document(state=state)
    with pytest.raises(JobError, match=f"{outcome}; .* PAL paid, for .*{charge}") as caught:
        client.run(MODEL, IMAGE)
    assert caught.value.cost == caught.value.proof.cost
    assert len(node.jobs) == 1


def test_a_job_without_a_result_says_why_and_what_it_cost(node: FakeNode, client: Client) -> None:
    run = Run(tagged("outcome", u8(4), u32(2)), 0, 0)
    node.chain.changes = {"outcome": "engine_refused", "run": run}
    with pytest.raises(JobError, match="engine_refused, it uses an operator") as caught:
        client.run(MODEL, IMAGE)
    assert caught.value.proof.outcome == "engine_refused"
    assert "palisade job estimate" in caught.value.hint


def test_a_lost_answer_costs_nothing(node: FakeNode, client: Client) -> None:
    """The node has the transaction, and says so when the client sends it again."""

    def lost(request: Request) -> None:
        if node.jobs:
            return request.document()
        node.include(request.body)
        request.close_connection = True
        return None

    node.replaced["POST /v1/tx"] = lost
    assert client.run(MODEL, IMAGE).outputs["label"].tolist() == [1]
    assert len(node.jobs) == 1


def test_while_answers_are_lost_the_job_is_named_and_not_paid_twice(
    node: FakeNode, client: Client, clock: FakeClock
) -> None:
    def lost(request: Request) -> None:
        node.include(request.body)
        request.close_connection = True

    node.replaced["POST /v1/tx"] = lost
    with pytest.raises(UnavailableError) as caught:
        client.run(MODEL, IMAGE)
    error = caught.value
    assert sum(clock.pauses) == pytest.approx(180)
    assert error.transaction is not None
    assert error.transaction in str(error)
    assert "may be in a block" in str(error)
    assert error.job is not None
    assert client.job(error.job).result().outputs["label"].tolist() == [1]
    assert len(node.jobs) == 1


def test_a_refusal_carries_the_nodes_words(node: FakeNode, client: Client) -> None:
    node.replaced["POST /v1/tx"] = lambda request: request.problem(
        422, "tx.fee_too_low", "fee \x1b[2J1"
    )
    with pytest.raises(PalisadeError) as caught:
        client.run(MODEL, IMAGE)
    error = caught.value
    assert (error.code, error.hint) == ("tx.fee_too_low", "hint of tx.fee_too_low")
    assert error.request_id == "00ab"
    assert "\x1b" not in str(error)
    assert "Nothing was paid unless the node's answer is false" in str(error)
    assert "until height 207" in str(error)
    assert error.sent is not None
    del node.replaced["POST /v1/tx"]
    client.resend(error.sent)
    client.resend(error.sent)
    assert list(node.jobs) == [error.job]


def test_what_fails_before_the_transaction_says_so(node: FakeNode, client: Client) -> None:
    node.balance = 5
    with pytest.raises(PalisadeError, match=r"has 0\.000005 PAL") as caught:
        client.run(MODEL, IMAGE)
    assert (caught.value.code, caught.value.transaction) == ("tx.insufficient_balance", None)
    for fuel_limit in (0, 1 << 60):
        with pytest.raises(PalisadeError, match="this chain takes") as caught:
            client.run(MODEL, IMAGE, fuel_limit=fuel_limit)
        assert caught.value.transaction is None
    assert not any(
        asked.startswith(("POST /v1/tx", "POST /v1/blobs", "PUT")) for asked in node.seen
    )


def test_arguments_that_no_chain_takes_are_told(node: FakeNode, client: Client) -> None:
    wrong: Any
    for wrong in (1.5, "5", -5, 0):
        with pytest.raises(PalisadeError, match=r"amount: .* takes whole numbers from 1"):
            client.transfer(client.address, wrong)
    for wrong in ("1,5", "nan", "inf", "0.0000001"):
        with pytest.raises(ValueError, match="six decimals"):
            Amount.pal(wrong)
    wrong = object()
    with pytest.raises(PalisadeError, match="object is no ONNX model"):
        client.run(wrong, IMAGE)
    wrong = {"case": 17}
    with pytest.raises(PalisadeError, match="maps strings to strings"):
        client.run(MODEL, IMAGE, note=wrong)
    wrong = {"fuel_limit": 1e6}
    with pytest.raises(PalisadeError, match="fuel_limit: 1000000"):
        client.run(MODEL, IMAGE, **wrong)
    assert not node.jobs


def test_a_transaction_without_effect_is_an_error(node: FakeNode, client: Client) -> None:
    refused = {"applied": False, "code": "tx.stale_nonce", "detail": "nonce 0 was used"}
    node.replaced["GET /v1/tx/"] = lambda request: request.document(
        status="included", result=refused
    )
    with pytest.raises(PalisadeError, match=r"node says .* had no effect") as caught:
        client.run(MODEL, IMAGE)
    assert caught.value.code == "tx.in_doubt"
    assert "Ask another node" in caught.value.hint
    with FakeNode(chain=node.chain) as other:
        other.replaced = node.replaced
        with pytest.raises(PalisadeError, match="two nodes say") as caught:
            client_of(node, other).run(MODEL, IMAGE)
    assert caught.value.code == "tx.stale_nonce"


def test_a_job_that_is_in_no_block_yet_is_waited_for(node: FakeNode, client: Client) -> None:
    """Another process that has only the id finds the job, or learns at once that there is none."""
    node.chain.is_halted = True
    job = client.submit(MODEL, IMAGE)
    same = client.job(job.id.upper())
    assert same.poll() is None
    node.resume()
    assert same.result().proof.job == job.id
    with pytest.raises(PalisadeError) as caught:
        client.job(sha256(b"none").hex()).poll()
    assert (caught.value.code, caught.value.transaction) == ("job.unknown", None)


def test_a_forgotten_job_has_its_proof(node: FakeNode, client: Client) -> None:
    """Nodes delete the record of a job some time after its end, and its output later."""

    def forgetful(request: Request) -> None:
        if request.path.endswith(("/statement", "/output")):
            return node.honest(request)
        return request.problem(404, "job.unknown")

    job = client.submit(MODEL, IMAGE)
    node.replaced["GET /v1/jobs/"] = forgetful
    for same in (job, client.job(job.id)):
        assert same.result().outputs["label"].tolist() == [1]
    node.replaced = {f"GET /v1/jobs/{job.id}/output": lambda r: r.problem(404, "blob.missing")}
    with pytest.raises(PalisadeError, match="keep an output for a day") as caught:
        client.job(job.id).result()
    assert caught.value.code == "blob.missing"


def test_a_job_is_taken_back_once_it_is_there(node: FakeNode, client: Client) -> None:
    job = client.submit(MODEL, IMAGE)
    taken: list[bytes] = []

    def take(request: Request) -> None:
        taken.append(request.body)
        request.document(202)

    node.replaced["POST /v1/tx"] = take
    job.cancel()
    assert node.seen.index(f"GET /v1/tx/{job.transaction}") < len(node.seen) - 1
    assert taken[0][60:-64] == u32(6) + bytes.fromhex(job.id)


def test_without_a_testnet_the_next_command_is_named(tmp_path: Path) -> None:
    with pytest.raises(PalisadeError, match="palisade testnet up --detach") as caught:
        Client.testnet(directory=tmp_path)
    assert caught.value.code == "testnet.unavailable"


def test_without_a_wallet_it_says_how_to_make_one(node: FakeNode) -> None:
    with pytest.raises(PalisadeError, match=r"Wallet\.create"):
        Client(node.url, chain=forge.CHAIN.id.hex()).run(MODEL, IMAGE)


@pytest.mark.parametrize("wrong", ["5", -1, float("nan"), pytest.param(10**400, id="huge")])
def test_a_wrong_option_pays_nothing(node: FakeNode, client: Client, wrong: Any) -> None:
    with pytest.raises(PalisadeError, match="timeout: "):
        client.run(MODEL, IMAGE, timeout=wrong)
    for name in ("timeout", "parallel", "per_job", "priority_fee"):
        with pytest.raises(PalisadeError, match=f"{name}: "):
            client.map(MODEL, [IMAGE], **{name: wrong})
    with pytest.raises(PalisadeError, match="yes: "):
        client.gov.vote(1, yes=wrong)
    assert not node.transactions
