//! Selection of transactions for a new block, by its proposer. Evidence comes first, then the free
//! validator transactions, then paid transactions by fee per byte, each sender's in nonce order.
//! Reports that consist mostly of stale entries come last, because padding them costs nothing.
//!
//! Each transaction in the mempool is valid by itself, but it may fail after another that spends
//! the same money. The selection therefore executes each one on a draft of the block. The first
//! `FREE_DROPS_MAX` paid transactions that fail are dropped from the mempool without a fee. Further
//! ones are included at the end of the block and pay their fees. Otherwise an attacker could, at no
//! cost, keep proposers busy with transactions that offer high fees and then fail.
//! `FAILED_EFFORT_MAX` limits the work spent on failed attempts.

use std::collections::{BTreeMap, BinaryHeap};

use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::limits::{BLOCK_BYTES_MAX, BLOCK_EVIDENCE_BYTES_MAX};
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{Tx, TxBody, fee_for};
use palisade_protocol::units::{Amount, Height, TimeMs};

use crate::admission::TxClass;
use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::jobs;
use crate::money::InvariantBroken;
use crate::state::State;
use crate::transaction::{NonceRule, execute};

/// Length prefix of each transaction in a block, and of the list of them.
const LENGTH_BYTES: usize = 8;
/// A fee is multiplied by this before it is divided by the length, so that fractions of an upal for each byte
/// still order transactions.
const RANK_SCALE: u128 = 1 << 20;
/// Number of paid transactions per block that may be dropped without a fee before failing ones are
/// charged. An invalid transaction counts too, but is always dropped: no block may include it.
const FREE_DROPS_MAX: usize = 64;
/// Maximum work for failed attempts in each [`TxClass`]. The work of a transaction is measured by
/// the fee formula ([`fee_for`]), even if the transaction is free. The limit is 4 upal (the
/// smallest unit of money) for each byte of a full block. A block full of transfers pays more than
/// that, so the failed attempts of a class take less time than building such a block.
const FAILED_EFFORT_MAX: Amount = Amount(4 << 20);
// The limit above must change with the size of a block.
const _: () = assert!(BLOCK_BYTES_MAX == 1 << 20);

/// The result of [`select`]. Transactions are given by their index in its `pool`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TxSelection {
    /// The included transactions, in the order of the block.
    pub taken: Vec<usize>,
    /// Transactions that failed, with the reason. The mempool drops them.
    pub dropped: Vec<(usize, TxError)>,
}

/// The bytes that are still free in the block: in total, and for evidence.
struct BlockSpace {
    bytes: usize,
    evidence: usize,
}

impl BlockSpace {
    /// The space that remains after this transaction; `None` if the transaction does not fit.
    fn after(&self, tx: &Verified<Tx>) -> Option<Self> {
        let len = tx.byte_len();
        let evidence = match TxClass::of(&tx.message().body) {
            TxClass::Evidence => self.evidence.checked_sub(len),
            _ => Some(self.evidence),
        };
        Some(Self {
            bytes: self.bytes.checked_sub(len.saturating_add(LENGTH_BYTES))?,
            evidence: evidence?,
        })
    }
}

/// Priority of a transaction: its fee per byte, times [`RANK_SCALE`]. The earlier arrival
/// wins a tie.
fn rank(tx: &Verified<Tx>, index: usize) -> (u128, std::cmp::Reverse<usize>) {
    let len = u128::try_from(tx.byte_len()).unwrap_or(u128::MAX).max(1);
    let fee = u128::from(tx.message().fee.0).saturating_mul(RANK_SCALE);
    (fee.checked_div(len).unwrap_or(0), std::cmp::Reverse(index))
}

/// The next transaction of a sender: its rank, the sender, and its index in the pool.
type NextTx = ((u128, std::cmp::Reverse<usize>), Address, usize);

/// Indexes of transactions that pay fees, by sender and nonce.
struct TxsBySender(BTreeMap<Address, BTreeMap<u64, usize>>);

impl TxsBySender {
    fn of(pool: &[&Verified<Tx>]) -> Self {
        let mut senders: BTreeMap<Address, BTreeMap<u64, usize>> = BTreeMap::new();
        for (index, tx) in pool.iter().enumerate() {
            if TxClass::of(&tx.message().body) == TxClass::Paid {
                let nonces = senders.entry(tx.message().signer.address()).or_default();
                nonces.insert(tx.message().nonce, index);
            }
        }
        Self(senders)
    }

    /// Removes and returns transactions whose nonces have been used.
    fn remove_stale(&mut self, state: &State) -> Vec<(usize, TxError)> {
        let mut stale = Vec::new();
        for (sender, nonces) in &mut self.0 {
            let expected = state.account(sender).nonce;
            let waiting = nonces.split_off(&expected);
            let used = std::mem::replace(nonces, waiting).into_iter();
            stale.extend(
                used.map(|(nonce, index)| (index, TxError::StaleNonce { nonce, expected })),
            );
        }
        stale
    }

    /// Takes the next transaction of every sender, as a queue with the highest rank first.
    fn next_of_all(&mut self, state: &State, pool: &[&Verified<Tx>]) -> BinaryHeap<NextTx> {
        let senders: Vec<Address> = self.0.keys().copied().collect();
        let next = senders.into_iter();
        next.filter_map(|sender| self.take_next(sender, state, pool)).collect()
    }

    /// Removes and returns the transaction with the sender's next nonce.
    fn take_next(
        &mut self,
        sender: Address,
        state: &State,
        pool: &[&Verified<Tx>],
    ) -> Option<NextTx> {
        let next = state.account(&sender).nonce;
        let index = self.0.get_mut(&sender)?.remove(&next)?;
        let tx = pool.get(index)?;
        Some((rank(tx, index), sender, index))
    }

    /// Removes the remaining transactions of a sender after one of them was dropped.
    fn remove_rest(&mut self, sender: Address, state: &State) -> Vec<(usize, TxError)> {
        let expected = state.account(&sender).nonce;
        let rest = self.0.remove(&sender).unwrap_or_default().into_iter();
        rest.map(|(nonce, index)| (index, TxError::NonceGap { nonce, expected })).collect()
    }
}

/// The result of trying to add a transaction to the block.
enum InclusionResult {
    Included,
    /// It does not fit, or an earlier nonce is missing. It stays in the mempool.
    Postponed,
    /// Its execution failed. It could still be included and pay its fee.
    Failed(TxError),
    /// A block with this transaction would be invalid.
    Invalid(TxError),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum IncludeIf {
    Succeeds,
    /// Also if its execution fails, so that it pays its fee.
    AnyOutcome,
}

struct BlockDraft<'a> {
    ctx: ExecutionContext,
    space: BlockSpace,
    pool: &'a [&'a Verified<Tx>],
    selection: TxSelection,
    /// Work for failed attempts in the current class, measured as for [`FAILED_EFFORT_MAX`].
    failed_effort: Amount,
}

/// Selects the transactions of a block from `pool`, the mempool in order of arrival. The encoded
/// list of the selected transactions has at most `bytes_max` bytes.
///
/// # Errors
/// [`InvariantBroken`] if executing a transaction breaks an invariant: the node must stop, and the
/// transaction is not at fault.
pub fn select(
    state: &State,
    builder: ValidatorId,
    time_ms: TimeMs,
    pool: &[&Verified<Tx>],
    bytes_max: usize,
) -> Result<TxSelection, InvariantBroken> {
    let mut draft = BlockDraft {
        ctx: ExecutionContext::new(state.clone(), state.next_context(builder, time_ms)),
        space: BlockSpace {
            bytes: bytes_max.saturating_sub(LENGTH_BYTES),
            evidence: BLOCK_EVIDENCE_BYTES_MAX,
        },
        pool,
        selection: TxSelection::default(),
        failed_effort: Amount::ZERO,
    };
    let class = |tx: &Tx| TxClass::of(&tx.body);
    draft.include_free(|tx| class(tx) == TxClass::Evidence)?;
    draft.include_free(|tx| class(tx) == TxClass::Validator && !is_padded(state, tx))?;
    draft.include_paid()?;
    draft.include_free(|tx| is_padded(state, tx))?;
    Ok(draft.selection)
}

fn is_padded(state: &State, tx: &Tx) -> bool {
    match (&tx.body, state.session_holder(&tx.signer)) {
        (TxBody::Report(report), Some(sender)) => jobs::is_padded(state, &sender, report),
        _ => false,
    }
}

/// The height that last included a report of the sender of this report.
fn last_heard(state: &State, tx: &Tx) -> Option<Height> {
    let sender =
        state.session_holder(&tx.signer).filter(|_| matches!(tx.body, TxBody::Report(_)))?;
    Some(state.validators.get(&sender)?.last_report?.included)
}

impl BlockDraft<'_> {
    /// Includes these transactions, which pay no fees, in order of arrival. Among reports, those of the
    /// validators that have waited longest come first, so that full blocks do not leave out the same ones.
    fn include_free(&mut self, is_chosen: impl Fn(&Tx) -> bool) -> Result<(), InvariantBroken> {
        // Each class has its own budget, so failures in one cannot keep another out of the block.
        self.failed_effort = Amount::ZERO;
        let mut chosen: Vec<_> =
            self.pool.iter().enumerate().filter(|(_, tx)| is_chosen(tx.message())).collect();
        chosen.sort_by_cached_key(|(_, tx)| last_heard(&self.ctx.state, tx.message()));
        for (index, _) in chosen {
            if self.failed_effort > FAILED_EFFORT_MAX {
                return Ok(());
            }
            if let InclusionResult::Failed(error) | InclusionResult::Invalid(error) =
                self.try_include(index, IncludeIf::Succeeds)?
            {
                self.selection.dropped.push((index, error));
            }
        }
        Ok(())
    }

    /// Includes paid transactions by rank. A sender's next transaction enters the queue once its
    /// predecessor is included.
    fn include_paid(&mut self) -> Result<(), InvariantBroken> {
        self.failed_effort = Amount::ZERO;
        let mut senders = TxsBySender::of(self.pool);
        let stale = senders.remove_stale(&self.ctx.state);
        self.selection.dropped.extend(stale);
        let mut queue = senders.next_of_all(&self.ctx.state, self.pool);
        let mut dropped = 0;
        let mut failed = Vec::new();
        while self.failed_effort <= FAILED_EFFORT_MAX
            && let Some((_, sender, index)) = queue.pop()
        {
            match self.try_include(index, IncludeIf::Succeeds)? {
                InclusionResult::Included => {
                    queue.extend(senders.take_next(sender, &self.ctx.state, self.pool))
                }
                InclusionResult::Postponed => {}
                // Its sender is not at fault, so it does not use up one of the free drops.
                InclusionResult::Invalid(error @ TxError::QueueFull { .. }) => {
                    self.drop_with_successors(
                        index,
                        error,
                        senders.remove_rest(sender, &self.ctx.state),
                    );
                }
                InclusionResult::Failed(_) if dropped >= FREE_DROPS_MAX => {
                    failed.push((sender, index))
                }
                InclusionResult::Failed(error) | InclusionResult::Invalid(error) => {
                    dropped = dropped.saturating_add(1);
                    self.drop_with_successors(
                        index,
                        error,
                        senders.remove_rest(sender, &self.ctx.state),
                    );
                }
            }
        }
        // Transactions that failed after the free drops were used up are included to pay their
        // fees.
        for (sender, index) in failed {
            if let InclusionResult::Failed(error) | InclusionResult::Invalid(error) =
                self.try_include(index, IncludeIf::AnyOutcome)?
            {
                self.drop_with_successors(
                    index,
                    error,
                    senders.remove_rest(sender, &self.ctx.state),
                );
            }
        }
        Ok(())
    }

    /// Drops a transaction together with `rest`, the later transactions of its sender.
    fn drop_with_successors(&mut self, index: usize, error: TxError, rest: Vec<(usize, TxError)>) {
        self.selection.dropped.push((index, error));
        self.selection.dropped.extend(rest);
    }

    /// Executes a transaction, and includes it if it fits and satisfies the condition.
    fn try_include(
        &mut self,
        index: usize,
        condition: IncludeIf,
    ) -> Result<InclusionResult, InvariantBroken> {
        let Some(tx) = self.pool.get(index) else {
            return Ok(InclusionResult::Postponed);
        };
        // The space is checked first, so that a transaction that does not fit is not executed.
        let Some(left) = self.space.after(tx) else {
            return Ok(InclusionResult::Postponed);
        };
        let savepoint = self.ctx.savepoint();
        let attempt = match execute(&mut self.ctx, tx, NonceRule::Next) {
            Ok(outcome) => match outcome.refused {
                Some(error) if condition == IncludeIf::Succeeds => InclusionResult::Failed(error),
                _ => InclusionResult::Included,
            },
            Err(TxError::InvariantBroken(broken)) => return Err(broken),
            Err(TxError::NonceGap { .. }) => InclusionResult::Postponed,
            Err(error) => InclusionResult::Invalid(error),
        };
        if matches!(attempt, InclusionResult::Included) {
            self.space = left;
            self.selection.taken.push(index);
        } else if matches!(attempt, InclusionResult::Invalid(TxError::QueueFull { .. })) {
            // This can never be charged, so a flood must not use up the effort that others need.
            self.ctx.roll_back(savepoint);
        } else {
            self.ctx.roll_back(savepoint);
            let cost = fee_for(tx.byte_len(), tx.message().body.signature_checks());
            self.failed_effort = self.failed_effort.saturating_add(cost);
        }
        Ok(attempt)
    }
}
