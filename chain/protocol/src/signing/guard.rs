//! Decides what a remote signer may sign. It assumes that its nodes may be misconfigured or
//! compromised.
//!
//! - Only one message is signed at each step, and none in a round before that of the watermark.
//! - A height belongs to the node that asked first. The watermark does not say on which block the
//!   validator is locked: only the log of that node does.
//! - The height may rise only at a limited rate, so that one request with an absurd height cannot
//!   lock the key. An attacker who controls the node can still move the watermark days ahead within
//!   hours. The only remedy then is a new key with a new sign-state.

use bincode::{Decode, Encode};
use thiserror::Error;

use super::{LastSigned, SignMark, SignPoint, SignRefused};
use crate::codec::Canonical;
use crate::digest::Digest;
use crate::keys::Signature;
use crate::units::{Height, TimeMs};

/// Time that pays for one height: half of the block interval of a members' chain.
const MS_PER_HEIGHT: u64 = 50;
/// The credit of a signer that is in use: 10,000 heights.
const BURST_MS: u64 = 10_000 * MS_PER_HEIGHT;
/// A longer time without a signature is an outage, during which the chain may have continued.
const OUTAGE_MS: u64 = 60_000;

/// Why a vote or proposal must not be signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum GuardError {
    #[error(transparent)]
    Watermark(#[from] SignRefused),
    #[error("another node has signed at height {height}")]
    OtherNode { height: Height },
    #[error("height {requested} is too far ahead: at most {highest} may be signed now")]
    TooFarAhead { requested: Height, highest: Height },
}

/// The state that a signer keeps on disk. All its keys share it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Guard {
    last: LastSigned,
    /// The node that owns the height of `last`.
    owner: Option<Digest>,
    /// All signatures of the round of `last`, for a node that has lost them in a crash. It is empty at a
    /// floor.
    round: Vec<(SignMark, Signature)>,
    signed_at: TimeMs,
    /// What was left at `signed_at` to pay for further heights.
    credit_ms: u64,
}

impl Canonical for Guard {
    const BYTES_MAX: usize = 512;
}

/// Permission to answer a request.
#[derive(Debug)]
pub struct Admitted {
    next: Guard,
    mark: SignMark,
}

impl Admitted {
    /// The signature that this message already has. Nothing needs to be signed or stored then.
    #[must_use]
    pub fn stored(&self) -> Option<Signature> {
        let found = self.next.round.iter().find(|(mark, _)| *mark == self.mark);
        found.map(|(_, signature)| *signature)
    }

    /// The next state of the guard, which must be durable before the signature leaves the signer.
    #[must_use]
    pub fn signed(mut self, signature: Signature) -> Guard {
        if self.stored().is_none() {
            self.next.round.push((self.mark, signature));
        }
        self.next
    }
}

impl Guard {
    /// A guard that allows nothing up to and including the height `floor`.
    #[must_use]
    pub const fn new(floor: Height, now: TimeMs) -> Self {
        let last = LastSigned::end_of(floor);
        Self { last, owner: None, round: Vec::new(), signed_at: now, credit_ms: BURST_MS }
    }

    #[must_use]
    pub const fn watermark(&self) -> SignPoint {
        self.last.point
    }

    /// Decides whether `node`, which is any id that the caller has authenticated, gets this signature.
    ///
    /// # Errors
    /// [`GuardError`], if one of this module's rules forbids it.
    pub fn admit(&self, node: Digest, mark: SignMark, now: TimeMs) -> Result<Admitted, GuardError> {
        let requested = mark.point.height;
        let last = self.last.point;
        if requested == last.height && self.owner.is_some_and(|owner| owner != node) {
            return Err(GuardError::OtherNode { height: requested });
        }
        let mut admitted = Admitted { next: self.clone(), mark };
        // Before the watermark, which would refuse a prevote once the precommit is signed.
        if admitted.stored().is_some() || self.has_skipped(mark.point) {
            return Ok(admitted);
        }
        let next = &mut admitted.next;
        let credit_ms = self.credit_ms_at(now);
        next.last.advance(&mark)?;
        let cost_ms = requested.0.saturating_sub(last.height.0).saturating_mul(MS_PER_HEIGHT);
        let highest = last.height.plus(credit_ms / MS_PER_HEIGHT);
        next.credit_ms =
            credit_ms.checked_sub(cost_ms).ok_or(GuardError::TooFarAhead { requested, highest })?;
        next.owner = Some(node);
        next.signed_at = now;
        if (requested, mark.point.round) != (last.height, last.round) {
            next.round.clear();
        }
        Ok(admitted)
    }

    /// Whether `point` has no signature, although a later step of its round has one.
    ///
    /// The request for a prevote can be lost while that for the precommit arrives. If a validator is away,
    /// the others cannot leave the round without that prevote, so refusing it would halt the chain.
    fn has_skipped(&self, point: SignPoint) -> bool {
        let signed = || self.round.iter().map(|(mark, _)| mark.point);
        let is_later_step = |other: SignPoint| {
            (other.height, other.round) == (point.height, point.round) && other.step > point.step
        };
        signed().any(is_later_step) && signed().all(|other| other != point)
    }

    /// An outage earns credit without limit. What exceeds the burst then expires gradually, and not with the
    /// first signature, because a node that catches up may vote at old heights before it reaches the tip.
    fn credit_ms_at(&self, now: TimeMs) -> u64 {
        // A clock that was set back earns no credit.
        let elapsed_ms = now.0.saturating_sub(self.signed_at.0);
        let earned_ms = self.credit_ms.saturating_add(elapsed_ms);
        if elapsed_ms > OUTAGE_MS {
            earned_ms
        } else {
            earned_ms.min(BURST_MS).max(self.credit_ms.saturating_sub(elapsed_ms))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::codec::{decode_canonical, encode};
    use crate::signing::Step;
    use crate::units::Round;

    const DAY_MS: u64 = 86_400_000;

    fn prevote(guard: &mut Guard, height: u64, now_ms: u64) -> Result<(), GuardError> {
        let point = SignPoint::new(Height(height), Round::ZERO, Step::Prevote);
        let mark = SignMark { point, digest: Digest::ZERO };
        *guard = guard.admit(Digest::ZERO, mark, TimeMs(now_ms))?.signed(Signature([1; 64]));
        Ok(())
    }

    fn highest(guard: &mut Guard, now_ms: u64) -> u64 {
        match prevote(guard, 1 << 63, now_ms) {
            Err(GuardError::TooFarAhead { highest, .. }) => highest.0,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_skipped_step_is_signed_once_and_only_in_the_round_of_the_watermark() {
        use Step::{Precommit, Prevote, Propose};
        let mut guard = Guard::new(Height(4), TimeMs(0));
        for (height, round, step, value, is_signed) in [
            // Nothing is known about what was signed at a floor.
            (4, u32::MAX, Prevote, 0, false),
            (5, 1, Precommit, 0, true),
            (5, 0, Prevote, 0, false),
            (4, 1, Prevote, 0, false),
            (5, 1, Prevote, 0, true),
            (5, 1, Prevote, 1, false),
            (5, 1, Precommit, 1, false),
            (5, 2, Prevote, 0, true),
            (5, 1, Propose, 0, false),
        ] {
            let point = SignPoint::new(Height(height), Round(round), step);
            let mark = SignMark { point, digest: Digest([value; 32]) };
            let watermark = guard.watermark();
            let admitted = guard.admit(Digest::ZERO, mark, TimeMs(0));
            assert_eq!(admitted.is_ok(), is_signed, "{point}, value {value}");
            if let Ok(admitted) = admitted {
                guard = admitted.signed(Signature([1; 64]));
                assert_eq!(guard.watermark(), watermark.max(point));
            }
        }
    }

    #[test]
    fn a_thief_gets_one_burst_and_then_twenty_heights_a_second() {
        let mut guard = Guard::new(Height::ZERO, TimeMs(0));
        // A day of an idle chain saves nothing up.
        (1..=43_200).for_each(|height| prevote(&mut guard, height, 2_000 * height).unwrap());
        for second in 0..100 {
            let now_ms = DAY_MS + 1_000 * second;
            let height = highest(&mut guard, now_ms);
            assert_eq!(height, 43_200 + 9_999 + 20 * second);
            prevote(&mut guard, height, now_ms).unwrap();
        }
    }

    #[test]
    fn a_node_reaches_the_tip_after_an_outage_and_the_credit_then_expires() {
        let mut guard = Guard::new(Height::ZERO, TimeMs(0));
        let tip = DAY_MS / 500;
        prevote(&mut guard, 1, DAY_MS).unwrap();
        (0..=43_200).for_each(|n| prevote(&mut guard, tip + n, DAY_MS + 2_000 * n).unwrap());
        assert_eq!(highest(&mut guard, 2 * DAY_MS), tip + 43_200 + 9_999);
    }

    #[test]
    fn a_clock_that_is_set_back_stops_no_vote() {
        let mut guard = Guard::new(Height::ZERO, TimeMs(365 * DAY_MS));
        (1..20_000).for_each(|height| prevote(&mut guard, height, 500 * height).unwrap());
    }

    proptest! {
        #[test]
        fn a_step_gets_one_signature_and_a_height_one_node(
            requests in prop::collection::vec((0..2_u8, 0..8_u64, 0..2_u32, 1..=3_u8, 0..2_u8), 0..200),
        ) {
            let mut guard = Guard::new(Height::ZERO, TimeMs(0));
            let mut signed = BTreeMap::new();
            let mut owners = BTreeMap::new();
            for (serial, (node, rise, round, step, value)) in (0..=u8::MAX).zip(requests) {
                let height = guard.watermark().height.plus(rise.div_ceil(6)).minus(1);
                let point = SignPoint::new(height, Round(round), Step::from_byte(step).unwrap());
                let mark = SignMark { point, digest: Digest([value; 32]) };
                let Ok(admitted) = guard.admit(Digest([node; 32]), mark, TimeMs(0)) else { continue };
                let signature = admitted.stored().unwrap_or(Signature([serial; 64]));
                guard = decode_canonical(&encode(&admitted.signed(signature))).unwrap();
                prop_assert_eq!(*signed.entry(point).or_insert((value, signature)), (value, signature));
                prop_assert_eq!(*owners.entry(height).or_insert(node), node);
            }
        }
    }
}
