"""Delegation of stake to validators."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from palisade.amount import Amount
from palisade.arguments import account_bytes, validator_bytes, whole
from palisade.errors import PalisadeError, printable
from palisade.node import U64_MAX, Node, number, objects
from palisade.payments import pay
from palisade.protocol.transactions import bond, claim_rewards, unbond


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

    def bond(self, validator: str, amount: int) -> str:
        """Delegates stake. It shares the validator's rewards of blocks, and its slashes."""
        body = bond(validator_bytes(validator), whole("amount", amount, 1, U64_MAX))
        return pay(self._node, body).id.hex()

    def unbond(self, validator: str, amount: int | None = None) -> str:
        """Withdraws this much stake, or all. It is paid out after the unbonding period."""
        identifier, own = validator_bytes(validator), self.delegations().get(validator)
        if own is None or own.shares == 0:
            detail, hint = f"nothing is bonded to {validator}", "client.stake.delegations()"
            raise PalisadeError("staking.not_bonded", detail, hint)
        shares = own.shares
        if amount is not None:
            shares = whole("amount", amount, 1, own.stake) * shares // own.stake
        return pay(self._node, unbond(identifier, shares)).id.hex()

    def claim(self, validator: str) -> str:
        """Has the rewards of a delegation paid out. `bond` and `unbond` do that too."""
        return pay(self._node, claim_rewards(validator_bytes(validator))).id.hex()

    def _get(self, path: str) -> dict[str, Any]:
        return self._node.repeat(lambda: self._node.transport.get(path))
