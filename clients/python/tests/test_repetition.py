"""What is safe to repeat survives a node's restart, and what is not is sent once."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

import pytest

from fake_node import IMAGE, MODEL, FakeClock, FakeNode, Request
from palisade import Client, PalisadeError, UnavailableError


def every_second(node: FakeNode, answer: Callable[[Request], None]) -> list[bytes]:
    """Lets the node answer each kind of request only when it comes again, and a transaction always.

    Returns what `/v1/tx` gets.
    """
    asked: Counter[str] = Counter()
    transactions: list[bytes] = []

    def flaky(request: Request) -> None:
        what = f"{request.command} {request.path}"
        asked[what] += 1
        if what != "POST /v1/tx":
            return answer(request) if asked[what] == 1 else node.honest(request)
        transactions.append(request.body)
        return node.honest(request) if asked[what] % 2 == 0 else answer(request)

    node.replaced[""] = flaky
    return transactions


def lost(request: Request) -> None:
    request.close_connection = True


def bad_gateway(request: Request) -> None:
    request.send(b"<html>", 502)


@pytest.mark.parametrize("answer", [lost, bad_gateway])
@pytest.mark.parametrize(
    "act",
    [
        lambda client: client.balance(),
        lambda client: client.confirm(client.transfer(client.address, 1)),
        lambda client: client.transfer(client.address, 1),
        lambda client: client.submit(MODEL, IMAGE).cancel(),
    ],
)
def test_a_lost_answer_is_asked_for_again(
    node: FakeNode,
    client: Client,
    clock: FakeClock,
    act: Callable[[Client], object],
    answer: Callable[[Request], None],
) -> None:
    transactions = every_second(node, answer)
    act(client)
    assert clock.pauses
    assert transactions[::2] == transactions[1::2], "the same bytes, which count once"


def test_a_node_that_stays_away_is_given_up_after_three_minutes(
    node: FakeNode, client: Client, clock: FakeClock
) -> None:
    node.is_down = True
    with pytest.raises(UnavailableError, match="does not answer") as caught:
        client.transfer(client.address, 1)
    assert caught.value.transaction is None
    assert sum(clock.pauses) == pytest.approx(180)


def test_the_faucet_is_asked_once(node: FakeNode, client: Client, clock: FakeClock) -> None:
    """Each request is another payment, and the node may have made it."""
    node.replaced["POST /v1/faucet"] = lost
    with pytest.raises(UnavailableError):
        client.faucet()
    assert node.seen.count("POST /v1/faucet") == 1
    assert not clock.pauses


def test_a_refusal_after_a_lost_answer_does_not_say_that_nothing_was_paid(
    node: FakeNode, client: Client, clock: FakeClock
) -> None:
    """A node that takes a transaction, restarts and is asked again can refuse it."""

    def forgetful(request: Request) -> None:
        if clock.pauses:
            return request.problem(422, "tx.fee_too_low")
        node.include(request.body)
        return lost(request)

    node.replaced["POST /v1/tx"] = forgetful
    with pytest.raises(PalisadeError) as caught:
        client.run(MODEL, IMAGE)
    assert caught.value.code == "tx.fee_too_low"
    assert "may be in a block" in str(caught.value)
    assert "Nothing was paid" not in str(caught.value)
    assert caught.value.sent is not None
    with pytest.raises(PalisadeError, match="may be in a block"):
        client.resend(caught.value.sent)


def test_a_failure_inside_the_node_is_no_refusal(node: FakeNode, client: Client) -> None:
    node.replaced["POST /v1/tx"] = lambda request: request.problem(500, "internal")
    with pytest.raises(PalisadeError, match="may be in a block"):
        client.transfer(client.address, 1)
