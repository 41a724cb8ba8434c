//! The genesis of a successor chain, which continues with the money of a chain that has stopped for
//! good. It depends only on the last state, the release and the validators that go on, so everybody
//! computes the same bytes.
//!
//! | money | in the successor |
//! |---|---|
//! | balance | stays |
//! | escrow of an open job | refunded to its client |
//! | stake of the operator and the delegators of a validator that continues | stays bonded, with the same voting power |
//! | other bonded stake, unbonding stake and unclaimed rewards | in the owner's balance |
//! | held slash | executed as at the end of its hold, but without jail |
//! | reward pool | stays |
//! | burned money | gone |
//!
//! Only members of the last validator set continue. They keep their commission, delegation limit and payout
//! address. Models keep their leases, and validators report again which of them they hold. The proposers' round
//! robin starts with equal priorities, as in every genesis.
//!
//! Members keep their names, wallets and listings. One whose validator does not continue loses the right to validate.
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
use palisade_protocol::genesis::{
    Genesis, GenesisAccount, GenesisLease, GenesisListing, GenesisMember, GenesisPool,
    GenesisValidator,
};
use palisade_protocol::limits::SUPPLY_MAX;
use palisade_protocol::units::{Amount, TimeMs};

use crate::PROTOCOL_VERSION;
use crate::money::InvariantBroken;
use crate::staking::Validator;
use crate::state::State;

impl State {
    /// The genesis file of the chain `chain_name` that succeeds this state. `predecessor` is the genesis
    /// of this chain, and `without` are the validators that do not go on. [`Genesis::parse`] checks the
    /// result, which may for example have no validator.
    ///
    /// # Errors
    /// [`InvariantBroken`] if a held slash cannot be executed, which indicates a bug.
    pub fn successor_genesis(
        &self,
        predecessor: &Genesis,
        chain_name: &str,
        without: &BTreeSet<ValidatorId>,
    ) -> Result<String, InvariantBroken> {
        let (state, head) = (self.with_slashes_taken()?, self.head());
        // The set is that before the slashes: a waiting validator may have no running node.
        let members = self.active_validators().into_iter().filter(|(id, _)| !without.contains(id));
        let founders: BTreeMap<ValidatorId, GenesisValidator> = members
            .filter_map(|(id, _)| {
                let row = state.validators.get(&id)?;
                row.is_active(self.params().self_bond_min).then(|| (id, state.founder(id, row)))
            })
            .collect();
        let leases =
            self.leases.iter().map(|(_, row)| GenesisLease { model: row.model, until: row.until });
        let listings = self.listings.iter().map(|(name, row)| GenesisListing {
            name: name.clone(),
            model: row.model,
            time_ms: if self.is_suspended(name, row) { TimeMs::ZERO } else { row.time_ms },
        });
        let genesis = Genesis {
            members: self.successor_members(&founders),
            listings: listings.collect(),
            chain_name: chain_name.to_owned(),
            time_ms: head.time_ms,
            accounts: state.successor_accounts(&founders),
            validators: founders.into_values().collect(),
            leases: leases.filter(|lease| lease.until > head.time_ms).collect(),
            protocol: PROTOCOL_VERSION,
            conformance: CONFORMANCE_DIGEST,
            history: self.history().clone(),
            reward_pool: state.pools().reward_pool,
            params: self.params().clone(),
            guardian: None,
            ..predecessor.clone()
        };
        Ok(format!(
            "# Successor of {}, chain {}, after height {}, block {}.\n{}",
            predecessor.chain_name,
            predecessor.chain_id,
            head.height,
            head.block,
            genesis.to_toml()
        ))
    }

    fn successor_members(
        &self,
        founders: &BTreeMap<ValidatorId, GenesisValidator>,
    ) -> Vec<GenesisMember> {
        let members = self.members.iter().map(|(name, row)| GenesisMember {
            name: name.clone(),
            account: row.account,
            may_validate: row.may_validate
                && row.validator.is_none_or(|id| founders.contains_key(&id)),
            wallets: row.wallets.clone(),
        });
        members.collect()
    }

    /// The balances, with all money that does not stay bonded to one of the `founders`.
    fn successor_accounts(
        &self,
        founders: &BTreeMap<ValidatorId, GenesisValidator>,
    ) -> Vec<GenesisAccount> {
        let mut balances: BTreeMap<Address, Amount> =
            self.accounts.iter().map(|(address, row)| (*address, row.balance)).collect();
        // No sum saturates, because all are parts of the supply.
        let mut pay = |to: Address, amount: Amount| {
            let balance = balances.entry(to).or_default();
            *balance = balance.saturating_add(amount);
        };
        for (_, job) in self.jobs.iter() {
            pay(job.client, job.amounts.held);
        }
        for (id, Validator { pool, operator, .. }) in self.validators.iter() {
            for (delegator, delegation) in self.delegations_to(*id, None) {
                let mut released = self.slashable_shares(*id, delegation);
                if founders.contains_key(id) {
                    released = released.saturating_sub(delegation.shares);
                }
                pay(delegator, pool.value(released));
                let payout = self.payout_of(id).filter(|_| delegator == *operator);
                pay(payout.unwrap_or(delegator), pool.rewards_of(delegation));
            }
        }
        let funded = balances.into_iter().filter(|(_, balance)| *balance > Amount::ZERO);
        funded.map(|(address, balance)| GenesisAccount { address, balance }).collect()
    }

    fn founder(&self, id: ValidatorId, row: &Validator) -> GenesisValidator {
        let delegations: Vec<(Address, Amount)> = self
            .delegations_to(id, None)
            .map(|(delegator, delegation)| (delegator, row.pool.value(delegation.shares)))
            .filter(|(delegator, stake)| *delegator != row.operator && *stake > Amount::ZERO)
            .collect();
        // Each stake is rounded down, so their sum can be a few upal less than the pool's.
        let bonded =
            delegations.iter().fold(row.self_bond(), |sum, (_, stake)| sum.saturating_add(*stake));
        let pool = GenesisPool {
            power: row.active_stake.min(self.params().eligible_stake(bonded, row.self_bond())),
            // A pending increase is dropped, because delegators could not leave while the chain stood still.
            commission_bps: row.commission.at(self.height(), self.head().time_ms).rate_bps,
            payout: self.payout_of(&id).unwrap_or(row.operator),
            // TOML's integers are signed, and no operator may make the file unreadable.
            delegation_limit: row.delegation_limit.filter(|limit| limit.0 < SUPPLY_MAX),
            delegations,
        };
        GenesisValidator {
            moniker: row.moniker.clone(),
            operator: row.operator,
            consensus_pk: row.consensus_pk,
            session_pk: row.session_pk,
            peer_id: row.peer_id.clone(),
            self_bond: row.self_bond(),
            pool: Some(pool),
        }
    }
}
