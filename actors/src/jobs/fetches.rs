//! Sends the jobs actor's requests for models and inputs to the blob fetch actor. A fetch
//! that finds the mailbox full is deferred and sent again after the next block.

use std::collections::BTreeSet;

use crate::blob_fetch::Artifact;
use crate::catalogue::BlobFetchMessage;
use crate::mailbox::Outbox;

#[derive(Debug)]
pub(crate) struct FetchRequests {
    blob_fetch: Outbox<BlobFetchMessage>,
    deferred: BTreeSet<Artifact>,
}

impl FetchRequests {
    pub(crate) const fn new(blob_fetch: Outbox<BlobFetchMessage>) -> Self {
        Self { blob_fetch, deferred: BTreeSet::new() }
    }

    /// Requests an artifact. If the mailbox is full, the request is deferred; the number of open seats
    /// bounds these.
    pub(crate) fn fetch(&mut self, artifact: Artifact) {
        if !self.try_send(artifact) {
            self.deferred.insert(artifact);
        }
    }

    /// Sends deferred requests until the mailbox is full.
    pub(crate) fn retry(&mut self) {
        while let Some(artifact) = self.deferred.first().copied() {
            if !self.try_send(artifact) {
                return;
            }
            self.deferred.remove(&artifact);
        }
    }

    /// Cancels the request for an artifact. If the mailbox is full, the cancellation is dropped and
    /// a fetch that has started continues.
    pub(crate) fn cancel(&mut self, artifact: Artifact) {
        self.deferred.remove(&artifact);
        self.blob_fetch.tell(BlobFetchMessage::LeaveBlob(artifact));
    }

    fn try_send(&self, artifact: Artifact) -> bool {
        self.blob_fetch.try_tell(BlobFetchMessage::FetchBlob(artifact)).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use palisade_metrics::Registry;
    use palisade_protocol::digest::Digest;

    use super::*;
    use crate::mailbox::{MailboxCapacity, MailboxFactory, MailboxMetrics};
    use crate::supervisor::Supervisor;

    #[test]
    fn requests_to_a_full_mailbox_are_repeated_unless_cancelled() {
        let metrics = MailboxMetrics::new(&Registry::new()).unwrap();
        let capacity = MailboxCapacity { vital_messages: 1, other_messages: 1 };
        let factory = MailboxFactory::new(metrics, Supervisor::new());
        let (outbox, mut queue) = factory.queue("blob_fetch", capacity);
        let mut fetches = FetchRequests::new(outbox);
        let first = Artifact::Model(Digest([1; 32]));
        let second = Artifact::Model(Digest([2; 32]));
        let mut next = || match queue.take() {
            Some(BlobFetchMessage::FetchBlob(artifact)) => Some(artifact),
            _ => None,
        };
        fetches.fetch(first);
        fetches.fetch(second);
        fetches.retry();
        assert_eq!((next(), next()), (Some(first), None));
        fetches.retry();
        assert_eq!((next(), next()), (Some(second), None));
        fetches.fetch(first);
        fetches.fetch(second);
        fetches.cancel(second);
        assert_eq!(next(), Some(first));
        fetches.retry();
        assert_eq!(next(), None);
    }
}
