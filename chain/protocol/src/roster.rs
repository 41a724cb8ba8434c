//! Proposer selection: the validators of a height and the order in which they propose.
//!
//! Validators take turns at round 0, by the weighted round robin of CometBFT
//! (`spec/consensus/proposer-selection.md`); see [`Priorities`]. The ledger leaves out those
//! that have recently missed a turn. Each later round takes one of the remaining validators, so
//! with k faulty validators an honest one proposes within k+1 rounds; see [`Roster::new`].

use std::cmp::Reverse;

use bincode::{Decode, Encode};

use crate::digest::{Tag, ValidatorId, tagged_hash};
use crate::units::{Height, Round};
use crate::validators::{ValidatorEntry, ValidatorSet};

/// A validator enters with a priority of minus the total power, less that power divided by this: CometBFT's
/// factor of 1.125.
const ENTRY_PENALTY_DIVISOR: i128 = 8;
/// Priorities are at most this many times the total power apart: CometBFT's `PriorityWindowSizeFactor`.
const PRIORITY_WINDOW_FACTOR: i128 = 2;

/// The state of the round robin: a priority for each member of the last set, sorted by id. A
/// priority grows by the validator's power at each height, and falls by the total power at its turn.
///
/// Priorities stay within a few times the total power, which is a `u64`, so nothing here saturates.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Priorities(Vec<(ValidatorId, i128)>);

impl Priorities {
    /// Advances by one height, which has this set, and returns its proposer of round 0: the member
    /// with the highest priority, and among equals the lowest id. An empty set gives the zero id.
    pub fn advance(&mut self, set: &ValidatorSet) -> ValidatorId {
        let total = i128::from(set.total_power());
        // A turn costs the total power. Entering costs more, or a validator would leave after each
        // of its turns and come back.
        let entry = total.saturating_add(total / ENTRY_PENALTY_DIVISOR).saturating_neg();
        self.0 = set.members().iter().map(|it| (it.id, self.of(&it.id).unwrap_or(entry))).collect();
        self.scale(total.saturating_mul(PRIORITY_WINDOW_FACTOR));
        self.centre();
        for ((_, priority), member) in self.0.iter_mut().zip(set.members()) {
            *priority = priority.saturating_add(member.power.into());
        }
        let highest = self.0.iter_mut().max_by_key(|(id, priority)| (*priority, Reverse(*id)));
        let Some((id, priority)) = highest else {
            return ValidatorId::ZERO;
        };
        *priority = priority.saturating_sub(total);
        *id
    }

    fn of(&self, id: &ValidatorId) -> Option<i128> {
        let index = self.0.binary_search_by_key(id, |(id, _)| *id).ok()?;
        self.0.get(index).map(|(_, priority)| *priority)
    }

    fn values(&self) -> impl Iterator<Item = i128> {
        self.0.iter().map(|(_, priority)| *priority)
    }

    /// Divides all priorities so that they are at most `range_max` apart. Otherwise, when much power
    /// has left, the validator at the back would take very long to catch up.
    fn scale(&mut self, range_max: i128) {
        let range =
            self.values().max().unwrap_or(0).saturating_sub(self.values().min().unwrap_or(0));
        let rounded_up = range.saturating_add(range_max).saturating_sub(1);
        let divisor = rounded_up.checked_div(range_max).unwrap_or(1).max(1);
        for (_, priority) in &mut self.0 {
            *priority = priority.checked_div(divisor).unwrap_or(0);
        }
    }

    /// Subtracts the mean, which entries and exits move away from zero.
    fn centre(&mut self) {
        let count = i128::try_from(self.0.len()).unwrap_or(i128::MAX);
        let mean = self.values().fold(0, i128::saturating_add).checked_div(count).unwrap_or(0);
        for (_, priority) in &mut self.0 {
            *priority = priority.saturating_sub(mean);
        }
    }
}

/// The validator set of a height with the order in which its members propose.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Roster {
    set: ValidatorSet,
    /// Indexes of the members in `set`, in the order in which they propose.
    proposers: Vec<usize>,
}

impl Roster {
    /// The order of a height at which it is the turn of `first`.
    ///
    /// The others follow in an order that is weighted by power and differs from height to height. In
    /// the order of their priorities, the same validator would get every turn of an absent one.
    #[must_use]
    pub fn new(height: Height, first: ValidatorId, set: ValidatorSet) -> Self {
        let mut left: Vec<_> = set.members().iter().enumerate().collect();
        let mut next = left.iter().position(|(_, member)| member.id == first);
        let mut proposers = Vec::new();
        while let Some(place) = next {
            let (index, _) = left.remove(place);
            proposers.push(index);
            let round = Round(u32::try_from(proposers.len()).unwrap_or(u32::MAX));
            next = draw(height, round, left.iter().map(|(_, member)| member.power.into()));
        }
        Self { set, proposers }
    }

    /// The members, who vote at this height.
    #[must_use]
    pub const fn set(&self) -> &ValidatorSet {
        &self.set
    }

    /// The proposer of a round; `None` only if the set is empty. The order repeats once all have had a round.
    #[must_use]
    pub fn proposer(&self, round: Round) -> Option<&ValidatorEntry> {
        let turn = usize::try_from(round.0).ok()?.checked_rem(self.proposers.len())?;
        self.set.members().get(*self.proposers.get(turn)?)
    }
}

/// Lays the powers end to end, and returns the place of the one at a pseudo-random fraction of their sum.
///
/// The fraction depends on nothing that a validator can choose. With a remainder in place of a fraction,
/// changing a stake by one upal would be a new draw.
fn draw(
    height: Height,
    round: Round,
    mut powers: impl Iterator<Item = u128> + Clone,
) -> Option<usize> {
    let digest = tagged_hash(Tag::Proposer, &[&height.0.to_be_bytes(), &round.0.to_be_bytes()]);
    let fraction = u64::from_be_bytes(*digest.as_bytes().first_chunk()?);
    let point = powers.clone().fold(0, u128::saturating_add).saturating_mul(fraction.into()) >> 64;
    let mut passed = 0_u128;
    powers.position(|power| {
        passed = passed.saturating_add(power);
        point < passed
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::Digest;
    use crate::keys::SecretKey;

    fn id(number: u8) -> ValidatorId {
        ValidatorId(Digest([number; 32]))
    }

    /// Validators are numbered from 1. Those without power are not in the set.
    fn set(powers: &[u64]) -> ValidatorSet {
        let consensus_key = SecretKey::from_bytes(&[1; 32]).unwrap().public();
        let entry = |(number, &power)| ValidatorEntry { id: id(number), consensus_key, power };
        ValidatorSet::new((1..).zip(powers).map(entry).filter(|it| it.power > 0).collect())
    }

    /// The proposer of one height, and the priorities after it.
    fn step(priorities: &[i128], powers: &[u64]) -> (u8, Vec<i128>) {
        let mut priorities = Priorities((1..).map(id).zip(priorities.iter().copied()).collect());
        (priorities.advance(&set(powers)).as_bytes()[0], priorities.values().collect())
    }

    fn turns(powers: &[u64], heights: usize) -> Vec<u8> {
        let mut priorities = Priorities::default();
        let set = set(powers);
        (0..heights).map(|_| priorities.advance(&set).as_bytes()[0]).collect()
    }

    /// The proposers of ten rounds of a height at which it is the turn of validator 1.
    fn rounds(set: &ValidatorSet, height: u64) -> Vec<u8> {
        let roster = Roster::new(Height(height), id(1), set.clone());
        (0..10).map(|round| roster.proposer(Round(round)).unwrap().id.as_bytes()[0]).collect()
    }

    #[test]
    fn examples_of_the_cometbft_specification() {
        assert_eq!(turns(&[1, 3], 8), [2, 1, 2, 2, 2, 1, 2, 2]);
        assert_eq!(step(&[], &[1, 3]), (2, vec![1, -1]), "genesis");
        assert_eq!(step(&[1, -1], &[1, 3]), (1, vec![-2, 2]), "a tie");
        assert_eq!(step(&[1, -1], &[4, 3]), (1, vec![-2, 2]), "a change of power");
        assert_eq!(step(&[1, 2, -3], &[1, 0, 3]), (1, vec![-1, 1]), "an exit");
        assert_eq!(step(&[2, -2], &[1, 3, 8]), (1, vec![-5, 5, -1]), "an entry at -13");
        // The range of 45,000 is 1,125 times too wide.
        assert_eq!(step(&[75_000, -15_000, -60_000], &[0, 10, 10]), (2, vec![10, -10]));
    }

    #[test]
    fn only_a_range_above_twice_the_power_is_scaled() {
        assert_eq!(step(&[20, -20], &[10, 10]), (1, vec![10, -10]));
        assert_eq!(step(&[21, -20], &[10, 10]), (1, vec![0, 0]));
    }

    #[test]
    fn a_stable_set_gets_exactly_its_shares() {
        for unit in [1, u64::MAX / 20] {
            for cycle in turns(&[1, 3, 7, 9].map(|power| power * unit), 100).windows(20) {
                let count = |number| cycle.iter().filter(|it| **it == number).count();
                assert_eq!([1, 2, 3, 4].map(count), [1, 3, 7, 9]);
            }
        }
    }

    #[test]
    fn each_member_proposes_once_before_any_twice() {
        for height in 1..50 {
            let mut order = rounds(&set(&[1, 5, 9, 100, 3]), height);
            assert_eq!(order.split_off(5), order);
            order[1..].sort_unstable();
            assert_eq!(order, [1, 2, 3, 4, 5]);
        }
    }

    /// The tolerance is four standard deviations.
    #[test]
    fn the_turns_of_an_absent_validator_are_shared_by_power() {
        let set = set(&[25, 10, 20, 30, 40]);
        let mut counts = [0_u32; 4];
        for turn in 0..10_000 {
            counts[usize::from(rounds(&set, 5 * turn)[1] - 2)] += 1;
        }
        for (count, expected) in counts.into_iter().zip([1_000, 2_000, 3_000, 4_000]) {
            assert!(count.abs_diff(expected) < 200, "{counts:?}");
        }
    }

    #[test]
    fn less_stake_never_wins_round_one() {
        let sets: Vec<_> = (1..100).map(|power| set(&[50, 50, power, 50])).collect();
        for height in 1..50 {
            assert!(sets.iter().map(|set| rounds(set, height)[1] == 3).is_sorted(), "{height}");
        }
    }

    /// Test vector: other implementations must compute the same order.
    #[test]
    fn roster_vector() {
        let orders = [1, 2].map(|height| rounds(&set(&[4, 5, 6, 5, 4]), height).split_off(5));
        assert_eq!(orders, [[1, 5, 3, 4, 2], [1, 4, 2, 5, 3]]);
    }

    #[test]
    fn an_empty_set_has_no_proposer() {
        let first = Priorities::default().advance(&set(&[]));
        assert!(Roster::new(Height(1), first, set(&[])).proposer(Round(0)).is_none());
    }
}
