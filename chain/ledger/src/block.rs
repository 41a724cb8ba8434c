//! Execution of a block: [`State::apply`] checks the header, executes the transactions in order,
//! runs the end-of-block steps (`end_block`), and adds the block to the history.

mod header;

use palisade_protocol::block::{Body, Header};
use palisade_protocol::digest::Digest;
use palisade_protocol::events::Event;
use palisade_protocol::history::results_root;
use palisade_protocol::limits::{BLOCK_EVIDENCE_BYTES_MAX, BLOCK_TXS_MAX};
use palisade_protocol::signed::{Signed, Verified};
use palisade_protocol::statement::Statement;
use palisade_protocol::tx::{Tx, TxBody};
use palisade_protocol::validators::ValidatorSet;

pub use header::BuilderKeys;

use crate::admission::TxClass;
use crate::chain::{BlockRecord, ChainHead};
use crate::context::{BlockContext, ExecutionContext};
use crate::error::{BlockInvalid, TxError};
use crate::layout::SingletonKey;
use crate::money::{InvariantBroken, Move};
use crate::state::State;
use crate::table::LeafChange;
use crate::transaction::{NonceRule, TxOutcome, execute};
use crate::{evidence, fees, governance, history, jobs, members, registry, staking};

/// Release builds check all invariants once in this many blocks, scaled to the block interval.
const INVARIANT_CHECK_BLOCKS: u64 = 100;
/// Local (development) chains check the invariants more often: every
/// `accounts / LOCAL_CHECK_ACCOUNTS` blocks, rounded up. This bounds the average cost per block.
const LOCAL_CHECK_ACCOUNTS: usize = 1_000;

/// The result of executing a block.
#[derive(Clone, Debug)]
pub struct AppliedBlock {
    pub state: State,
    pub events: Vec<Event>,
    /// One entry for each transaction, in the order of the block.
    pub outcomes: Vec<TxOutcome>,
    pub moves: Vec<Move>,
    /// Changed rows of the state, for storage.
    pub changes: Vec<LeafChange>,
    /// The validator set that takes effect two heights later, if it differs from the set before it.
    pub next_set: Option<ValidatorSet>,
    /// One for each job that the block has decided, by job id.
    pub statements: Vec<Statement>,
    /// Root of the tree of `statements`.
    pub results_root: Digest,
    /// The state to which the block was applied. It shares its unchanged rows with `state`.
    pub before: State,
}

impl AppliedBlock {
    /// Compares the block's statements with the root in its header, if that has one.
    ///
    /// # Errors
    /// [`BlockInvalid::Results`].
    pub fn check_results(&self, header: &Header) -> Result<(), BlockInvalid> {
        match header.results {
            Some(stated) if stated.root != self.results_root => {
                Err(BlockInvalid::Results { found: stated.root, expected: self.results_root })
            }
            _ => Ok(()),
        }
    }
}

/// A block after its end-of-block steps, and before its leaf is in the history.
struct Execution {
    ctx: ExecutionContext,
    outcomes: Vec<TxOutcome>,
    next_set: Option<ValidatorSet>,
    statements: Vec<Statement>,
}

/// Decodes the transactions of a block and verifies every signature. Callers that have verified
/// some of them before may build the list themselves.
///
/// # Errors
/// [`BlockInvalid::Decode`] or [`BlockInvalid::Signature`] with the index of the first bad transaction.
pub fn verify_body(state: &State, body: &Body) -> Result<Vec<Verified<Tx>>, BlockInvalid> {
    // Checked before any decoding, because each transaction costs a signature check.
    if body.0.len() > BLOCK_TXS_MAX {
        return Err(BlockInvalid::TooMany(body.0.len()));
    }
    let decode = |(index, bytes): (usize, &Vec<u8>)| {
        let signed = Signed::<Tx>::from_bytes(bytes)
            .map_err(|error| BlockInvalid::Decode { index, error })?;
        signed.verify(&state.chain_id()).map_err(|_| BlockInvalid::Signature { index })
    };
    body.0.iter().enumerate().map(decode).collect()
}

impl State {
    /// Executes a block and returns the new state.
    ///
    /// # Errors
    /// [`BlockInvalid`] for the first rule that the block breaks. `InvariantBroken` indicates a
    /// bug, and the node must stop.
    pub fn apply(
        &self,
        header: &Header,
        txs: &[Verified<Tx>],
    ) -> Result<AppliedBlock, BlockInvalid> {
        let applied = self.apply_checked(self.check_header(header)?, txs)?;
        applied.check_results(header)?;
        Ok(applied)
    }

    /// As [`Self::apply`], for callers that have called [`Self::check_header`] before they decoded
    /// the body. They must call [`AppliedBlock::check_results`] afterwards.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub fn apply_checked(
        &self,
        context: BlockContext,
        txs: &[Verified<Tx>],
    ) -> Result<AppliedBlock, BlockInvalid> {
        let Execution { mut ctx, outcomes, next_set, statements } = self.execute(context, txs)?;
        let results_root = results_root(&statements);
        history::append_block(&mut ctx, &results_root);
        // The check scans the whole state, which is too slow for every block of a large chain.
        if cfg!(debug_assertions) || context.height.0.is_multiple_of(self.invariant_interval()) {
            ctx.state.check_invariants()?;
        }
        let ExecutionContext { mut state, events, moves, .. } = ctx;
        let changes = state.commit_changes()?;
        Ok(AppliedBlock {
            state,
            events,
            outcomes,
            moves,
            changes,
            next_set,
            statements,
            results_root,
            before: self.clone(),
        })
    }

    fn execute(
        &self,
        context: BlockContext,
        txs: &[Verified<Tx>],
    ) -> Result<Execution, BlockInvalid> {
        let mut ctx = ExecutionContext::new(self.clone(), context);
        jobs::count_slow_block(&mut ctx)?;
        let outcomes = execute_transactions(&mut ctx, txs)?;
        let next_set = end_block(&mut ctx, txs, &outcomes)?;
        // Statements come after the end-of-block steps, which decide most jobs.
        let statements = history::statements(&ctx, self)?;
        Ok(Execution { ctx, outcomes, next_set, statements })
    }

    /// No statement depends on the id of its block, so a builder can learn them before it has a header.
    fn results_root_of(
        &self,
        context: BlockContext,
        txs: &[Verified<Tx>],
    ) -> Result<Digest, BlockInvalid> {
        Ok(results_root(&self.execute(context, txs)?.statements))
    }

    /// Number of blocks from one check of all invariants to the next.
    fn invariant_interval(&self) -> u64 {
        if !self.is_local() {
            return self.params().scaled_blocks(INVARIANT_CHECK_BLOCKS);
        }
        let blocks = self.accounts.len().max(self.deposits.len()).div_ceil(LOCAL_CHECK_ACCOUNTS);
        let blocks = u64::try_from(blocks).unwrap_or(INVARIANT_CHECK_BLOCKS);
        blocks.clamp(1, INVARIANT_CHECK_BLOCKS)
    }
}

/// Executes the transactions. Evidence must come first and is limited in size.
fn execute_transactions(
    ctx: &mut ExecutionContext,
    txs: &[Verified<Tx>],
) -> Result<Vec<TxOutcome>, BlockInvalid> {
    if txs.len() > BLOCK_TXS_MAX {
        return Err(BlockInvalid::TooMany(txs.len()));
    }
    let mut outcomes = Vec::new();
    let mut evidence_bytes: usize = 0;
    let mut has_non_evidence = false;
    for (index, tx) in txs.iter().enumerate() {
        if TxClass::of(&tx.message().body) == TxClass::Evidence {
            evidence_bytes = evidence_bytes.saturating_add(tx.byte_len());
            if has_non_evidence || evidence_bytes > BLOCK_EVIDENCE_BYTES_MAX {
                return Err(BlockInvalid::Evidence { index });
            }
        } else {
            has_non_evidence = true;
        }
        outcomes.push(execute(ctx, tx, NonceRule::Next).map_err(|error| match error {
            // A bug here must stop the node, and not make it vote against a valid block.
            TxError::InvariantBroken(breach) => BlockInvalid::InvariantBroken(breach),
            error => BlockInvalid::Tx { index, error },
        })?);
    }
    Ok(outcomes)
}

/// Runs the end-of-block steps. Returns the scheduled validator set if it has changed.
fn end_block(
    ctx: &mut ExecutionContext,
    txs: &[Verified<Tx>],
    outcomes: &[TxOutcome],
) -> Result<Option<ValidatorSet>, InvariantBroken> {
    let BlockContext { height, time_ms, id, builder, .. } = ctx.block;
    // These steps are consensus rules, and so is their order. Until the new head is stored below,
    // `ctx.state.height()` is that of the previous block.
    staking::reward_builder(ctx, fees::of_builder(outcomes))?;
    #[cfg(feature = "rehearsal")]
    crate::rehearsal::end_block(ctx)?;
    // Before the jobs, so that they replace a proposer who has missed its turn in this very block.
    staking::record_turns(ctx)?;
    staking::apply_rotations(ctx)?;
    // A pause or a cancellation that passes in this block comes in time for its jobs and slashes.
    governance::end_block(ctx)?;
    members::end_block(ctx)?;
    jobs::end_block(ctx)?;
    // After the jobs, so that a deposit which has waited for its model's last job is returned at
    // once.
    registry::end_block(ctx)?;
    // Slashes come before the payout of unbonded stake, which waits for them.
    staking::execute_held_slashes(ctx)?;
    staking::pay_matured(ctx)?;
    evidence::remove_expired(ctx);
    // The set is fixed only now, after every step that can change a voting power.
    let next_set = staking::schedule_set(ctx);
    let scheduled_proposer = ctx.state.advance_priorities(time_ms);
    // Nobody waits for the proof of a reveal, so it causes no further block.
    let is_reveal = |tx: &Verified<Tx>| {
        ctx.state.has_protocol(2)
            && matches!(&tx.message().body, TxBody::Report(report) if jobs::only_reveals(report))
    };
    let has_txs = !txs.iter().all(is_reveal);
    let head = ChainHead { height, time_ms, block: id, has_txs, ..ctx.state.head() };
    ctx.state.chain.put(SingletonKey, head);
    ctx.state
        .blocks
        .put(height, BlockRecord { version: 1, block: id, time_ms, scheduled_proposer });
    ctx.state.prune_blocks(height, time_ms);
    // Last, so that no step of this block sees the new protocol.
    governance::begin_upgrade(ctx);
    let txs = u32::try_from(outcomes.len()).unwrap_or(u32::MAX);
    ctx.emit(Event::Block { height, id, builder, txs });
    Ok(next_set)
}
