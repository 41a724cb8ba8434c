//! Checks and handles the responses of peers to the blob fetcher's requests. Pure.
//!
//! A peer is reported only if its response is certainly wrong: the data do not match the requested
//! key (the hash of the whole blob), or the size stated in the same response. A sentry that relayed
//! such data is reported too, but `net` only logs this offence for validators and their sentries.
//!
//! A client supplies the chunk hashes in a manifest, and they can be wrong. A peer whose response
//! does not match them is not reported. Unless it is a sentry, it is not asked for the artifact again.

use palisade_net::{BlobChunk, BlobRequest, FetchFailure, PeerId};
use palisade_protocol::digest::sha256;
use palisade_protocol::manifest::CHUNK_BYTES;
use palisade_storage::blobs::is_blob_with_key;

use super::manifests::file_in_manifest;
use super::peer_backoff::PieceFailure;
use super::pending_requests::SLOW_AFTER;
use super::{CHUNK_LEN, Fetcher, Intent, PieceKey};
use crate::blob_fetch::Artifact;

/// The peer that has responded.
#[derive(Clone, Copy, Debug)]
enum RespondingPeer {
    /// The node or a sentry of a validator.
    Validator(PeerId),
    Unstaked(PeerId),
}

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
fn check_response(request: &BlobRequest, response: &BlobChunk) -> ResponseCheck {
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
        outcome: Result<BlobChunk, FetchFailure>,
    ) -> Vec<Intent> {
        if let Some((piece, _)) = self.unstaked.requests.remove(&peer, &request, self.now.time) {
            if outcome == Err(FetchFailure::NotHeld) {
                self.blame.record_denial(&piece.0, peer, self.now.time);
            }
            let mut intents = self.verify(piece, RespondingPeer::Unstaked(peer), outcome);
            intents.extend(self.ask_unstaked_peers(Some(peer), None));
            return intents;
        }
        let Some((piece, took)) = self.requests.remove(&peer, &request, self.now.time) else {
            return Vec::new();
        };
        if outcome.as_ref().is_ok_and(|chunk| chunk.bytes.len() == CHUNK_BYTES) {
            self.chunk_times.record(peer, took);
        }
        if took > SLOW_AFTER {
            self.ranking.record_slow(peer);
        } else if outcome.is_ok() {
            self.ranking.record_prompt(peer);
        }
        match (&outcome, self.paces.get_mut(&piece.0)) {
            (Err(failure), _) => self.note_failure(&piece.0, peer, *failure, took),
            (Ok(_), Some(pace)) => pace.record_response(self.now.time, took),
            (Ok(_), None) => {}
        }
        let mut intents = self.verify(piece, RespondingPeer::Validator(peer), outcome);
        intents.extend(self.schedule_after_response(&peer, &piece.0));
        // All validators have failed.
        if self.backoff.is_paused(&piece.0) {
            intents.extend(self.ask_unstaked_peers(None, Some(piece.0)));
        }
        intents
    }

    /// Accepts a piece that has the expected hash, whatever size the response states: a sentry checks
    /// only the hash of what an unstaked peer sends.
    fn verify(
        &mut self,
        piece: PieceKey,
        sender: RespondingPeer,
        outcome: Result<BlobChunk, FetchFailure>,
    ) -> Vec<Intent> {
        // Another peer may have sent the piece already.
        let Some(expected) = self.pieces.get(&piece).copied() else {
            return Vec::new();
        };
        let (artifact, key, offset) = piece;
        let Ok(response) = outcome else {
            self.peer_failed(artifact, sender, PieceFailure::NotServed);
            return Vec::new();
        };
        if let Some(chunk) = expected.filter(|chunk| sha256(&response.bytes) == *chunk) {
            self.piece_received(piece, sender, response.bytes.len());
            self.models.record_chunk(&artifact.root(), self.now.time);
            return vec![Intent::Store(artifact, chunk, response.bytes)];
        }
        if expected.is_none()
            && let Some(file) = file_in_manifest(&artifact, &response.bytes)
        {
            self.piece_received(piece, sender, response.bytes.len());
            self.manifests.insert(artifact, (response.bytes, file));
            return self.put_manifest(artifact);
        }
        let check = check_response(&BlobRequest { key, offset }, &response);
        if expected.is_none() && check == ResponseCheck::WholeBlob {
            // The job names a blob of another type, so other peers cannot help.
            return self.finish(artifact, false);
        }
        // Unless the response contradicts itself, the manifest may be wrong instead of the peer.
        self.peer_failed(artifact, sender, PieceFailure::InvalidData);
        let (RespondingPeer::Validator(peer) | RespondingPeer::Unstaked(peer)) = sender;
        self.blame.record_false_data(&artifact, peer);
        // A sentry passes on what it cannot verify.
        let is_at_fault = check == ResponseCheck::Contradictory && !self.sentries.contains(&peer);
        Vec::from_iter(is_at_fault.then_some(Intent::Report(peer, key)))
    }

    fn piece_received(&mut self, piece: PieceKey, sender: RespondingPeer, bytes: usize) {
        let (artifact, ..) = piece;
        let now = self.now;
        self.pieces.remove(&piece);
        match sender {
            RespondingPeer::Validator(peer) => {
                self.backoff.record_success(artifact, peer);
                self.unstaked.wait_for_validators(artifact, now.time);
            }
            RespondingPeer::Unstaked(peer) => self.unstaked.record_success(artifact, peer),
        }
        let (RespondingPeer::Validator(peer) | RespondingPeer::Unstaked(peer)) = sender;
        self.blame.record_piece(&artifact, peer, bytes, now.time);
    }

    /// Pauses the requests for this artifact to this peer, and ends them after invalid data. Invalid
    /// data from a sentry count as a missing response: a sentry relays data of other peers, asks another
    /// one next time, and may be this validator's only peer.
    fn peer_failed(&mut self, artifact: Artifact, sender: RespondingPeer, failure: PieceFailure) {
        match sender {
            RespondingPeer::Validator(peer) => {
                let is_sentry = self.sentries.contains(&peer);
                let failure = if is_sentry { PieceFailure::NotServed } else { failure };
                self.backoff.record_failure(artifact, peer, failure);
                self.end_round(&artifact);
            }
            RespondingPeer::Unstaked(peer) => {
                self.unstaked.record_failure(&artifact, peer, failure, self.now.time);
            }
        }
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
        let peer = PeerId::random();
        let artifact = Artifact::Model(sha256(b"manifest"));
        let request = BlobRequest { key: artifact.root(), offset: 0 };
        let asked = vec![Intent::Request(peer, request)];
        for (sentries, asked_again) in
            [(BTreeSet::from([peer]), asked.clone()), (BTreeSet::new(), Vec::new())]
        {
            let mut fetcher = Fetcher::new(PATIENCE);
            fetcher.set_peers(vec![peer]);
            fetcher.set_sentries(sentries.clone());
            assert_eq!(fetcher.fetch(artifact), asked);
            let wrong = BlobChunk { size: 1, bytes: vec![1] };
            let reported = fetcher.received(peer, request, Ok(wrong));
            assert_eq!(reported == [Intent::Report(peer, request.key)], sentries.is_empty());
            fetcher.now.time = ROUND_PAUSE;
            assert_eq!(fetcher.tick(), asked_again);
        }
    }
}
