//! The thread that writes to the [`BlobStore`] for the actors, which must not block.
//!
//! It is separate from the journal thread, so that the writes of votes never wait for a large file.
//! The uploads of clients do not pass through it, so they cannot delay the files of a seat. Nor
//! does one fetched file delay another, because each is assembled on a thread of its own.

use std::sync::mpsc::{Receiver, SendError, sync_channel};
use std::thread::{Builder, Scope};

use crate::blobs::BlobStore;

type BlobWork = Box<dyn FnOnce(&BlobStore) + Send>;

pub(crate) enum BlobThreadRequest {
    Run(BlobWork),
    /// Work that later requests do not wait for.
    Spawn(BlobWork),
    Stop,
}

/// Serves requests in order, until `Stop` arrives or all senders are dropped. Returns when the
/// spawned work has ended, too.
pub(crate) fn run(store: &BlobStore, requests: &Receiver<BlobThreadRequest>) {
    std::thread::scope(|scope| {
        for request in requests {
            match request {
                BlobThreadRequest::Run(work) => work(store),
                BlobThreadRequest::Spawn(work) => spawn(scope, store, work),
                BlobThreadRequest::Stop => break,
            }
        }
    });
}

/// If no thread can be started, the work runs on this one: an actor waits for its reply.
fn spawn<'a>(scope: &'a Scope<'a, '_>, store: &'a BlobStore, work: BlobWork) {
    let (sender, receiver) = sync_channel::<BlobWork>(1);
    let run = move || receiver.recv().map(|work| work(store));
    drop(Builder::new().name("blob-assembly".to_owned()).spawn_scoped(scope, run));
    if let Err(SendError(work)) = sender.send(work) {
        work(store);
    }
}
