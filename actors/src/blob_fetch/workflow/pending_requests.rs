//! Tracks the blob fetcher's unanswered requests for pieces (manifests and chunks). Pure.
//!
//! When a request is late, the same piece is requested from another peer. The late request
//! no longer counts against `scheduling::IN_FLIGHT_MAX`. It
//! still counts against `scheduling::PER_PEER_MAX`, and its response is accepted.

use std::collections::BTreeMap;
use std::time::Duration;

use palisade_net::{BlobRequest, PeerId, RequestProtocol};

use super::link_speed::is_chunk;
use super::scheduling::{MODELS_PER_PEER_MAX, PER_PEER_MAX};
use super::{PieceKey, request_for};
use crate::blob_fetch::Artifact;

/// Time after which a request without a response is late, unless `link_speed` allows it more.
pub(super) const LATE_AFTER: Duration = Duration::from_millis(500);
/// Time after which a response lowers the rank of its peer. It is less than [`LATE_AFTER`], so that
/// a peer cannot keep its rank by always responding just before a request becomes late.
pub(super) const SLOW_AFTER: Duration = Duration::from_millis(250);
/// Time after which a request is removed. The network reports a response or a timeout earlier, unless this
/// report was lost.
const LOST_AFTER: Duration =
    RequestProtocol::Blob.timeout().saturating_add(Duration::from_secs(10));

#[derive(Clone, Copy, Debug)]
struct PendingPiece {
    since: Duration,
    late: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct PendingRequests(BTreeMap<PeerId, BTreeMap<PieceKey, PendingPiece>>);

impl PendingRequests {
    pub(super) fn add(&mut self, peer: PeerId, piece: PieceKey, now: Duration) {
        let pending = PendingPiece { since: now, late: false };
        self.0.entry(peer).or_default().insert(piece, pending);
    }

    pub(super) fn piece_of(&self, peer: &PeerId, request: &BlobRequest) -> Option<PieceKey> {
        self.0.get(peer)?.keys().find(|piece| request_for(piece) == *request).copied()
    }

    /// Number of pending requests for each piece that has any.
    pub(super) fn count_by_piece(&self) -> BTreeMap<PieceKey, usize> {
        let mut counts = BTreeMap::<_, usize>::new();
        for piece in self.0.values().flat_map(BTreeMap::keys) {
            let count = counts.entry(*piece).or_default();
            *count = count.saturating_add(1);
        }
        counts
    }

    /// Removes a request. Returns its piece and how long it was pending; `None` if it is unknown.
    pub(super) fn remove(
        &mut self,
        peer: &PeerId,
        request: &BlobRequest,
        now: Duration,
    ) -> Option<(PieceKey, Duration)> {
        let piece = self.piece_of(peer, request)?;
        let requests = self.0.get_mut(peer)?;
        let pending = requests.remove(&piece)?;
        if requests.is_empty() {
            self.0.remove(peer);
        }
        Some((piece, now.saturating_sub(pending.since)))
    }

    pub(super) fn count_for(&self, peer: &PeerId) -> usize {
        self.0.get(peer).map_or(0, BTreeMap::len)
    }

    /// Whether a peer may get another request for this artifact.
    pub(super) fn has_capacity(&self, peer: &PeerId, artifact: &Artifact) -> bool {
        let models = self.artifacts_at(peer).filter(|other| !other.is_input());
        self.count_for(peer) < PER_PEER_MAX
            && (artifact.is_input() || models.count() < MODELS_PER_PEER_MAX)
    }

    /// The artifact of each pending request to this peer.
    pub(super) fn artifacts_at(&self, peer: &PeerId) -> impl Iterator<Item = &Artifact> {
        self.pieces_at(peer).map(|(artifact, ..)| artifact)
    }

    pub(super) fn pieces_at(&self, peer: &PeerId) -> impl Iterator<Item = &PieceKey> {
        self.0.get(peer).into_iter().flat_map(BTreeMap::keys)
    }

    /// Number of pending requests for chunks that are not late.
    pub(super) fn chunks_in_time(&self) -> usize {
        self.0
            .values()
            .flatten()
            .filter(|(piece, pending)| is_chunk(piece) && !pending.late)
            .count()
    }

    pub(super) fn is_requested(&self, peer: &PeerId, piece: &PieceKey) -> bool {
        let requests = self.0.get(peer);
        requests.is_some_and(|requests| requests.contains_key(piece))
    }

    /// Number of pending requests for an artifact that were sent at this time or later.
    pub(super) fn count_since(&self, artifact: &Artifact, time: Duration) -> usize {
        let all = self.0.values().flatten();
        all.filter(|((owner, ..), pending)| owner == artifact && pending.since >= time).count()
    }

    /// Whether to request a piece from another peer. `width` peers are asked at once, or as many as
    /// are late, so that a few silent peers cannot use up the wait one by one.
    pub(super) fn needs_another_peer(&self, piece: &PieceKey, width: usize) -> bool {
        let requests = self.0.values().filter_map(|requests| requests.get(piece));
        let (late, in_time): (Vec<&PendingPiece>, Vec<&PendingPiece>) =
            requests.partition(|pending| pending.late);
        in_time.len() < late.len().max(width).max(1)
    }

    pub(super) fn is_piece_requested(&self, piece: &PieceKey) -> bool {
        self.0.values().any(|requests| requests.contains_key(piece))
    }

    /// Whether a request for this artifact is pending and not late.
    pub(super) fn is_any_in_time(&self, artifact: &Artifact) -> bool {
        let mut all = self.0.values().flatten();
        all.any(|((owner, ..), pending)| owner == artifact && !pending.late)
    }

    /// Number of pending requests that are not late, for each artifact that has any.
    pub(super) fn in_time_by_artifact(&self) -> BTreeMap<Artifact, usize> {
        let mut counts = BTreeMap::<_, usize>::new();
        for ((artifact, ..), _) in self.0.values().flatten().filter(|(_, pending)| !pending.late) {
            let count = counts.entry(*artifact).or_default();
            *count = count.saturating_add(1);
        }
        counts
    }

    /// Whether a request to this peer is late.
    pub(super) fn is_stalled(&self, peer: &PeerId) -> bool {
        self.0.get(peer).is_some_and(|requests| requests.values().any(|pending| pending.late))
    }

    /// Marks requests that have become late, and returns their peers and pieces. Also removes
    /// requests older than `LOST_AFTER`.
    pub(super) fn mark_late(
        &mut self,
        now: Duration,
        late_after: impl Fn(&PieceKey) -> Duration,
    ) -> Vec<(PeerId, PieceKey)> {
        let mut late = Vec::new();
        self.0.retain(|peer, requests| {
            requests.retain(|_, pending| now.saturating_sub(pending.since) < LOST_AFTER);
            for (piece, pending) in requests.iter_mut() {
                if !pending.late && now.saturating_sub(pending.since) >= late_after(piece) {
                    pending.late = true;
                    late.push((*peer, *piece));
                }
            }
            !requests.is_empty()
        });
        late
    }
}
