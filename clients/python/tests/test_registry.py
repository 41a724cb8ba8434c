"""A model is registered once and within the caller's limits, whatever the nodes say."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from fake_node import IMAGE, MODEL, FakeClock, FakeNode, Request, client_of
from palisade import Amount, Client, PalisadeError, UnavailableError
from palisade.protocol.prices import DAY_MS

# A day of 16 MiB in an empty registry of 16 GiB, and the fee of the transaction.
RENT, FEE = 15_641, 968


@pytest.fixture(autouse=True)
def _unregistered(node: FakeNode) -> None:
    node.chain.lease_until_ms = None


def pass_hours(node: FakeNode, clock: FakeClock, hours: int) -> None:
    node.chain.time_ms += hours * 3_600_000
    node.chain.grow(1)
    clock.pauses.append(hours * 3_600)


def test_threads_upload_and_register_once(node: FakeNode, client: Client) -> None:
    with ThreadPoolExecutor(4) as threads:
        results = threads.map(lambda _: client.run(MODEL, IMAGE, fuel_limit=200_000), range(4))
    assert sorted(result.rent for result in results) == [0, 0, 0, RENT + FEE]
    assert node.chain.rents == [RENT]
    assert sum(asked.startswith("PUT") for asked in node.seen) == 1


def test_a_lease_is_renewed_after_half_of_it(
    node: FakeNode, client: Client, clock: FakeClock
) -> None:
    client.run(MODEL, IMAGE)
    pass_hours(node, clock, 11)
    assert client.run(MODEL, IMAGE).rent == 0
    pass_hours(node, clock, 2)
    assert client.run(MODEL, IMAGE).rent == node.chain.rents[1] + FEE
    assert node.chain.lease_until_ms == node.chain.time_ms + DAY_MS


def test_an_expensive_renewal_stops_no_job(node: FakeNode, client: Client) -> None:
    node.chain.lease_until_ms, node.chain.other_leases_bytes = node.chain.time_ms + 9_000, 15 << 30
    assert client.run(MODEL, IMAGE).rent == 0


def test_a_call_that_is_repeated_after_a_timeout_pays_no_more_rent(node: FakeNode) -> None:
    node.chain.is_held = False
    with pytest.raises(UnavailableError, match=r"25 % .* 0\.016609 PAL of rent") as caught:
        client_of(node).run(MODEL, IMAGE, timeout=1)
    assert (caught.value.code, caught.value.transaction) == ("model.not_ready", None)
    clock = FakeClock()
    clock.meanwhile = lambda: setattr(node.chain, "is_held", True)
    client_of(node, clock=clock).run(MODEL, IMAGE)
    assert (node.chain.rents, len(node.chain.specs)) == ([RENT], 1)


@pytest.mark.parametrize(
    ("options", "balance", "leased", "code"),
    [
        ({"max_price": 50_000}, 10**9, 0, "job.price_limit"),
        ({"max_price": 65_000}, 10**9, 0, "model.rent_too_high"),
        ({"priority_fee": "high"}, 10**9, 0, "usage"),
        ({}, 65_000, 0, "tx.insufficient_balance"),
        ({}, 10**9, 13 << 30, "model.rent_too_high"),
        ({}, 10**9, 16 << 30, "model.registry_full"),
    ],
)
def test_a_job_that_cannot_be_paid_pays_no_rent(
    node: FakeNode, options: dict[str, Any], balance: int, leased: int, code: str
) -> None:
    node.balance, node.chain.other_leases_bytes = balance, leased
    with pytest.raises(PalisadeError) as caught:
        client_of(node).run(MODEL, IMAGE, **options)
    assert (caught.value.code, node.transactions, node.blobs) == (code, [], set())


def test_a_model_that_validators_cannot_load_is_not_uploaded(node: FakeNode) -> None:
    node.chain.loadable_bytes_max = 1
    with pytest.raises(PalisadeError) as caught:
        client_of(node).run(MODEL, IMAGE)
    assert caught.value.code == "model.too_large_for_hosts"
    assert (node.transactions, node.blobs) == ([], set())


def test_a_high_rent_can_be_allowed(node: FakeNode, client: Client) -> None:
    node.chain.other_leases_bytes = 13 << 30
    pushed = client.push(MODEL, days=2, max_rent=Amount.pal(1))
    assert pushed.rent == node.chain.rents[0] + FEE > 32 * RENT
    assert pushed.lease.until_ms == node.chain.time_ms + 2 * DAY_MS


def test_rent_and_an_automatic_fee_share_the_price_limit(node: FakeNode, client: Client) -> None:
    node.priority_fee = 10**12
    client.run(MODEL, IMAGE, max_price=200_000, priority_fee="auto")
    (spec,) = node.chain.specs
    assert spec.priority_fee > 0
    assert spec.max_price + RENT <= 200_000


@pytest.mark.usefixtures("clock")
def test_a_lease_that_has_ended_unnoticed_is_taken_again(node: FakeNode, client: Client) -> None:
    client.run(MODEL, IMAGE)
    node.chain.lease_until_ms = None
    client.run(MODEL, IMAGE)
    assert (node.chain.rents, len(node.chain.specs)) == ([RENT, RENT], 2)


@pytest.mark.parametrize(
    "lie",
    [
        {"state": "ready", "until_ms": 1 << 60},
        {"state": "ready", "until_ms": 0},
        {"state": "pending", "until_ms": 1 << 60},
        {"state": "unregistered", "until_ms": None, "time_ms": 1 << 60},
        {"state": []},
        {"registry_bytes": 0},
        {"registry_bytes": 1 << 60},
    ],
    ids=str,
)
def test_a_false_lease_costs_nothing(node: FakeNode, lie: dict[str, object]) -> None:
    chain, clock = node.chain, FakeClock()
    chain.other_leases_bytes = 8 << 30
    clock.meanwhile = lambda: clock.pauses.append(10)
    node.replaced["GET .*/lease"] = lambda request: request.document(**node.lease() | lie)
    with FakeNode(chain=chain) as honest:
        client = client_of(node, honest, clock=clock)
        for _ in range(2):
            client.run(MODEL, IMAGE)
    assert (len(chain.rents), len(chain.specs)) == (1, 2)
    assert chain.lease_until_ms == chain.time_ms + DAY_MS


def test_a_node_that_withholds_the_file_is_passed_over(node: FakeNode) -> None:
    def fetch() -> None:
        clock.pauses.append(10)
        node.chain.is_held = bool(honest.blobs)

    clock = FakeClock()
    node.chain.is_held, clock.meanwhile = False, fetch
    with FakeNode(chain=node.chain) as honest:
        client_of(node, honest, clock=clock).run(MODEL, IMAGE)
    assert node.chain.rents == [RENT]


@pytest.mark.usefixtures("clock")
@pytest.mark.parametrize("code", ["model.not_registered", "model.not_ready", "job.queue_full"])
def test_a_false_refusal_does_not_get_a_job_paid_twice(
    node: FakeNode, client: Client, code: str
) -> None:
    def refuse_and_include(request: Request) -> None:
        node.include(request.body)
        request.problem(422, code)

    client.push(MODEL)
    node.replaced["POST /v1/tx"] = refuse_and_include
    client.map(MODEL, [IMAGE, IMAGE + 1, IMAGE + 1])
    assert (node.chain.rents, len(node.chain.specs)) == ([RENT], 3)
