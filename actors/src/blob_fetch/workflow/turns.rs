//! Chooses which registered models are fetched in the background. Pure.
//!
//! Anybody can register a model and never upload it, or serve it slowly. So models take short
//! turns, and only those whose turn it is cost requests and memory. Their chunks stay in storage
//! between turns. Each [`DownloadClass`] has its own download slots, so that no number of models of one
//! class delays the others.
//!
//! ```text
//!  registered, or a new holder --> New --a chunk came in its turn--> Served <--> Unserved
//!                                   `--------------none came--------------------^
//! ```

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use palisade_net::PeerId;
use palisade_protocol::digest::Digest;
use palisade_storage::blobs::capacity_for_models;

use super::{Fetcher, Intent};
use crate::blob_fetch::Artifact;

/// Number of models of each class whose turn it is.
const SLOTS_PER_CLASS: usize = 8;
const TURN: Duration = Duration::from_secs(5);
/// Length of a turn in which no validator has the manifest. Unstaked peers need this time to respond.
const SEARCH_TURN: Duration = Duration::from_secs(1);
/// Number of models that continue after their turn until their requests have ended. On a slow link a
/// chunk takes longer than a turn, and would otherwise never arrive.
const OVERTIME_MAX: usize = 24;
/// The pause after a turn without a chunk doubles between these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(16);
/// Pause after a failure of the disk.
const STORAGE_PAUSE: Duration = Duration::from_secs(60);

/// A registered model that this node does not store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MissingModel {
    pub(crate) root: Digest,
    pub(crate) bytes: u64,
    pub(crate) holders: usize,
}

/// The space for registered models.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ModelSpace {
    pub(crate) capacity_bytes: u64,
    /// Length of the registered models that are stored.
    pub(crate) held_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum DownloadClass {
    /// The newest goes first, because its client is waiting.
    #[default]
    New,
    Served,
    Unserved,
    /// Its manifest does not describe its file, so it is never fetched again.
    Invalid,
}

#[derive(Clone, Copy, Debug, Default)]
struct PendingModel {
    bytes: u64,
    /// The most holders that it has had. A holder that leaves and returns earns it no further turn.
    holders: usize,
    class: DownloadClass,
    due: Duration,
    pause: Duration,
    /// `None` while no chunk of it takes space in storage.
    last_chunk_at: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
struct DownloadTurn {
    since: Duration,
    /// The class whose slot it takes; `None` once the turn is over.
    slot: Option<DownloadClass>,
    /// The class of the model after this turn.
    next: DownloadClass,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ModelTurns {
    pending: BTreeMap<Digest, PendingModel>,
    turns: BTreeMap<Digest, DownloadTurn>,
    space: ModelSpace,
}

impl ModelTurns {
    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// The model that has waited longest for a chunk gets the next request.
    pub(super) fn last_chunk_at(&self, root: &Digest) -> Option<Duration> {
        self.pending.get(root)?.last_chunk_at
    }

    pub(super) fn record_chunk(&mut self, root: &Digest, now: Duration) {
        if let Some(model) = self.pending.get_mut(root) {
            model.last_chunk_at = Some(now);
            model.pause = Duration::ZERO;
        }
        if let Some(turn) = self.turns.get_mut(root) {
            turn.next = DownloadClass::Served;
        }
    }

    pub(super) fn record_stored(&mut self, root: &Digest) {
        self.turns.remove(root);
        let bytes = self.pending.remove(root).map_or(0, |model| model.bytes);
        self.space.held_bytes = self.space.held_bytes.saturating_add(bytes);
    }

    pub(super) fn record_invalid(&mut self, root: &Digest) {
        self.turns.remove(root);
        if let Some(model) = self.pending.get_mut(root) {
            model.class = DownloadClass::Invalid;
            model.last_chunk_at = None;
        }
    }

    pub(super) fn record_storage_failure(&mut self, root: &Digest, now: Duration) {
        self.turns.remove(root);
        if let Some(model) = self.pending.get_mut(root) {
            model.class = DownloadClass::Unserved;
            model.due = now.saturating_add(STORAGE_PAUSE);
        }
    }

    /// Whether a model is known to be invalid, or too large for the space that is left.
    pub(super) fn is_unfetchable(&self, root: &Digest) -> bool {
        self.pending.get(root).is_some_and(|model| {
            model.class == DownloadClass::Invalid
                || !self.turns.contains_key(root) && !self.fits(model, self.taken_bytes())
        })
    }

    /// Length of the models that are stored or begun.
    fn taken_bytes(&self) -> u64 {
        let begun = self
            .pending
            .iter()
            .filter(|(root, it)| it.last_chunk_at.is_some() || self.turns.contains_key(root));
        begun.fold(self.space.held_bytes, |sum, (_, model)| sum.saturating_add(model.bytes))
    }

    /// Without this check, parts of models that can never be completed would fill a small disk.
    fn fits(&self, model: &PendingModel, taken_bytes: u64) -> bool {
        let needed = capacity_for_models(taken_bytes.saturating_add(model.bytes), model.bytes);
        model.last_chunk_at.is_some() || needed <= self.space.capacity_bytes
    }

    fn has_free_slot(&self, class: DownloadClass) -> bool {
        self.turns.values().filter(|turn| turn.slot == Some(class)).count() < SLOTS_PER_CLASS
    }

    fn begin_turn(&mut self, root: Digest, class: DownloadClass, since: Duration) {
        self.turns
            .insert(root, DownloadTurn { since, slot: Some(class), next: DownloadClass::Unserved });
    }

    fn end_turn(&mut self, root: &Digest, now: Duration) {
        if let Some(turn) = self.turns.remove(root)
            && let Some(model) = self.pending.get_mut(root)
        {
            model.class = turn.next;
            model.due = now;
            if turn.next == DownloadClass::Unserved {
                model.pause = model.pause.saturating_mul(2).clamp(PAUSE_MIN, PAUSE_MAX);
                model.due = now.saturating_add(model.pause);
            }
        }
    }

    /// Gives the free slots to waiting models, and returns those.
    fn fill_slots(&mut self, now: Duration) -> Vec<Digest> {
        let mut begun = Vec::new();
        for class in [DownloadClass::Served, DownloadClass::New, DownloadClass::Unserved] {
            while self.has_free_slot(class) {
                let taken_bytes = self.taken_bytes();
                let waiting = self.pending.iter().filter(|(root, model)| {
                    model.class == class
                        && model.due <= now
                        && !self.turns.contains_key(root)
                        && self.fits(model, taken_bytes)
                });
                let next = match class {
                    DownloadClass::New => {
                        waiting.max_by_key(|(_, model)| (model.due, model.holders))
                    }
                    _ => waiting.min_by_key(|(_, model)| model.due),
                };
                let Some((&root, _)) = next else { break };
                self.begin_turn(root, class, now);
                begun.push(root);
            }
        }
        begun
    }
}

impl Fetcher {
    /// Replaces the models to fetch in the background.
    pub(crate) fn set_missing_models(&mut self, missing: &[MissingModel], space: ModelSpace) {
        let due = self.now.time;
        let models = &mut self.models;
        let mut before = std::mem::take(&mut models.pending);
        for &MissingModel { root, bytes, holders } in missing {
            let mut model = before.remove(&root).unwrap_or(PendingModel {
                bytes,
                due,
                ..PendingModel::default()
            });
            if holders > model.holders {
                model.holders = holders;
                match (models.turns.get_mut(&root), model.class) {
                    (Some(turn), _) if turn.next == DownloadClass::Unserved => {
                        turn.next = DownloadClass::New
                    }
                    (None, DownloadClass::New | DownloadClass::Unserved) => {
                        model.class = DownloadClass::New;
                        model.due = due;
                    }
                    _ => {}
                }
            }
            models.pending.insert(root, model);
        }
        models.space = space;
        before.into_keys().for_each(|root| self.end_turn(root));
    }

    /// Ends the turns that are over, and begins others. `holders_of` returns the peers of the validators
    /// that have reported a model, which are asked first.
    pub(crate) fn take_turns(
        &mut self,
        holders_of: impl Fn(&Digest) -> BTreeSet<PeerId>,
    ) -> Vec<Intent> {
        let now = self.now.time;
        let over: Vec<Digest> =
            self.models.turns.keys().copied().filter(|root| self.is_turn_over(root)).collect();
        for root in &over {
            self.models.turns.entry(*root).and_modify(|turn| turn.slot = None);
        }
        let begun = self.models.fill_slots(now);
        self.continue_or_end(&over);
        let running = self.transfers.keys().filter(|it| !it.is_input()).map(Artifact::root);
        for root in running.chain(begun.iter().copied()) {
            self.backoff.set_holders(Artifact::Model(root), holders_of(&root));
        }
        let mut intents = Vec::new();
        for artifact in begun.into_iter().map(Artifact::Model) {
            if !self.transfers.contains_key(&artifact) {
                self.background.insert(artifact);
                intents.extend(self.start(artifact));
            }
        }
        intents
    }

    fn is_turn_over(&self, root: &Digest) -> bool {
        let artifact = Artifact::Model(*root);
        let is_unknown =
            !self.manifests.contains_key(&artifact) && self.backoff.has_failed_round(&artifact);
        // Storage is joining the chunks. Keeping the slot bounds the number of such threads.
        let is_at_disk =
            self.transfers.contains_key(&artifact) && self.pieces_of(&artifact).next().is_none();
        let length = if is_unknown { SEARCH_TURN } else { TURN };
        !is_at_disk
            && self.models.turns.get(root).is_some_and(|turn| {
                turn.slot.is_none() || self.now.time.saturating_sub(turn.since) >= length
            })
    }

    /// A download whose turn is over takes a slot that no other model wants, or goes into overtime.
    fn continue_or_end(&mut self, over: &[Digest]) {
        let mut overtime = Vec::new();
        for &root in over {
            let Some(turn) = self.models.turns.get(&root).copied() else { continue };
            let artifact = Artifact::Model(root);
            let has_manifest = self.manifests.contains_key(&artifact);
            let is_awaited = [&self.requests, &self.unstaked.requests]
                .iter()
                .any(|it| it.count_since(&artifact, Duration::ZERO) > 0);
            if has_manifest && self.models.has_free_slot(turn.next) {
                self.models.begin_turn(root, turn.next, self.now.time);
            } else if is_awaited && self.transfers.contains_key(&artifact) {
                overtime.push((Reverse((has_manifest, turn.since)), root));
            } else {
                self.end_turn(root);
            }
        }
        overtime.sort_unstable();
        overtime.into_iter().skip(OVERTIME_MAX).for_each(|(_, root)| self.end_turn(root));
    }

    fn end_turn(&mut self, root: Digest) {
        self.models.end_turn(&root, self.now.time);
        if !self.is_needed(&Artifact::Model(root)) {
            self.forget(&Artifact::Model(root));
        }
    }
}

#[cfg(test)]
mod tests;
