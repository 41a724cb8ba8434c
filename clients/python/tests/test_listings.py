"""On a chain that only members may use, one member asks another's model by its listing."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from typing import Any
from urllib.request import Request, urlopen

import pytest

from palisade import Client, PalisadeError, UnavailableError
from palisade.process import find_binary
from support import DIGITS, ECHO, EXAMPLES, IMAGES, LABELS, Net

LISTING = "audit.example/digits"
AUDITOR = "--key=client-1"


@pytest.fixture(scope="module")
def members(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Net]:
    """audit.example has listed two models. Nobody has imported them."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_DATA_HOME", str(tmp_path_factory.mktemp("data")))
        with Net(tmp_path_factory.mktemp("members"), "--access=members") as net:
            net.run(AUDITOR, "model", "publish", DIGITS, "digits", "--yes")
            net.run(AUDITOR, "model", "publish", ECHO, "audit.example/echo", "--yes")
            yield net


def error_of(net: Net, *arguments: object) -> Any:
    command = [str(part) for part in (find_binary(), "--output=json", *arguments)]
    done = subprocess.run(
        command, cwd=net.directory, stdin=subprocess.DEVNULL, capture_output=True, check=False
    )
    assert done.returncode != 0
    return json.loads(done.stderr.splitlines()[-1])["code"]


def test_a_wallet_asks_a_model_whose_file_it_lacks(members: Net) -> None:
    with members.client("client-2") as client:
        results = client.map(LISTING, IMAGES[:2])
        with pytest.raises(PalisadeError, match=r"model\.no_deposit"):
            client.run(client.model(LISTING).root, IMAGES[0])
    assert [result.outputs["label"][0] for result in results] == LABELS[:2]
    for proof in (result.proof for result in results):
        assert (proof.client_name, proof.listing) == ("bank.example", LISTING)
        names = {validator.name for validator in proof.validators}
        assert len(names) >= 3
        assert names <= {f"{node['name']}.example" for node in members.nodes}
    assert [result.model_fee for result in results] == [0, 0]


def test_the_command_line_needs_no_trial_run(members: Net) -> None:
    image = EXAMPLES / "digits/samples/digit-00.npy"
    job = members.run("run", LISTING, image)
    for shown in (job, members.run("job", "show", job["job"])):
        assert (shown["client_name"], shown["listing"]) == ("bank.example", LISTING)
        assert all(name.endswith(".example") for name in shown["attester_names"])


def test_a_file_needs_a_deposit_of_the_own_member(members: Net) -> None:
    with members.client() as account, members.client("client-2") as wallet:
        assert account.run(ECHO, [1]).model_deposit > 0
        of_wallet = wallet.run(ECHO, [1])
    assert (of_wallet.model_deposit, of_wallet.proof.listing) == (0, None)


def test_a_withdrawn_listing_is_a_permanent_error_until_it_is_published_again(members: Net) -> None:
    listing = "audit.example/echo"
    with (
        members.gateway(f"--model={listing}") as (url, token),
        Client.gateway(url, token) as client,
    ):
        client.run(listing, [1])
        with members.client("client-1") as auditor:
            with pytest.raises(PalisadeError, match="only a node says"):
                auditor.remove(listing)
            auditor.remove(ECHO)
        with pytest.raises(PalisadeError, match=r"listing\.withdrawn") as raised:
            client.run(listing, [2])
        assert not isinstance(raised.value, UnavailableError)
        members.run(AUDITOR, "model", "publish", ECHO, listing, "--yes")
        result = client.run(listing, [2])
    assert (result.proof.listing, result.model_fee) == (listing, 0)


def test_a_withdrawn_listing_does_not_keep_a_gateway_from_starting(members: Net) -> None:
    listing = "audit.example/echo"
    members.run(AUDITOR, "model", "remove", listing, "--yes")
    with (
        members.gateway(f"--model=echo={listing}", f"--model={LISTING}") as (url, token),
        Client.gateway(url, token) as client,
    ):
        assert client.run(LISTING, IMAGES[0]).proof.listing == LISTING
        with pytest.raises(PalisadeError, match="is withdrawn"):
            client.run("echo", [3])
        members.run(AUDITOR, "model", "publish", ECHO, listing, "--yes")
        assert client.run("echo", [3]).proof.listing == listing


def test_a_non_member_pays_nothing(members: Net) -> None:
    with members.client("faucet") as client:
        with pytest.raises(PalisadeError) as raised:
            client.run(LISTING, IMAGES[0])
        assert raised.value.code == "member.required"
        assert int(members.get(f"/v1/accounts/{client.address}")["next_nonce"]) == 0


def test_a_gateway_serves_only_the_listings_that_it_names(members: Net) -> None:
    with members.gateway(f"--model=digits={LISTING}") as (url, token):
        request = Request(f"{url}/v1/models", headers={"Authorization": f"Bearer {token.strip()}"})
        with urlopen(request, timeout=60) as response:
            served = json.load(response)["data"]
        assert [(model["id"], model["listing"]) for model in served] == [("digits", LISTING)]
        with Client.gateway(url, token) as client:
            assert client.run("digits", IMAGES[0]).proof.listing == LISTING
            with pytest.raises(PalisadeError, match="--model allows a listing"):
                client.model("audit.example/echo")


def test_only_a_members_account_lists_and_only_once(members: Net) -> None:
    publish = ("model", "publish")
    assert "tx" not in members.run(AUDITOR, *publish, DIGITS, "digits")
    for code, arguments in [
        ("listing.taken", (AUDITOR, *publish, ECHO, "digits")),
        ("listing.not_yours", (*publish, ECHO, "audit.example/other")),
        ("listing.not_yours", ("--key=client-2", *publish, ECHO, "other")),
        ("member.required", ("--key=faucet", *publish, ECHO, "other")),
        ("usage", (*publish, LISTING, "copy")),
    ]:
        assert error_of(members, *arguments, "--yes") == code
    assert error_of(members, *publish, ECHO, "unconfirmed") == "usage"
    listings = members.run("model", "list", "--listed")["listings"]
    assert [each["name"] for each in listings] == [LISTING, "audit.example/echo"]
