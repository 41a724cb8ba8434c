//! Export and import of the state, for storage and snapshots. Each row of a table becomes one leaf
//! of the Merkle tree: a key and a value in bytes.

use std::sync::Arc;

use palisade_protocol::digest::sha256;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::limits::STATE_VALUE_BYTES_MAX;
use palisade_protocol::params::ParamsError;
use palisade_protocol::snapshot::Leaf;
use thiserror::Error;

use super::State;
use crate::layout::SingletonKey;
use crate::root::position;

/// Why [`State::from_leaves`] failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LoadError {
    #[error("leaf {0:02x?} belongs to no table")]
    UnknownLeaf(Vec<u8>),
    #[error("leaf {0:02x?} is malformed")]
    Malformed(Vec<u8>),
    #[error("value of {len} bytes, at most {STATE_VALUE_BYTES_MAX} allowed")]
    TooLong { len: usize },
    #[error("a row that every state has is missing")]
    Incomplete,
    #[error(transparent)]
    Params(#[from] ParamsError),
}

impl State {
    /// All leaves, by key. They are encoded one at a time, so that reading them takes little memory.
    pub fn leaves(&self) -> impl Iterator<Item = Leaf> {
        let chain = self.chain.leaves().chain(self.blocks.leaves()).chain(self.history.leaves());
        let staking = self
            .validators
            .leaves()
            .chain(self.unbonding.leaves())
            .chain(self.powers.leaves())
            .chain(self.signing_keys.leaves())
            .chain(self.held_slashes.leaves())
            .chain(self.payouts.leaves())
            .chain(self.priorities.leaves());
        let jobs = self.jobs.leaves().chain(self.requests.leaves());
        chain
            .chain(self.accounts.leaves())
            .chain(staking)
            .chain(self.pools.leaves())
            .chain(jobs)
            .chain(self.governance.leaves())
            .chain(self.changed_params.leaves())
            .chain(self.proposals.leaves())
            .chain(self.evidence.leaves())
            .chain(self.models.leaves())
            .chain(self.loaded_models.leaves())
            .chain(self.deposits.leaves())
            .chain(self.members.leaves())
            .chain(self.listings.leaves())
    }

    /// Loads a state from its leaves, in any order. Leaves carry no proofs: compare [`State::root`]
    /// with a certified header.
    ///
    /// # Errors
    /// [`LoadError`] for the first leaf that is invalid, or if a required row is missing.
    pub fn from_leaves<K: AsRef<[u8]>, V: AsRef<[u8]>>(
        genesis: &Genesis,
        leaves: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, LoadError> {
        let mut state = Self::empty(genesis);
        // The tree is built from hashes: keeping the leaves would double the memory use.
        let mut hashed = Vec::new();
        for (key, value) in leaves {
            let key = key.as_ref();
            let value = value.as_ref();
            let len = value.len();
            if len > STATE_VALUE_BYTES_MAX {
                return Err(LoadError::TooLong { len });
            }
            match state.load_leaf(key, value) {
                Some(true) => hashed.push((position(key), Some(sha256(value)))),
                Some(false) => return Err(LoadError::Malformed(key.to_vec())),
                None => return Err(LoadError::UnknownLeaf(key.to_vec())),
            }
        }
        // Their accessors fall back to defaults, which would hide that a row is missing.
        if state.chain.is_empty()
            || state.history.is_empty()
            || state.priorities.is_empty()
            || state.pools.is_empty()
            || state.governance.is_empty()
        {
            return Err(LoadError::Incomplete);
        }
        let changed = state.changed_params.get(&SingletonKey).ok_or(LoadError::Incomplete)?;
        state.params = Arc::new(genesis.params.with_changes(&changed.values)?);
        state.rebuild_index();
        state.tree = state.tree.update_hashed(hashed);
        Ok(state)
    }

    /// Loads a leaf into its table. `None` if there is no such table, `Some(false)` if it is malformed.
    fn load_leaf(&mut self, key: &[u8], value: &[u8]) -> Option<bool> {
        self.chain
            .load(key, value)
            .or_else(|| self.blocks.load(key, value))
            .or_else(|| self.history.load(key, value))
            .or_else(|| self.accounts.load(key, value))
            .or_else(|| self.validators.load(key, value))
            .or_else(|| self.unbonding.load(key, value))
            .or_else(|| self.powers.load(key, value))
            .or_else(|| self.signing_keys.load(key, value))
            .or_else(|| self.pools.load(key, value))
            .or_else(|| self.jobs.load(key, value))
            .or_else(|| self.requests.load(key, value))
            .or_else(|| self.held_slashes.load(key, value))
            .or_else(|| self.payouts.load(key, value))
            .or_else(|| self.priorities.load(key, value))
            .or_else(|| self.governance.load(key, value))
            .or_else(|| self.changed_params.load(key, value))
            .or_else(|| self.proposals.load(key, value))
            .or_else(|| self.evidence.load(key, value))
            .or_else(|| self.models.load(key, value))
            .or_else(|| self.loaded_models.load(key, value))
            .or_else(|| self.deposits.load(key, value))
            .or_else(|| self.members.load(key, value))
            .or_else(|| self.listings.load(key, value))
    }
}
