//! The thread that writes to the [`BlobStore`] for the actors, which must not block.
//!
//! It is separate from the journal thread, so that the writes of votes never wait for a large file.
//! The uploads of clients do not pass through it, so they cannot delay the files of a seat.

use std::sync::mpsc::Receiver;

use crate::blobs::BlobStore;

pub(crate) enum BlobRequest {
    Run(Box<dyn FnOnce(&BlobStore) + Send>),
    Stop,
}

/// Serves requests in order, until `Stop` arrives or all senders are dropped.
pub(crate) fn run(store: &BlobStore, requests: &Receiver<BlobRequest>) {
    while let Ok(BlobRequest::Run(work)) = requests.recv() {
        work(store);
    }
}
