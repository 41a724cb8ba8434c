//! The order in which validators are assigned to a job: a shuffle of the validator set, weighted by
//! stake. Its only purpose is to spread work and income. The security of a result does not depend
//! on it, so it may be predictable, and a job's files can be sent to its validators before the job
//! is in a block.
//!
//! ```text
//! seed = TH("palisade/call/v1", chain ‖ job)
//! r_i  = first 16 bytes of TH("palisade/call-pick/v1", seed ‖ u32 i)
//! ```
//! The members that are left stand in the order of their ids, and T is the sum of their stakes.
//! `r_i mod T` picks the member at place i by cumulative stake. T is below 2^60, so the bias of the
//! remainder is below 2^-68.

use crate::attestation::Support;
use crate::digest::{ChainId, Digest, JobId, Tag, ValidatorId, tagged_hash};
use crate::params::Access;
use crate::units::Amount;
use crate::validators::ValidatorSet;

/// The members of a validator set with their stakes, in the order of one job.
#[derive(Clone, Debug)]
pub struct CallOrder {
    seed: Digest,
    place: u32,
    left: Vec<(ValidatorId, Amount)>,
    stake_left: Amount,
}

impl CallOrder {
    #[must_use]
    pub fn new(chain: &ChainId, job: &JobId, set: &ValidatorSet) -> Self {
        Self {
            seed: tagged_hash(Tag::Call, &[chain.as_ref(), job.as_ref()]),
            place: 0,
            stake_left: Amount(set.total_power()),
            left: set.members().iter().map(|member| (member.id, Amount(member.power))).collect(),
        }
    }
}

impl Iterator for CallOrder {
    type Item = (ValidatorId, Amount);

    fn next(&mut self) -> Option<Self::Item> {
        let digest = tagged_hash(Tag::CallPick, &[self.seed.as_ref(), &self.place.to_be_bytes()]);
        let random = u128::from_be_bytes(*digest.as_bytes().first_chunk()?);
        let point = random.checked_rem(self.stake_left.0.into())?;
        let point = Amount(u64::try_from(point).ok()?);
        let mut passed = Amount::ZERO;
        let index = self.left.iter().position(|(_, stake)| {
            passed = passed.saturating_add(*stake);
            point < passed
        })?;
        self.place = self.place.saturating_add(1);
        let (id, stake) = self.left.remove(index);
        self.stake_left = self.stake_left.saturating_sub(stake);
        Some((id, stake))
    }
}

/// The most validators that a job can need in order to start. That is the case when those with the
/// smallest stakes come first.
#[must_use]
pub fn first_call_max(set: &ValidatorSet, access: Access) -> u16 {
    let mut stakes: Vec<_> = set.members().iter().map(|member| Amount(member.power)).collect();
    stakes.sort_unstable();
    let total = Amount(set.total_power());
    let mut call = Support::default();
    for stake in stakes {
        call = call.with(stake);
        if call.reaches(access.threshold(), total) {
            break;
        }
    }
    call.validators
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::sha256;
    use crate::keys::SecretKey;
    use crate::validators::ValidatorEntry;

    const CHAIN: ChainId = ChainId(Digest([2; 32]));

    fn set(stakes: impl IntoIterator<Item = u64>) -> ValidatorSet {
        let consensus_key = SecretKey::from_bytes(&[1; 32]).unwrap().public();
        let member = |(number, power)| ValidatorEntry {
            id: ValidatorId(Digest([number; 32])),
            consensus_key,
            power,
        };
        ValidatorSet::new((0..=u8::MAX).zip(stakes).map(member).collect())
    }

    #[test]
    fn order_vector() {
        let set = set((1..=10).map(|n| 1_000 * n));
        let order = CallOrder::new(&CHAIN, &JobId(Digest([1; 32])), &set);
        let numbers: Vec<_> = order.map(|(id, _)| id.as_bytes()[0]).collect();
        assert_eq!(numbers, [7, 8, 4, 9, 5, 2, 6, 1, 3, 0]);
    }

    /// Over 20,000 jobs, each count must be within four standard deviations of its expectation.
    #[test]
    fn the_first_place_follows_stake() {
        let stakes = [100, 200, 300, 3_400];
        let set = set(stakes);
        let jobs = 20_000_u32;
        let mut counts = [0_u32; 4];
        for job in 0..jobs {
            let job = JobId(sha256(&job.to_be_bytes()));
            let (first, _) = CallOrder::new(&CHAIN, &job, &set).next().unwrap();
            counts[usize::from(first.as_bytes()[0])] += 1;
        }
        for (count, stake) in counts.into_iter().zip(stakes) {
            let share = stake as f64 / 4_000.0;
            let expected = f64::from(jobs) * share;
            let deviation = (expected * (1.0 - share)).sqrt();
            assert!((f64::from(count) - expected).abs() < 4.0 * deviation, "{counts:?}");
        }
    }

    #[test]
    fn largest_first_calls() {
        for (equal_validators, open, members) in
            [(1, 1, 1), (2, 2, 2), (3, 2, 3), (4, 2, 3), (6, 3, 5), (16, 6, 11), (100, 34, 67)]
        {
            let set = set(vec![5; equal_validators]);
            assert_eq!(first_call_max(&set, Access::Open), open);
            assert_eq!(first_call_max(&set, Access::Members), members);
        }
        assert_eq!(first_call_max(&set([90, 4, 3, 3]), Access::Open), 4);
    }
}
