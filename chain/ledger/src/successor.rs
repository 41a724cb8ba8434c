//! The genesis of a successor chain, which continues with the money of a chain that has stopped for
//! good. It depends only on the last state, the release and the validators that go on, so everybody
//! computes the same bytes.
//!
//! | money | in the successor |
//! |---|---|
//! | balance | stays |
//! | escrow of an open job | refunded to its client |
//! | bond of a validator that continues | stays bonded, as far as it has voting power |
//! | other bonded and unbonding stake | in the operator's balance |
//! | held slash | executed as at the end of its hold |
//! | active deposit on a model | stays |
//! | unconfirmed or removed deposit | returned |
//! | reward pool, treasury | stay |
//! | burned money | gone |
//!
//! Only members of the last validator set continue. They keep their payout address. Models with an active
//! deposit stay registered, and validators report again which of them they hold. The proposers' round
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

use palisade_protocol::digest::{Address, Digest, ValidatorId};
use palisade_protocol::engine::CONFORMANCE_DIGEST;
use palisade_protocol::genesis::{
    Genesis, GenesisAccount, GenesisDeposit, GenesisListing, GenesisMember, GenesisModel,
    GenesisValidator,
};
use palisade_protocol::params::Access;
use palisade_protocol::units::{Amount, TimeMs};

use crate::PROTOCOL_VERSION;
use crate::money::InvariantBroken;
use crate::registry::Depositor;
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
        let state = self.with_slashes_taken()?;
        let head = self.head();
        // The set is that before the slashes: a waiting validator may have no running node.
        let members = self.active_validators().into_iter().filter(|(id, _)| !without.contains(id));
        let founders: BTreeMap<ValidatorId, GenesisValidator> = members
            .filter_map(|(id, _)| {
                let row = state.validators.get(&id)?;
                row.is_active().then(|| (id, state.founder(id, row)))
            })
            .collect();
        let models = self.models.iter().map(|(root, row)| GenesisModel {
            model: row.model,
            used_ms: row.used_ms,
            deposits: self.successor_deposits(*root),
        });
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
            models: models.filter(|model| !model.deposits.is_empty()).collect(),
            protocol: PROTOCOL_VERSION,
            conformance: CONFORMANCE_DIGEST,
            history: self.history().clone(),
            reward_pool: state.pools().reward_pool,
            treasury: state.pools().treasury,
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

    fn successor_deposits(&self, model: Digest) -> Vec<GenesisDeposit> {
        let active = self.deposits_on(model).filter(|(_, row)| row.is_active());
        let deposits = active.map(|(depositor, row)| GenesisDeposit {
            member: match depositor {
                Depositor::Account(_) => None,
                Depositor::Member(name) => Some(name.clone()),
            },
            payer: row.payer,
            amount: row.amount,
            listed_ms: row.listed_ms(),
        });
        deposits.collect()
    }

    /// The balances, with all money that stays neither in a deposit nor bonded to one of the `founders`.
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
        for (id, row) in self.validators.iter() {
            let stays = founders.get(id).map_or(Amount::ZERO, |founder| founder.self_bond);
            pay(row.operator, self.slashable_stake(id).saturating_sub(stays));
        }
        for ((_, depositor), deposit) in self.unsettled_deposits() {
            pay(self.recipient_of(depositor, deposit), deposit.amount);
        }
        let funded = balances.into_iter().filter(|(_, balance)| *balance > Amount::ZERO);
        funded.map(|(address, balance)| GenesisAccount { address, balance }).collect()
    }

    fn founder(&self, id: ValidatorId, row: &Validator) -> GenesisValidator {
        let self_bond = match self.params().access {
            // A genesis gives power to the whole bond, and stake that was not activated must not get any.
            Access::Open => row.active_stake,
            Access::Members => row.bond,
        };
        GenesisValidator {
            moniker: row.moniker.clone(),
            operator: row.operator,
            consensus_pk: row.consensus_pk,
            session_pk: row.session_pk,
            peer_id: row.peer_id.clone(),
            self_bond,
            payout: self.payouts.get(&id).map(|payout| payout.to),
        }
    }
}
