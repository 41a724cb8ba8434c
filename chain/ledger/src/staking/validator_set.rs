//! The validator set of each height. The set that is computed at the end of a block takes effect
//! [`SET_DELAY_BLOCKS`] heights later.
//!
//! The state does not store whole sets. It stores one [`Power`] row for each change of a
//! validator's voting power, so that a staking transaction adds about as many bytes as its fee
//! covers.

use std::collections::{BTreeMap, BTreeSet};

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::Event;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::limits::{SET_DELAY_BLOCKS, VALIDATORS_MAX};
use palisade_protocol::roster::{Priorities, Roster};
use palisade_protocol::units::{Amount, Height, TimeMs};
use palisade_protocol::validators::{ValidatorEntry, ValidatorSet};

use crate::context::ExecutionContext;
use crate::layout::{PeriodKey, SingletonKey};
use crate::state::State;
use crate::table::TableRow;

/// A validator's voting power from the height in the row's key until its next row; zero if it is not in
/// the set.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Power {
    pub version: u8,
    pub power: Amount,
}

impl Canonical for Power {
    const BYTES_MAX: usize = 16;
}

impl TableRow for Power {
    type Key = PeriodKey;
    const MODULE: u8 = 2;
    const KIND: u8 = 2;
}

/// The state of the proposers' round robin after the last height whose validator set is fixed.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ProposerPriorities {
    pub version: u8,
    pub priorities: Priorities,
}

impl Canonical for ProposerPriorities {
    const BYTES_MAX: usize = 16 + VALIDATORS_MAX * (32 + 16);
}

impl TableRow for ProposerPriorities {
    type Key = SingletonKey;
    const MODULE: u8 = 2;
    const KIND: u8 = 6;
}

impl State {
    /// The active validators with their stakes, sorted by id; at most `validators_max`, those with the
    /// most stake.
    #[must_use]
    pub fn active_validators(&self) -> Vec<(ValidatorId, Amount)> {
        let params = self.params();
        let rows = self.validators.iter().filter(|(_, row)| row.is_active());
        let mut active: Vec<_> = rows.map(|(id, row)| (*id, row.active_stake)).collect();
        // The id breaks a tie for the last place in the set.
        active.sort_by(|(a, stake_a), (b, stake_b)| stake_b.cmp(stake_a).then(a.cmp(b)));
        active.truncate(usize::try_from(params.validators_max).unwrap_or(usize::MAX));
        active.sort_by_key(|(id, _)| *id);
        active
    }

    /// A validator's voting power in the newest set, which is in force within [`SET_DELAY_BLOCKS`]
    /// heights. It is zero outside that set, however much stake the validator has.
    #[must_use]
    pub fn scheduled_power(&self, id: &ValidatorId) -> Amount {
        Amount(self.last_set().and_then(|set| set.get(id)).map_or(0, |member| member.power))
    }

    /// The validator set of the last block or of one of the next two heights.
    #[must_use]
    pub fn validator_set(&self, height: Height) -> Option<&ValidatorSet> {
        if height < self.height() || height > self.height().plus(SET_DELAY_BLOCKS) {
            return None;
        }
        self.recent_set(height)
    }

    /// Like [`Self::validator_set`], but also covers the past heights from the oldest block
    /// record on. These include all heights whose evidence is accepted, or at which a running job started.
    #[must_use]
    pub fn set_at(&self, height: Height) -> Option<ValidatorSet> {
        if let Some(set) = self.validator_set(height) {
            return Some(set.clone());
        }
        self.set_from_powers(height)
    }

    /// The validator set of a height with its order of proposers. The order is fixed by the block
    /// [`SET_DELAY_BLOCKS`] earlier, so it is known only for the last
    /// [`RECENT_BLOCKS`](palisade_protocol::limits::RECENT_BLOCKS).
    #[must_use]
    pub fn roster(&self, height: Height) -> Option<Roster> {
        let set = self.set_at(height)?;
        let first = if height < Height(SET_DELAY_BLOCKS) {
            // The genesis fixes two heights, and its record names the proposer of the second.
            Priorities::default().advance(&set)
        } else {
            self.blocks.get(&height.minus(SET_DELAY_BLOCKS))?.scheduled_proposer
        };
        Some(Roster::new(height, first, set))
    }

    /// Advances the round robin by one height of the newest set, and returns whose turn that is.
    ///
    /// A validator that is passed over at the block time `now` leaves the round robin. It later enters at the
    /// back, like a new one, so it saves up no turns.
    pub(crate) fn advance_priorities(&mut self, now: TimeMs) -> ValidatorId {
        let row = self.priorities.get(&SingletonKey);
        let mut priorities = row.map(|row| row.priorities.clone()).unwrap_or_default();
        let proposer = priorities.advance(&self.eligible_proposers(now));
        self.priorities.put(SingletonKey, ProposerPriorities { version: 1, priorities });
        proposer
    }

    /// Rebuilds the set of a height from the [`Power`] rows, without using the index of recent
    /// sets.
    pub(crate) fn set_from_powers(&self, height: Height) -> Option<ValidatorSet> {
        if !self.knows_set(height) {
            return None;
        }
        let ids = self.validators.iter().map(|(id, _)| *id);
        let members = ids.filter_map(|id| self.entry_at(id, height)).collect();
        Some(ValidatorSet::new(members)).filter(|set| !set.is_empty())
    }

    /// The member that votes with this consensus key at a height. Covers the same heights as
    /// [`Self::set_at`].
    #[must_use]
    pub fn member_at(&self, height: Height, key: &PublicKey) -> Option<ValidatorEntry> {
        if !self.knows_set(height) {
            return None;
        }
        let entry = self.entry_at(self.key_holder(key)?, height)?;
        // `key_holder` also knows session keys, and consensus keys of other heights.
        (entry.consensus_key == *key).then_some(entry)
    }

    /// The validator sets of all heights that [`Self::set_at`] covers, oldest first, each with the
    /// first of these heights at which it is in force.
    #[must_use]
    pub fn set_history(&self) -> Vec<(Height, ValidatorSet)> {
        let oldest = self.blocks.first().map_or(Height::ZERO, |(from, _)| *from);
        let powers = self.powers.iter().map(|((_, from), _)| *from);
        let keys = self.signing_keys.iter().map(|((_, from), _)| *from);
        let first_heights: BTreeSet<Height> =
            powers.chain(keys).map(|from| from.max(oldest)).collect();
        let sets = first_heights.into_iter().filter_map(|from| Some((from, self.set_at(from)?)));
        let mut history: Vec<_> = sets.collect();
        // A rotation of only the session key leaves the set unchanged.
        history.dedup_by(|(_, later), (_, earlier)| later == earlier);
        history
    }

    /// Whether the set of this height is already fixed and its rows have not been pruned.
    fn knows_set(&self, height: Height) -> bool {
        let oldest = self.blocks.first().map_or(Height::ZERO, |(from, _)| *from);
        height >= oldest && height <= self.height().plus(SET_DELAY_BLOCKS)
    }

    fn entry_at(&self, id: ValidatorId, height: Height) -> Option<ValidatorEntry> {
        let ((owner, _), row) = self.powers.last_up_to(&(id, height))?;
        if *owner != id || row.power == Amount::ZERO {
            return None;
        }
        let consensus_key = self.consensus_key_at(&id, height)?;
        let power = row.power.0;
        Some(ValidatorEntry { id, consensus_key, power })
    }

    /// The validators of the next set that will be fixed: the active ones. If no validator is active, those
    /// of the last set stay, because a chain without voters could not recover. An excluded one stays only
    /// if all are excluded.
    pub(crate) fn current_powers(&self) -> Vec<(ValidatorId, Amount)> {
        let active = self.active_validators();
        if !active.is_empty() {
            return active;
        }
        let last = self.last_set().map(ValidatorSet::members).unwrap_or_default();
        let (excluded, others): (Vec<_>, Vec<_>) = last
            .iter()
            .map(|entry| (entry.id, Amount(entry.power)))
            .partition(|(id, _)| self.validators.get(id).is_some_and(|row| self.is_excluded(row)));
        if others.is_empty() { excluded } else { others }
    }

    /// The set of a height that is not fixed yet: [`Self::current_powers`] with the keys of that height.
    fn set_from_active(&self, height: Height) -> ValidatorSet {
        let powers = self.current_powers();
        let entry = |(id, power): (ValidatorId, Amount)| {
            Some(ValidatorEntry {
                id,
                consensus_key: self.consensus_key_at(&id, height)?,
                power: power.0,
            })
        };
        ValidatorSet::new(powers.into_iter().filter_map(entry).collect())
    }

    /// Stores the first validator set at genesis, and gives out the turn of its first height.
    pub(crate) fn init_validator_sets(&mut self, from: Height) {
        let set = self.set_from_active(from);
        self.store_set(from, set);
        // Nobody has missed a turn yet, so the time does not matter.
        self.advance_priorities(TimeMs::ZERO);
    }

    /// Stores the validator set that is in force from a height on, as rows for the powers that change.
    fn store_set(&mut self, from: Height, set: ValidatorSet) {
        // Every previous member starts with power 0, which remains if it has left the set.
        let mut changed: BTreeMap<ValidatorId, u64> = BTreeMap::new();
        if let Some(last) = self.last_set() {
            changed.extend(last.members().iter().map(|member| (member.id, 0)));
        }
        for member in set.members() {
            let before = self.last_set().and_then(|last| last.get(&member.id));
            if before.is_some_and(|before| before.power == member.power) {
                changed.remove(&member.id);
            } else {
                changed.insert(member.id, member.power);
            }
        }
        for (id, power) in changed {
            let power = Amount(power);
            self.add_power((id, from), Power { version: 1, power });
        }
        self.add_recent_set(from, set);
    }
}

/// Computes the validator set that takes effect [`SET_DELAY_BLOCKS`] heights after this block.
/// Stores and returns the set if it has changed.
pub(crate) fn schedule_set(ctx: &mut ExecutionContext) -> Option<ValidatorSet> {
    let height = ctx.block.height;
    let from = height.plus(SET_DELAY_BLOCKS);
    let set = ctx.state.set_from_active(from);
    ctx.state.remove_ended_sets(height);
    if set.is_empty() || ctx.state.last_set() == Some(&set) {
        return None;
    }
    ctx.emit(Event::SetChanged {
        from,
        set: set.digest(),
        members: u32::try_from(set.len()).unwrap_or(u32::MAX),
    });
    ctx.state.store_set(from, set.clone());
    Some(set)
}
