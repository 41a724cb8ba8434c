//! An immutable view of the chain, which the consensus actor publishes to all readers after each
//! committed block.
//!
//! The snapshots on disk, from which other nodes join, are a different thing: see
//! [`palisade_storage::snapshots`].

use std::sync::Arc;

use palisade_ledger::State;
use palisade_protocol::block::Header;
use palisade_protocol::digest::{BlockId, ValidatorId};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::Height;
use palisade_protocol::validators::ValidatorSet;
use palisade_protocol::vote::CommitCertificate;
use palisade_storage::chain_index::BlockResults;

/// The chain after a committed block, in memory. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ChainSnapshot {
    /// The last committed height; zero before the first block.
    pub height: Height,
    /// Id of the last committed block; the chain id before the first block.
    pub block: BlockId,
    /// Header of that block; `None` before the first block, or if the block log has lost it.
    pub header: Option<Header>,
    /// Commit certificate of that block; `None` in the same cases.
    pub certificate: Option<Arc<CommitCertificate>>,
    /// The state after that block.
    pub state: State,
    /// The state before that block, whose root is in `header`; `None` until this run's first commit.
    pub previous_state: Option<State>,
    /// The statements of that block, which reach the chain index only later; `None` in the same case.
    pub results: Option<BlockResults>,
}

impl ChainSnapshot {
    /// Creates a snapshot from a state, and the header and certificate of its last block.
    #[must_use]
    pub fn new(
        state: State,
        header: Option<Header>,
        certificate: Option<Arc<CommitCertificate>>,
    ) -> Self {
        let head = state.head();
        Self {
            height: head.height,
            block: head.block,
            header,
            certificate,
            state,
            previous_state: None,
            results: None,
        }
    }

    /// Returns the validator whose session key at the next height is `key`. A validator's node
    /// signs its transactions, block headers and peer proofs with that key.
    #[must_use]
    pub fn session_holder(&self, key: &PublicKey) -> Option<ValidatorId> {
        self.state.session_holder(key)
    }

    /// Returns the validator set of the next height. It is fixed in advance, so the result is empty
    /// only if no validator has voting power.
    #[must_use]
    pub fn next_validator_set(&self) -> ValidatorSet {
        self.state.validator_set(self.height.next()).cloned().unwrap_or_default()
    }
}
