"""Delegation of stake to validators."""

from __future__ import annotations

import warnings
from dataclasses import dataclass
from typing import Any

from palisade.amount import Amount
from palisade.arguments import account_bytes, flag, validator_bytes, whole
from palisade.errors import PalisadeError, printable
from palisade.node import U64_MAX, Node, number, objects
from palisade.payments import pay
from palisade.progress import Progress
from palisade.protocol.transactions import bond, claim_rewards, limit_delegation, unbond

_PREVIEW_SECONDS = 180
_PREVIEW_INTERVAL_SECONDS = 0.5
_WARNINGS_MAX = 8


@dataclass(frozen=True)
class Delegation:
    """The stake of an account in one validator."""

    shares: int
    stake: Amount
    """What the bonded shares are worth, before held slashes."""
    rewards: Amount
    """What can be claimed."""
    unbonding: Amount


class Stake:
    """`Client.stake`. A validator is named by its id, `palval1…`, and amounts are in upal.

    What is read is the node's word. What is sent returns the id of its transaction, once a block
    has it.
    """

    def __init__(self, node: Node) -> None:
        self._node = node

    def validators(self) -> list[dict[str, Any]]:
        """Returns the validators as the API lists them: `id`, `state`, `commission_bps`, …."""
        return objects(self._get("/v1/validators"), "validators")

    def delegations(self, address: str | None = None) -> dict[str, Delegation]:
        """Returns the delegations of an account, by default the wallet's, by validator."""
        address = self._node.wallet.address if address is None else address
        account_bytes(address)
        return {
            printable(row.get("validator")): Delegation(
                number(row, "shares"),
                Amount(number(row, "stake")),
                Amount(number(row, "rewards")),
                Amount(sum(number(entry, "amount") for entry in objects(row, "unbonding"))),
            )
            for row in objects(self._get(f"/v1/accounts/{address}/delegations"), "delegations")
        }

    def bond(self, validator: str, amount: int, *, force: bool = False) -> str:
        """Delegates stake. It shares the rewards of blocks, and a slash for double signing.

        Raises `staking.earns_nothing` before paying if the validator would stay outside a full
        validator set, unless `force` is set.
        """
        body = bond(validator_bytes(validator), whole("amount", amount, 1, U64_MAX))
        if not flag("force", force):
            state, remarks = self._preview(body)
            if state == "waiting":
                hint = "Choose an active one of client.stake.validators(), or pass force=True."
                raise PalisadeError("staking.earns_nothing", remarks, hint)
            _warn(remarks)
        return pay(self._node, body).id.hex()

    def unbond(self, validator: str, amount: int | None = None, *, force: bool = False) -> str:
        """Withdraws this much stake, or all. It is paid out after the unbonding period.

        Raises `quorum.at_risk` if the validators that are online would no longer have more than two
        thirds of the voting power, unless `force` is set. That check takes a few blocks.
        """
        identifier, own = validator_bytes(validator), self.delegations().get(validator)
        if own is None or own.shares == 0:
            detail, hint = f"nothing is bonded to {validator}", "client.stake.delegations()"
            raise PalisadeError("staking.not_bonded", detail, hint)
        shares = own.shares
        if amount is not None:
            shares = whole("amount", amount, 1, own.stake) * shares // own.stake
        body = unbond(identifier, shares)
        if not flag("force", force):
            _warn(self._preview(body)[1])
        return pay(self._node, body).id.hex()

    def limit_delegation(self, limit: int | None) -> str:
        """Limits what others can together bond to the wallet's validator. `None` is no limit."""
        limit = None if limit is None else whole("limit", limit, 0, U64_MAX)
        return pay(self._node, limit_delegation(limit)).id.hex()

    def claim(self, validator: str) -> str:
        """Has the rewards of a delegation paid out. `bond` and `unbond` do that too."""
        return pay(self._node, claim_rewards(validator_bytes(validator))).id.hex()

    def _preview(self, body: bytes) -> tuple[str, str]:
        """Returns the validator's state afterwards and the node's warnings, if the quorum holds."""
        node = self._node
        request: dict[str, Any] = {"sender": node.wallet.address, "body": body.hex()}

        def ask() -> dict[str, Any]:
            node.check_ready()
            return node.transport.post_json("/v1/stake/preview", request)

        until = node.clock.now() + _PREVIEW_SECONDS
        with Progress() as progress:
            preview = node.repeat(ask)
            while preview.get("quorum") == "undecided" and node.clock.now() < until:
                progress.show("checking that enough validators vote")
                node.clock.pause(_PREVIEW_INTERVAL_SECONDS)
                request["since"] = number(preview, "since")
                preview = node.repeat(ask)
        listed = preview.get("warnings")
        texts = listed[:_WARNINGS_MAX] if isinstance(listed, list) else []
        remarks = "; ".join(map(printable, texts))
        if preview.get("quorum") != "kept":
            is_lost = preview.get("quorum") == "lost"
            detail = remarks if is_lost else "the node cannot tell which validators vote"
            hint = "Nothing was sent. Wait until the missing validators vote, or pass force=True."
            raise PalisadeError("quorum.at_risk", detail, hint)
        return printable(preview.get("state")), remarks

    def _get(self, path: str) -> dict[str, Any]:
        return self._node.repeat(lambda: self._node.transport.get(path))


def _warn(remarks: str) -> None:
    if remarks:
        warnings.warn(remarks, stacklevel=3)
