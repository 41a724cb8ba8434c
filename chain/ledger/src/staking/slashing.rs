//! The amounts of slashes.
//!
//! |offence|slashed|paid out of it|
//! |---|---|---|
//! |double signing ([`crate::evidence`])|(3x)² of the stake, from 5 % to all|5 % to the reporter, at most 1,000 PAL|
//! |wrong result, false seal|5 % of the stake, at least `wrong_slash_min`|nothing|
//!
//! x is the share of the power that has signed twice at about the same time, as in Polkadot's slash for
//! equivocation. An accident of a small validator costs 5 %, and a fork by a third of the stake costs
//! everything. Wrong results do not add up so, because a fault of the engine hits honest validators together.

use std::collections::BTreeMap;

use bincode::{Decode, Encode};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::limits::SET_DELAY_BLOCKS;
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, Height};

use crate::state::State;

/// The least slash for double signing, in percent of the stake.
const DOUBLE_SIGNING_PERCENT_MIN: u64 = 5;
/// The offenders' share of the power is multiplied by this, so that a third, which can fork the chain,
/// loses everything.
const CORRELATION_FACTOR: u64 = 3;
/// The slash for a wrong result or a false seal, in percent of the stake.
const JOB_SLASH_PERCENT: u64 = 5;
/// The reporter's part of a slash, in percent. It is small, because an offender can report itself.
const REPORTER_REWARD_PERCENT: u64 = 5;
const REPORTER_REWARD_MAX: Amount = Amount::pal(1_000);
/// Shares of the power are counted in this many parts. A third is a whole number, and the square fits.
const PARTS: u64 = 3_000_000_000;

/// A proved double signing. It does not depend on the height that the evidence names: a validator is
/// tombstoned only once, so it would report itself for the height that costs it least.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct DoubleSigning {
    /// The lowest height whose evidence was valid when the offence was proved.
    first: Height,
    /// The last height at which the offender can be in the set.
    last: Height,
    /// Its highest share of the power from `first` to `last`, in [`PARTS`].
    parts: u64,
}

impl DoubleSigning {
    /// The offence of a validator that the block after `state`'s last one tombstones.
    pub(super) fn of(state: &State, offender: ValidatorId) -> Self {
        let first = state.evidence_height_min();
        let last = state.height().plus(SET_DELAY_BLOCKS);
        Self { first, last, parts: highest_power_share(state, offender, first) }
    }

    /// Whether both offenders can have signed twice at the same height.
    fn overlaps(&self, other: &Self) -> bool {
        self.first <= other.last && other.first <= self.last
    }
}

/// A validator's highest share of the power in the sets from the height `first` on, in [`PARTS`] and
/// rounded up. It visits each change of power once, because there can be too many sets to build them all.
fn highest_power_share(state: &State, validator: ValidatorId, first: Height) -> u64 {
    let mut changes: BTreeMap<Height, Vec<(ValidatorId, Amount)>> = BTreeMap::new();
    for (&(id, from), row) in state.powers.iter() {
        changes.entry(from.max(first)).or_default().push((id, row.power));
    }
    let mut powers = BTreeMap::new();
    let mut total = Amount::ZERO;
    let mut highest = 0;
    for changed in changes.into_values() {
        for (id, power) in changed {
            let before = powers.insert(id, power).unwrap_or_default();
            total = total.saturating_sub(before).saturating_add(power);
        }
        // `share` rounds down, so subtracting the others' share rounds this one up. Offenders with
        // exactly a third of the power then always reach a third of `PARTS`.
        let others = total.saturating_sub(powers.get(&validator).copied().unwrap_or_default());
        highest = PARTS.saturating_sub(Amount(PARTS).share(others.0, total.0).0).max(highest);
    }
    highest
}

/// The slash for double signing of a validator with this stake, by all evidence that the chain has accepted.
pub(super) fn for_double_signing(state: &State, own: &DoubleSigning, stake: Amount) -> Amount {
    let x = state
        .validators
        .iter()
        .filter_map(|(_, row)| row.double_signing)
        .filter(|other| other.overlaps(own))
        .fold(0_u64, |sum, other| sum.saturating_add(other.parts));
    let tripled = x.saturating_mul(CORRELATION_FACTOR).min(PARTS);
    let correlated = stake.share(tripled.saturating_pow(2), PARTS.pow(2));
    correlated.max(stake.share(DOUBLE_SIGNING_PERCENT_MIN, 100))
}

/// What the reporter of the evidence gets of a slash for double signing.
pub(super) fn reporter_reward(slashed: Amount) -> Amount {
    slashed.share(REPORTER_REWARD_PERCENT, 100).min(REPORTER_REWARD_MAX)
}

/// The slash for a wrong result or a false seal, of a validator with this much bonded and unbonding stake.
pub(super) fn for_job(params: &Params, stake: Amount) -> Amount {
    stake.share(JOB_SLASH_PERCENT, 100).max(params.wrong_slash_min).min(stake)
}
