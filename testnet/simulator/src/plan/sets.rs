//! Validator sets for runs that simulate consensus without a ledger (`--layer 1`).
//!
//! The set of a height is a pseudorandom function of the seed and the height, so all nodes compute
//! the same set. A *member* is a validator of the genesis set, identified by its index.

use palisade_protocol::digest::{ValidatorId, sha256};
use palisade_protocol::units::Height;
use palisade_protocol::validators::{ValidatorEntry, ValidatorSet};

use super::SimulationPlan;
use crate::keys::{KeyPurpose, Keyring};
use crate::rng::Rng;

pub(crate) fn id_of(member: usize) -> ValidatorId {
    ValidatorId(sha256(&u64::try_from(member).unwrap_or(0).to_be_bytes()))
}

pub(super) fn set_at(plan: &SimulationPlan, keys: &Keyring, height: Height) -> ValidatorSet {
    // Heights 1 and 2 always have the genesis set: a block decides the set two heights later.
    let power = if plan.sets_change && height.0 > 2 {
        draw_powers(plan, height)
    } else {
        plan.power.clone()
    };
    let entry = |(member, power): (usize, &u64)| {
        (*power > 0).then(|| ValidatorEntry {
            id: id_of(member),
            consensus_key: keys.public(KeyPurpose::Consensus, member),
            power: *power,
        })
    };
    ValidatorSet::new(power.iter().enumerate().filter_map(entry).collect())
}

/// Random voting powers for a height; with more than three members, one gets 0 and so leaves the set. Falls back
/// to the genesis powers if faulty members hold a third or more in each of eight draws.
fn draw_powers(plan: &SimulationPlan, height: Height) -> Vec<u64> {
    let mut rng = Rng::new(plan.seed).fork(height.0);
    for _ in 0..8 {
        let mut power: Vec<u64> = plan.power.iter().map(|_| rng.between(5, 15)).collect();
        if plan.members > 3 {
            let leaving = rng.index(plan.members);
            if let Some(power) = power.get_mut(leaving) {
                *power = 0;
            }
        }
        if is_safe(plan, &power) {
            return power;
        }
    }
    plan.power.clone()
}

/// Whether faulty members (byzantine, or with a bad disk) hold less than a third of the power.
pub(super) fn is_safe(plan: &SimulationPlan, power: &[u64]) -> bool {
    let total: u64 = power.iter().sum();
    let members = power.iter().enumerate();
    let faulty: u64 = members
        .filter(|(member, _)| plan.role(*member) != super::SimulatedRole::Honest)
        .map(|(_, power)| power)
        .sum();
    faulty * 3 < total
}
