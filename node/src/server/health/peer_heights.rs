//! Estimates the height of the chain (its tip) and the reachable voting power, for `sync_state` and
//! `/v1/network`.
//!
//! Each peer claims a height and may lie, so claims are weighted by voting power where possible. In
//! this file, `own` is the validator of this node, if it has one. A sentry is a node that relays
//! for a hidden validator and proves to peers that it belongs to that validator.

use std::collections::{BTreeMap, BTreeSet};

use palisade_net::{PeerInfo, Role};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::units::Height;
use palisade_protocol::validators::ValidatorSet;

/// The highest tip that peers with more than a third of the voting power claim or exceed; at least
/// one of these peers is honest. If all peers together have less power, returns the highest tip
/// that more than half of the peers claim or exceed, which peers without stake can falsify.
pub(crate) fn credible_tip(peers: &[PeerInfo], set: &ValidatorSet) -> Height {
    // A validator can have several peers, such as its sentries. Its power counts once.
    let mut claims = BTreeMap::<ValidatorId, Height>::new();
    for peer in peers {
        if let Some(validator) = peer.validator {
            let claimed = claims.entry(validator).or_default();
            *claimed = peer.tip.height.max(*claimed);
        }
    }
    let claims = claims.into_iter().filter_map(|(id, tip)| Some((tip, set.get(&id)?.power)));
    tip_by_power(claims.collect(), set.total_power()).unwrap_or_else(|| {
        // Seeds do not follow the chain.
        let peers = peers.iter().filter(|peer| peer.role != Role::Seed);
        tip_by_count(peers.map(|peer| peer.tip.height).collect())
    })
}

/// Whether [`credible_tip`] can be relied on. That is the case if this node and its peers have more
/// than a third of the voting power, because no block is committed without some of them, or if a
/// peer is a sentry of this node's validator, because a hidden validator sees the chain only
/// through its sentries.
pub(crate) fn can_know_tip(
    peers: &[PeerInfo],
    set: &ValidatorSet,
    own: Option<ValidatorId>,
) -> bool {
    let power = reachable_power(peers, set, own);
    // Multiplying in 128 bits avoids both an overflow and the rounding of a division.
    u128::from(power) * 3 > u128::from(set.total_power()) || has_sentry(peers)
}

/// The oldest block that the peers ahead of `height` can serve, if it is above the next one that this
/// node needs. Peers without stake count only if no validator is ahead, because anybody can be one.
pub(crate) fn pruned_below(peers: &[PeerInfo], height: Height) -> Option<Height> {
    let ahead = || peers.iter().filter(|peer| peer.tip.height > height);
    let oldest = |peer: &PeerInfo| peer.tip.oldest;
    let of_validators = ahead().filter(|peer| peer.validator.is_some()).map(oldest).min();
    of_validators.or_else(|| ahead().map(oldest).min()).filter(|oldest| *oldest > height.next())
}

/// Voting power of this node and its peers in percent, rounded down, if it is too little to commit
/// blocks. `None` if it is enough, or if a sentry hides which validators are in reach.
pub(crate) fn percent_below_quorum(
    peers: &[PeerInfo],
    set: &ValidatorSet,
    own: Option<ValidatorId>,
) -> Option<u64> {
    let power = reachable_power(peers, set, own);
    let percent = u128::from(power) * 100 / u128::from(set.total_power().max(1));
    let is_enough = set.is_quorum(power) || has_sentry(peers);
    (!is_enough).then(|| u64::try_from(percent).unwrap_or(100))
}

/// Voting power of this node and of the validators that its peers belong to.
fn reachable_power(peers: &[PeerInfo], set: &ValidatorSet, own: Option<ValidatorId>) -> u64 {
    let peers = peers.iter().filter_map(|peer| peer.validator);
    let ids: BTreeSet<ValidatorId> = peers.chain(own).collect();
    ids.iter().filter_map(|id| Some(set.get(id)?.power)).fold(0, u64::saturating_add)
}

fn has_sentry(peers: &[PeerInfo]) -> bool {
    peers.iter().any(|peer| peer.is_own_sentry)
}

/// The highest tip that validators with more than a third of the `total` power claim or exceed.
/// Each claim is a tip with the validator's power. `None` if all claims together have a third of
/// the power or less.
fn tip_by_power(mut claims: Vec<(Height, u64)>, total: u64) -> Option<Height> {
    claims.sort_unstable_by(|a, b| b.cmp(a));
    let mut supporting_power = 0_u64;
    claims.into_iter().find_map(|(tip, power)| {
        supporting_power = supporting_power.saturating_add(power);
        (u128::from(supporting_power) * 3 > u128::from(total)).then_some(tip)
    })
}

/// The highest tip that more than half of the peers claim, or exceed.
fn tip_by_count(mut tips: Vec<Height>) -> Height {
    tips.sort_unstable_by(|a, b| b.cmp(a));
    tips.get(tips.len() / 2).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::sha256;
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::validators::ValidatorEntry;

    use super::*;

    fn entry(seed: u8, power: u64) -> ValidatorEntry {
        ValidatorEntry {
            id: ValidatorId(sha256(&[seed])),
            consensus_key: SecretKey::from_bytes(&[seed; 32]).unwrap().public(),
            power,
        }
    }

    #[test]
    fn quorum_does_not_depend_on_rounding() {
        let percent = |own: u64, other: u64| {
            let set = ValidatorSet::new(vec![entry(1, own), entry(2, other)]);
            percent_below_quorum(&[], &set, Some(entry(1, own).id))
        };
        assert_eq!(percent(667, 333), None);
        assert_eq!(percent(666, 334), Some(66));
        assert_eq!(percent(2, 1), Some(66));
    }

    #[test]
    fn the_tip_is_unknown_without_a_third_of_the_power() {
        let set = ValidatorSet::new(vec![entry(1, 10), entry(2, 11), entry(3, 10)]);
        let knows = |own: u8| can_know_tip(&[], &set, Some(entry(own, 0).id));
        assert!(!knows(1) && knows(2));
        assert!(!can_know_tip(&[], &set, None));
    }

    #[test]
    fn claims_of_a_third_of_the_power_are_ignored() {
        let claims = |faulty: u64, honest: u64| {
            let others = (0..3).map(|n| (Height(100 - n), honest));
            others.chain([(Height(5_100), faulty)]).collect::<Vec<_>>()
        };
        assert_eq!(tip_by_power(claims(10, 10), 40), Some(Height(100)));
        assert_eq!(tip_by_power(claims(15, 10), 45), Some(Height(100)));
        assert_eq!(tip_by_power(claims(16, 10), 46), Some(Height(5_100)));
        assert_eq!(tip_by_power(vec![(Height(9), 10)], 40), None);
        assert_eq!(tip_by_power(Vec::new(), 0), None);
    }

    #[test]
    fn claims_of_half_the_peers_are_ignored() {
        let tips = |tips: &[u64]| tip_by_count(tips.iter().copied().map(Height).collect());
        assert_eq!(tips(&[]), Height(0));
        assert_eq!(tips(&[7]), Height(7));
        assert_eq!(tips(&[7, 5_000]), Height(7));
        assert_eq!(tips(&[7, 8, 5_000]), Height(8));
        assert_eq!(tips(&[7, 8, 5_000, 5_001]), Height(8));
    }
}
