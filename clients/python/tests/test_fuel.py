"""Default fuel limits are near what jobs use, and a job that needs more is sent again once."""

from __future__ import annotations

import json
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from random import Random

import numpy as np
import pytest
from onnx import TensorProto, helper

import forge
from fake_node import IMAGE, MODEL, FakeClock, FakeNode, Request
from palisade import Client, JobError, Model, UnavailableError
from palisade.fuel import Bounds, Estimate, FuelHistory
from palisade.protocol.prices import work
from palisade.protocol.tensors import Array
from palisade.protocol.transactions import JobSpec

Texts = list[dict[str, Array]]
NAMES = ("input_ids", "attention_mask", "token_type_ids")
PORTS = [helper.make_tensor_value_info(name, TensorProto.INT64, [1, "n"]) for name in NAMES]
ENCODER = Model.of(helper.make_model(helper.make_graph([], "encoder", PORTS, PORTS[:1])))
MIXED = Random(1).sample(range(4, 129), 60)
# More than a short job may use.
LONG_FUEL = 600_000_000


def test_limits_are_those_of_the_rust_sdk() -> None:
    vectors = json.loads(forge.GENESIS_FILE.with_name("fuel_limits.json").read_text())
    bounds = Bounds(vectors["short"], vectors["max"])
    for case in vectors["first"]:
        history = FuelHistory()
        for shapes, fuel in case["known"]:
            history.record(tuple(map(tuple, shapes)), "ok", fuel)
        found = history.estimate(tuple(map(tuple, case["shapes"])), bounds)
        assert found == Estimate(case["limit"], case["is_guess"]), case["case"]
    for exhausted, limit in vectors["next"]:
        assert bounds.raised(exhausted) == limit


def minilm_fuel(spec: JobSpec) -> int:
    """A fit to what all-MiniLM-L6-v2 uses for 4 to 128 tokens."""
    tokens = (spec.input.file_bytes - 32) // 24
    return 10_500_000 + 567_000 * tokens + 540 * tokens**2


def by_map(client: Client, texts: Texts) -> None:
    client.map(ENCODER, texts, parallel=len(texts))


def by_loop(client: Client, texts: Texts) -> None:
    for text in texts:
        client.submit(ENCODER, text)


def by_threads(client: Client, texts: Texts) -> None:
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda text: client.submit(ENCODER, text), texts))


@pytest.mark.usefixtures("clock")
@pytest.mark.parametrize("send", [by_map, by_loop, by_threads])
@pytest.mark.parametrize(
    "lengths",
    [[16] * 60, MIXED, sorted(MIXED), [128] + [16] * 59],
    ids=["equal", "mixed", "rising", "one long"],
)
def test_defaults_take_at_most_twice_the_capacity_of_exact_limits(
    node: FakeNode, client: Client, send: Callable[[Client, Texts], None], lengths: list[int]
) -> None:
    """Jobs start while their work fits the capacity, so this bounds how many start in a block."""
    node.chain.fuel = minilm_fuel
    send(client, [dict.fromkeys(NAMES, np.ones((1, length), "i8")) for length in lengths])
    params, specs = node.chain.params, node.chain.specs
    taken = [work(params, spec.fuel_limit, spec.input.file_bytes) for spec in specs]
    exact = [work(params, minilm_fuel(spec), spec.input.file_bytes) for spec in specs]
    assert len(specs) == len(lengths)
    assert all(spec.fuel_limit >= minilm_fuel(spec) for spec in specs)
    assert sum(taken) <= 2 * sum(exact)


def test_a_first_job_that_never_ends_delays_others_once(
    node: FakeNode, client: Client, clock: FakeClock
) -> None:
    node.chain.is_halted = True
    clock.meanwhile = lambda: clock.pauses.append(20)
    for _ in range(5):
        client.submit(MODEL, IMAGE)
    assert 60 <= clock.now() < 61


def test_a_job_that_runs_out_of_fuel_gets_more(node: FakeNode, client: Client) -> None:
    node.chain.fuel = lambda _: LONG_FUEL
    first, second = client.map(MODEL, [IMAGE] * 2)
    limits = [spec.fuel_limit for spec in node.chain.specs]
    assert limits == [249_900_000, 999_600_000, 750_000_000]
    assert first.cost == 2 * second.cost


def test_attempts_end_at_the_largest_limit(node: FakeNode, client: Client) -> None:
    node.chain.fuel = lambda _: 1 << 60
    with pytest.raises(JobError, match="for attempts with less fuel") as caught:
        client.run(MODEL, IMAGE)
    assert node.chain.specs[-1].fuel_limit == node.chain.params["job_fuel_max"]
    assert caught.value.cost == 4 * caught.value.proof.cost


def test_a_given_limit_is_rounded_and_never_raised(node: FakeNode, client: Client) -> None:
    with pytest.raises(JobError, match="fuel_exhausted"):
        client.run(MODEL, IMAGE, fuel_limit=1)
    assert [spec.fuel_limit for spec in node.chain.specs] == [100_000]


def test_all_attempts_count_against_the_price_limit(node: FakeNode, client: Client) -> None:
    client.submit(MODEL, IMAGE, fuel_limit=999_600_000)
    node.chain.fuel = lambda _: LONG_FUEL
    with pytest.raises(JobError, match=r"not sent again with more fuel: .*max_price"):
        client.run(MODEL, IMAGE, max_price=node.chain.specs[0].max_price)
    assert len(node.jobs) == 2


def test_threads_that_wait_for_one_job_send_it_again_once(node: FakeNode, client: Client) -> None:
    node.chain.fuel = lambda _: LONG_FUEL
    job = client.submit(MODEL, IMAGE)
    with ThreadPoolExecutor(4) as threads:
        assert {each.proof.job for each in threads.map(job.result, [60] * 4)} == {job.id}
    assert len(node.jobs) == 2


@pytest.mark.usefixtures("clock")
def test_a_second_attempt_in_doubt_is_not_paid_twice(node: FakeNode, client: Client) -> None:
    def lost(request: Request) -> None:
        node.include(request.body)
        request.close_connection = True

    node.chain.fuel = lambda _: LONG_FUEL
    job = client.submit(MODEL, IMAGE)
    node.replaced["POST /v1/tx"] = lost
    with pytest.raises(UnavailableError) as caught:
        job.result()
    node.replaced.clear()
    assert job.result().proof.job == caught.value.job
    assert len(node.jobs) == 2
