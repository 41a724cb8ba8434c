//! The replicated state: typed tables of rows, indexes over them, and the Merkle tree of their hashes.
//!
//! The tables are persistent data structures, so cloning is cheap. A block is executed on a clone
//! while readers keep using the previous state.

mod index;
mod job_index;
mod leaves;

use std::sync::Arc;

use palisade_protocol::digest::{Address, ChainId, Digest, ValidatorId};
use palisade_protocol::genesis::{Genesis, GenesisError};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, Height, TimeMs};

pub(crate) use job_index::SeatWorkload;
pub use leaves::LoadError;

use crate::account::Account;
use crate::chain::{BlockRecord, ChainHead};
use crate::escrow::Pools;
use crate::evidence::EvidenceRecord;
use crate::governance::{ChangedParams, Governance, GovernanceProposal};
use crate::history::HistoryRecord;
use crate::jobs::{JobHead, JobRequest, LoadedModels};
use crate::layout::SingletonKey;
use crate::members::{Listing, Member};
use crate::money::InvariantBroken;
use crate::registry::{Deposit, RegisteredModel};
use crate::root::{StateTree, TreeProof};
use crate::staking::{
    HeldSlash, Payout, Power, ProposerPriorities, SigningKeys, Unbonding, Validator,
};
use crate::table::{LeafChange, StateTable, TableRow, leaf_key};
use index::StateIndex;

/// The replicated state after one block.
#[derive(Clone, Debug)]
pub struct State {
    chain_id: ChainId,
    pub(crate) chain_name: Arc<str>,
    is_local: bool,
    /// Size of the history in the genesis.
    pub(crate) inherited_blocks: u64,
    /// The current parameters: those of the genesis, overridden by `changed_params`.
    pub(crate) params: Arc<Params>,
    /// Table with a single row: the last block.
    pub(crate) chain: StateTable<ChainHead>,
    pub blocks: StateTable<BlockRecord>,
    /// Table with a single row.
    pub(crate) history: StateTable<HistoryRecord>,
    pub accounts: StateTable<Account>,
    /// All validators ever registered, exited ones included.
    pub validators: StateTable<Validator>,
    /// Withdrawn stake whose unbonding period has not ended.
    pub unbonding: StateTable<Unbonding>,
    /// Voting powers by validator and the first height at which they are valid.
    pub powers: StateTable<Power>,
    /// Keys of validators that have changed them, by validator and the first height at which they are valid.
    pub signing_keys: StateTable<SigningKeys>,
    /// Slashes whose hold has not ended, by validator and height of the verdict.
    pub held_slashes: StateTable<HeldSlash>,
    /// Payout addresses of the validators that have set one.
    pub payouts: StateTable<Payout>,
    /// Table with a single row.
    pub priorities: StateTable<ProposerPriorities>,
    /// Table with a single row: supply, reward pool, treasury and burned money.
    pub(crate) pools: StateTable<Pools>,
    /// The part of each job that changes, such as its phase and seats.
    pub jobs: StateTable<JobHead>,
    /// The part of each job that is fixed at submission.
    pub requests: StateTable<JobRequest>,
    pub(crate) governance: StateTable<Governance>,
    pub(crate) changed_params: StateTable<ChangedParams>,
    /// The open proposals and the newest closed ones, by number.
    pub proposals: StateTable<GovernanceProposal>,
    /// Accepted evidence that has not expired.
    pub evidence: StateTable<EvidenceRecord>,
    /// The registered models, by root.
    pub models: StateTable<RegisteredModel>,
    pub(crate) loaded_models: StateTable<LoadedModels>,
    /// By the root of their model, and their owner.
    pub deposits: StateTable<Deposit>,
    /// By name.
    pub members: StateTable<Member>,
    /// By name, so those of one member are adjacent.
    pub listings: StateTable<Listing>,
    index: StateIndex,
    tree: StateTree,
}

impl State {
    fn empty(genesis: &Genesis) -> Self {
        Self {
            chain_id: genesis.chain_id,
            chain_name: genesis.chain_name.as_str().into(),
            is_local: genesis.is_local(),
            inherited_blocks: genesis.history.size(),
            params: Arc::new(genesis.params.clone()),
            priorities: StateTable::default(),
            governance: StateTable::default(),
            changed_params: StateTable::default(),
            proposals: StateTable::default(),
            chain: StateTable::default(),
            blocks: StateTable::default(),
            history: StateTable::default(),
            accounts: StateTable::default(),
            validators: StateTable::default(),
            unbonding: StateTable::default(),
            powers: StateTable::default(),
            signing_keys: StateTable::default(),
            pools: StateTable::default(),
            jobs: StateTable::default(),
            requests: StateTable::default(),
            held_slashes: StateTable::default(),
            payouts: StateTable::default(),
            evidence: StateTable::default(),
            models: StateTable::default(),
            deposits: StateTable::default(),
            loaded_models: StateTable::default(),
            members: StateTable::default(),
            listings: StateTable::default(),
            index: StateIndex::default(),
            tree: StateTree::default(),
        }
    }

    /// The state before the first block.
    ///
    /// # Errors
    /// [`GenesisError::Supply`] if the genesis holds more money than a chain may;
    /// [`GenesisError::Value`] if a row would be too long.
    pub fn genesis(genesis: &Genesis) -> Result<Self, GenesisError> {
        let mut state = Self::empty(genesis);
        let supply = genesis.supply()?;
        let pools = Pools {
            version: 1,
            supply,
            reward_pool: genesis.reward_pool,
            treasury: genesis.treasury,
            burned: Amount::ZERO,
        };
        state.pools.put(SingletonKey, pools);
        state.governance.put(SingletonKey, Governance::of(genesis));
        state.changed_params.put(SingletonKey, ChangedParams { version: 1, values: Vec::new() });
        for account in &genesis.accounts {
            let row = Account { version: 1, balance: account.balance, ..Account::default() };
            state.accounts.put(account.address, row);
        }
        for validator in &genesis.validators {
            state.add_founder(validator);
        }
        state.add_genesis_members(genesis);
        for model in &genesis.models {
            state.add_genesis_model(model);
        }
        state.init_validator_sets(Height(1));
        state.init_chain_head(genesis.time_ms);
        state.put_history(genesis.history.clone());
        let to_genesis_error =
            |InvariantBroken(reason)| GenesisError::Value { key: "state", reason };
        state.commit_changes().map_err(to_genesis_error)?;
        Ok(state)
    }

    fn init_chain_head(&mut self, time_ms: TimeMs) {
        let block = palisade_protocol::digest::BlockId(self.chain_id().0);
        let head = ChainHead {
            version: 1,
            height: Height::ZERO,
            time_ms,
            block,
            has_txs: false,
            next_unbonding: 0,
        };
        self.chain.put(SingletonKey, head);
        let scheduled_proposer = self.advance_priorities(time_ms);
        self.blocks
            .put(Height::ZERO, BlockRecord { version: 1, block, time_ms, scheduled_proposer });
    }

    /// The id of the chain.
    #[must_use]
    pub fn chain_id(&self) -> ChainId {
        self.chain_id
    }

    /// Whether this is a local chain, for development.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.is_local
    }

    /// The parameters of the next block.
    #[must_use]
    pub fn params(&self) -> &Params {
        &self.params
    }

    /// The head of the chain.
    #[must_use]
    pub fn head(&self) -> ChainHead {
        self.chain.get(&SingletonKey).cloned().unwrap_or(ChainHead {
            version: 1,
            height: Height::ZERO,
            time_ms: TimeMs::ZERO,
            block: palisade_protocol::digest::BlockId::ZERO,
            has_txs: false,
            next_unbonding: 0,
        })
    }

    /// The height of the last block.
    #[must_use]
    pub fn height(&self) -> Height {
        self.head().height
    }

    /// Supply, reward pool, treasury and burned money.
    #[must_use]
    pub fn pools(&self) -> Pools {
        self.pools.get(&SingletonKey).cloned().unwrap_or_default()
    }

    /// An account; an empty one if it does not exist.
    #[must_use]
    pub fn account(&self, address: &Address) -> Account {
        self.accounts.get(address).cloned().unwrap_or(Account::EMPTY)
    }

    /// The balance of an account.
    #[must_use]
    pub fn balance(&self, address: &Address) -> Amount {
        self.accounts.get(address).map(|row| row.balance).unwrap_or_default()
    }

    /// The validator that an account operates. If all its validators have exited, returns any one
    /// of them. That choice may differ between nodes, so the rules of the chain must not depend on
    /// it.
    #[must_use]
    pub fn validator_of_operator(&self, operator: &Address) -> Option<(ValidatorId, &Validator)> {
        let id = self.index.validator_of_operator(operator)?;
        self.validators.get(&id).map(|row| (id, row))
    }

    /// The validator that has, had or will have this consensus or session key.
    #[must_use]
    pub fn key_holder(&self, key: &PublicKey) -> Option<ValidatorId> {
        self.index.validator_of_key(key)
    }

    /// The validator whose current session key is `key`.
    #[must_use]
    pub fn session_holder(&self, key: &PublicKey) -> Option<ValidatorId> {
        let id = self.index.validator_of_key(key)?;
        self.validators.get(&id).filter(|row| row.session_pk == *key).map(|_| id)
    }

    /// Unbonding entries of one validator, oldest first.
    pub fn unbonding_of(
        &self,
        id: &ValidatorId,
    ) -> impl Iterator<Item = (&(ValidatorId, u64), &Unbonding)> {
        let id = *id;
        self.unbonding.range_from((id, 0)).take_while(move |((owner, _), _)| *owner == id)
    }

    /// The state root, which the header of the next block contains.
    #[must_use]
    pub fn root(&self) -> Digest {
        self.tree.root()
    }

    /// A Merkle proof that a row exists or is absent, verifiable against [`Self::root`].
    #[must_use]
    pub fn prove<R: TableRow>(&self, key: &R::Key) -> TreeProof {
        self.tree.prove(&leaf_key::<R>(key))
    }

    /// Returns the rows that have changed since the last call, and updates the Merkle tree.
    ///
    /// # Errors
    /// [`InvariantBroken`] if a row is longer than its type allows.
    pub(crate) fn commit_changes(&mut self) -> Result<Vec<LeafChange>, InvariantBroken> {
        let mut changes = Vec::new();
        self.chain.drain_changes(&mut changes)?;
        self.blocks.drain_changes(&mut changes)?;
        self.history.drain_changes(&mut changes)?;
        self.accounts.drain_changes(&mut changes)?;
        self.validators.drain_changes(&mut changes)?;
        self.unbonding.drain_changes(&mut changes)?;
        self.powers.drain_changes(&mut changes)?;
        self.signing_keys.drain_changes(&mut changes)?;
        self.held_slashes.drain_changes(&mut changes)?;
        self.payouts.drain_changes(&mut changes)?;
        self.priorities.drain_changes(&mut changes)?;
        self.pools.drain_changes(&mut changes)?;
        self.jobs.drain_changes(&mut changes)?;
        self.requests.drain_changes(&mut changes)?;
        self.governance.drain_changes(&mut changes)?;
        self.changed_params.drain_changes(&mut changes)?;
        self.proposals.drain_changes(&mut changes)?;
        self.evidence.drain_changes(&mut changes)?;
        self.models.drain_changes(&mut changes)?;
        self.loaded_models.drain_changes(&mut changes)?;
        self.deposits.drain_changes(&mut changes)?;
        self.members.drain_changes(&mut changes)?;
        self.listings.drain_changes(&mut changes)?;
        let updates = changes.iter().map(|change| (change.key.as_slice(), change.value.as_deref()));
        self.tree = self.tree.update(updates);
        Ok(changes)
    }
}
