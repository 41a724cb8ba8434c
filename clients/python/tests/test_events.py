"""The event stream: nothing is lost or given twice, whatever happens to connections."""

from __future__ import annotations

from itertools import islice

import pytest

from fake_node import FakeClock, FakeNode, Request
from palisade import Client, PalisadeError, UnavailableError, UnprovenError
from palisade.protocol.digests import sha256


def block(node: FakeNode) -> None:
    """Adds a block with two events of jobs and its own."""
    node.chain.grow(1)
    node.events += [
        (node.height, at, domain) for at, domain in enumerate(("jobs", "jobs", "chain"))
    ]


def test_a_restart_loses_and_repeats_nothing(
    node: FakeNode, client: Client, clock: FakeClock
) -> None:
    """The node makes a block in each pause, is down in two of three, and cuts off its answers."""
    lengths = iter(range(100, 10_000, 37))

    def cut(request: Request) -> None:
        request.close_connection = True
        request.send_response(200)
        request.end_headers()
        request.wfile.write(node._events(request).encode()[: next(lengths)])

    def meanwhile() -> None:
        block(node)
        node.is_down = len(clock.pauses) % 3 > 0

    block(node)
    node.replaced["GET /v1/events"] = cut
    clock.meanwhile = meanwhile
    events = client.events("jobs")
    block(node)
    found = [event.id for event in islice(events, 60)]
    assert found == [f"{height}-{index}" for height in range(9, 39) for index in (0, 1)]
    assert len(clock.pauses) > 10


def test_the_first_event_may_come_after_a_restart(
    node: FakeNode, client: Client, clock: FakeClock
) -> None:
    """The stream began when it was asked for, not when a connection was made."""
    events = client.events()
    node.is_down = True
    block(node)
    clock.meanwhile = lambda: setattr(node, "is_down", False)
    assert next(events).id == "8-0"


def test_pauses_grow_up_to_a_limit_and_the_error_says_where_to_resume(
    node: FakeNode, client: Client, clock: FakeClock
) -> None:
    events = client.events("jobs", reconnect_timeout=100)
    block(node)
    assert [next(events).id, next(events).id] == ["8-0", "8-1"]
    node.is_down = True
    with pytest.raises(UnavailableError, match="the last event id is 8-2") as caught:
        next(events)
    assert caught.value.last_event_id == "8-2"
    assert 'after="8-2"' in caught.value.hint
    assert sum(clock.pauses) == pytest.approx(100)
    limits = [0.5, 1, 2, 4, 8] + [15] * len(clock.pauses)
    pauses = clock.pauses[:-1]
    assert all(limit / 2 <= pause <= limit for pause, limit in zip(pauses, limits, strict=False))
    assert len({pause / limit for pause, limit in zip(pauses, limits, strict=False)}) > 1
    node.is_down = False
    block(node)
    assert next(client.events("jobs", after=caught.value.last_event_id)).id == "9-0"


def test_a_node_that_is_behind_is_waited_for(
    node: FakeNode, client: Client, clock: FakeClock
) -> None:
    clock.meanwhile = lambda: block(node)
    assert next(client.events("jobs", after="10-1")).id == "11-0"
    assert len(clock.pauses) == 4
    clock.meanwhile = lambda: None
    with pytest.raises(UnavailableError, match=r"behind, at height 11; .* is 5000-2") as caught:
        next(client.events(after="5000-2"))
    assert caught.value.code == "check.sync"


def test_a_gap_is_told_once(node: FakeNode, client: Client, clock: FakeClock) -> None:
    def forgetful(request: Request) -> None:
        if request.headers["Last-Event-ID"] != "0-0":
            return node.honest(request)
        return request.send(b'event: gap\ndata: {"from": 1, "to": 7}\n\n')

    node.replaced["GET /v1/events"] = forgetful
    block(node)
    events = client.events("jobs", after="0-0")
    gap = next(events)
    assert (gap.domain, gap.fields) == ("gap", {"from": 1, "to": 7})
    assert [next(events).id, next(events).id] == ["8-0", "8-1"]
    assert len(clock.pauses) == 1


def test_a_chain_without_blocks_is_no_failure(
    node: FakeNode, client: Client, clock: FakeClock
) -> None:
    """A proxy that ends quiet connections must not use up the time for reconnecting."""

    def quiet(request: Request) -> None:
        if len(clock.pauses) == 50:
            block(node)
            return node.honest(request)
        return request.send(b": palisade events\n\n: still here\n\n")

    node.replaced["GET /v1/events"] = quiet
    assert next(client.events(reconnect_timeout=1)).id == "8-0"


def test_what_a_repetition_cannot_mend_is_told_at_once(
    node: FakeNode, client: Client, clock: FakeClock
) -> None:
    node.replaced["GET /v1/events"] = lambda request: request.problem(400, "api.bad_request")
    with pytest.raises(PalisadeError, match="Refused"):
        next(client.events("jobs, chain"))
    assert node.seen[-1] == "GET /v1/events?topics=jobs,%20chain,chain"
    with pytest.raises(PalisadeError, match="<height>-<index>"):
        next(client.events(after="211\u20132"))
    events, other = client.events(), sha256(b"other").hex()
    node.replaced["GET /v1/status"] = lambda request: request.document(chain_id=other, height=1)
    with pytest.raises(UnprovenError, match=f"serves chain {other}"):
        next(events)
    assert not clock.pauses
