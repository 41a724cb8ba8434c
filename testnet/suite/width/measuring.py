"""Runs the rows of each feature, and checks their answers."""

import functools
import re
import sys
import time
import traceback
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from width.bench import Bench
from width.feature import Feature, Interface, NoPeer, Peer
from width.stopwatch import Cost, NetworkStopwatch, Stopwatch

# The median of three leaves out a first call, in which a gateway opens the model.
SMALL_ROUNDS = 3
# A peer is not repeated once it has taken this long. That spares the start of most processes.
PEER_SECONDS_ENOUGH = 0.3
Chosen = dict[type[Feature], list[Interface]]


@dataclass(frozen=True)
class Row:
    feature: str
    interface: str
    input: str
    ours: Cost
    peer: str
    """Its name, or why there is none."""
    theirs: Cost | None
    is_fixed_cost: bool = False
    """Whether most of our cost does not depend on the size of the input."""


def choose(features: Sequence[type[Feature]], patterns: Sequence[str]) -> Chosen:
    chosen: Chosen = {}
    for kind in features:
        for interface in kind.interfaces():
            if any(re.search(it, title(kind, interface), re.IGNORECASE) for it in patterns):
                chosen.setdefault(kind, []).append(interface)
    return chosen


def title(kind: type[Feature], interface: Interface) -> str:
    return f"{kind.name}: {interface.name}".replace("`", "")


def measure_all(bench: Bench, chosen: Chosen) -> tuple[list[Row], list[str]]:
    """Returns the rows, and the titles of those that have failed. One failure hides no other."""
    rows = []
    failed = []
    start = time.monotonic()
    for kind, interfaces in chosen.items():
        prepared = functools.cache(functools.partial(kind, bench))
        for interface in interfaces:
            name = title(kind, interface)
            print(f"{time.monotonic() - start:4.0f} s  {name}", file=sys.stderr)
            try:
                rows += measure_both(prepared("small"), prepared("large"), interface)
            except Exception:  # noqa: BLE001
                traceback.print_exc()
                failed.append(name)
    print(f"{time.monotonic() - start:4.0f} s  in all\n", file=sys.stderr)
    return rows, failed


def measure_both(small: Feature, large: Feature, interface: Interface) -> list[Row]:
    least = measure(small, interface)
    most = measure(large, interface)
    is_flat = most.ours.compared < 2 * least.ours.compared
    return [replace(least, is_fixed_cost=True), replace(most, is_fixed_cost=is_flat)]


def measure(feature: Feature, interface: Interface) -> Row:
    row = functools.partial(Row, feature.name, interface.name, feature.describe_input())
    if isinstance(interface.peer, NoPeer):
        ours = measure_ours(feature, interface, check=lambda _: None)
        return row(ours, f"none: {interface.peer.reason}", None)
    theirs, expected = measure_peer(feature, interface.peer)
    ours = measure_ours(feature, interface, check=lambda answer: feature.check(answer, expected))
    return row(ours, interface.peer.name.format(feature), theirs)


def measure_ours(feature: Feature, interface: Interface, check: Callable[[Any], None]) -> Cost:
    def once() -> Cost:
        watch = NetworkStopwatch(feature.bench.net)
        check(interface.run(feature, watch))
        return watch.cost

    def warm() -> Cost:
        """Repeats a round in which a validator has loaded the model, which each does only once."""
        for _ in feature.bench.net.nodes():
            if not (cost := once()).loads:
                return cost
        return once()

    if feature.bench.mode == "quick":
        return once()
    costs = [warm() for _ in range(SMALL_ROUNDS if feature.size == "small" else 1)]
    return sorted(costs, key=lambda cost: cost.compared)[len(costs) // 2]


@functools.cache
def measure_peer(feature: Feature, peer: Peer) -> tuple[Cost, Any]:
    """Returns its best round and its answer, which serve all interfaces that it stands beside."""
    costs: list[Cost] = []
    while len(costs) < SMALL_ROUNDS and sum(cost.wall for cost in costs) < PEER_SECONDS_ENOUGH:
        watch = Stopwatch()
        answer = peer.run(feature, watch)
        costs.append(watch.cost)
    return min(costs, key=lambda cost: cost.client), answer
