//! Decides which claim of a depositor is checked next, and remembers the verdicts. Pure.
//!
//! Where only members have access, a deposit counts once enough validators have found its
//! [`FileClaim`] true. A check hashes the whole file of the model, so only one runs at a time, and a
//! claim is checked once. Its verdict is forgotten when the chain no longer waits for it. Each waiting
//! claim has paid a fee, which bounds both the work and the memory.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use std::collections::BTreeSet;

use palisade_protocol::deposit::FileClaim;
use palisade_protocol::units::Height;

/// The pause after a check that could not read its file doubles between these bounds.
const PAUSE_BLOCKS_MIN: u64 = 2;
const PAUSE_BLOCKS_MAX: u64 = 256;

/// The result of hashing this node's copy of a model for a [`FileClaim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimVerdict {
    True,
    /// The copy is intact, and gives another proof.
    False,
    /// The copy is missing or damaged, or the disk has failed. This says nothing about the claim.
    Unreadable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClaimCheck {
    Unchecked { due: Height, pause_blocks: u64 },
    True,
    False,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Claims {
    /// In the order of their turns.
    queue: Vec<(FileClaim, ClaimCheck)>,
    is_checking: bool,
}

impl Claims {
    /// Replaces the claims that wait for this validator. New ones join the end of the queue.
    pub(super) fn follow(&mut self, awaiting: &[FileClaim]) {
        let mut new: BTreeSet<FileClaim> = awaiting.iter().copied().collect();
        self.queue.retain(|(claim, _)| new.remove(claim));
        let unchecked = ClaimCheck::Unchecked { due: Height::ZERO, pause_blocks: PAUSE_BLOCKS_MIN };
        self.queue.extend(new.into_iter().map(|claim| (claim, unchecked)));
    }

    /// Returns the claim to check now, unless a check is running.
    pub(super) fn begin_check(&mut self, height: Height) -> Option<FileClaim> {
        if self.is_checking {
            return None;
        }
        let (claim, _) = self.queue.iter().find(
            |(_, progress)| matches!(progress, ClaimCheck::Unchecked { due, .. } if *due <= height),
        )?;
        self.is_checking = true;
        Some(*claim)
    }

    pub(super) fn end_check(&mut self, claim: &FileClaim, verdict: ClaimVerdict, height: Height) {
        self.is_checking = false;
        if let Some((_, progress)) = self.queue.iter_mut().find(|(other, _)| other == claim)
            && let ClaimCheck::Unchecked { pause_blocks, .. } = *progress
        {
            *progress = match verdict {
                ClaimVerdict::True => ClaimCheck::True,
                ClaimVerdict::False => ClaimCheck::False,
                ClaimVerdict::Unreadable => ClaimCheck::Unchecked {
                    due: height.plus(pause_blocks),
                    pause_blocks: pause_blocks.saturating_mul(2).min(PAUSE_BLOCKS_MAX),
                },
            };
        }
        // The member's other claims go last, so that one that makes many delays the others by one check.
        self.queue.sort_by_key(|(other, progress)| {
            other.member == claim.member && matches!(progress, ClaimCheck::Unchecked { .. })
        });
    }

    /// The true claim to report. A report has space for one.
    pub(super) fn confirmed(&self) -> Option<FileClaim> {
        let (claim, _) = self.queue.iter().find(|(_, progress)| *progress == ClaimCheck::True)?;
        Some(*claim)
    }
}
