//! Evidence of double signing: two conflicting votes or proposals of one validator for the same
//! height and round. This module executes `SubmitEvidence` transactions.
//!
//! The offender is tombstoned, and its slash is held (`crate::staking`). Evidence expires once the
//! offence is older than both chain parameters `evidence_age_blocks` and `evidence_age_ms`.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{EvidenceId, ValidatorId};
use palisade_protocol::events::{Event, Offence};
use palisade_protocol::evidence::{Equivocation, EvidenceKind, evidence_id};
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::tx::SubmitEvidence;
use palisade_protocol::units::{Height, TimeMs};

use crate::authorization::TxSender;
use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::money::InvariantBroken;
use crate::staking::{ExitReason, hold_double_signing, tombstone};
use crate::state::State;
use crate::table::TableRow;

/// Accepted evidence. The record is stored until the evidence expires, so that no offence is slashed twice.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct EvidenceRecord {
    pub version: u8,
    pub kind: EvidenceKind,
    pub validator: ValidatorId,
    /// Height of the offence.
    pub height: Height,
    /// Height of the block that included the evidence.
    pub accepted: Height,
}

impl Canonical for EvidenceRecord {
    const BYTES_MAX: usize = 80;
}

impl TableRow for EvidenceRecord {
    type Key = EvidenceId;
    const MODULE: u8 = 6;
    const KIND: u8 = 0;
}

/// Verifies evidence, the cheapest checks first, and punishes the offender.
pub(crate) fn submit(
    ctx: &mut ExecutionContext,
    sender: TxSender,
    body: &SubmitEvidence,
) -> Result<(), TxError> {
    let pair = Equivocation::parse(body.kind, &body.a, &body.b)?;
    let height = pair.height();
    let key = pair.signer();
    // Consensus keys are never reassigned, so the key identifies the validator at every height.
    let validator = ctx.state.key_holder(&key).ok_or(TxError::NotMember)?;
    let id = evidence_id(pair.kind(), &validator, height, pair.round());
    // The id names the offence and not the two messages, so another pair for it is known too.
    if ctx.state.evidence.contains(&id) {
        return Err(TxError::EvidenceKnown);
    }
    if height > ctx.block.height {
        return Err(TxError::EvidenceFuture { height });
    }
    let now = ctx.block.height;
    let time = ctx.block.time_ms;
    if ctx.state.evidence_expired(height, now, time) && !InjectedFault::ExpiredEvidence.is_active()
    {
        return Err(TxError::EvidenceExpired);
    }
    // The key must have had voting power at that height. Otherwise the thief of a replaced key
    // could have its validator slashed at any time.
    let member = ctx.state.member_at(height, &key).ok_or(TxError::NotMember)?;
    let row = ctx.state.validators.get(&member.id).ok_or(TxError::NotMember)?;
    // Only a tombstone ends the liability. A validator that has withdrawn its stake or was expelled
    // can still be slashed while that stake unbonds.
    if matches!(row.exit, Some(ExitReason::Tombstoned(_))) {
        return Err(TxError::AlreadyTombstoned);
    }
    pair.verify(&ctx.state.chain_id())?;
    punish(ctx, sender, pair.kind(), member.id, height, id)?;
    Ok(())
}

/// Tombstones a validator and holds its slash.
fn punish(
    ctx: &mut ExecutionContext,
    sender: TxSender,
    kind: EvidenceKind,
    validator: ValidatorId,
    height: Height,
    evidence: EvidenceId,
) -> Result<(), InvariantBroken> {
    let offence = match kind {
        EvidenceKind::DoubleVote => Offence::DoubleVote,
        EvidenceKind::DoubleProposal => Offence::DoubleProposal,
    };
    let reporter = match sender {
        TxSender::Wallet(address) => address,
        // A session key has no account, so the reward goes to where its validator is paid.
        TxSender::Session { validator, .. } => ctx.payout_of(&validator)?,
    };
    let accepted = ctx.block.height;
    ctx.state
        .evidence
        .put(evidence, EvidenceRecord { version: 1, kind, validator, height, accepted });
    ctx.emit(Event::EvidenceAccepted { evidence, kind, validator, reporter });
    hold_double_signing(ctx, validator, offence, (evidence, reporter))?;
    tombstone(ctx, validator, evidence)?;
    ctx.emit(Event::Tombstoned { validator, evidence });
    Ok(())
}

impl State {
    /// Whether evidence of an offence at height `at` has expired in the block with height `now` and
    /// timestamp `time`.
    #[must_use]
    pub fn evidence_expired(&self, at: Height, now: Height, time: TimeMs) -> bool {
        let params = self.params();
        // Both limits must have passed: blocks come faster under load, and time jumps after a halt.
        if now.0.saturating_sub(at.0) <= params.evidence_age_blocks {
            return false;
        }
        // An old block without a record counts as being as old as the last one before it that has one.
        match self.blocks.last_up_to(&at) {
            Some((_, block)) => time.0.saturating_sub(block.time_ms.0) > params.evidence_age_ms.0,
            // The record of a block is pruned only after its evidence has expired.
            None => true,
        }
    }

    /// The lowest height whose evidence had not expired as of the last block.
    pub fn evidence_height_min(&self) -> Height {
        let head = self.head();
        let is_expired = |at| self.evidence_expired(Height(at), head.height, head.time_ms);
        let mut low = self.blocks.first().map_or(Height::ZERO, |(at, _)| *at).0;
        let mut high = head.height.0;
        // Binary search works because evidence expires in the order of heights.
        while low < high {
            let middle = low.saturating_add(high.saturating_sub(low) >> 1);
            if is_expired(middle) {
                low = middle.saturating_add(1);
            } else {
                high = middle;
            }
        }
        Height(low)
    }
}

/// Deletes the records of expired evidence, at the end of a block.
pub(crate) fn remove_expired(ctx: &mut ExecutionContext) {
    let now = ctx.block.height;
    let time = ctx.block.time_ms;
    let expired: Vec<EvidenceId> = ctx
        .state
        .evidence
        .iter()
        .filter(|(_, record)| ctx.state.evidence_expired(record.height, now, time))
        .map(|(id, _)| *id)
        .collect();
    for evidence in expired {
        ctx.state.evidence.remove(&evidence);
        ctx.emit(Event::EvidenceExpired { evidence });
    }
}
