//! Anchors of validators' audit logs. An anchor is the size and Merkle root of a log, published on
//! the chain so that later changes to the log can be detected.
//!
//! To replace its anchor, a validator must prove that the log has only grown. Otherwise the chain
//! records a permanent *gap*. So if a validator has no gaps, a log that matches its newest anchor
//! contains every record that was ever anchored, even if its keys were stolen.

use bincode::{Decode, Encode};
use palisade_protocol::audit::{Anchor, AnchorUpdate};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::Event;
use palisade_protocol::units::Height;

use crate::context::ExecutionContext;
use crate::money::InvariantBroken;

/// What the chain knows about the audit log of a validator.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct AnchoredLog {
    pub anchor: Anchor,
    /// Number of anchors that were replaced without a proof.
    pub gaps: u32,
    pub last_gap: Option<AuditGap>,
}

/// An anchor that was replaced without a proof, in the block of `height`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct AuditGap {
    pub height: Height,
    pub lost: Anchor,
}

/// Stores the new anchor of a validator, unless the update is meant for another than its current one.
pub(crate) fn update_anchor(
    ctx: &mut ExecutionContext,
    validator: ValidatorId,
    update: &AnchorUpdate,
) -> Result<(), InvariantBroken> {
    let stored = ctx.state.validators.get(&validator).and_then(|row| row.audit);
    let anchor = update.anchor;
    if stored.map(|log| log.anchor) != update.replaces || update.replaces == Some(anchor) {
        return Ok(());
    }
    let log = match stored {
        None => AnchoredLog { anchor, gaps: 0, last_gap: None },
        Some(log) if log.anchor.is_prefix_of(&anchor, &update.proof) => {
            AnchoredLog { anchor, ..log }
        }
        // The new anchor is accepted all the same, or a validator that has lost its disk could
        // never publish one again.
        Some(AnchoredLog { anchor: lost, gaps, .. }) => {
            ctx.emit(Event::AuditGap { validator, records: lost.size });
            let last_gap = Some(AuditGap { height: ctx.block.height, lost });
            AnchoredLog { anchor, gaps: gaps.saturating_add(1), last_gap }
        }
    };
    ctx.update_validator(validator, |row| row.audit = Some(log))
}
