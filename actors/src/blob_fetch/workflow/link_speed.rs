//! Adapts the requests for chunks to the speed of this node's link. Pure.
//!
//! A chunk takes four seconds at 512 kbit/s. On such a link, asking a second peer gets the chunk twice, and
//! eight requests at once all time out. But a slow link looks like a peer that stalls, until another peer has been
//! faster. So the fetcher remembers how long each peer took for its last chunk, and judges all by the fastest. A
//! hostile peer controls only its own time, and cannot make a fast link look slow.
//!
//! Requests that follow these rules are *paced*. All others are late after [`LATE_AFTER`].

use std::collections::BTreeMap;
use std::time::Duration;

use palisade_net::PeerId;

use super::pending_requests::LATE_AFTER;
use super::{CHUNK_LEN, Fetcher, PieceKey};
use crate::blob_fetch::Artifact;

/// A chunk may take this many times as long as the fastest, because as many requests can share the link.
const SHARING_FACTOR: u32 = 16;
/// At this time for a chunk, a full set of requests still ends before the network's timeout of 30 seconds.
const FAST_CHUNK: Duration = Duration::from_millis(1_500);
/// The time that is assumed for a chunk until one has arrived: 512 kbit/s, with a margin for other traffic.
const UNMEASURED_CHUNK: Duration = Duration::from_secs(5);
/// Number of chunks that are requested at once while no peer has been fast. Each goes to another peer.
const SLOW_IN_FLIGHT_MAX: usize = 4;
/// The same for an input, which must not wait for models.
const SLOW_INPUTS_IN_FLIGHT_MAX: usize = SLOW_IN_FLIGHT_MAX + 2;

/// How long each connected peer took for its last whole chunk.
#[derive(Clone, Debug, Default)]
pub(super) struct ChunkTimes(BTreeMap<PeerId, Duration>);

impl ChunkTimes {
    pub(super) fn record(&mut self, peer: PeerId, took: Duration) {
        self.0.insert(peer, took);
    }

    /// Called when a peer is late with a chunk, since the link may have become slower.
    pub(super) fn forget(&mut self, peer: &PeerId) {
        self.0.remove(peer);
    }

    pub(super) fn retain(&mut self, connected: &[PeerId]) {
        self.0.retain(|peer, _| connected.contains(peer));
    }

    fn fastest(&self) -> Option<Duration> {
        self.0.values().min().copied()
    }

    fn is_fast(&self, peer: &PeerId) -> bool {
        self.0.get(peer).is_some_and(|took| *took <= FAST_CHUNK)
    }

    fn is_any_fast(&self) -> bool {
        self.0.values().any(|took| *took <= FAST_CHUNK)
    }
}

/// Whether a piece is part of a file, and not its manifest.
pub(super) fn is_chunk((artifact, key, _): &PieceKey) -> bool {
    *key != artifact.root()
}

impl Fetcher {
    /// A seat has only seconds for its input, so that is paced only if most peers have been slow, and none fast.
    fn is_paced(&self, artifact: &Artifact) -> bool {
        let times = &self.chunk_times;
        let is_link_slow =
            || times.0.len() > self.ranking.peers().len() / 2 && !times.is_any_fast();
        self.manifests.contains_key(artifact) && (!artifact.is_input() || is_link_slow())
    }

    /// The time after which a piece is requested from another peer as well.
    pub(super) fn late_after(&self, piece: &PieceKey) -> Duration {
        if !is_chunk(piece) || !self.is_paced(&piece.0) {
            return LATE_AFTER;
        }
        match self.chunk_times.fastest() {
            Some(fastest) => fastest.saturating_mul(SHARING_FACTOR).max(LATE_AFTER),
            None => self.unmeasured_time(piece).unwrap_or_default().saturating_add(LATE_AFTER),
        }
    }

    /// The time of a chunk on the slowest supported link, beside the pending ones and one that has just ended.
    fn unmeasured_time(&self, (artifact, _, offset): &PieceKey) -> Option<Duration> {
        let (_, file) = self.manifests.get(artifact)?;
        let bytes = u32::try_from(file.size.checked_sub(*offset)?.min(CHUNK_LEN)).ok()?;
        let sharing = u32::try_from(self.requests.chunks_in_time()).ok()?.checked_add(1)?;
        let alone = UNMEASURED_CHUNK.checked_mul(bytes)?.checked_div(CHUNK_LEN.try_into().ok()?)?;
        alone.checked_mul(sharing)
    }

    /// Whether this node's link can be expected to carry another piece of an artifact in time.
    pub(super) fn link_has_room(&self, artifact: &Artifact) -> bool {
        let limit =
            if artifact.is_input() { SLOW_INPUTS_IN_FLIGHT_MAX } else { SLOW_IN_FLIGHT_MAX };
        !self.is_paced(artifact)
            || self.chunk_times.is_any_fast()
            || self.requests.chunks_in_time() < limit
    }

    /// The same for a peer's link. Until it has been fast, it is asked for one chunk of a model and one of an
    /// input at a time.
    pub(super) fn peer_has_room(&self, peer: &PeerId, artifact: &Artifact) -> bool {
        let competes =
            |piece: &PieceKey| is_chunk(piece) && piece.0.is_input() == artifact.is_input();
        !self.is_paced(artifact)
            || self.chunk_times.is_fast(peer)
            || !self.requests.pieces_at(peer).any(competes)
    }
}

#[cfg(test)]
mod tests;
