//! Decides which requests a joining node sends to which peers, and checks the responses. Pure.
//!
//! ```text
//!  request an offer --> verify headers and snapshot --> request its chunks from all peers --> complete
//!         ^                                                         |
//!         `---- no peer has the chunks, or their root is wrong -----´
//! ```
//! An offer holds a snapshot's manifest and a path: the certified headers that change the validator
//! set between a trusted checkpoint and the snapshot. A long path takes several offers.
//!
//! A peer that sends invalid data gets no further requests. Invalid chunks from a sentry of this
//! node are an exception, because sentries relay chunks of other peers.
//!
//! The manifest's list of chunks can be verified only after all chunks have arrived. To limit the
//! cost of a forged list, a long snapshot is accepted only after all peers were asked for a shorter
//! one, and a slow download is abandoned.

use std::collections::{BTreeMap, BTreeSet};

use net::{Chunk, FetchFailure, PeerId};
use protocol::codec::decode_canonical;
use protocol::digest::{Digest, sha256};
use protocol::light_client::{CertifiedSet, Checkpoint, TrustedSet};
use protocol::snapshot::{SnapshotManifest, SnapshotOffer};
use protocol::units::{Height, TimeMs};

/// Number of chunks that are requested from one peer at a time.
const CHUNKS_PER_PEER_MAX: usize = 4;
/// Number of chunks that are requested at a time. It is below the capacity of the network's response queue.
const CHUNKS_MAX: usize = 32;
/// Value of [`FoundSnapshot::idle_ticks`] at which a snapshot is given up. Peers may not respond, or delay
/// the chunks of a false snapshot.
const IDLE_TICKS_MAX: u32 = 60;
/// Number of chunks of the longest snapshot that is accepted at first: 64 MiB.
const LENGTH_MAX_INITIAL: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Request {
    /// Asks for a snapshot of height `from` or later.
    Offer { peer: PeerId, from: Height },
    /// Asks for the chunk with this hash.
    Chunk { peer: PeerId, hash: Digest },
}

/// Result of checking a response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Received<T> {
    Valid(T),
    /// The request has failed, or the response is not needed.
    Ignored,
    /// The response is invalid for this reason, and the peer must be reported.
    Invalid(String),
}

#[derive(Clone, Default, Debug)]
struct PeerRecord {
    /// Number of requests without a response.
    pending: usize,
    /// The peer gets no request before the next tick, because it had no offer or a request failed.
    is_paused: bool,
    /// The peer does not have the snapshot that is being fetched, or it is a sentry that has
    /// relayed a corrupt chunk of it.
    lacks_snapshot: bool,
    /// The last verified header, if the peer sends its path in several offers. Each peer has its
    /// own, because the header may be above the snapshots of other peers.
    path_end: Option<Checkpoint>,
    /// The value of [`SnapshotFetch::length_max`] after the peer's snapshot was last refused as
    /// too long.
    refused_at_length_max: usize,
}

/// Contents of a valid offer.
enum Offered {
    /// Headers only. The next offer continues from this header; `None` if the peer has no more.
    Path(Option<Checkpoint>),
    /// A snapshot, and the headers that lead to it from genesis (empty if the peer lacks them).
    Snapshot(SnapshotManifest, Vec<CertifiedSet>),
}

/// A snapshot whose state root is certified, but whose list of chunks may be forged.
#[derive(Clone, Debug)]
struct FoundSnapshot {
    manifest: SnapshotManifest,
    path_from_genesis: Vec<CertifiedSet>,
    offered_by: PeerId,
    /// Chunks that are still to be requested.
    missing: BTreeSet<Digest>,
    /// Chunks whose requests are in flight.
    requested: BTreeSet<Digest>,
    /// Each tick adds one and each received chunk subtracts one, so this grows while less than one
    /// chunk per second arrives.
    idle_ticks: u32,
}

#[derive(Debug)]
pub(super) struct SnapshotFetch {
    /// The validators that genesis names.
    genesis_set: TrustedSet,
    /// The trusted block. It is refused if its header is older than `trusted_since`.
    checkpoint: Checkpoint,
    trusted_since: TimeMs,
    is_checkpoint_outdated: bool,
    /// Maximum number of chunks of a snapshot. It doubles when all peers were asked and a peer
    /// again offers a snapshot above the limit. If honest peers have offered their snapshots, these
    /// were above the old limit too, so the new limit is less than twice their length.
    length_max: usize,
    /// The sentries of this node, if it has any.
    sentries: BTreeSet<PeerId>,
    peers: BTreeMap<PeerId, PeerRecord>,
    distrusted: BTreeSet<PeerId>,
    /// The peer that was last asked for an offer.
    last_asked: Option<PeerId>,
    found: Option<FoundSnapshot>,
}

impl SnapshotFetch {
    pub(super) const fn new(
        genesis_set: TrustedSet,
        checkpoint: Checkpoint,
        trusted_since: TimeMs,
        sentries: BTreeSet<PeerId>,
    ) -> Self {
        Self {
            genesis_set,
            checkpoint,
            trusted_since,
            is_checkpoint_outdated: false,
            length_max: LENGTH_MAX_INITIAL,
            sentries,
            peers: BTreeMap::new(),
            distrusted: BTreeSet::new(),
            last_asked: None,
            found: None,
        }
    }

    pub(super) fn add_peer(&mut self, peer: PeerId) {
        if !self.distrusted.contains(&peer) {
            self.peers.entry(peer).or_default();
        }
    }

    /// Removes a peer that disconnected. The network reports its pending requests as failed.
    pub(super) fn remove_peer(&mut self, peer: &PeerId) {
        self.peers.remove(peer);
    }

    fn distrust(&mut self, peer: PeerId) {
        self.peers.remove(&peer);
        self.distrusted.insert(peer);
    }

    /// Unpauses all peers and counts one idle tick, if any peer is connected. Called every second.
    pub(super) fn tick(&mut self) {
        for record in self.peers.values_mut() {
            record.is_paused = false;
        }
        let has_peers = !self.peers.is_empty();
        if let Some(found) = self.found.as_mut().filter(|_| has_peers) {
            found.idle_ticks = found.idle_ticks.saturating_add(1);
        }
    }

    pub(super) fn peer_count(&self) -> usize {
        self.peers.len()
    }

    /// Number of chunks that are still to come; `None` if no snapshot is found yet.
    pub(super) fn chunks_left(&self) -> Option<usize> {
        let found = self.found.as_ref()?;
        Some(found.missing.len().saturating_add(found.requested.len()))
    }

    /// The checkpoint, if it has turned out to be too old.
    pub(super) fn outdated_checkpoint(&self) -> Option<Checkpoint> {
        self.is_checkpoint_outdated.then_some(self.checkpoint)
    }

    /// Leaves out chunks that are stored already.
    pub(super) fn skip_chunks(&mut self, stored: &BTreeSet<Digest>) {
        if let Some(found) = &mut self.found {
            found.missing.retain(|hash| !stored.contains(hash));
        }
    }

    /// The snapshot that is being fetched.
    pub(super) fn manifest(&self) -> Option<&SnapshotManifest> {
        self.found.as_ref().map(|found| &found.manifest)
    }

    /// The headers that lead from genesis to the snapshot; empty if its offer lacked them.
    pub(super) fn path_from_genesis(&self) -> &[CertifiedSet] {
        let found = self.found.as_ref();
        let path = found.map(|found| found.path_from_genesis.as_slice());
        path.unwrap_or_default()
    }

    /// The requests to send now.
    pub(super) fn next_requests(&mut self) -> Vec<Request> {
        self.give_up_lost_snapshot();
        match &mut self.found {
            Some(found) => found.next_requests(&mut self.peers),
            None => self.next_offer_request().into_iter().collect(),
        }
    }

    /// Drops the snapshot if no peer has it any more or its download has stalled, so that new
    /// offers are requested.
    fn give_up_lost_snapshot(&mut self) {
        let Some(found) = &self.found else {
            return;
        };
        let is_lost = !self.peers.is_empty()
            && found.requested.is_empty()
            && self.peers.values().all(|record| record.lacks_snapshot);
        if !is_lost && found.idle_ticks < IDLE_TICKS_MAX {
            return;
        }
        self.found = None;
        for record in self.peers.values_mut() {
            (record.lacks_snapshot, record.is_paused) = (false, true);
        }
    }

    /// Requests offers from one peer at a time, in round-robin order.
    fn next_offer_request(&mut self) -> Option<Request> {
        if self.peers.values().any(|record| record.pending > 0) {
            return None;
        }
        let last = self.last_asked;
        let ready = self.peers.iter_mut();
        let ready = ready.filter(|(_, record)| !record.is_paused);
        // Take the next id above `last`, and wrap around if there is none (`false` sorts first).
        let (peer, record) = ready.min_by_key(|(peer, _)| (Some(**peer) <= last, **peer))?;
        record.pending = 1;
        self.last_asked = Some(*peer);
        Some(Request::Offer {
            peer: *peer,
            from: record.path_end.unwrap_or(self.checkpoint).height,
        })
    }

    /// Handles an encoded offer; `None` if the request failed. Returns the height of a new snapshot to fetch.
    pub(super) fn offer_received(
        &mut self,
        peer: PeerId,
        offer: Option<&[u8]>,
    ) -> Received<Height> {
        let Some(record) = self.peers.get_mut(&peer) else {
            return Received::Ignored;
        };
        (record.pending, record.is_paused) = (0, true);
        let from = record.path_end.unwrap_or(self.checkpoint);
        let Some(offer) = offer else {
            return Received::Ignored;
        };
        match self.verify_offer(&from, offer) {
            Ok(Offered::Snapshot(manifest, path)) => self.accept_snapshot(peer, manifest, path),
            Ok(Offered::Path(end)) => {
                if let Some(record) = self.peers.get_mut(&peer) {
                    (record.path_end, record.is_paused) = (end, end.is_none());
                }
                Received::Ignored
            }
            Err(error) => {
                self.distrust(peer);
                Received::Invalid(error)
            }
        }
    }

    /// Starts to fetch a snapshot, unless it is too long for now.
    fn accept_snapshot(
        &mut self,
        peer: PeerId,
        manifest: SnapshotManifest,
        path_from_genesis: Vec<CertifiedSet>,
    ) -> Received<Height> {
        if manifest.chunks.len() > self.length_max {
            if let Some(record) = self.peers.get_mut(&peer) {
                // Peers are asked in turn, so a second refusal at the same limit means that no
                // other peer offered a shorter snapshot.
                if record.refused_at_length_max == self.length_max {
                    self.length_max = self.length_max.saturating_mul(2);
                }
                record.refused_at_length_max = self.length_max;
            }
            return Received::Ignored;
        }
        let height = manifest.height;
        self.found = Some(FoundSnapshot {
            missing: manifest.chunks.iter().copied().collect(),
            requested: BTreeSet::new(),
            idle_ticks: 0,
            offered_by: peer,
            path_from_genesis,
            manifest,
        });
        // Unpause the peers that were asked for an offer, because they may have the chunks.
        self.tick();
        Received::Valid(height)
    }

    /// Follows the changes of the validator set from a trusted header on, and verifies the snapshot if there is one.
    fn verify_offer(&mut self, from: &Checkpoint, offer: &[u8]) -> Result<Offered, String> {
        let offer: SnapshotOffer = decode_canonical(offer).map_err(|error| error.to_string())?;
        // The path may start with headers that lead from genesis to `from`. The header of `from`
        // follows, and then the later headers that change the validator set.
        let is_earlier = |link: &CertifiedSet| link.header.height < from.height;
        let (earlier, path) = offer.path.split_at(offer.path.partition_point(is_earlier));
        let Some((first, changes)) = path.split_first() else {
            return Ok(Offered::Path(None));
        };
        let chain = self.genesis_set.chain();
        let mut trusted =
            TrustedSet::after_checkpoint(chain, from, first).map_err(|error| error.to_string())?;
        if first.header.time_ms < self.trusted_since {
            self.is_checkpoint_outdated = true;
            return Ok(Offered::Path(None));
        }
        for change in changes {
            trusted.follow(change).map_err(|error| error.to_string())?;
        }
        let Some(snapshot) = offer.snapshot else {
            let end = changes.last().map(|change| Checkpoint {
                height: change.header.height,
                block: change.header.id(),
            });
            return Ok(Offered::Path(end));
        };
        snapshot.verify(&trusted).map_err(|error| error.to_string())?;
        let mut proven = self.genesis_set.clone();
        let mut from_genesis = earlier.iter().chain(std::iter::once(first));
        let is_proven = from_genesis.all(|link| proven.follow(link).is_ok());
        // The headers from genesis are optional: the path is dropped if they do not verify.
        let path = if is_proven { offer.path } else { Vec::new() };
        Ok(Offered::Snapshot(snapshot.manifest, path))
    }

    /// Handles the response to a request for a chunk. Returns its bytes if they have the requested hash.
    pub(super) fn chunk_received(
        &mut self,
        peer: PeerId,
        hash: Digest,
        response: Result<Chunk, FetchFailure>,
    ) -> Received<Vec<u8>> {
        if let Some(record) = self.peers.get_mut(&peer) {
            record.pending = record.pending.saturating_sub(1);
            record.is_paused |= response.is_err();
            record.lacks_snapshot |= response == Err(FetchFailure::NotHeld);
        }
        let found = self.found.as_mut();
        let Some(found) = found.filter(|found| found.requested.contains(&hash)) else {
            return Received::Ignored;
        };
        found.requested.remove(&hash);
        let is_corrupt = match response {
            Ok(chunk) if sha256(&chunk.bytes) == hash => {
                found.idle_ticks = found.idle_ticks.saturating_sub(1);
                return Received::Valid(chunk.bytes);
            }
            response => response.is_ok(),
        };
        found.missing.insert(hash);
        if !is_corrupt {
            return Received::Ignored;
        }
        if self.sentries.contains(&peer) {
            if let Some(record) = self.peers.get_mut(&peer) {
                record.lacks_snapshot = true;
            }
            return Received::Ignored;
        }
        self.distrust(peer);
        Received::Invalid(format!("chunk {hash} does not match its hash"))
    }

    /// Called if the disk has too little space for the snapshot. The peer that offered it is
    /// asked again in its next turn.
    pub(super) fn postpone_snapshot(&mut self) {
        if let Some(found) = self.found.take()
            && let Some(record) = self.peers.get_mut(&found.offered_by)
        {
            record.is_paused = true;
        }
    }

    /// Called if the leaves in the chunks do not have the certified state root. Returns the peer that
    /// offered the snapshot.
    pub(super) fn reject_snapshot(&mut self) -> Option<PeerId> {
        let peer = self.found.take()?.offered_by;
        self.distrust(peer);
        Some(peer)
    }
}

impl FoundSnapshot {
    /// Requests missing chunks from all peers that may have them.
    fn next_requests(&mut self, peers: &mut BTreeMap<PeerId, PeerRecord>) -> Vec<Request> {
        let mut requests = Vec::new();
        let may_serve = |record: &PeerRecord| !record.is_paused && !record.lacks_snapshot;
        for (peer, record) in peers.iter_mut().filter(|(_, record)| may_serve(record)) {
            while record.pending < CHUNKS_PER_PEER_MAX
                && self.requested.len() < CHUNKS_MAX
                && let Some(hash) = self.missing.pop_first()
            {
                record.pending = record.pending.saturating_add(1);
                self.requested.insert(hash);
                requests.push(Request::Chunk { peer: *peer, hash });
            }
        }
        requests
    }
}

#[cfg(test)]
#[path = "snapshot_fetch_tests.rs"]
mod tests;
