"""A gateway that others can reach gives its callers no more than its owner has allowed."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from palisade import Amount, Client, PalisadeError, UnavailableError, verify
from palisade.deadline import Deadline
from palisade.gateway import RunningGateway
from support import DIGITS, ECHO, IMAGES, LABELS, Net


@pytest.fixture(scope="module")
def gateway(palisade_session_net: Net) -> Iterator[tuple[str, str]]:
    """Its address and its token."""
    palisade_session_net.run("model", "import", DIGITS, "--name=digits")
    with palisade_session_net.gateway("--model=digits", "--request-limit=1PAL") as started:
        yield started


def test_it_runs_its_models_for_a_client_without_the_binary(gateway: tuple[str, str]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PALISADE", "/nowhere")
        results = Client.gateway(*gateway).map("digits", IMAGES)
    assert [result.outputs["label"] for result in results] == LABELS[:6]
    proof = results[1].proof
    file = proof.to_bytes()
    verify(file, checkpoint=proof.checkpoint, model="digits", inputs=IMAGES[1])


def test_it_reads_no_files_and_keeps_its_limits(gateway: tuple[str, str], client: Client) -> None:
    shared = Client.gateway(*gateway)
    for path in (ECHO, "/no/such/file"):
        with pytest.raises(PalisadeError, match="a shared gateway does not read files"):
            RunningGateway(*gateway).call("models", {"path": str(path)}, Deadline(None), "it")
    with pytest.raises(PalisadeError, match="model_not_found"):
        shared.model(client.model(ECHO).root)
    with pytest.raises(PalisadeError, match="private_only"):
        shared.push("digits")
    with pytest.raises(PalisadeError, match="private_only"):
        shared.remove("digits")
    with pytest.raises(PalisadeError, match="private_only"):
        shared.job(client.run(ECHO, [1]).proof.job).result()
    with pytest.raises(PalisadeError, match="request_limit"):
        shared.run("digits", IMAGES[0], priority_fee=Amount.pal(2), max_price=Amount.pal(9))


def test_a_wrong_token_or_address_is_named(gateway: tuple[str, str], net: Net) -> None:
    url, token = gateway
    with pytest.raises(PalisadeError, match="invalid_api_key"):
        Client.gateway(url, "wrong").model("digits")
    for wrong in (net.url, "http://127.0.0.1:1"):
        with pytest.raises(UnavailableError, match="Give the address of `palisade gateway`"):
            Client.gateway(wrong, token).model("digits")
