//! Downloads models, inputs and outputs in pieces from several peers. Pure.
//!
//! ```text
//!  Models and inputs, each with a manifest:
//!  ReadManifest --stored--------------------> ListMissing --> request chunks --> Assemble --> PutManifest
//!      |                                          ^                                         (if it was new)
//!      `--not stored--> request the manifest -----`
//!
//!  Outputs, which have no manifest:
//!  ReadManifest --not stored--> request all chunks from one peer --> Store
//! ```
//! An artifact is a model, an input or an output. A piece is the unit of one request: a manifest or
//! a chunk of a file. [`Fetcher`] takes events and returns [`Intent`]s, which the actor performs.
//!
//! Every piece is verified before it is stored ([`responses`]). Peers serve a file completely or not at
//! all, so after one failed piece a peer gets no requests for the others. If a response is late
//! ([`pending_requests`]), the piece is requested from other peers, too, and the late peer is ranked lower
//! ([`peer_ranking`]). After all peers have failed, there is a pause before the next round
//! ([`peer_backoff`]). The fetch fails after 4 rounds without success in which every peer responded, or if
//! a round fails 60 seconds or more after the first failed one. While no peer is connected, no
//! round ends and the fetch waits.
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

mod manifests;
mod outputs;
mod peer_backoff;
mod peer_ranking;
mod pending_requests;
mod responses;
mod scheduling;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use net::{BlobRequest, PeerId};
use protocol::digest::Digest;
use protocol::limits::OUTPUT_BYTES_MAX;
use protocol::manifest::{CHUNK_BYTES, FileDigest};

use self::manifests::file_in_manifest;
use self::peer_backoff::{Failure, PeerBackoff};
use self::peer_ranking::PeerRanking;
use self::pending_requests::PendingRequests;
use crate::jobs::workflow::Artifact;

/// [`CHUNK_BYTES`] as `u64`, the type of offsets.
const CHUNK_LEN: u64 = 256 << 10;
const _: () = assert!(CHUNK_BYTES == 256 << 10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    /// Read the manifest, or the whole output, from storage; the result goes to
    /// [`Fetcher::manifest_read`].
    ReadManifest(Artifact),
    /// List the missing chunks of a file; the result goes to [`Fetcher::missing_listed`].
    ListMissing(Artifact, FileDigest),
    /// Send a request to a peer; the response goes to [`Fetcher::received`].
    Request(PeerId, BlobRequest),
    /// Store a chunk or an output under its hash; the result goes to [`Fetcher::piece_stored`].
    Store(Artifact, Digest, Vec<u8>),
    /// Assemble the file from its chunks; the result goes to [`Fetcher::assembled`].
    Assemble(Artifact, FileDigest),
    /// Store the manifest of a complete file; the result goes to [`Fetcher::piece_stored`].
    PutManifest(Artifact, Vec<u8>),
    /// Report a peer whose data do not match the requested key or the size stated in its response.
    Report(PeerId),
    /// The fetch has ended. `true`: the artifact is complete and stored. `false`: no peer served it in
    /// time, it is invalid, or it could not be stored.
    Finished(Artifact, bool),
}

impl Intent {
    /// The artifact of a request to storage; `None` for other intents.
    pub(crate) const fn artifact(&self) -> Option<Artifact> {
        match self {
            Self::ReadManifest(artifact)
            | Self::ListMissing(artifact, _)
            | Self::Store(artifact, _, _)
            | Self::PutManifest(artifact, _)
            | Self::Assemble(artifact, _) => Some(*artifact),
            Self::Request(..) | Self::Report(_) | Self::Finished(..) => None,
        }
    }
}

#[derive(Clone, Debug)]
enum Stage {
    ReadingManifest,
    FetchingManifest,
    CheckingFile(FileDigest),
    FetchingChunks {
        file: FileDigest,
        /// Number of chunks that are not stored yet.
        unstored: usize,
    },
    Assembling,
    /// Fetching an output. There are no hashes of its chunks, so all are fetched from one peer and verified
    /// together.
    FetchingOutput {
        source: Option<PeerId>,
        /// The chunks received so far, by offset.
        received: BTreeMap<u64, Vec<u8>>,
    },
    /// Storing the manifest of a complete file, or a complete output.
    StoringLast,
}

/// Identifies a piece: artifact, key of the blob, offset in bytes. The artifact is part of the key
/// because two artifacts can share a file.
type PieceKey = (Artifact, Digest, u64);

/// State of all transfers. Lost at a restart, after which the jobs actor repeats its requests.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fetcher {
    now: Duration,
    transfers: BTreeMap<Artifact, Stage>,
    /// Artifacts that no committee seat of this node needs yet. They are fetched with low priority.
    prefetches: BTreeSet<Artifact>,
    /// Missing pieces with their expected hashes; `None` for manifests and outputs, which are verified as a
    /// whole.
    pieces: BTreeMap<PieceKey, Option<Digest>>,
    /// Received manifests, which are stored after their files.
    manifests: BTreeMap<Artifact, Vec<u8>>,
    requests: PendingRequests,
    ranking: PeerRanking,
    backoff: PeerBackoff,
    sentries: BTreeSet<PeerId>,
}

impl Fetcher {
    /// Sets the current time, from any monotonic clock.
    pub(crate) const fn set_time(&mut self, now: Duration) {
        self.now = now;
    }

    pub(crate) fn set_peers(&mut self, peers: Vec<PeerId>) {
        self.ranking.set_peers(peers);
    }

    /// Replaces the set of sentries, which relay the files of other peers.
    pub(crate) fn set_sentries(&mut self, sentries: BTreeSet<PeerId>) {
        self.sentries = sentries;
    }

    /// Whether pieces are missing, so that [`Fetcher::tick`] must be called regularly.
    pub(crate) fn is_requesting(&self) -> bool {
        !self.pieces.is_empty()
    }

    /// Starts to fetch an artifact. If it is being prefetched, it gets normal priority instead.
    pub(crate) fn fetch(&mut self, artifact: Artifact) -> Vec<Intent> {
        self.prefetches.remove(&artifact);
        self.start(artifact)
    }

    /// Starts to fetch an artifact that a seat may need later, unless this has started already.
    pub(crate) fn prefetch(&mut self, artifact: Artifact) -> Vec<Intent> {
        let intents = self.start(artifact);
        if !intents.is_empty() {
            self.prefetches.insert(artifact);
        }
        intents
    }

    fn start(&mut self, artifact: Artifact) -> Vec<Intent> {
        if self.transfers.contains_key(&artifact) {
            return Vec::new();
        }
        self.transfers.insert(artifact, Stage::ReadingManifest);
        vec![Intent::ReadManifest(artifact)]
    }

    /// Called with the manifest or output from storage; `None` if it is not stored.
    pub(crate) fn manifest_read(
        &mut self,
        artifact: Artifact,
        bytes: Option<Vec<u8>>,
    ) -> Vec<Intent> {
        if !matches!(self.transfers.get(&artifact), Some(Stage::ReadingManifest)) {
            return Vec::new();
        }
        if let Artifact::Output { size, .. } = artifact {
            return match bytes {
                Some(bytes) => self.output_read(artifact, &bytes),
                // The ledger rejects results with longer outputs. The check is repeated here to
                // bound the number of pieces.
                None if size > OUTPUT_BYTES_MAX => self.finish(artifact, false),
                None => self.fetch_output(artifact),
            };
        }
        match bytes.and_then(|bytes| file_in_manifest(&artifact, &bytes)) {
            Some(file) => self.list_missing(artifact, file),
            None => {
                self.transfers.insert(artifact, Stage::FetchingManifest);
                self.pieces.insert((artifact, artifact.root(), 0), None);
                self.schedule_requests()
            }
        }
    }

    /// Called with the missing chunks of a file; `None` if storage returned an error, for example
    /// because the manifest contradicts a stored file.
    pub(crate) fn missing_listed(
        &mut self,
        artifact: Artifact,
        missing: Option<Vec<Digest>>,
    ) -> Vec<Intent> {
        let Some(Stage::CheckingFile(file)) = self.transfers.get(&artifact) else {
            return Vec::new();
        };
        let file = file.clone();
        let Some(missing) = missing else {
            return self.finish(artifact, false);
        };
        if missing.is_empty() {
            self.transfers.insert(artifact, Stage::Assembling);
            return vec![Intent::Assemble(artifact, file)];
        }
        let mut offset: u64 = 0;
        let mut unstored: usize = 0;
        for chunk in &file.chunks {
            if missing.contains(chunk) {
                self.pieces.insert((artifact, file.sha256, offset), Some(*chunk));
                unstored = unstored.saturating_add(1);
            }
            offset = offset.saturating_add(CHUNK_LEN);
        }
        self.transfers.insert(artifact, Stage::FetchingChunks { file, unstored });
        self.schedule_requests()
    }

    /// Called if a request could not be sent to the network.
    pub(crate) fn request_not_sent(&mut self, peer: PeerId, request: BlobRequest) {
        self.requests.remove(&peer, &request, self.now);
    }

    /// Called when storage has written a piece, or could not.
    pub(crate) fn piece_stored(&mut self, artifact: Artifact, stored: bool) -> Vec<Intent> {
        if matches!(self.transfers.get(&artifact), Some(Stage::StoringLast)) {
            return self.finish(artifact, stored);
        }
        let Some(Stage::FetchingChunks { file, unstored }) = self.transfers.get_mut(&artifact)
        else {
            return Vec::new();
        };
        if !stored {
            return self.finish(artifact, false);
        }
        *unstored = unstored.saturating_sub(1);
        if *unstored > 0 {
            return Vec::new();
        }
        let file = file.clone();
        self.transfers.insert(artifact, Stage::Assembling);
        vec![Intent::Assemble(artifact, file)]
    }

    /// Called when storage has assembled a file, or could not.
    pub(crate) fn assembled(&mut self, artifact: Artifact, whole: bool) -> Vec<Intent> {
        if !matches!(self.transfers.get(&artifact), Some(Stage::Assembling)) {
            return Vec::new();
        }
        match self.manifests.remove(&artifact) {
            Some(manifest) if whole => {
                self.transfers.insert(artifact, Stage::StoringLast);
                vec![Intent::PutManifest(artifact, manifest)]
            }
            _ => self.finish(artifact, whole),
        }
    }

    /// Handles timeouts: late requests are sent to other peers, and peers that failed may be asked
    /// again.
    pub(crate) fn tick(&mut self) -> Vec<Intent> {
        for (peer, artifact) in self.requests.mark_late(self.now) {
            self.ranking.record_slow(peer);
            // Outputs have a longer timeout, because another peer would have to send them from the
            // start.
            if !matches!(artifact, Artifact::Output { .. }) {
                self.backoff.record_failure(artifact, peer, Failure::NoResponse);
            }
        }
        self.abandon_slow_sources();
        self.backoff.end_pauses(self.now);
        self.schedule_requests()
    }

    fn list_missing(&mut self, artifact: Artifact, file: FileDigest) -> Vec<Intent> {
        self.transfers.insert(artifact, Stage::CheckingFile(file.clone()));
        vec![Intent::ListMissing(artifact, file)]
    }

    /// Ends the fetch. `held` says whether the artifact is complete and stored.
    fn finish(&mut self, artifact: Artifact, held: bool) -> Vec<Intent> {
        self.forget(&artifact);
        vec![Intent::Finished(artifact, held)]
    }

    /// Stops fetching an artifact. Responses that still arrive are ignored.
    pub(crate) fn forget(&mut self, artifact: &Artifact) {
        self.transfers.remove(artifact);
        self.prefetches.remove(artifact);
        self.manifests.remove(artifact);
        self.backoff.forget(artifact);
        self.pieces.retain(|(owner, ..), _| owner != artifact);
    }
}

#[cfg(test)]
mod tests;
