//! Fetches the outputs of jobs. They have no manifest with hashes of their chunks, so only the
//! complete blob can be verified. This module does no I/O.
//!
//! The result root on which the committee agreed covers the hash and length of the output blob. The
//! ledger never sees the blob itself, so a faulty committee can agree on a wrong length, or on a
//! blob that does not decode as an output. The serving peer is not reported in these cases.
//!
//! All pieces are fetched from the same peer. If the hash of the whole is wrong, this peer is faulty. With
//! pieces of several peers, one faulty peer could spoil every attempt without being identified.

use std::collections::BTreeMap;
use std::time::Duration;

use net::{Chunk, PeerId};
use protocol::digest::sha256;
use protocol::result::root_of_blob;

use super::peer_backoff::Failure;
use super::{CHUNK_LEN, Fetcher, Intent, Stage};
use crate::jobs::workflow::Artifact;

/// Time without a response after which an output is fetched from another peer.
const SOURCE_SLOW_AFTER: Duration = Duration::from_millis(1_500);

impl Fetcher {
    pub(super) fn fetch_output(&mut self, artifact: Artifact) -> Vec<Intent> {
        self.start_output(artifact);
        self.schedule_requests()
    }

    /// Marks all pieces of the output as missing, and discards those received so far.
    fn start_output(&mut self, artifact: Artifact) {
        let Artifact::Output { sha256, size, .. } = artifact else {
            return;
        };
        let (source, received) = (None, BTreeMap::new());
        self.transfers.insert(artifact, Stage::FetchingOutput { source, received });
        let mut offset: u64 = 0;
        while offset < size {
            self.pieces.insert((artifact, sha256, offset), None);
            offset = offset.saturating_add(CHUNK_LEN);
        }
    }

    /// Makes `peer` the only source of an output. Does nothing for models and inputs.
    pub(super) fn set_source(&mut self, artifact: &Artifact, peer: PeerId) {
        if let Some(Stage::FetchingOutput { source, .. }) = self.transfers.get_mut(artifact) {
            *source = Some(peer);
        }
    }

    /// If the output is being fetched from this peer, starts again with another one.
    pub(super) fn abandon_source(&mut self, artifact: Artifact, peer: PeerId) {
        if let Some(Stage::FetchingOutput { source, .. }) = self.transfers.get(&artifact)
            && *source == Some(peer)
        {
            self.start_output(artifact);
        }
    }

    pub(super) fn abandon_slow_sources(&mut self) {
        let sources = self.transfers.iter().filter_map(|(artifact, stage)| match stage {
            Stage::FetchingOutput { source, .. } => Some((*artifact, (*source)?)),
            _ => None,
        });
        let is_slow = |(artifact, peer): &(Artifact, PeerId)| {
            self.requests
                .oldest_request(peer, artifact)
                .is_some_and(|since| self.now.saturating_sub(since) >= SOURCE_SLOW_AFTER)
        };
        let slow: Vec<(Artifact, PeerId)> = sources.filter(is_slow).collect();
        for (artifact, peer) in slow {
            self.backoff.record_failure(artifact, peer, Failure::NoResponse);
            self.abandon_source(artifact, peer);
        }
    }

    /// Called with a stored output. Checks that it is the result on which the committee agreed.
    pub(super) fn output_read(&mut self, artifact: Artifact, bytes: &[u8]) -> Vec<Intent> {
        let is_valid = has_result_root(&artifact, bytes);
        self.finish(artifact, is_valid)
    }

    pub(super) fn output_piece_received(
        &mut self,
        artifact: Artifact,
        peer: PeerId,
        offset: u64,
        response: Chunk,
    ) -> Vec<Intent> {
        let Artifact::Output { sha256: hash, size, .. } = artifact else {
            return Vec::new();
        };
        if response.size != size {
            // Either the committee has agreed on a wrong length, or the peer is wrong. So the peer
            // is not reported, and other peers are asked for this output.
            return self.peer_failed(artifact, peer, Failure::InvalidData);
        }
        let Some(Stage::FetchingOutput { source, received }) = self.transfers.get_mut(&artifact)
        else {
            return self.schedule_requests();
        };
        if *source != Some(peer) {
            return self.schedule_requests();
        }
        received.insert(offset, response.bytes);
        self.pieces.remove(&(artifact, hash, offset));
        if self.pieces.keys().any(|(owner, ..)| *owner == artifact) {
            return self.schedule_requests();
        }
        let blob: Vec<u8> = std::mem::take(received).into_values().flatten().collect();
        if sha256(&blob) != hash {
            let mut intents = vec![Intent::Report(peer)];
            intents.extend(self.peer_failed(artifact, peer, Failure::InvalidData));
            return intents;
        }
        if !has_result_root(&artifact, &blob) {
            // Hash and length are the agreed ones, so the blob does not decode as an output. No
            // other peer could serve a better one.
            return self.finish(artifact, false);
        }
        self.transfers.insert(artifact, Stage::StoringLast);
        let mut intents = vec![Intent::Store(artifact, hash, blob)];
        intents.extend(self.schedule_requests());
        intents
    }
}

/// Whether `bytes` decode as an output with the artifact's result root.
fn has_result_root(artifact: &Artifact, bytes: &[u8]) -> bool {
    matches!(artifact, Artifact::Output { result_root, .. }
        if root_of_blob(bytes).is_ok_and(|root| root == *result_root))
}
