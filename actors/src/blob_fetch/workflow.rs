//! Downloads models and inputs in pieces from several peers. Pure.
//!
//! ```text
//!  request the manifest --> PutManifest --stored or false--> Finished
//!                             ^      `--chunks are missing--> request and store them
//!                             `---------------------------------------'
//! ```
//! A piece is the unit of one request: a manifest or a chunk of a file. [`Fetcher`] takes events and
//! returns [`Intent`]s, which the actor performs.
//!
//! Every piece is verified before it is stored ([`responses`]). Peers serve a file completely or not at
//! all, so after one failed piece a peer gets no requests for the others. If a response is late
//! ([`link_speed`]), the piece is requested from other peers, too, and the late peer is ranked lower
//! ([`peer_ranking`]). After all peers have failed, there is a pause before the next round
//! ([`peer_backoff`]). All this concerns only peers that belong to validators; the others are asked
//! separately ([`unstaked`]).
//!
//! A fetch continues until it is cancelled, its file turns out to be invalid, or an input is found to be
//! missing ([`blame`]). Registered models are fetched without a request ([`turns`]).
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

mod blame;
mod link_speed;
mod manifests;
mod peer_backoff;
mod peer_ranking;
mod pending_requests;
mod responses;
mod scheduling;
mod turns;
mod unstaked;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use palisade_net::{BlobRequest, PeerId};
use palisade_protocol::digest::Digest;
use palisade_protocol::manifest::{CHUNK_BYTES, FileDigest};

use self::blame::InputBlame;
pub(crate) use self::blame::{InputDeadlines, Witnesses};
use self::link_speed::{ChunkTimes, is_chunk};
use self::peer_backoff::{PeerBackoff, PieceFailure};
use self::peer_ranking::PeerRanking;
use self::pending_requests::PendingRequests;
use self::scheduling::TransferPace;
use self::turns::ModelTurns;
pub(crate) use self::turns::{MissingModel, ModelSpace};
use self::unstaked::UnstakedPeers;
use crate::blob_fetch::Artifact;

/// [`CHUNK_BYTES`] as `u64`, the type of offsets.
const CHUNK_LEN: u64 = 256 << 10;
const _: () = assert!(CHUNK_BYTES == 256 << 10);

/// A point or a span of time, by the host's clock and by the chain's height. A wait ends only by both,
/// because a host can stall, and blocks come faster while a node catches up.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Moment {
    pub(crate) time: Duration,
    pub(crate) blocks: u64,
}

impl Moment {
    fn is_after(self, start: Self, span: Self) -> bool {
        self.time.saturating_sub(start.time) >= span.time
            && self.blocks.saturating_sub(start.blocks) >= span.blocks
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    /// Send a request to a peer; the response goes to [`Fetcher::received`].
    Request(PeerId, BlobRequest),
    /// Store a chunk under its hash; the result goes to [`Fetcher::chunk_stored`].
    Store(Artifact, Digest, Vec<u8>),
    /// Store the manifest with its file; the result goes to [`Fetcher::manifest_put`].
    PutManifest(Artifact, Vec<u8>),
    /// Report a peer whose data do not match this key or the size stated in its response.
    Report(PeerId, Digest),
    /// The fetch has ended. `true`: the artifact is complete and stored. `false`: it is invalid, a
    /// missing input, or a model for which this host has no space.
    Finished(Artifact, bool),
}

impl Intent {
    /// The artifact of a request to storage; `None` for other intents.
    pub(crate) const fn artifact(&self) -> Option<Artifact> {
        match self {
            Self::Store(artifact, ..) | Self::PutManifest(artifact, _) => Some(*artifact),
            Self::Request(..) | Self::Report(..) | Self::Finished(..) => None,
        }
    }
}

#[derive(Clone, Debug)]
enum TransferStage {
    FetchingManifest,
    Storing,
    FetchingChunks {
        /// Number of chunks that are not stored yet.
        unstored: usize,
    },
}

/// Identifies a piece: artifact, key of the blob, offset in bytes. The artifact is part of the key
/// because two artifacts can share a file.
type PieceKey = (Artifact, Digest, u64);

/// The request for a piece. The hashes of an input are private, so its pieces are named by their job.
fn request_for(&(artifact, key, offset): &PieceKey) -> BlobRequest {
    match artifact {
        Artifact::Model(_) => BlobRequest { key, offset },
        Artifact::Input { job, root } if key == root => BlobRequest::input(job, 0),
        Artifact::Input { job, .. } => {
            BlobRequest::input(job, (offset / CHUNK_LEN).saturating_add(1))
        }
    }
}

/// State of all transfers. Lost at a restart, after which the jobs actor repeats its requests.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fetcher {
    now: Moment,
    blame: InputBlame,
    models: ModelTurns,
    paces: BTreeMap<Artifact, TransferPace>,
    /// Number of all requests so far.
    request_count: u64,
    /// Number of requests to each peer since the last tick, for artifacts that no peer had.
    retries: BTreeMap<PeerId, usize>,
    transfers: BTreeMap<Artifact, TransferStage>,
    /// Models that no seat of this node needs yet. They are fetched with low priority.
    background: BTreeSet<Artifact>,
    /// Missing pieces with their expected hashes; `None` for manifests, which are verified as a
    /// whole.
    pieces: BTreeMap<PieceKey, Option<Digest>>,
    /// Received manifests, and the files that they describe.
    manifests: BTreeMap<Artifact, (Vec<u8>, FileDigest)>,
    requests: PendingRequests,
    ranking: PeerRanking,
    chunk_times: ChunkTimes,
    backoff: PeerBackoff,
    sentries: BTreeSet<PeerId>,
    unstaked: UnstakedPeers,
}

impl Fetcher {
    pub(crate) fn new(patience: InputDeadlines) -> Self {
        Self { blame: InputBlame::new(patience), ..Self::default() }
    }

    pub(crate) fn set_witnesses(&mut self, witnesses: Witnesses) {
        self.blame.witnesses = witnesses;
    }

    /// Sets the current time, from any monotonic clock, and the height.
    pub(crate) const fn set_time(&mut self, now: Moment) {
        self.now = now;
    }

    /// Replaces the peers that belong to validators.
    pub(crate) fn set_peers(&mut self, peers: Vec<PeerId>) {
        self.chunk_times.retain(&peers);
        self.ranking.set_peers(peers);
    }

    /// Replaces all other peers.
    pub(crate) fn set_unstaked_peers(&mut self, peers: Vec<PeerId>) {
        self.unstaked.peers = peers;
    }

    /// The hash of the piece that a pending request to a validator or sentry is for.
    pub(crate) fn expected_hash(&self, peer: &PeerId, request: &BlobRequest) -> Option<Digest> {
        let piece = self.requests.piece_of(peer, request)?;
        Some(self.pieces.get(&piece)?.unwrap_or(piece.1))
    }

    /// Replaces the set of sentries, which relay the files of other peers.
    pub(crate) fn set_sentries(&mut self, sentries: BTreeSet<PeerId>) {
        self.sentries = sentries;
    }

    /// Whether pieces or registered models are missing, so that [`Fetcher::tick`] must be called regularly.
    pub(crate) fn is_requesting(&self) -> bool {
        !self.pieces.is_empty() || !self.models.is_empty()
    }

    /// Fetches an artifact that a seat needs and that is not stored.
    pub(crate) fn fetch(&mut self, artifact: Artifact) -> Vec<Intent> {
        if matches!(artifact, Artifact::Model(root) if self.models.is_unfetchable(&root)) {
            return vec![Intent::Finished(artifact, false)];
        }
        self.background.remove(&artifact);
        self.start(artifact)
    }

    /// The artifacts for which seats wait.
    pub(crate) fn needed(&self) -> impl Iterator<Item = Artifact> {
        self.transfers.keys().copied().filter(|artifact| self.is_needed(artifact))
    }

    /// Stops a fetch whose data this host's disk could not take.
    pub(crate) fn storage_failed(&mut self, artifact: &Artifact) {
        if let Artifact::Model(root) = artifact {
            self.models.record_storage_failure(root, self.now.time);
        }
        self.forget(artifact);
    }

    /// Whether a seat waits for this artifact.
    pub(crate) fn is_needed(&self, artifact: &Artifact) -> bool {
        self.transfers.contains_key(artifact) && !self.background.contains(artifact)
    }

    fn start(&mut self, artifact: Artifact) -> Vec<Intent> {
        if self.transfers.contains_key(&artifact) {
            return Vec::new();
        }
        if artifact.is_input() {
            self.blame.begin(artifact, self.now, self.unstaked.peers.clone());
        }
        self.transfers.insert(artifact, TransferStage::FetchingManifest);
        self.pieces.insert((artifact, artifact.root(), 0), None);
        self.unstaked.wait_for_validators(artifact, self.now.time);
        self.request_new_pieces(artifact)
    }

    /// Called with the chunks that a manifest lacks: none if it is stored now, `None` if it is false.
    pub(crate) fn manifest_put(
        &mut self,
        artifact: Artifact,
        missing: Option<Vec<Digest>>,
    ) -> Vec<Intent> {
        if !matches!(self.transfers.get(&artifact), Some(TransferStage::Storing)) {
            return Vec::new();
        }
        let Some((_, file)) = self.manifests.get(&artifact) else {
            return Vec::new();
        };
        let missing = match missing {
            Some(missing) if !missing.is_empty() => missing,
            stored => return self.finish(artifact, stored.is_some()),
        };
        let missing: BTreeSet<Digest> = missing.into_iter().collect();
        let mut offset: u64 = 0;
        let mut unstored: usize = 0;
        for chunk in &file.chunks {
            if missing.contains(chunk) {
                self.pieces.insert((artifact, file.sha256, offset), Some(*chunk));
                unstored = unstored.saturating_add(1);
            }
            offset = offset.saturating_add(CHUNK_LEN);
        }
        self.transfers.insert(artifact, TransferStage::FetchingChunks { unstored });
        self.request_new_pieces(artifact)
    }

    fn request_new_pieces(&mut self, artifact: Artifact) -> Vec<Intent> {
        self.paces.entry(artifact).or_default().last_piece_at = self.now.time;
        let mut intents = self.schedule_requests();
        intents.extend(self.ask_unstaked_peers(None, Some(artifact)));
        intents
    }

    /// Called if a request could not be sent to the network.
    pub(crate) fn request_not_sent(&mut self, peer: PeerId, request: BlobRequest) {
        self.requests.remove(&peer, &request, self.now.time);
        self.unstaked.requests.remove(&peer, &request, self.now.time);
    }

    /// Called when storage has written a chunk, or has refused it.
    pub(crate) fn chunk_stored(&mut self, artifact: Artifact, stored: bool) -> Vec<Intent> {
        let Some(TransferStage::FetchingChunks { unstored }) = self.transfers.get_mut(&artifact)
        else {
            return Vec::new();
        };
        if !stored {
            return self.finish(artifact, false);
        }
        *unstored = unstored.saturating_sub(1);
        if *unstored > 0 { Vec::new() } else { self.put_manifest(artifact) }
    }

    /// Handles timeouts: late requests are sent to other peers, peers that failed may be asked
    /// again, and missing inputs are reported.
    pub(crate) fn tick(&mut self) -> Vec<Intent> {
        let pieces = self.requests.count_by_piece().into_keys();
        let limits: BTreeMap<_, _> = pieces.map(|piece| (piece, self.late_after(&piece))).collect();
        let late_after = |piece: &PieceKey| limits.get(piece).copied().unwrap_or_default();
        for (peer, piece) in self.requests.mark_late(self.now.time, late_after) {
            let (artifact, ..) = piece;
            if is_chunk(&piece) {
                self.chunk_times.forget(&peer);
            }
            self.ranking.record_slow(peer);
            if self.transfers.contains_key(&artifact) {
                self.backoff.record_failure(artifact, peer, PieceFailure::NotServed);
            }
        }
        self.retries.clear();
        self.unstaked.tick(self.now.time);
        self.backoff.end_pauses(self.now.time);
        let mut intents = Vec::new();
        for input in self.missing_inputs() {
            intents.extend(self.finish(input, false));
        }
        for artifact in self.transfers.keys().copied().collect::<Vec<_>>() {
            if self.pieces_of(&artifact).next().is_some() {
                self.end_round(&artifact);
            }
        }
        intents.extend(self.schedule_requests());
        intents.extend(self.ask_unstaked_peers(None, None));
        intents
    }

    /// The missing pieces of an artifact, in order.
    fn pieces_of(&self, artifact: &Artifact) -> impl Iterator<Item = PieceKey> + use<'_> {
        let artifact = *artifact;
        let pieces = self.pieces.range((artifact, Digest::ZERO, 0)..).map(|(piece, _)| *piece);
        pieces.take_while(move |(owner, ..)| *owner == artifact)
    }

    fn put_manifest(&mut self, artifact: Artifact) -> Vec<Intent> {
        self.transfers.insert(artifact, TransferStage::Storing);
        let manifest = self.manifests.get(&artifact);
        manifest
            .map(|(bytes, _)| Intent::PutManifest(artifact, bytes.clone()))
            .into_iter()
            .collect()
    }

    /// Ends the fetch. `held` says whether the artifact is complete and stored.
    fn finish(&mut self, artifact: Artifact, held: bool) -> Vec<Intent> {
        match artifact {
            Artifact::Model(root) if held => self.models.record_stored(&root),
            Artifact::Model(root) => self.models.record_invalid(&root),
            Artifact::Input { .. } => {}
        }
        self.forget(&artifact);
        vec![Intent::Finished(artifact, held)]
    }

    /// Stops fetching an artifact. Responses that still arrive are ignored.
    pub(crate) fn forget(&mut self, artifact: &Artifact) {
        self.transfers.remove(artifact);
        self.background.remove(artifact);
        self.manifests.remove(artifact);
        self.backoff.forget(artifact);
        self.unstaked.forget(artifact);
        self.paces.remove(artifact);
        self.blame.forget(artifact);
        for piece in self.pieces_of(artifact).collect::<Vec<_>>() {
            self.pieces.remove(&piece);
        }
    }
}

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;
