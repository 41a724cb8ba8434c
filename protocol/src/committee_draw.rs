//! Selects the committee of a job by weighted random sampling without replacement. Each seat (a
//! place in the committee) goes to one of the `members`, the eligible validators, with a
//! probability proportional to its capped stake. `TH` is the tagged hash of [`crate::digest`].
//!
//! ```text
//! seed = TH("palisade/committee/v1", chain ‖ beacon ‖ job ‖ u32 attempt)
//! r    = first 16 bytes of TH("palisade/draw/v1", seed ‖ u32 seat ‖ u32 counter)
//! ```
//! Members are sorted by id, and T is the sum of their weights. For each seat, `r mod T` selects a member
//! by cumulative weight, who is then removed. An `r` beyond the last whole multiple of T is rejected and
//! the counter incremented, so that the draw has no modulo bias.

use crate::digest::{ChainId, Digest, JobId, Tag, ValidatorId, tagged_hash};

/// The seed for drawing a job's committee. `beacon` is the [`crate::beacon`] of the height of the
/// draw. `attempt` numbers the draws of a job; this release draws only once, so it is 0.
#[must_use]
pub fn committee_seed(chain: &ChainId, beacon: &Digest, job: &JobId, attempt: u32) -> Digest {
    let attempt = attempt.to_be_bytes();
    tagged_hash(Tag::Committee, &[chain.as_ref(), beacon.as_ref(), job.as_ref(), &attempt])
}

/// A member's weight in a draw of `k` seats: its stake, capped at `total / (2 * k)`, where `total`
/// is the stake of all members. Without the cap, a member with much of the stake would be in almost
/// every committee.
#[must_use]
pub fn capped_weight(stake: u64, total: u64, k: u16) -> u64 {
    let divisor = u64::from(k).saturating_mul(2);
    stake.min(total.checked_div(divisor).unwrap_or(stake))
}

/// Draws `k` different members, or all members with a non-zero weight if there are fewer, and
/// returns them in seat order. `members` lists ids with their stakes and must be sorted by id.
#[must_use]
pub fn draw(seed: &Digest, members: &[(ValidatorId, u64)], k: u16) -> Vec<ValidatorId> {
    let total = members.iter().fold(0_u64, |sum, (_, stake)| sum.saturating_add(*stake));
    let mut remaining: Vec<(ValidatorId, u64)> =
        members.iter().map(|(id, stake)| (*id, capped_weight(*stake, total, k))).collect();
    let mut winners = Vec::new();
    for seat in 0..u32::from(k) {
        let total_weight = remaining
            .iter()
            .fold(0_u128, |sum, (_, weight)| sum.saturating_add(u128::from(*weight)));
        let Some(mut point) = uniform_below(seed, seat, total_weight) else {
            break;
        };
        // Subtracts the weights of all members before the one on which the point falls.
        let has_point = |(_, weight): &(ValidatorId, u64)| {
            let rest = point.checked_sub(u128::from(*weight));
            point = rest.unwrap_or(point);
            rest.is_none()
        };
        match remaining.iter().position(has_point) {
            Some(index) => winners.push(remaining.remove(index).0),
            None => break,
        }
    }
    winners
}

/// A uniformly distributed number below `bound`, derived from the seed and the number of the seat; `None`
/// if `bound` is zero.
fn uniform_below(seed: &Digest, seat: u32, bound: u128) -> Option<u128> {
    // Computes 2^128 mod bound as (u128::MAX mod bound + 1) mod bound, to avoid overflow.
    let remainder = u128::MAX.checked_rem(bound)?.checked_add(1)?.checked_rem(bound)?;
    let largest_accepted = u128::MAX.checked_sub(remainder)?;
    let mut counter: u32 = 0;
    loop {
        let digest =
            tagged_hash(Tag::Draw, &[seed.as_ref(), &seat.to_be_bytes(), &counter.to_be_bytes()]);
        let sample = u128::from_be_bytes(*digest.as_bytes().first_chunk::<16>()?);
        if sample <= largest_accepted {
            return sample.checked_rem(bound);
        }
        counter = counter.checked_add(1)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::sha256;
    use crate::job::{job_id, spec_hash};
    use crate::keys::SecretKey;

    fn member(number: u64, stake: u64) -> (ValidatorId, u64) {
        let mut id = [0; 32];
        id[24..].copy_from_slice(&number.to_be_bytes());
        (ValidatorId(Digest(id)), stake)
    }

    fn numbers(winners: &[ValidatorId]) -> Vec<u8> {
        winners.iter().map(|id| id.as_bytes()[31]).collect()
    }

    #[test]
    fn draw_vector() {
        let chain = ChainId::of_genesis(b"palisade-local");
        let client = SecretKey::from_bytes(&[1; 32]).unwrap().public().address();
        let job = job_id(&chain, &client, 7, &spec_hash(b"spec"));
        let seed = committee_seed(&chain, &sha256(b"block"), &job, 0);
        let members: Vec<_> = (0..10).map(|n| member(n, 1000 * (n + 1))).collect();
        assert_eq!(numbers(&draw(&seed, &members, 5)), [1, 6, 3, 0, 8]);
    }

    #[test]
    fn members_are_drawn_once_and_short_lists_give_fewer() {
        let members: Vec<_> = (0..3).map(|n| member(n, 7)).collect();
        let mut winners = numbers(&draw(&sha256(b"seed"), &members, 9));
        winners.sort_unstable();
        assert_eq!(winners.len(), 3);
        winners.dedup();
        assert_eq!(winners.len(), 3);
        assert!(draw(&sha256(b"seed"), &[], 3).is_empty());
        assert!(draw(&sha256(b"seed"), &[member(1, 0)], 3).is_empty());
    }

    /// Goal: the first seat's frequency follows capped stake. Method: 20,000 seeds over four members,
    /// one of them above the cap; each count within four standard deviations.
    #[test]
    fn first_seat_frequency_follows_capped_stake() {
        let stakes = [100_u64, 200, 300, 3_400];
        let members: Vec<_> = (0..).zip(stakes).map(|(n, stake)| member(n, stake)).collect();
        let weights = stakes.map(|stake| capped_weight(stake, 4_000, 3));
        assert_eq!(weights, [100, 200, 300, 666]);
        let total = 100 + 200 + 300 + 666_u64;
        let mut counts = [0_u64; 4];
        let runs = 20_000_u32;
        for run in 0..runs {
            let seed = sha256(&run.to_be_bytes());
            counts[usize::from(numbers(&draw(&seed, &members, 3))[0])] += 1;
        }
        for (count, weight) in counts.iter().zip(weights) {
            let share = weight as f64 / total as f64;
            let expected = f64::from(runs) * share;
            let deviation = (f64::from(runs) * share * (1.0 - share)).sqrt();
            assert!((*count as f64 - expected).abs() < 4.0 * deviation, "{counts:?} {weights:?}");
        }
    }
}
