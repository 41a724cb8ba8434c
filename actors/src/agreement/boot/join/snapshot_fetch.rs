//! Decides which requests a joining node sends to which peers, and checks the responses. Pure.
//!
//! ```text
//!  ask every peer for an offer --> fetch the chunks that it lists --> check the root --> done
//!            ^                                  |                          |
//!            `------ it lacks one of them ------´                          `--> distrust it
//! ```
//! A list of chunks can be verified only after all chunks have arrived. So no list is chosen in
//! advance: all are fetched at once, each only from the peers that have offered it. Honest peers
//! offer the same list for a height, and share its download. A peer therefore cannot hold up a
//! list that it has not offered. Nor can it hold up one that it has, because a chunk that is still
//! missing at the end is requested from the other peers too.
//!
//! A peer that sends invalid data gets no further requests. Invalid chunks from a sentry of this
//! node are an exception, because sentries relay chunks of other peers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use palisade_net::{BlobChunk, FetchFailure, PeerId};
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{Digest, ValidatorId, sha256};
use palisade_protocol::history::Checkpoint;
use palisade_protocol::snapshot::{
    SNAPSHOT_CHUNK_BYTES_MAX, SNAPSHOT_CHUNKS_MAX, SnapshotManifest,
};
use palisade_protocol::units::Height;

use super::offer::{CheckedOffer, JoinTrust, UnprovenOffer};
use crate::agreement::snapshot_schedule::SNAPSHOT_INTERVAL;

/// Interval of [`SnapshotFetch::tick`]. All times in this module are numbers of ticks.
pub(super) const TICK: Duration = Duration::from_millis(250);
const SECOND: u64 = 4;
/// Time from the first offer until a snapshot may be used, in which other peers can connect and
/// offer a newer one.
const COMPARISON: u64 = 2 * SECOND;
/// About the time that block sync needs for the blocks between two snapshots. A newer snapshot is
/// awaited as long as it would save, and no longer, because it may be false.
const SYNC_TIME_PER_INTERVAL: u64 = 5 * SECOND;
/// Bounds of the value of [`SnapshotPeer::idle`] at which a peer is replaced. It grows with the time
/// that the join has taken, because this node's own link may be slow.
const IDLE_LIMIT_MIN: u64 = 3 * SECOND;
const IDLE_LIMIT_MAX: u64 = 30 * SECOND;
/// Number of chunks that are requested from one peer at a time. There is no shared limit, which
/// slow peers could use up.
const CHUNKS_PER_PEER_MAX: usize = 4;
/// Number of chunks of all lists that are kept on disk.
const STORED_MAX: usize = 2 * SNAPSHOT_CHUNKS_MAX;
/// Number of distrusted peers that are remembered.
const DISTRUSTED_MAX: usize = 1_024;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SnapshotAction {
    /// Ask for a snapshot, for the checkpoint that ends at the height `from`.
    RequestOffer {
        peer: PeerId,
        from: Height,
    },
    RequestLightBlock {
        peer: PeerId,
        height: Height,
    },
    RequestChunk {
        peer: PeerId,
        hash: Digest,
    },
    /// Look for another peer. This one is still used while it is connected.
    Replace(PeerId),
    RemoveChunk(Digest),
}

/// Result of checking a response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ResponseVerdict<T> {
    Valid(T),
    /// The request has failed, or the response is not needed.
    Ignored,
    /// The response is invalid for this reason, and the peer must be reported.
    Invalid(String),
}

/// Identifies a [`ChunkDownload`]. Ids are assigned in order of arrival.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct DownloadId(u64);

#[derive(Debug, Default)]
struct SnapshotPeer {
    /// The validator that the peer belongs to, as far as this node can know.
    validator: Option<ValidatorId>,
    /// The voting power of that validator at the height of the peer's offer.
    power: u64,
    offered: Option<DownloadId>,
    is_offer_requested: bool,
    /// Each peer proves its own offer, so that none can hold up another.
    unproven: Option<Box<UnprovenOffer>>,
    /// Chunks whose requests are in flight.
    requested: BTreeSet<Digest>,
    paused_until: u64,
    /// Each tick adds one and each large chunk or light block subtracts one, so this grows while the
    /// peer sends less than about a MiB per second.
    idle: u64,
}

/// A list of chunks that at least one connected peer has offered.
#[derive(Debug)]
pub(super) struct ChunkDownload {
    pub(super) manifest: SnapshotManifest,
    /// Chunks that are not stored yet, requested or not.
    missing: BTreeSet<Digest>,
    /// Requests go round `missing`, and continue after this chunk.
    last_requested: Digest,
    completed_at: Option<u64>,
}

impl ChunkDownload {
    /// The next missing chunk, other than those in `except`.
    fn next_chunk(&mut self, except: &BTreeSet<Digest>) -> Option<Digest> {
        let later = self.missing.range((Excluded(self.last_requested), Unbounded));
        self.last_requested = *later.chain(&self.missing).find(|hash| !except.contains(hash))?;
        Some(self.last_requested)
    }

    fn stored_count(&self) -> usize {
        self.manifest.chunks.len().saturating_sub(self.missing.len())
    }
}

#[derive(Debug)]
pub(super) struct SnapshotFetch {
    trust: JoinTrust,
    is_checkpoint_outdated: bool,
    is_checkpoint_pruned: bool,
    /// The sentries of this node, if it has any.
    sentries: BTreeSet<PeerId>,
    peers: BTreeMap<PeerId, SnapshotPeer>,
    distrusted: VecDeque<PeerId>,
    downloads: BTreeMap<DownloadId, ChunkDownload>,
    next_id: DownloadId,
    /// The chunks on disk. They outlast their download, because another peer may offer it again.
    stored: BTreeSet<Digest>,
    /// Length of the shortest list that was refused as too long since it was last taken.
    too_long: Option<usize>,
    now: u64,
    first_offer_at: Option<u64>,
    actions: Vec<SnapshotAction>,
}

impl SnapshotFetch {
    pub(super) const fn new(
        trust: JoinTrust,
        sentries: BTreeSet<PeerId>,
        stored: BTreeSet<Digest>,
    ) -> Self {
        Self {
            trust,
            is_checkpoint_outdated: false,
            is_checkpoint_pruned: false,
            sentries,
            peers: BTreeMap::new(),
            distrusted: VecDeque::new(),
            downloads: BTreeMap::new(),
            next_id: DownloadId(0),
            stored,
            too_long: None,
            now: 0,
            first_offer_at: None,
            actions: Vec::new(),
        }
    }

    pub(super) fn add_peer(&mut self, peer: PeerId, validator: Option<ValidatorId>) {
        if self.distrusted.contains(&peer) {
            self.actions.push(SnapshotAction::Replace(peer));
        } else {
            self.peers.entry(peer).or_default().validator = validator;
        }
    }

    pub(super) fn remove_peer(&mut self, peer: &PeerId) {
        self.withdraw_offer(peer);
        self.peers.remove(peer);
    }

    fn distrust(&mut self, peer: PeerId) {
        self.remove_peer(&peer);
        if self.distrusted.len() >= DISTRUSTED_MAX {
            self.distrusted.pop_front();
        }
        self.distrusted.push_back(peer);
        self.actions.push(SnapshotAction::Replace(peer));
    }

    /// Forgets the offer of a peer, which is asked for another one in a second.
    fn withdraw_offer(&mut self, peer: &PeerId) {
        let Some(state) = self.peers.get_mut(peer) else {
            return;
        };
        state.paused_until = self.now + SECOND;
        if let Some(id) = state.offered.take()
            && self.offered_by(id).next().is_none()
        {
            self.downloads.remove(&id);
        }
    }

    fn offered_by(&self, id: DownloadId) -> impl Iterator<Item = (&PeerId, &SnapshotPeer)> {
        self.peers.iter().filter(move |(_, state)| state.offered == Some(id))
    }

    /// The voting power of the validators whose peers have offered a list.
    fn power_behind(&self, id: DownloadId) -> u64 {
        let powers: BTreeMap<_, _> =
            self.offered_by(id).map(|(_, state)| (state.validator, state.power)).collect();
        powers.into_values().fold(0, u64::saturating_add)
    }

    pub(super) fn tick(&mut self) {
        self.now += 1;
        let idle_limit = (self.now / 8).clamp(IDLE_LIMIT_MIN, IDLE_LIMIT_MAX);
        for (peer, state) in &mut self.peers {
            let download = state.offered.and_then(|id| self.downloads.get(&id));
            state.idle += u64::from(download.is_none_or(|download| !download.missing.is_empty()));
            if state.idle >= idle_limit {
                state.idle = 0;
                self.actions.push(SnapshotAction::Replace(*peer));
            }
        }
    }

    pub(super) fn peer_count(&self) -> usize {
        self.peers.len()
    }

    /// Whether any peer has proved that there is a snapshot that fits the disk.
    pub(super) const fn has_had_offer(&self) -> bool {
        self.first_offer_at.is_some()
    }

    /// Number of chunks that the most advanced download lacks; `None` if there is no offer.
    pub(super) fn chunks_left(&self) -> Option<usize> {
        let downloads = self.downloads.values();
        downloads.max_by_key(|download| download.stored_count()).map(|best| best.missing.len())
    }

    /// The number of chunks of a snapshot that has not fit on the disk since the last call.
    pub(super) const fn take_too_long(&mut self) -> Option<usize> {
        self.too_long.take()
    }

    /// Whether a peer has said since the last call that it has pruned the checkpoint's block.
    pub(super) fn take_is_pruned(&mut self) -> bool {
        std::mem::take(&mut self.is_checkpoint_pruned)
    }

    /// The checkpoint, if it has turned out to be too old.
    pub(super) fn outdated_checkpoint(&self) -> Option<Checkpoint> {
        self.is_checkpoint_outdated.then_some(self.trust.checkpoint)
    }

    /// What to do now.
    pub(super) fn take_actions(&mut self) -> Vec<SnapshotAction> {
        let ready = self.peers.iter_mut().filter(|(_, state)| state.paused_until <= self.now);
        for (&peer, state) in ready {
            if let Some(download) = state.offered.and_then(|id| self.downloads.get_mut(&id)) {
                while state.requested.len() < CHUNKS_PER_PEER_MAX
                    && let Some(hash) = download.next_chunk(&state.requested)
                {
                    state.requested.insert(hash);
                    self.actions.push(SnapshotAction::RequestChunk { peer, hash });
                }
            } else if !std::mem::replace(&mut state.is_offer_requested, true) {
                self.actions.push(match &state.unproven {
                    Some(unproven) => {
                        SnapshotAction::RequestLightBlock { peer, height: unproven.needed }
                    }
                    None => SnapshotAction::RequestOffer { peer, from: self.trust.height() },
                });
            }
        }
        std::mem::take(&mut self.actions)
    }

    /// Handles the encoded offer or light block for `from`; `None` if the request failed. The disk has
    /// space for a snapshot of `chunks_max` chunks. Returns the height of a snapshot to fetch.
    pub(super) fn offer_received(
        &mut self,
        peer: PeerId,
        from: Height,
        offer: Option<&[u8]>,
        chunks_max: usize,
    ) -> ResponseVerdict<Height> {
        let Some(state) = self.peers.get_mut(&peer).filter(|state| state.offered.is_none()) else {
            return ResponseVerdict::Ignored;
        };
        state.is_offer_requested = false;
        state.paused_until = self.now + SECOND;
        let requested = state.unproven.as_ref().map_or(self.trust.height(), |it| it.needed);
        // The heights differ if the request was sent before the peer reconnected.
        let Some(offer) = offer.filter(|_| from == requested) else {
            return ResponseVerdict::Ignored;
        };
        let response = decode_canonical(offer).map_err(|error| error.to_string());
        let verified = response.and_then(|response| {
            self.trust.verify(state.unproven.take(), response).map_err(|error| error.to_string())
        });
        match verified {
            Ok(CheckedOffer::Nothing) => {}
            Ok(CheckedOffer::Pruned) => self.is_checkpoint_pruned = true,
            Ok(CheckedOffer::OutdatedCheckpoint) => self.is_checkpoint_outdated = true,
            Ok(CheckedOffer::Unproven(unproven)) => {
                state.unproven = Some(unproven);
                state.paused_until = self.now;
                state.idle = state.idle.saturating_sub(1);
            }
            // That is not fatal: the peer may have inflated the list.
            Ok(CheckedOffer::Snapshot { manifest, .. }) if manifest.chunks.len() > chunks_max => {
                let length = manifest.chunks.len();
                self.too_long = Some(self.too_long.map_or(length, |other| other.min(length)));
            }
            Ok(CheckedOffer::Snapshot { manifest, validators }) => {
                let member = state.validator.and_then(|validator| validators.get(&validator));
                state.power = member.map_or(0, |member| member.power);
                state.paused_until = self.now;
                let height = manifest.height;
                self.add_offer(&peer, manifest);
                return ResponseVerdict::Valid(height);
            }
            Err(error) => {
                self.distrust(peer);
                return ResponseVerdict::Invalid(error);
            }
        }
        ResponseVerdict::Ignored
    }

    fn add_offer(&mut self, peer: &PeerId, manifest: SnapshotManifest) {
        self.first_offer_at.get_or_insert(self.now);
        let same = self.downloads.iter().find(|(_, download)| download.manifest == manifest);
        let id = same.map_or(self.next_id, |(id, _)| *id);
        self.next_id.0 += 1;
        self.downloads.entry(id).or_insert_with(|| {
            let chunks = manifest.chunks.iter().copied();
            let missing: BTreeSet<_> = chunks.filter(|hash| !self.stored.contains(hash)).collect();
            ChunkDownload {
                completed_at: missing.is_empty().then_some(self.now),
                missing,
                manifest,
                last_requested: Digest::ZERO,
            }
        });
        if let Some(state) = self.peers.get_mut(peer) {
            state.offered = Some(id);
        }
    }

    /// Handles the response to a request for a chunk. Returns its bytes if they are to be stored;
    /// the caller then calls [`Self::chunk_stored`] or [`Self::reclaim_space`].
    pub(super) fn chunk_received(
        &mut self,
        peer: PeerId,
        hash: Digest,
        response: Result<BlobChunk, FetchFailure>,
    ) -> ResponseVerdict<Vec<u8>> {
        let Some(state) = self.peers.get_mut(&peer) else {
            return ResponseVerdict::Ignored;
        };
        if !state.requested.remove(&hash) {
            return ResponseVerdict::Ignored;
        }
        match response {
            Ok(BlobChunk { bytes, .. }) if sha256(&bytes) == hash => {
                let is_large = bytes.len() >= SNAPSHOT_CHUNK_BYTES_MAX / 2;
                state.idle = state.idle.saturating_sub(u64::from(is_large));
                if self.downloads.values().any(|download| download.missing.contains(&hash)) {
                    return ResponseVerdict::Valid(bytes);
                }
            }
            Ok(_) if !self.sentries.contains(&peer) => {
                self.distrust(peer);
                return ResponseVerdict::Invalid(format!("chunk {hash} does not match its hash"));
            }
            Ok(_) | Err(FetchFailure::NotHeld) => self.withdraw_offer(&peer),
            Err(_) => state.paused_until = self.now + 1,
        }
        ResponseVerdict::Ignored
    }

    pub(super) fn chunk_stored(&mut self, hash: Digest) {
        self.stored.insert(hash);
        for download in self.downloads.values_mut() {
            if download.missing.remove(&hash) && download.missing.is_empty() {
                download.completed_at = Some(self.now);
            }
        }
        if self.stored.len() > STORED_MAX {
            self.reclaim_space();
        }
    }

    /// Removes the chunks that no peer lists. If there are none, gives up the largest of the
    /// downloads that have the least voting power behind them.
    pub(super) fn reclaim_space(&mut self) {
        if self.remove_unlisted(self.stored.clone()) > 0 {
            return;
        }
        let started = self.downloads.iter().filter(|(_, download)| download.stored_count() > 0);
        let worst = started.min_by_key(|(id, download)| {
            (self.power_behind(**id), Reverse(download.stored_count()))
        });
        if let Some((&id, _)) = worst {
            self.give_up(id);
        }
    }

    /// Removes those of `chunks` that are stored and that no download lists. Returns their number.
    fn remove_unlisted(&mut self, mut chunks: BTreeSet<Digest>) -> usize {
        for hash in self.downloads.values().flat_map(|download| &download.manifest.chunks) {
            chunks.remove(hash);
        }
        chunks.retain(|hash| self.stored.remove(hash));
        self.actions.extend(chunks.iter().copied().map(SnapshotAction::RemoveChunk));
        chunks.len()
    }

    /// Drops a download with its chunks. Returns the peers that had offered it.
    fn give_up(&mut self, id: DownloadId) -> Vec<PeerId> {
        let peers: Vec<PeerId> = self.offered_by(id).map(|(peer, _)| *peer).collect();
        if let Some(download) = self.downloads.remove(&id) {
            self.remove_unlisted(download.manifest.chunks.into_iter().collect());
        }
        peers.iter().for_each(|peer| self.withdraw_offer(peer));
        peers
    }

    /// The complete download whose root is to be checked now. The most voting power comes first,
    /// and then the one that was complete first.
    pub(super) fn download_to_check(&self) -> Option<(DownloadId, &ChunkDownload)> {
        if self.now < self.first_offer_at? + COMPARISON {
            return None;
        }
        let newest = self.downloads.values().map(|download| download.manifest.height).max()?;
        let is_due = |download: &ChunkDownload| {
            let intervals = (newest.0 - download.manifest.height.0) / SNAPSHOT_INTERVAL;
            let wait = intervals.saturating_mul(SYNC_TIME_PER_INTERVAL);
            download.completed_at.is_some_and(|completed_at| self.now - completed_at >= wait)
        };
        let due = self.downloads.iter().filter(|(_, download)| is_due(download));
        due.min_by_key(|(id, download)| (Reverse(self.power_behind(**id)), download.completed_at))
            .map(|(id, download)| (*id, download))
    }

    /// Called if the leaves in the chunks do not have the certified state root. Returns the peers
    /// that offered them.
    pub(super) fn reject(&mut self, id: DownloadId) -> Vec<PeerId> {
        let peers = self.give_up(id);
        peers.iter().for_each(|peer| self.distrust(*peer));
        peers
    }

    /// Ends the fetch with a download whose root is right.
    pub(super) fn accept(&mut self, id: DownloadId) -> Option<ChunkDownload> {
        self.downloads.remove(&id)
    }
}

#[cfg(test)]
mod tests;
