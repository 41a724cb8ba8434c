//! The validators of the genesis.

use palisade_protocol::genesis::GenesisValidator;

use super::{Payout, Validator};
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
        row.bond = founder.self_bond;
        if let Some(to) = founder.payout {
            self.payouts.put(id, Payout { version: 1, to });
        }
        self.add_validator(id, row);
    }
}
