//! Indexes over the rows of the state. They are not part of the state root and are rebuilt when a state
//! is loaded.

use palisade_protocol::digest::{Address, Digest, ValidatorId};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::names::MemberName;
use palisade_protocol::params::counted_bytes;
use palisade_protocol::units::{Amount, Height};
use palisade_protocol::validators::ValidatorSet;
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use super::State;
use super::job_index::JobIndex;
use crate::layout::{DepositKey, PeriodKey};
use crate::members::Member;
use crate::registry::{Deposit, RegisteredModel};
use crate::staking::{Power, SigningKeys, Validator};

#[derive(Clone, Debug)]
pub(super) struct StateIndex {
    operators: RedBlackTreeMapSync<Address, ValidatorId>,
    /// All consensus and session keys: past, current and scheduled.
    keys: RedBlackTreeMapSync<PublicKey, ValidatorId>,
    /// The accounts and wallets of all members.
    names: RedBlackTreeMapSync<Address, MemberName>,
    pub(super) jobs: JobIndex,
    registry_bytes: u64,
    /// The deposits that are unconfirmed or removed.
    unsettled: RedBlackTreeSetSync<DepositKey>,
    /// Rows of `State::powers` that can be pruned, by the height from which they are not needed.
    superseded: RedBlackTreeSetSync<(Height, PeriodKey)>,
    /// Pending key rotations, by the height at which the new keys become valid.
    scheduled_keys: RedBlackTreeSetSync<(Height, ValidatorId)>,
    /// The validator sets of the last block and the next two, by their first heights.
    sets: RedBlackTreeMapSync<Height, ValidatorSet>,
}

impl Default for StateIndex {
    fn default() -> Self {
        Self {
            operators: RedBlackTreeMapSync::new_sync(),
            keys: RedBlackTreeMapSync::new_sync(),
            names: RedBlackTreeMapSync::new_sync(),
            jobs: JobIndex::default(),
            registry_bytes: 0,
            unsettled: RedBlackTreeSetSync::new_sync(),
            superseded: RedBlackTreeSetSync::new_sync(),
            scheduled_keys: RedBlackTreeSetSync::new_sync(),
            sets: RedBlackTreeMapSync::new_sync(),
        }
    }
}

impl StateIndex {
    pub(super) fn validator_of_operator(&self, operator: &Address) -> Option<ValidatorId> {
        self.operators.get(operator).copied()
    }

    pub(super) fn validator_of_key(&self, key: &PublicKey) -> Option<ValidatorId> {
        self.keys.get(key).copied()
    }

    pub(super) fn index_validator(&mut self, id: ValidatorId, row: &Validator) {
        self.keys.insert_mut(row.consensus_pk, id);
        self.keys.insert_mut(row.session_pk, id);
        // An operator's current validator takes precedence over those that have exited.
        if row.exit.is_none() || !self.operators.contains_key(&row.operator) {
            self.operators.insert_mut(row.operator, id);
        }
    }

    fn index_member(&mut self, name: &MemberName, row: &Member) {
        for address in row.addresses() {
            self.names.insert_mut(address, name.clone());
        }
    }

    fn index_deposit(&mut self, key: &DepositKey, row: &Deposit) {
        if row.is_active() {
            self.unsettled.remove_mut(key);
        } else {
            self.unsettled.insert_mut(key.clone());
        }
    }

    /// Indexes the keys of a validator. Schedules them if they become valid after height `next`.
    fn index_keys(&mut self, (id, from): PeriodKey, keys: &SigningKeys, next: Height) {
        self.keys.insert_mut(keys.consensus_pk, id);
        self.keys.insert_mut(keys.session_pk, id);
        if from > next {
            self.scheduled_keys.insert_mut((from, id));
        }
    }

    /// Indexes a row of voting power, which supersedes the validator's `previous` row. A row with
    /// power zero is pruned together with `previous`, because a validator without a row has no
    /// power either.
    fn index_power(&mut self, key: PeriodKey, previous: Option<PeriodKey>, power: Amount) {
        let (_, from) = key;
        if let Some(previous) = previous {
            self.superseded.insert_mut((from, previous));
        }
        if power == Amount::ZERO {
            self.superseded.insert_mut((from, key));
        }
    }
}

impl State {
    pub(crate) fn add_validator(&mut self, id: ValidatorId, row: Validator) {
        self.index.index_validator(id, &row);
        self.validators.put(id, row);
    }

    /// Call this after the validator's row has got its new operator. `from` may still have a validator that
    /// has exited.
    pub(crate) fn reindex_operator(&mut self, id: ValidatorId, from: Address, to: Address) {
        self.index.operators.remove_mut(&from);
        self.index.operators.insert_mut(to, id);
        if let Some((exited, _)) = self.validators.iter().find(|(_, row)| row.operator == from) {
            self.index.operators.insert_mut(from, *exited);
        }
    }

    /// The member whose account or wallet this is.
    #[must_use]
    pub fn name_of(&self, address: &Address) -> Option<&MemberName> {
        self.index.names.get(address)
    }

    pub(crate) fn put_member(&mut self, name: &MemberName, row: Member) {
        self.remove_member(name);
        self.index.index_member(name, &row);
        self.members.put(name.clone(), row);
    }

    pub(crate) fn remove_member(&mut self, name: &MemberName) {
        for address in self.members.get(name).into_iter().flat_map(Member::addresses) {
            self.index.names.remove_mut(&address);
        }
        self.members.remove(name);
    }

    /// Adds a row of voting power. Its height must exceed those of the validator's other rows.
    pub(crate) fn add_power(&mut self, key: PeriodKey, row: Power) {
        let (validator, _) = key;
        let previous = self
            .powers
            .last_up_to(&key)
            .map(|(previous, _)| *previous)
            .filter(|(owner, _)| *owner == validator);
        self.index.index_power(key, previous, row.power);
        self.powers.put(key, row);
    }

    pub(crate) fn add_keys(&mut self, key: PeriodKey, row: SigningKeys) {
        let next = self.height().next();
        self.index.index_keys(key, &row, next);
        self.signing_keys.put(key, row);
    }

    /// Removes keys that are not valid yet.
    pub(crate) fn remove_keys(&mut self, (id, from): PeriodKey) {
        if let Some((new, row)) = self.signing_keys.get(&(id, from)).zip(self.validators.get(&id)) {
            for (new, current) in
                [(new.consensus_pk, row.consensus_pk), (new.session_pk, row.session_pk)]
            {
                if new != current {
                    self.index.keys.remove_mut(&new);
                }
            }
        }
        self.unschedule_keys((from, id));
        self.signing_keys.remove(&(id, from));
    }

    /// The height and validator of the earliest pending key rotation.
    pub(crate) fn first_scheduled_keys(&self) -> Option<(Height, ValidatorId)> {
        self.index.scheduled_keys.first().copied()
    }

    pub(crate) fn unschedule_keys(&mut self, scheduled: (Height, ValidatorId)) {
        self.index.scheduled_keys.remove_mut(&scheduled);
    }

    /// Deletes the rows of voting power that no validator set from `height_min` on depends on.
    pub(crate) fn prune_powers(&mut self, height_min: Height) {
        while let Some((until, key)) = self.index.superseded.first().copied() {
            if until > height_min {
                return;
            }
            self.index.superseded.remove_mut(&(until, key));
            self.powers.remove(&key);
        }
    }

    /// The newest set in the index that starts at or before `height`. It is the set of `height`
    /// only for the last block and the next two heights; `validator_set` checks that range.
    pub(crate) fn recent_set(&self, height: Height) -> Option<&ValidatorSet> {
        let mut started = self.index.sets.range(..=height);
        started.next_back().map(|(_, set)| set)
    }

    /// The newest validator set, which may not be in force yet.
    pub(crate) fn last_set(&self) -> Option<&ValidatorSet> {
        self.index.sets.last().map(|(_, set)| set)
    }

    pub(crate) fn add_recent_set(&mut self, from: Height, set: ValidatorSet) {
        self.index.sets.insert_mut(from, set);
    }

    /// Removes the validator sets that ended before `height` from the index.
    pub(crate) fn remove_ended_sets(&mut self, height: Height) {
        // A set ends where the next one starts.
        let oldest_ended = |sets: &RedBlackTreeMapSync<Height, ValidatorSet>| {
            let mut first_heights = sets.keys();
            let oldest = first_heights.next().copied()?;
            first_heights.next().filter(|next| **next <= height)?;
            Some(oldest)
        };
        while let Some(oldest) = oldest_ended(&self.index.sets) {
            self.index.sets.remove_mut(&oldest);
        }
    }

    /// The sets of the last block and the next two, by their first heights. In a state that was
    /// loaded, no first height is below the height at which it was loaded.
    pub fn recent_sets(&self) -> impl Iterator<Item = (&Height, &ValidatorSet)> {
        self.index.sets.iter()
    }

    /// The [`counted_bytes`] of all registered models.
    #[must_use]
    pub const fn registry_bytes(&self) -> u64 {
        self.index.registry_bytes
    }

    pub(crate) fn put_model(&mut self, row: RegisteredModel) {
        let root = row.model.model_root();
        if !self.models.contains(&root) {
            let bytes = counted_bytes(row.model.file_bytes);
            self.index.registry_bytes = self.index.registry_bytes.saturating_add(bytes);
        }
        self.models.put(root, row);
    }

    pub(crate) fn remove_model(&mut self, root: Digest) {
        let bytes = self.models.get(&root).map_or(0, |row| counted_bytes(row.model.file_bytes));
        self.index.registry_bytes = self.index.registry_bytes.saturating_sub(bytes);
        self.models.remove(&root);
    }

    pub(crate) fn put_deposit(&mut self, key: DepositKey, row: Deposit) {
        self.index.index_deposit(&key, &row);
        self.deposits.put(key, row);
    }

    pub(crate) fn remove_deposit(&mut self, key: &DepositKey) {
        self.index.unsettled.remove_mut(key);
        self.deposits.remove(key);
    }

    /// The deposits that wait for their confirmation or their return.
    pub(crate) fn unsettled_deposits(&self) -> impl Iterator<Item = (&DepositKey, &Deposit)> {
        self.index.unsettled.iter().filter_map(|key| Some((key, self.deposits.get(key)?)))
    }

    pub(super) fn rebuild_index(&mut self) {
        let mut index = StateIndex::default();
        for (id, row) in self.validators.iter() {
            index.index_validator(*id, row);
        }
        for (name, row) in self.members.iter() {
            index.index_member(name, row);
        }
        let next = self.height().next();
        for (key, row) in self.signing_keys.iter() {
            index.index_keys(*key, row, next);
        }
        index.jobs = self.index_jobs();
        let sizes = self.models.iter().map(|(_, row)| counted_bytes(row.model.file_bytes));
        index.registry_bytes = sizes.fold(0, u64::saturating_add);
        for (key, row) in self.deposits.iter() {
            index.index_deposit(key, row);
        }
        // Rows are sorted by validator, then by height.
        let mut previous: Option<PeriodKey> = None;
        for (key, row) in self.powers.iter() {
            let (validator, _) = *key;
            let previous_of_validator = previous.filter(|(owner, _)| *owner == validator);
            index.index_power(*key, previous_of_validator, row.power);
            previous = Some(*key);
        }
        self.index = index;
        // The index holds the validator sets of the last block and of the next two heights.
        let now = self.height();
        for height in [now, now.plus(1), now.plus(2)] {
            match self.set_from_powers(height) {
                Some(set) if self.last_set() != Some(&set) => self.add_recent_set(height, set),
                _ => {}
            }
        }
    }
}
