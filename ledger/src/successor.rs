//! The genesis of a successor chain, which continues with the money of a chain that has stopped for
//! good. It depends only on the last state and on the validators that go on, so everybody computes the
//! same bytes.
//!
//! | money | in the successor |
//! |---|---|
//! | balance | stays |
//! | escrow of an open job | refunded to its payer |
//! | active stake of a validator that goes on | stays bonded |
//! | other bonded stake, and unbonding stake | in its operator's balance |
//! | held slash | taken from the stake |
//! | fee pool, burned money | gone |
//!
//! The chain id is the hash of the genesis file, and every signature covers the chain id. So no
//! transaction, vote or evidence of one chain counts on the other.

use std::collections::{BTreeMap, BTreeSet};

use protocol::digest::{Address, ValidatorId};
use protocol::genesis::{Genesis, GenesisAccount, GenesisValidator};
use protocol::units::Amount;

use crate::staking::Validator;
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
            let stake = self.stake_after_held_slashes(id, row);
            let self_bond = stake.min(active.get(id).copied().unwrap_or_default());
            let goes_on = !without.contains(id) && self_bond >= self.params().self_bond_min;
            if goes_on {
                validators.push(founder(row, self_bond));
            }
            pay(row.operator, if goes_on { stake.saturating_sub(self_bond) } else { stake });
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

    /// The bonded and unbonding stake of a validator, less its held slashes.
    fn stake_after_held_slashes(&self, id: &ValidatorId, row: &Validator) -> Amount {
        let unbonding = self.unbonding_of(id).map(|(_, entry)| entry.amount);
        let slashes = self.held_slashes_of(id).map(|(_, slash)| slash.amount);
        slashes.fold(unbonding.fold(row.bonded, Amount::saturating_add), Amount::saturating_sub)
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
