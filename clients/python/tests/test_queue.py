"""Priority fees, and what a full queue does to single jobs and to a `map`."""

from __future__ import annotations

import pytest

from fake_node import IMAGE, MODEL, FakeClock, FakeNode, Request
from palisade import Client, MapError, QueueFullError
from palisade.nonce_spender import VALID_BLOCKS


def test_a_full_queue_names_the_fee_that_gets_a_job_in(node: FakeNode, client: Client) -> None:
    node.chain.is_queue_full = True
    with pytest.raises(QueueFullError, match=r"fee of 0\.0007 PAL") as caught:
        client.run(MODEL, IMAGE)
    assert caught.value.is_refusal
    client.run(MODEL, IMAGE, priority_fee="auto")
    assert [spec.priority_fee for spec in node.chain.specs] == [caught.value.priority_fee]


def test_a_node_cannot_choose_the_fee(node: FakeNode, client: Client) -> None:
    node.priority_fee = 10**8
    client.run(MODEL, IMAGE)
    client.run(MODEL, IMAGE, priority_fee="auto")
    plain, automatic = node.chain.specs
    assert (plain.priority_fee, 2 * automatic.priority_fee) == (0, automatic.max_price)


def test_a_retry_with_another_fee_and_limit_is_recognised(node: FakeNode, client: Client) -> None:
    node.chain.is_queue_full = True
    with pytest.raises(QueueFullError) as caught:
        client.run(MODEL, IMAGE)
    node.chain.is_queue_full = False
    node.include(node.transactions[0])
    client.run(MODEL, IMAGE + 1)
    assert client.run(MODEL, IMAGE, priority_fee=9).proof.job == caught.value.job
    assert len(node.jobs) == 2


def test_a_map_waits_for_a_place(node: FakeNode, client: Client, clock: FakeClock) -> None:
    node.chain.is_queue_full = True
    clock.meanwhile = lambda: setattr(node.chain, "is_queue_full", clock.now() < 10)
    with pytest.raises(MapError, match="2 were not sent; the first: the queue is full"):
        client.map(MODEL, [IMAGE] * 3, timeout=5)
    assert len(client.map(MODEL, [IMAGE] * 3)) == len(node.jobs) == 3
    assert len(set(node.transactions)) == 3


def drop_until_it_expires(node: FakeNode) -> None:
    """The node accepts a job, and then has no place for it."""

    def refuse(request: Request) -> None:
        node.replaced = {}
        node.chain.grow(VALID_BLOCKS + 2)
        request.problem(422, "job.queue_full")

    def accept(request: Request) -> None:
        node.replaced = {"POST /v1/tx": refuse}
        request.document(202)

    node.replaced = {"POST /v1/tx": accept}


def test_a_job_that_is_dropped_until_it_expires(node: FakeNode, client: Client) -> None:
    drop_until_it_expires(node)
    with pytest.raises(QueueFullError):
        client.run(MODEL, IMAGE, fuel_limit=200_000)
    drop_until_it_expires(node)
    assert len(client.map(MODEL, [IMAGE])) == len(node.jobs) == 1
