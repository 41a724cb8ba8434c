//! Builds, validates and applies blocks on the state of the last committed height.
//!
//! The consensus actor calls it for each proposed or decided block of the next height. Blocks are
//! executed on clones of the state, and the results are cached until one block is committed.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_ledger::{AppliedBlock, BlockInvalid, BuilderKeys, InvariantBroken, State, select};
use palisade_protocol::block::{BODY_BYTES_MAX, Block, BlockError, Body};
use palisade_protocol::digest::{BlockId, TxId};
use palisade_protocol::limits::BLOCK_TXS_MAX;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::Tx;
use palisade_protocol::units::{Round, TimeMs};
use thiserror::Error;

use crate::verified_txs::VerifiedTxs;

/// Maximum number of cached results, the same as the number of blocks that the consensus machine keeps.
const EXECUTED_MAX: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum InvalidBlock {
    #[error(transparent)]
    Bytes(#[from] BlockError),
    #[error(transparent)]
    Rules(#[from] BlockInvalid),
}

/// A valid block with its outcome.
#[derive(Clone, Debug)]
pub struct ExecutedBlock {
    pub block: Arc<Block>,
    /// The new state and the events of the block.
    pub applied: Arc<AppliedBlock>,
}

/// The state of the last committed height, and the blocks executed on it.
#[derive(Debug)]
pub struct BlockExecutor {
    state: State,
    verified: VerifiedTxs,
    executed: BTreeMap<BlockId, ExecutedBlock>,
}

/// A new block, and the transactions to remove from the mempool.
#[derive(Debug)]
pub struct ProposedBlock {
    pub block: Block,
    /// Transactions that failed while the block was built.
    pub dropped: Vec<TxId>,
}

impl BlockExecutor {
    /// Creates an executor on this state. `verified` caches verified transactions.
    #[must_use]
    pub fn new(state: State, verified: VerifiedTxs) -> Self {
        Self { state, verified, executed: BTreeMap::new() }
    }

    /// The state after the last committed block.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// Builds a block from the mempool's candidates on the current state. `clock` is this node's
    /// wall-clock time, from which the block's time is derived.
    ///
    /// # Errors
    /// [`InvariantBroken`]: the state contradicts itself, and the node must stop.
    pub fn build(
        &self,
        (builder, round): (BuilderKeys<'_>, Round),
        clock: TimeMs,
        candidates: &[Arc<Verified<Tx>>],
    ) -> Result<ProposedBlock, InvariantBroken> {
        let offered: Vec<&Verified<Tx>> = candidates.iter().map(AsRef::as_ref).collect();
        let time = self.state.clamp_time(clock);
        let selection = select(&self.state, builder.id, time, &offered, BODY_BYTES_MAX)?;
        let chain = self.state.chain_id();
        let id_at = |index: usize| offered.get(index).map(|tx| tx.tx_id(&chain));
        let taken = selection.taken.iter().filter_map(|index| offered.get(*index).copied());
        let txs: Vec<_> = taken.cloned().collect();
        let body = Body(txs.iter().map(|tx| tx.to_bytes()).collect());
        let header = self.state.header_for(&body, &txs, (builder, round), clock);
        let dropped = selection.dropped.iter().filter_map(|(index, _)| id_at(*index)).collect();
        Ok(ProposedBlock { block: Block { header, body }, dropped })
    }

    /// Validates and executes a block of the next height, or returns the cached result. `id` is
    /// only the cache key: the caller must have checked that `bytes` are the block with this id.
    ///
    /// # Errors
    /// [`InvalidBlock`]: the bytes do not decode, or the block breaks a rule of the ledger.
    pub fn validate(&mut self, id: BlockId, bytes: &[u8]) -> Result<ExecutedBlock, InvalidBlock> {
        if let Some(executed) = self.executed.get(&id) {
            return Ok(executed.clone());
        }
        let block = Block::from_bytes(bytes)?;
        // Check the builder's signature first, because checking the body is expensive.
        let context = self.state.check_header(&block.header)?;
        let txs = self.verify(&block)?;
        let applied = self.state.apply_checked(context, &txs)?;
        applied.check_results(&block.header)?;
        let executed = ExecutedBlock { block: Arc::new(block), applied: Arc::new(applied) };
        // It does not matter which result is evicted: if its block is decided, it is executed again.
        while self.executed.len() >= EXECUTED_MAX {
            self.executed.pop_first();
        }
        self.executed.insert(id, executed.clone());
        Ok(executed)
    }

    /// Moves on to the state after a committed block, and clears the cache.
    pub fn advance(&mut self, state: State) {
        self.state = state;
        self.executed.clear();
    }

    /// Decodes the transactions of a block and verifies their signatures.
    fn verify(&self, block: &Block) -> Result<Vec<Verified<Tx>>, BlockInvalid> {
        // Checked first, because it bounds the signature checks that a proposer can cause.
        if block.body.0.len() > BLOCK_TXS_MAX {
            return Err(BlockInvalid::TooMany(block.body.0.len()));
        }
        let chain = self.state.chain_id();
        let verify = |(index, bytes): (usize, &Vec<u8>)| {
            self.verified.verify(bytes, &chain).ok_or(BlockInvalid::Signature { index })
        };
        block.body.0.iter().enumerate().map(verify).collect()
    }
}
