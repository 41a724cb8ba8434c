//! Validator sets: the voters of a height with their voting power.

use bincode::{Decode, Encode};

use crate::codec::{Canonical, encode};
use crate::digest::{Digest, Tag, ValidatorId, tagged_hash};
use crate::keys::PublicKey;
use crate::limits::{VALIDATOR_ENTRY_BYTES, VALIDATORS_MAX};

/// A member of a [`ValidatorSet`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ValidatorEntry {
    pub id: ValidatorId,
    /// The key that signs its votes and proposals at this height.
    pub consensus_key: PublicKey,
    /// Voting power in upal: the part of its bond that the validator has activated.
    pub power: u64,
}

/// The validators of one height, sorted by id, without duplicates.
///
/// Decoding does not check the order. The receiver of a set must compare [`Self::digest`] with the
/// `next_set` of a header that has a valid commit certificate.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct ValidatorSet(Vec<ValidatorEntry>);

impl Canonical for ValidatorSet {
    // The entries follow a length prefix of 8 bytes.
    const BYTES_MAX: usize = 8 + VALIDATORS_MAX * VALIDATOR_ENTRY_BYTES;
}

impl ValidatorSet {
    /// Creates a set, sorting the members by id. If an id repeats, its first entry is kept.
    #[must_use]
    pub fn new(mut members: Vec<ValidatorEntry>) -> Self {
        members.sort_by_key(|member| member.id);
        members.dedup_by_key(|member| member.id);
        Self(members)
    }

    /// The members, sorted by validator id.
    #[must_use]
    pub fn members(&self) -> &[ValidatorEntry] {
        &self.0
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the set has no members.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The total voting power. It cannot exceed the token supply, so only a forged set saturates.
    #[must_use]
    pub fn total_power(&self) -> u64 {
        self.0.iter().fold(0, |total, member| total.saturating_add(member.power))
    }

    /// The member with this id.
    #[must_use]
    pub fn get(&self, id: &ValidatorId) -> Option<&ValidatorEntry> {
        let index = self.0.binary_search_by_key(id, |member| member.id).ok()?;
        self.0.get(index)
    }

    /// The member that votes with this key.
    #[must_use]
    pub fn get_by_key(&self, key: &PublicKey) -> Option<&ValidatorEntry> {
        self.0.iter().find(|member| member.consensus_key == *key)
    }

    /// The [`tagged_hash`] of the encoded set, which a block header stores as `next_set`.
    #[must_use]
    pub fn digest(&self) -> Digest {
        tagged_hash(Tag::Set, &[&encode(self)])
    }

    /// Whether this member has a third of the power or more, so that no block is committed without it.
    #[must_use]
    pub fn depends_on(&self, id: &ValidatorId) -> bool {
        self.get(id)
            .is_some_and(|member| !self.is_quorum(self.total_power().saturating_sub(member.power)))
    }

    /// Whether this power is more than two thirds of the total.
    #[must_use]
    pub fn is_quorum(&self, power: u64) -> bool {
        let thrice = u128::from(power).saturating_mul(3);
        thrice > u128::from(self.total_power()).saturating_mul(2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::sha256;
    use crate::keys::SecretKey;

    fn entry(seed: u8, power: u64) -> ValidatorEntry {
        let key = SecretKey::from_bytes(&[seed; 32]).unwrap();
        ValidatorEntry { id: ValidatorId(sha256(&[seed])), consensus_key: key.public(), power }
    }

    #[test]
    fn order_of_members_does_not_matter() {
        let one = ValidatorSet::new(vec![entry(1, 1), entry(2, 2)]);
        let other = ValidatorSet::new(vec![entry(2, 2), entry(1, 1), entry(1, 1)]);
        assert_eq!(one, other);
        assert_eq!(one.digest(), other.digest());
    }

    #[test]
    fn quorum_is_more_than_two_thirds() {
        let set = ValidatorSet::new(vec![entry(1, 1), entry(2, 1), entry(3, 1)]);
        assert!(!set.is_quorum(2));
        assert!(set.is_quorum(3));
    }
}
