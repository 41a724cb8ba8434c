//! Checks and handles the responses of peers to the blob fetcher's requests. Pure.
//!
//! A peer is reported only if its response is certainly wrong: the data do not match the requested
//! key (the hash of the whole blob), or the size stated in the same response. A sentry that relayed
//! such data is reported too, but `net` only logs this offence for validators and their sentries.
//!
//! A client supplies the chunk hashes in a manifest, and they can be wrong. A peer whose response
//! does not match them is not reported. Unless it is a sentry, it is not asked for the artifact again.

use net::{BlobRequest, Chunk, FetchFailure, PeerId};
use protocol::digest::{Digest, sha256};
use storage::blobs::is_blob_with_key;

use super::manifests::file_in_manifest;
use super::peer_backoff::Failure;
use super::pending_requests::SLOW_AFTER;
use super::{CHUNK_LEN, Fetcher, Intent, PieceKey};
use crate::blob_fetch::Artifact;

/// Result of comparing a response with its request, without other data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResponseCheck {
    /// The response contains the whole blob, and matches its key.
    WholeBlob,
    /// The response contains a part of the blob, which cannot be verified alone.
    Part,
    /// The bytes do not match the requested key, or the size stated in the response.
    Contradictory,
}

/// Checks length and key of a response. It must have [`CHUNK_LEN`] bytes, or as many as are left of the blob.
fn check_response(request: &BlobRequest, response: &Chunk) -> ResponseCheck {
    let remaining = response.size.saturating_sub(request.offset);
    if u64::try_from(response.bytes.len()) != Ok(remaining.min(CHUNK_LEN)) {
        return ResponseCheck::Contradictory;
    }
    let is_single_chunk = response.size <= CHUNK_LEN;
    match (request.offset, is_single_chunk) {
        (0, true) if is_blob_with_key(&request.key, &response.bytes) => ResponseCheck::WholeBlob,
        (0, true) => ResponseCheck::Contradictory,
        _ => ResponseCheck::Part,
    }
}

impl Fetcher {
    /// Called with the response of a peer, or the reason why there is none.
    pub(crate) fn received(
        &mut self,
        peer: PeerId,
        request: BlobRequest,
        outcome: Result<Chunk, FetchFailure>,
    ) -> Vec<Intent> {
        let Some((piece, took)) = self.requests.remove(&peer, &request, self.now.time) else {
            return Vec::new();
        };
        if took > SLOW_AFTER {
            self.ranking.record_slow(peer);
        } else if outcome.is_ok() {
            self.ranking.record_prompt(peer);
        }
        // Another peer may have sent the piece already.
        let Some(expected) = self.pieces.get(&piece).copied() else {
            return self.schedule_requests();
        };
        let (artifact, key, offset) = piece;
        let Ok(response) = outcome else {
            return self.peer_failed(artifact, peer, Failure::NotServed);
        };
        let check = check_response(&BlobRequest { key, offset }, &response);
        if check == ResponseCheck::Contradictory {
            let mut intents = vec![Intent::Report(peer)];
            intents.extend(self.peer_failed(artifact, peer, Failure::InvalidData));
            return intents;
        }
        match expected {
            Some(chunk) if sha256(&response.bytes) == chunk => {
                self.chunk_received(piece, peer, chunk, response.bytes)
            }
            // Either the manifest or the peer is wrong, and there is no way to tell which.
            Some(_) => self.peer_failed(artifact, peer, Failure::InvalidData),
            None => self.manifest_received(artifact, peer, check, response.bytes),
        }
    }

    fn chunk_received(
        &mut self,
        piece: PieceKey,
        peer: PeerId,
        chunk: Digest,
        bytes: Vec<u8>,
    ) -> Vec<Intent> {
        let (artifact, ..) = piece;
        self.pieces.remove(&piece);
        self.progress.insert(artifact, self.now);
        self.backoff.record_success(artifact, peer);
        let mut intents = vec![Intent::Store(artifact, chunk, bytes)];
        intents.extend(self.schedule_requests());
        intents
    }

    fn manifest_received(
        &mut self,
        artifact: Artifact,
        peer: PeerId,
        check: ResponseCheck,
        bytes: Vec<u8>,
    ) -> Vec<Intent> {
        match file_in_manifest(&artifact, &bytes) {
            Some(file) => {
                self.pieces.remove(&(artifact, artifact.root(), 0));
                self.backoff.record_success(artifact, peer);
                self.manifests.insert(artifact, bytes);
                let mut intents = self.list_missing(artifact, file);
                intents.extend(self.schedule_requests());
                intents
            }
            // The job names a blob of another type, so other peers cannot help.
            None if check == ResponseCheck::WholeBlob => self.finish(artifact, false),
            None => self.peer_failed(artifact, peer, Failure::InvalidData),
        }
    }

    /// Sends no further requests for this artifact to this peer in the current round, and none at all after
    /// invalid data. Invalid data from a sentry count as a missing response: a sentry relays data of other
    /// peers, asks another one next time, and may be this validator's only peer.
    pub(super) fn peer_failed(
        &mut self,
        artifact: Artifact,
        peer: PeerId,
        failure: Failure,
    ) -> Vec<Intent> {
        let failure = match failure {
            Failure::InvalidData if self.sentries.contains(&peer) => Failure::NotServed,
            failure => failure,
        };
        self.backoff.record_failure(artifact, peer, failure);
        self.end_round(&artifact);
        self.schedule_requests()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::blob_fetch::workflow::peer_backoff::ROUND_PAUSE;
    use crate::blob_fetch::workflow::tests::PATIENCE;

    /// Goal: a sentry is retried after wrong data, because it may be a validator's only peer.
    #[test]
    fn sentries_are_asked_again_after_wrong_data() {
        let (peer, artifact) = (PeerId::random(), Artifact::Model(sha256(b"manifest")));
        let request = BlobRequest { key: artifact.root(), offset: 0 };
        let asked = vec![Intent::Request(peer, request)];
        for (sentries, asked_again) in
            [(BTreeSet::from([peer]), asked.clone()), (BTreeSet::new(), Vec::new())]
        {
            let mut fetcher = Fetcher::new(PATIENCE);
            fetcher.set_peers(vec![peer]);
            fetcher.set_sentries(sentries);
            fetcher.fetch(artifact);
            assert_eq!(fetcher.manifest_read(artifact, None), asked);
            let wrong = Chunk { size: 1, bytes: vec![1] };
            let reported = fetcher.received(peer, request, Ok(wrong));
            assert_eq!(reported, [Intent::Report(peer)]);
            fetcher.now.time = ROUND_PAUSE;
            assert_eq!(fetcher.tick(), asked_again);
        }
    }
}
