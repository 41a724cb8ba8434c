//! The validators of the genesis. Each share of their pools starts with a value of one upal.

use palisade_protocol::genesis::GenesisValidator;
use palisade_protocol::units::Shares;

use super::{Delegation, Payout, Validator};
use crate::state::State;

impl State {
    pub(crate) fn add_founder(&mut self, founder: &GenesisValidator) {
        let mut operator = self.account(&founder.operator);
        // Nonce 0 is used up: the id of a genesis validator is derived from it.
        operator.nonce = 1;
        self.accounts.put(founder.operator, operator);
        let id = founder.id(&self.chain_id());
        let mut row = Validator::new(
            founder.operator,
            (&founder.moniker, &founder.peer_id),
            (founder.consensus_pk, founder.session_pk),
        );
        row.active_stake = founder.power(self.params());
        row.pool.tokens = founder.bonded();
        row.pool.bonded_shares = Shares(row.pool.tokens.0);
        row.pool.own_shares = Shares(founder.self_bond.0);
        for (delegator, stake) in founder.stakes() {
            let delegation = Delegation { shares: Shares(stake.0), ..Delegation::EMPTY };
            self.delegations.put((id, delegator), delegation);
            row.pool.delegations = row.pool.delegations.saturating_add(1);
        }
        if let Some(pool) = &founder.pool {
            row.commission.rate_bps = pool.commission_bps;
            row.delegation_limit = pool.delegation_limit;
            self.payouts.put(id, Payout { version: 1, to: pool.payout });
        }
        self.add_validator(id, row);
    }
}
