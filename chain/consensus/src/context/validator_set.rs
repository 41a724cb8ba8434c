//! The validator set that Malachite's core uses. It wraps a [`Roster`] (the validators of a height
//! and their proposer order) and adds an index by key, because every vote needs a lookup.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_malachitebft_core_types as core;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::limits::SUPPLY_MAX;
use palisade_protocol::roster::Roster;
use palisade_protocol::units::Round;
use palisade_protocol::validators::{ValidatorEntry, ValidatorSet};

use super::{CoreAddress, Ctx};

/// A validator in the form that the core needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CoreValidator {
    address: CoreAddress,
    key: PublicKey,
    power: u64,
}

impl From<&ValidatorEntry> for CoreValidator {
    fn from(entry: &ValidatorEntry) -> Self {
        let key = entry.consensus_key;
        Self { address: CoreAddress(Some(key)), key, power: entry.power }
    }
}

impl core::Validator<Ctx> for CoreValidator {
    fn address(&self) -> &CoreAddress {
        &self.address
    }

    fn public_key(&self) -> &PublicKey {
        &self.key
    }

    fn voting_power(&self) -> u64 {
        self.power
    }
}

#[derive(PartialEq, Eq, Debug)]
struct CoreSetMembers {
    /// The first entry of `all`: the fallback that makes [`CoreSet::proposer`] infallible.
    first: CoreValidator,
    all: Vec<CoreValidator>,
    /// Index into `all` by consensus key.
    by_key: BTreeMap<PublicKey, usize>,
    total_power: u64,
}

impl CoreSetMembers {
    /// Returns `None` if the set is empty, repeats a key, or has a total power out of range.
    fn new(set: &ValidatorSet) -> Option<Self> {
        let all: Vec<CoreValidator> = set.members().iter().map(CoreValidator::from).collect();
        let by_key: BTreeMap<_, _> = all.iter().enumerate().map(|(i, m)| (m.key, i)).collect();
        let first = *all.first()?;
        let total_power = set.total_power();
        let is_usable = by_key.len() == all.len() && total_power > 0 && total_power <= SUPPLY_MAX;
        is_usable.then_some(Self { first, all, by_key, total_power })
    }
}

/// Validator set and proposers of one height. The set is not empty, and the core can multiply its total
/// power by three without overflow. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CoreSet {
    roster: Arc<Roster>,
    members: Arc<CoreSetMembers>,
}

impl CoreSet {
    /// Returns `None` if the set is empty, repeats a key, or has a total power out of range. Shares
    /// the members with `previous`, the set of the previous height, if they are unchanged.
    pub(crate) fn new(roster: Roster, previous: Option<&Self>) -> Option<Self> {
        let unchanged = previous.filter(|previous| previous.roster.set() == roster.set());
        let members = match unchanged {
            Some(previous) => Arc::clone(&previous.members),
            None => Arc::new(CoreSetMembers::new(roster.set())?),
        };
        let roster = Arc::new(roster);
        Some(Self { roster, members })
    }

    pub(crate) const fn roster(&self) -> &Arc<Roster> {
        &self.roster
    }

    pub(crate) fn power_of(&self, key: &PublicKey) -> Option<u64> {
        self.member(key).map(|member| member.power)
    }

    fn member(&self, key: &PublicKey) -> Option<&CoreValidator> {
        self.members.all.get(*self.members.by_key.get(key)?)
    }

    /// Whether `power` is more than a third of the total, and so includes an honest validator.
    pub(crate) fn is_above_third(&self, power: u64) -> bool {
        u128::from(power).saturating_mul(3) > u128::from(self.members.total_power)
    }

    /// The proposer of a round. The fallback is unreachable, because the set is not empty.
    pub(crate) fn proposer(&self, round: Round) -> &CoreValidator {
        self.roster
            .proposer(round)
            .and_then(|entry| self.member(&entry.consensus_key))
            .unwrap_or(&self.members.first)
    }

    pub(crate) fn proposer_key(&self, round: Round) -> PublicKey {
        self.proposer(round).key
    }
}

impl core::ValidatorSet<Ctx> for CoreSet {
    fn count(&self) -> usize {
        self.members.all.len()
    }

    fn total_voting_power(&self) -> u64 {
        self.members.total_power
    }

    fn get_by_address(&self, address: &CoreAddress) -> Option<&CoreValidator> {
        self.member(address.0.as_ref()?)
    }

    fn get_by_index(&self, index: usize) -> Option<&CoreValidator> {
        self.members.all.get(index)
    }
}
