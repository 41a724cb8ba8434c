//! Blocking reads of blobs (models, large inputs and their manifests) from storage.
//!
//! Only threads that may block call these functions: the threads that run models, and the threads
//! that read from disk for peers and for the API.

use std::sync::mpsc::sync_channel;
use std::time::Duration;

use protocol::digest::Digest;
use storage::blobs::BlobError;
use storage::handle::StorageHandle;
use storage::request::{QueueError, Reply};

/// Number of attempts while storage is busy, two seconds in total. After the last attempt, the blob
/// counts as missing.
const ATTEMPTS_MAX: usize = 200;
/// Pause between two attempts.
const RETRY_AFTER: Duration = Duration::from_millis(10);

/// Sends a request to storage and blocks until the reply. Repeats the request while storage is busy.
fn request<T: Send + 'static>(
    send: impl Fn(Reply<T, BlobError>) -> Result<(), QueueError>,
) -> Option<T> {
    for _ in 0..ATTEMPTS_MAX {
        let (sender, receiver) = sync_channel(1);
        let reply = Box::new(move |outcome| {
            // Sending fails only if the requesting thread has ended.
            let _gone = sender.send(outcome);
        });
        match send(reply) {
            Ok(()) => return receiver.recv().ok()?.ok(),
            Err(QueueError::Full(_)) => std::thread::sleep(RETRY_AFTER),
            Err(_) => return None,
        }
    }
    None
}

/// Reads a whole blob; `None` if it is missing or damaged.
#[must_use]
pub fn read(storage: &StorageHandle, key: Digest) -> Option<Vec<u8>> {
    request(|reply| storage.get_blob(key, reply))
}

/// Reads the manifest with this root. The caller must verify the root of what it decodes: storage
/// keeps manifests (by root) and files (by SHA-256) in one key space, so the bytes may be those of
/// a small file whose SHA-256 is `root`.
#[must_use]
pub fn manifest(storage: &StorageHandle, root: Digest) -> Option<Vec<u8>> {
    request(|reply| storage.get_manifest(root, reply))
}

/// Reads the chunk of a blob that starts at this offset in bytes.
#[must_use]
pub fn chunk(storage: &StorageHandle, key: Digest, offset: u64) -> Option<Vec<u8>> {
    request(|reply| storage.blob_chunk(key, offset, reply))
}

/// Returns the length of a blob in bytes; `None` if it is not stored.
#[must_use]
pub fn length(storage: &StorageHandle, key: Digest) -> Option<u64> {
    request(|reply| storage.blob_length(key, reply)).flatten()
}
