//! Double-signing protection: a consensus key signs one value per (height, round, step), also
//! across restarts. CometBFT keeps the same data in `priv_validator_state.json`.
//!
//! [`LastSigned`] is a watermark of the last signature. The key signs nothing below it, and at the
//! watermark only the same digest again. The crate `consensus` checks this before it logs a message,
//! and `storage` checks it again before the message is durable and may be signed. A remote signer
//! trusts neither, and has a [`Guard`] of its own.

mod guard;
mod signable;

use std::cmp::Ordering;
use std::fmt;

use bincode::{Decode, Encode};
use thiserror::Error;

pub use self::guard::{Admitted, Guard, GuardError};
pub use self::signable::Signable;
use crate::digest::Digest;
use crate::units::{Height, Round};
use crate::vote::{Proposal, Vote, VoteKind};

/// Highest watermark that an operator may set. The limit catches typing errors, which matter because a
/// watermark can never be lowered. One block a second reaches it in 34,000 years.
pub const FLOOR_MAX: u64 = 1 << 40;

/// The steps of a round at which a validator signs, in order. The discriminants are stored on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum Step {
    Propose = 1,
    Prevote = 2,
    Precommit = 3,
}

impl Step {
    /// The step that is written as this byte.
    #[must_use]
    pub const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Propose),
            2 => Some(Self::Prevote),
            3 => Some(Self::Precommit),
            _ => None,
        }
    }
}

impl From<VoteKind> for Step {
    fn from(kind: VoteKind) -> Self {
        match kind {
            VoteKind::Prevote => Self::Prevote,
            VoteKind::Precommit => Self::Precommit,
        }
    }
}

/// The position of a signature. A key signs at most one message at each, and a node logs them in
/// ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct SignPoint {
    pub height: Height,
    pub round: Round,
    pub step: Step,
}

impl SignPoint {
    #[must_use]
    pub const fn new(height: Height, round: Round, step: Step) -> Self {
        Self { height, round, step }
    }

    /// The last point of a height.
    #[must_use]
    pub const fn end_of(height: Height) -> Self {
        Self::new(height, Round::MAX, Step::Precommit)
    }
}

impl Vote {
    /// The position of its signature.
    #[must_use]
    pub fn point(&self) -> SignPoint {
        SignPoint::new(self.height, self.round, self.kind.into())
    }
}

impl Proposal {
    /// The position of its signature.
    #[must_use]
    pub const fn point(&self) -> SignPoint {
        SignPoint::new(self.height, self.round, Step::Propose)
    }
}

impl fmt::Display for SignPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let height = self.height;
        let round = self.round;
        let step = self.step;
        write!(f, "height {height}, round {round}, {step:?}")
    }
}

/// Identifies a signed message by its position and its signing digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct SignMark {
    pub point: SignPoint,
    pub digest: Digest,
}

/// A signature that would contradict, or could contradict, an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("refused to sign at {requested}: already signed at {last}")]
pub struct SignRefused {
    /// The point that was to be signed.
    pub requested: SignPoint,
    /// The last point signed before.
    pub last: SignPoint,
}

/// The last-signed watermark of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct LastSigned {
    /// The highest point known to be signed.
    pub point: SignPoint,
    /// Digest of the message signed at `point`. If it is unknown, nothing is signed there again.
    pub digest: Option<Digest>,
}

impl From<SignMark> for LastSigned {
    fn from(mark: SignMark) -> Self {
        Self { point: mark.point, digest: Some(mark.digest) }
    }
}

impl LastSigned {
    /// A watermark that forbids all signatures up to the end of a height.
    #[must_use]
    pub const fn end_of(height: Height) -> Self {
        Self { point: SignPoint::end_of(height), digest: None }
    }

    /// Raises the watermark for a signature that is about to be made. `mark` must be above the
    /// watermark, or repeat the last signature.
    ///
    /// # Errors
    /// [`SignRefused`] otherwise; the watermark is then unchanged.
    pub fn advance(&mut self, mark: &SignMark) -> Result<(), SignRefused> {
        let next = Self::from(*mark);
        if mark.point > self.point || next == *self {
            *self = next;
            Ok(())
        } else {
            Err(SignRefused { requested: mark.point, last: self.point })
        }
    }

    /// The higher of two watermarks of one key. Two different signatures at one point leave the digest
    /// unknown.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        match self.point.cmp(&other.point) {
            Ordering::Less => other,
            Ordering::Greater => self,
            Ordering::Equal if self.digest == other.digest => self,
            Ordering::Equal => Self { point: self.point, digest: None },
        }
    }

    /// Whether a signature of this key must have been made by another host: it is above the watermark,
    /// or differs from what was signed there.
    #[must_use]
    pub fn is_foreign(&self, mark: &SignMark) -> bool {
        mark.point > self.point
            || (mark.point == self.point && self.digest.is_some_and(|own| own != mark.digest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::sha256;

    fn mark(height: u64, round: u32, step: Step, value: &[u8]) -> SignMark {
        SignMark {
            point: SignPoint::new(Height(height), Round(round), step),
            digest: sha256(value),
        }
    }

    #[test]
    fn signs_upwards_and_repeats_only_the_last() {
        use Step::{Precommit, Prevote, Propose};
        let last = LastSigned::from(mark(5, 2, Prevote, b"a"));
        let table = [
            (mark(4, 9, Precommit, b"a"), false),
            (mark(5, 1, Precommit, b"a"), false),
            (mark(5, 2, Propose, b"a"), false),
            (mark(5, 2, Prevote, b"b"), false),
            (mark(5, 2, Prevote, b"a"), true),
            (mark(5, 2, Precommit, b"b"), true),
            (mark(5, 3, Propose, b"b"), true),
            (mark(6, 0, Propose, b"b"), true),
        ];
        for (requested, is_allowed) in table {
            let mut moved = last;
            let refused = SignRefused { requested: requested.point, last: last.point };
            let (outcome, after) =
                if is_allowed { (Ok(()), requested.into()) } else { (Err(refused), last) };
            assert_eq!(moved.advance(&requested), outcome, "{requested:?}");
            assert_eq!(moved, after, "{requested:?}");
        }
    }

    #[test]
    fn a_height_that_is_over_is_never_signed_again() {
        let mut last = LastSigned::end_of(Height(5));
        let at_end = mark(5, u32::MAX, Step::Precommit, b"");
        assert!(last.advance(&at_end).is_err());
        assert!(last.advance(&mark(6, 0, Step::Propose, b"")).is_ok());
    }

    /// An imported watermark has no digest, so a message at its point may be this host's own.
    #[test]
    fn a_signature_at_a_point_with_unknown_digest_is_not_foreign() {
        let mut last = LastSigned { digest: None, ..mark(4, 0, Step::Precommit, b"").into() };
        assert!(!last.is_foreign(&mark(4, 0, Step::Precommit, b"a")));
        assert!(last.is_foreign(&mark(4, 1, Step::Propose, b"a")));
        assert!(last.advance(&mark(4, 0, Step::Precommit, b"a")).is_err());
    }

    #[test]
    fn two_signatures_at_one_point_allow_neither() {
        let one = mark(1, 0, Step::Prevote, b"a");
        let other = mark(1, 0, Step::Prevote, b"b");
        let mut last = LastSigned::from(one).max(other.into());
        assert_eq!((last.point, last.digest), (one.point, None));
        assert!(last.advance(&one).is_err());
        assert!(last.advance(&mark(1, 0, Step::Precommit, b"a")).is_ok());
    }
}
