//! Sends chunks of models and inputs to workers, without blocking the dispatcher on the disk.
//!
//! Only a few reads run at once, and each counts until its chunk is written to the socket. So
//! however many workers download, few chunks are in memory, and few can delay the reply to a
//! heartbeat.

use std::sync::Arc;

use async_nats::{Client, Subject};
use palisade_executor::{NodeLink, StoredFile};
use palisade_protocol::manifest::CHUNK_BYTES;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::workflow::PermittedRead;
use crate::messages::{self, FileId, NodeReply, PrivateBytes};

const READING_MAX: usize = 4;
const WAITING_MAX: usize = 256;

#[derive(Debug)]
struct ReadPermits {
    waiting: Arc<Semaphore>,
    reading: Arc<Semaphore>,
}

impl Default for ReadPermits {
    fn default() -> Self {
        let permits = |count| Arc::new(Semaphore::new(count));
        Self { waiting: permits(WAITING_MAX), reading: permits(READING_MAX) }
    }
}

/// Inputs have a deadline, so they never wait for models.
#[derive(Debug, Default)]
pub(super) struct FileServer {
    models: ReadPermits,
    inputs: ReadPermits,
}

impl FileServer {
    /// Replies in the background. Returns false if too many reads wait.
    pub(super) fn try_send(
        &self,
        node: Arc<dyn NodeLink>,
        read: PermittedRead,
        client: Client,
        to: Subject,
    ) -> bool {
        let (stored, turns) = match read.file {
            FileId::Model(_) | FileId::ModelManifest(_) => {
                (StoredFile::Model(read.root), &self.models)
            }
            FileId::Input(_) | FileId::InputManifest(_) => {
                (StoredFile::Input(read.root), &self.inputs)
            }
        };
        let Ok(waiting_permit) = turns.waiting.clone().try_acquire_owned() else { return false };
        let reading = turns.reading.clone();
        tokio::spawn(async move {
            let _waiting_permit = waiting_permit;
            let _turn = reading.acquire().await.ok()?;
            let reply = move || {
                messages::encode(&chunk(node.as_ref(), stored, read).unwrap_or(NodeReply::Missing))
            };
            client.publish(to, spawn_blocking(reply).await.ok()?.into()).await.ok()?;
            client.flush().await.ok()
        });
        true
    }
}

fn chunk(node: &dyn NodeLink, stored: StoredFile, read: PermittedRead) -> Option<NodeReply> {
    let (start, (size, bytes)) = match read.file {
        FileId::Model(_) | FileId::Input(_) => {
            let start = read.offset - read.offset % CHUNK_BYTES as u64;
            (start, node.read_chunk(stored, start)?)
        }
        _ => (0, node.read_manifest(stored).map(|bytes| (bytes.len() as u64, bytes))?),
    };
    let offset = usize::try_from(read.offset - start).ok()?;
    let length = (read.length as usize).clamp(1, CHUNK_BYTES - offset % CHUNK_BYTES);
    Some(NodeReply::Chunk {
        size,
        bytes: PrivateBytes(bytes.get(offset..)?.chunks(length).next()?.to_vec()),
    })
}
