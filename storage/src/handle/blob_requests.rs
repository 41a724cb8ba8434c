//! The methods of [`StorageHandle`] that send requests to the blob thread.
//!
//! A blob is a file of a job (model or input), a chunk of such a file, or a manifest. A
//! manifest lists the hashes of a file and its chunks, and is identified by a hash called its root
//! (see `protocol::manifest`).
//!
//! A read that finds a blob damaged deletes it, so that it can be fetched again.
//! [`crate::blobs::BlobStore`] documents the errors of the requests.

use protocol::digest::Digest;
use protocol::manifest::{FileDigest, MANIFEST_BYTES_MAX};

use super::{StorageHandle, enqueue};
use crate::blob_thread::BlobRequest;
use crate::blobs::{BLOB_BYTES_MAX, BlobError, Requester, Retention};
use crate::request::{QueueError, Reply, StorageThread};

impl StorageHandle {
    fn enqueue_blob(&self, request: BlobRequest) -> Result<(), QueueError> {
        enqueue(&self.blobs, StorageThread::Blobs, request)
    }

    /// Stores a chunk under its SHA-256, until the file that it belongs to is assembled.
    pub fn put_chunk(
        &self,
        key: Digest,
        bytes: Vec<u8>,
        reply: Reply<(), BlobError>,
    ) -> Result<(), QueueError> {
        self.enqueue_blob(BlobRequest::PutChunk { key, bytes, reply })
    }

    /// Stores a manifest under its root. Its file must be stored already, and match it.
    pub fn put_manifest(
        &self,
        root: Digest,
        bytes: Vec<u8>,
        reply: Reply<(), BlobError>,
    ) -> Result<(), QueueError> {
        self.enqueue_blob(BlobRequest::PutManifest { root, bytes, reply })
    }

    /// Reads a whole blob and checks its hash.
    pub fn get_blob(
        &self,
        key: Digest,
        reply: Reply<Vec<u8>, BlobError>,
    ) -> Result<(), QueueError> {
        self.get_blob_within(key, BLOB_BYTES_MAX, reply)
    }

    /// Reads a whole blob of at most `limit` bytes and checks its hash. A longer blob is not read,
    /// because `key` may come from an untrusted party that understates the size of the file.
    pub fn get_blob_within(
        &self,
        key: Digest,
        limit: u64,
        reply: Reply<Vec<u8>, BlobError>,
    ) -> Result<(), QueueError> {
        self.enqueue_blob(BlobRequest::Get { key, limit, reply })
    }

    /// Reads the manifest with this root.
    pub fn get_manifest(
        &self,
        root: Digest,
        reply: Reply<Vec<u8>, BlobError>,
    ) -> Result<(), QueueError> {
        self.get_blob_within(root, MANIFEST_BYTES_MAX as u64, reply)
    }

    /// Checks whether a manifest and its file are stored, without reading the file.
    pub fn has_file_of(
        &self,
        root: Digest,
        reply: Reply<bool, BlobError>,
    ) -> Result<(), QueueError> {
        self.enqueue_blob(BlobRequest::HasFileOf { root, reply })
    }

    /// Reads one chunk of a blob and checks its hash. `offset` is a multiple of the chunk size.
    pub fn blob_chunk(
        &self,
        key: Digest,
        offset: u64,
        reply: Reply<Vec<u8>, BlobError>,
    ) -> Result<(), QueueError> {
        self.enqueue_blob(BlobRequest::Chunk { key, offset, reply })
    }

    /// Length of a blob in bytes; `None` if it is not stored.
    pub fn blob_length(
        &self,
        key: Digest,
        reply: Reply<Option<u64>, BlobError>,
    ) -> Result<(), QueueError> {
        self.enqueue_blob(BlobRequest::Length { key, reply })
    }

    /// Lists the chunks of a file that this node still has to fetch for an open job. Chunks that arrive are
    /// kept until the file is complete or the job is over.
    pub fn missing_chunks(
        &self,
        file: FileDigest,
        reply: Reply<Vec<Digest>, BlobError>,
    ) -> Result<(), QueueError> {
        self.list_missing(file, Requester::Node, reply)
    }

    /// Lists the chunks of a file that a client still has to upload, and records the upload. Unlike
    /// [`Self::missing_chunks`], this does not protect the chunks from eviction.
    pub fn chunks_to_upload(
        &self,
        file: FileDigest,
        reply: Reply<Vec<Digest>, BlobError>,
    ) -> Result<(), QueueError> {
        self.list_missing(file, Requester::Client, reply)
    }

    fn list_missing(
        &self,
        file: FileDigest,
        requester: Requester,
        reply: Reply<Vec<Digest>, BlobError>,
    ) -> Result<(), QueueError> {
        self.enqueue_blob(BlobRequest::Missing { file, requester, reply })
    }

    /// Assembles a file from its chunks. The reply lists the missing chunks; it is empty on
    /// success.
    pub fn assemble(
        &self,
        file: FileDigest,
        reply: Reply<Vec<Digest>, BlobError>,
    ) -> Result<(), QueueError> {
        self.enqueue_blob(BlobRequest::Assemble { file, reply })
    }

    /// Protects the files of open jobs from eviction, and deletes inputs that are no longer needed.
    /// The reply names those. No blob is evicted before the first call, because until then the store
    /// does not know which ones are needed.
    pub fn retain_blobs(
        &self,
        retention: Retention,
        reply: Reply<Vec<String>, BlobError>,
    ) -> Result<(), QueueError> {
        self.enqueue_blob(BlobRequest::Retain { retention, reply })
    }
}
