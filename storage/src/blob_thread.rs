//! The thread that owns the [`BlobStore`], which holds the models and large inputs of jobs.
//!
//! It is separate from the journal thread, so that the writes of votes never wait for a large file.

use std::fmt;
use std::sync::mpsc::Receiver;

use protocol::digest::Digest;
use protocol::manifest::FileDigest;

use crate::blobs::{BlobError, BlobStore, Requester, Retention};
use crate::request::Reply;

type BlobReply<T> = Reply<T, BlobError>;

/// A request from a `StorageHandle`. Each variant but `Stop` calls one method of [`BlobStore`],
/// which documents its fields and its reply.
pub(crate) enum BlobRequest {
    PutChunk { key: Digest, bytes: Vec<u8>, reply: BlobReply<()> },
    PutManifest { root: Digest, bytes: Vec<u8>, reply: BlobReply<()> },
    Get { key: Digest, limit: u64, reply: BlobReply<Vec<u8>> },
    HasFileOf { root: Digest, reply: BlobReply<bool> },
    Chunk { key: Digest, offset: u64, reply: BlobReply<Vec<u8>> },
    Missing { file: FileDigest, requester: Requester, reply: BlobReply<Vec<Digest>> },
    Assemble { file: FileDigest, reply: BlobReply<Vec<Digest>> },
    Length { key: Digest, reply: BlobReply<Option<u64>> },
    Retain { retention: Retention, reply: BlobReply<Vec<String>> },
    Stop,
}

impl fmt::Debug for BlobRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::PutChunk { .. } => "PutChunk",
            Self::PutManifest { .. } => "PutManifest",
            Self::Get { .. } => "Get",
            Self::HasFileOf { .. } => "HasFileOf",
            Self::Chunk { .. } => "Chunk",
            Self::Missing { .. } => "Missing",
            Self::Assemble { .. } => "Assemble",
            Self::Length { .. } => "Length",
            Self::Retain { .. } => "Retain",
            Self::Stop => "Stop",
        })
    }
}

/// Serves requests in order, until `Stop` arrives or all senders are dropped.
pub(crate) fn run(mut store: BlobStore, requests: &Receiver<BlobRequest>) {
    for request in requests {
        match request {
            BlobRequest::PutChunk { key, bytes, reply } => reply(store.put_chunk(key, &bytes)),
            BlobRequest::PutManifest { root, bytes, reply } => {
                reply(store.put_manifest(root, &bytes));
            }
            BlobRequest::Get { key, limit, reply } => reply(store.get_within(&key, limit)),
            BlobRequest::HasFileOf { root, reply } => reply(Ok(store.has_file_of(&root))),
            BlobRequest::Chunk { key, offset, reply } => reply(store.chunk(&key, offset)),
            BlobRequest::Missing { file, requester, reply } => {
                reply(store.missing(&file, requester))
            }
            BlobRequest::Assemble { file, reply } => reply(store.assemble(&file)),
            BlobRequest::Length { key, reply } => reply(Ok(store.length_of(&key))),
            BlobRequest::Retain { retention, reply } => reply(Ok(store.retain(retention))),
            BlobRequest::Stop => break,
        }
    }
}
