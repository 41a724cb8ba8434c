//! Uploads a model or a large input to one node.
//!
//! The client sends the manifest, the node lists chunks that it lacks, and the client sends those.
//! This is repeated until the list is empty. The node keeps the chunks, so an interrupted upload
//! resumes without any record at the client.

use std::collections::BTreeMap;
use std::time::Duration;

use palisade_api::models::MISSING_CHUNKS_MAX;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_clock::Deadline;
use palisade_model_files::ModelFile;
use palisade_protocol::deposit::{FileProofHasher, NameHash};
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::manifest::{CHUNK_BYTES, FileDigest};
use palisade_terminal::Task;
use parking_lot::Mutex;

use crate::error::Result;
use crate::transport::{Transport, faulty_node};

/// How often a node can make the client send a whole file.
const ATTEMPTS: usize = 3;
/// Chunks of a registered model that are sent at once, so that the round trip does not limit the speed.
const CONNECTIONS_MAX: usize = 8;
/// The slowest verification that the client waits for.
const ASSEMBLY_BYTES_PER_SECOND: u64 = 8 << 20;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// An upload may be resumed once more for each time that its file has this many chunks.
const CHUNKS_PER_RESUMPTION: usize = 64;

/// A file with its manifest.
pub(crate) struct Upload<'a> {
    root: Digest,
    manifest: Vec<u8>,
    digest: &'a FileDigest,
    file: ModelFile,
    /// The root, if the fee of a registered model has paid for the upload.
    model: Option<Digest>,
}

/// What the connections of an upload share.
struct UploadProgress {
    /// Offsets and hashes of the chunks to send, last first.
    queue: Vec<(u64, Digest)>,
    sent: usize,
    failure: Option<Problem>,
    task: Task,
    /// Until then, the client waits for a node that has taken chunks and is unavailable.
    patience: Deadline,
}

impl<'a> Upload<'a> {
    pub(crate) const fn new(
        root: Digest,
        manifest: Vec<u8>,
        digest: &'a FileDigest,
        file: ModelFile,
    ) -> Self {
        Self { root, manifest, digest, file, model: None }
    }

    /// The same upload for a registered model, whose speed nodes do not limit.
    pub(crate) fn registered(self) -> Self {
        Self { model: Some(self.root), ..self }
    }

    /// The proof that `member` has the file. Each chunk is checked, because a false proof would cost the
    /// model's fee.
    pub(crate) fn file_proof(&self, member: &NameHash) -> Result<Digest> {
        let task = Task::bytes("hashing the model for its deposit", self.digest.size);
        let mut hasher = FileProofHasher::new(member);
        for (offset, hash) in (0..self.digest.size).step_by(CHUNK_BYTES).zip(&self.digest.chunks) {
            hasher.update(&self.read(offset, hash)?);
            task.set(offset);
        }
        Ok(hasher.finish())
    }

    /// Sends only the manifest, and returns the chunks to send next.
    ///
    /// # Errors
    /// If the node refuses the manifest or has no space for the file, or neither side has the file.
    pub(crate) fn offer(&self, node: &Transport) -> Result<Vec<Digest>> {
        let missing = node.post_manifest(&self.root, &self.manifest, self.model)?;
        if self.file.is_empty() && !missing.is_empty() {
            refuse!(ErrorCode::BlobMissing, "{} lacks the file of model {}", node.url(), self.root);
        }
        Ok(missing)
    }

    /// Sends what the node lacks, and waits until it has stored the file. `node` must sign requests.
    pub(crate) fn send(&self, node: &Transport) -> Result<()> {
        let size = self.digest.size;
        let chunks = self.digest.chunks.len();
        let task = Task::bytes("uploading", size);
        let patience = Deadline::after(Duration::ZERO);
        let mut sending =
            UploadProgress { queue: Vec::new(), sent: 0, failure: None, task, patience };
        let mut connections = self.model.map_or(1, |_| CONNECTIONS_MAX);
        let mut rounds_left = ATTEMPTS * chunks.div_ceil(MISSING_CHUNKS_MAX);
        let mut assembly_end = None;
        let mut resumptions_left = ATTEMPTS + chunks / CHUNKS_PER_RESUMPTION;
        loop {
            let sent_before = sending.sent;
            let outcome = match self.offer(node) {
                Ok(missing) if missing.is_empty() => break,
                // A node could otherwise ask for the same chunks for ever.
                Ok(missing) if rounds_left == 0 || sending.sent >= ATTEMPTS * chunks => {
                    let left = missing.len();
                    refuse!(
                        ErrorCode::BlobMissing,
                        "{left} chunks are still missing after sending them"
                    )
                }
                Ok(missing) => {
                    sending.queue = self.locate(&missing)?;
                    self.send_queue(node, &mut sending, connections)
                }
                Err(problem) => Err(problem),
            };
            let Err(problem) = outcome else {
                rounds_left -= 1;
                connections = self.model.map_or(1, |_| CONNECTIONS_MAX.min(2 * connections));
                continue;
            };
            // Progress renews the patience, so only this count ends an upload that keeps being interrupted.
            if sending.sent > sent_before {
                resumptions_left -= 1;
            }
            let may_wait = match problem.code {
                ErrorCode::BlobAssembling => {
                    sending.patience = Deadline::after(node.timeouts().file);
                    let time = Duration::from_secs(size / ASSEMBLY_BYTES_PER_SECOND);
                    !assembly_end
                        .get_or_insert(Deadline::after(node.timeouts().file + time))
                        .passed()
                }
                // On a slow link, parallel chunks all miss the node's time limit for a body.
                _ if is_interruption(&problem) && connections > 1 && !sending.queue.is_empty() => {
                    connections /= 2;
                    true
                }
                _ => {
                    is_interruption(&problem) && self.model.is_some() && !sending.patience.passed()
                }
            };
            if !may_wait || resumptions_left == 0 {
                return Err(problem);
            }
            sending.queue.clear();
            sending.task.detail(format!("waiting for the node: {}", problem.detail));
            std::thread::sleep(RETRY_PAUSE);
        }
        if sending.sent > 0 {
            node.progress(&format!("{} chunks sent to {}", sending.sent, node.url()));
        }
        Ok(())
    }

    /// Finds the listed chunks in the file. One that occurs repeatedly is listed as often as it is needed.
    fn locate(&self, missing: &[Digest]) -> Result<Vec<(u64, Digest)>> {
        let offsets = (0..self.digest.size).step_by(CHUNK_BYTES);
        let offsets: BTreeMap<&Digest, u64> = self.digest.chunks.iter().zip(offsets).collect();
        // The list is the node's, so it is cut to the length of the file.
        let listed = missing.iter().take(self.digest.chunks.len()).rev();
        let found = listed.map(|hash| Some((*offsets.get(hash)?, *hash)));
        let found: Option<_> = found.collect();
        found.ok_or_else(|| faulty_node("the node asks for a chunk that is not part of the file"))
    }

    /// Sends the queued chunks, and stops at the first failure.
    fn send_queue(
        &self,
        node: &Transport,
        sending: &mut UploadProgress,
        connections: usize,
    ) -> Result<()> {
        let shared = Mutex::new(&mut *sending);
        let next = || Some(shared.lock()).filter(|it| it.failure.is_none())?.queue.pop();
        let work = || {
            while let Some((offset, hash)) = next() {
                let outcome = self
                    .read(offset, &hash)
                    .and_then(|chunk| node.put_chunk(&hash, &chunk, self.model));
                let mut sending = shared.lock();
                if let Err(problem) = outcome {
                    sending.queue.push((offset, hash));
                    sending.failure.get_or_insert(problem);
                } else {
                    sending.sent += 1;
                    sending.patience = Deadline::after(node.timeouts().file);
                    sending.task.set(self.digest.size.min(offset + CHUNK_BYTES as u64));
                    sending.task.detail("");
                }
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..connections {
                scope.spawn(work);
            }
            work();
        });
        sending.failure.take().map_or(Ok(()), Err)
    }

    /// Reads a chunk. The file may have been overwritten, and other contents must not be published.
    fn read(&self, offset: u64, hash: &Digest) -> Result<Vec<u8>> {
        let cause = match self.file.read_at(offset, CHUNK_BYTES) {
            Ok(chunk) if sha256(&chunk) == *hash => return Ok(chunk),
            Ok(_) => "it has changed since its manifest was made".to_owned(),
            Err(error) => error.to_string(),
        };
        let text = format!("the file of {} at byte {offset}: {cause}", self.root);
        Err(Problem::new(ErrorCode::FileUnreadable, text)
            .hint("Repeat the command. For an imported model, repeat palisade model import first."))
    }
}

/// Whether the connection has dropped, or the node is busy or has restarted.
fn is_interruption(problem: &Problem) -> bool {
    problem.status == 503
        || matches!(
            problem.code,
            ErrorCode::ApiUnreachable | ErrorCode::ApiTimeout | ErrorCode::BlobMissing
        )
}
