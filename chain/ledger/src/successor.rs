//! The genesis of a successor chain, which continues with the money of a chain that has stopped for
//! good. It depends only on the last state, the release and the validators that go on, so everybody
//! computes the same bytes.
//!
//! | money | in the successor |
//! |---|---|
//! | balance | stays |
//! | escrow of an open job | refunded to its payer |
//! | the operator's own active stake in a validator that goes on | stays bonded |
//! | other bonded stake, unbonding stake and unclaimed rewards | in the owner's balance |
//! | held slash | taken from the stake |
//! | reward pool | stays |
//! | burned money | gone |
//!
//! It has the last parameters, no guardian, and the protocol and the engine of the release that writes it. That
//! is how a chain is upgraded that can no longer vote. It continues the history, so its checkpoints prove the
//! jobs of its predecessor too.
//!
//! The chain id is the hash of the genesis file, and every signature covers the chain id. So no
//! transaction, vote or evidence of one chain counts on the other.

use std::collections::{BTreeMap, BTreeSet};

use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::engine::CONFORMANCE_DIGEST;
use palisade_protocol::genesis::{Genesis, GenesisAccount, GenesisValidator};
use palisade_protocol::units::Amount;

use crate::PROTOCOL_VERSION;
use crate::staking::{Pool, Validator};
use crate::state::State;

impl State {
    /// The genesis file of the chain `chain_name` that succeeds this state. `predecessor` is the genesis
    /// of this chain, and `without` are the validators that do not go on. [`Genesis::parse`] checks the
    /// result, which may for example have no validator.
    #[must_use]
    pub fn successor_genesis(
        &self,
        predecessor: &Genesis,
        chain_name: &str,
        without: &BTreeSet<ValidatorId>,
    ) -> String {
        let mut balances: BTreeMap<Address, Amount> =
            self.accounts.iter().map(|(address, row)| (*address, row.balance)).collect();
        // No sum saturates, because all are parts of the supply.
        let mut pay = |to: Address, amount: Amount| {
            let balance = balances.entry(to).or_default();
            *balance = balance.saturating_add(amount);
        };
        for (_, job) in self.jobs.iter() {
            pay(job.payer, job.amounts.held);
        }
        let active: BTreeMap<ValidatorId, Amount> = self.active_validators().into_iter().collect();
        let mut validators = Vec::new();
        for (id, row) in self.validators.iter() {
            let slashes = self.held_slashes_of(id).map(|(_, slash)| slash.amount);
            let pool =
                Pool { tokens: slashes.fold(row.pool.tokens, Amount::saturating_sub), ..row.pool };
            let active =
                active.get(id).copied().filter(|_| !without.contains(id)).unwrap_or_default();
            for (delegator, delegation) in self.delegations_to(*id, None) {
                let mut stake = pool.value(self.slashable_shares(*id, delegation));
                let self_bond = stake.min(row.self_bond()).min(active);
                if delegator == row.operator && self_bond >= self.params().self_bond_min {
                    validators.push(founder(row, self_bond));
                    stake = stake.saturating_sub(self_bond);
                }
                pay(delegator, stake.saturating_add(pool.rewards_of(delegation)));
            }
        }
        let funded = balances.into_iter().filter(|(_, balance)| *balance > Amount::ZERO);
        let head = self.head();
        let genesis = Genesis {
            chain_name: chain_name.to_owned(),
            time_ms: head.time_ms,
            accounts: funded
                .map(|(address, balance)| GenesisAccount { address, balance })
                .collect(),
            validators,
            protocol: PROTOCOL_VERSION,
            conformance: CONFORMANCE_DIGEST,
            history: self.history().clone(),
            reward_pool: self.pools().reward_pool,
            params: self.params().clone(),
            guardian: None,
            ..predecessor.clone()
        };
        format!(
            "# Successor of {}, chain {}, after height {}, block {}.\n{}",
            predecessor.chain_name,
            predecessor.chain_id,
            head.height,
            head.block,
            genesis.to_toml()
        )
    }
}

fn founder(row: &Validator, self_bond: Amount) -> GenesisValidator {
    GenesisValidator {
        moniker: row.moniker.clone(),
        operator: row.operator,
        consensus_pk: row.consensus_pk,
        session_pk: row.session_pk,
        vrf_pk: row.vrf_pk,
        peer_id: row.peer_id.clone(),
        self_bond,
    }
}
