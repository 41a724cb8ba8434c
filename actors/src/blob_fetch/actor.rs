//! The blob fetch actor, which downloads models, inputs and outputs (artifacts) from peers.
//!
//! Owns: the active transfers. Consumes: requests of the jobs actor, chunks from peers, replies
//! from storage. Emits: requests to peers and to storage, `Fetched` to the jobs actor.

use std::time::Instant;

use net::ChunkEvent;

use crate::blob_fetch::effects::BlobFetchEffects;
use crate::blob_fetch::workflow::{Fetcher, Intent};
use crate::catalogue::BlobFetchMessage;
use crate::clock::monotonic;
use crate::mailbox::Receive;

#[derive(Debug)]
pub(crate) struct BlobFetchActor {
    workflow: Fetcher,
    effects: BlobFetchEffects,
    started: Instant,
}

impl BlobFetchActor {
    pub(crate) fn new(effects: BlobFetchEffects) -> Self {
        Self { workflow: Fetcher::default(), effects, started: monotonic() }
    }

    /// Handles a peer's response to a chunk request, or the failure of the request.
    pub(crate) fn received(&mut self, event: ChunkEvent) {
        self.step(|fetcher| fetcher.received(event.peer, event.request, event.outcome));
    }

    /// Runs one step of the workflow at the current time, and performs the resulting intents.
    fn step(&mut self, step: impl FnOnce(&mut Fetcher) -> Vec<Intent>) {
        let now = monotonic().saturating_duration_since(self.started);
        self.workflow.set_time(now);
        for intent in step(&mut self.workflow) {
            if let Err((peer, request)) = self.effects.perform(intent) {
                self.workflow.request_not_sent(peer, request);
            }
        }
        self.effects.set_timer(self.workflow.is_requesting());
    }

    /// As [`Self::step`], after updating the list of connected peers.
    fn step_with_peers(&mut self, step: impl FnOnce(&mut Fetcher) -> Vec<Intent>) {
        self.workflow.set_peers(self.effects.peers());
        self.workflow.set_sentries(self.effects.sentries());
        self.step(step);
    }
}

impl Receive for BlobFetchActor {
    type Message = BlobFetchMessage;

    fn receive(&mut self, message: BlobFetchMessage) {
        match message {
            BlobFetchMessage::FetchBlob(artifact) => {
                self.step_with_peers(|fetcher| fetcher.fetch(artifact));
            }
            BlobFetchMessage::FetchAhead(artifact) => {
                self.step_with_peers(|fetcher| fetcher.prefetch(artifact));
            }
            BlobFetchMessage::LeaveBlob(artifact) => {
                self.workflow.forget(&artifact);
                self.effects.forget(artifact);
            }
            BlobFetchMessage::ManifestRead { artifact, bytes } => {
                self.step(|fetcher| fetcher.manifest_read(artifact, bytes));
            }
            BlobFetchMessage::MissingListed { artifact, missing } => {
                self.step(|fetcher| fetcher.missing_listed(artifact, missing));
            }
            BlobFetchMessage::ChunkStored { artifact, stored } => {
                self.step(|fetcher| fetcher.piece_stored(artifact, stored));
            }
            BlobFetchMessage::Assembled { artifact, whole } => {
                self.step(|fetcher| fetcher.assembled(artifact, whole));
            }
            BlobFetchMessage::RetryBlobs => {
                let mut intents = self.effects.take_deferred();
                self.step_with_peers(|fetcher| {
                    intents.extend(fetcher.tick());
                    intents
                });
            }
        }
    }
}
