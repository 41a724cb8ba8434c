//! Effects of the blob fetch actor: requests to peers and storage, results to the jobs actor.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use net::{BlobRequest, Offence, PeerId, PeerInfo, Role};
use protocol::digest::Digest;
use protocol::manifest::FileDigest;
use storage::blobs::{BlobError, Retention};
use storage::handle::StorageHandle;
use storage::request::Reply;

use crate::audit::AuditTrail;
use crate::blob_fetch::Artifact;
use crate::blob_fetch::workflow::{Fetcher, Intent};
use crate::catalogue::{BlobFetchMessage, JobsMessage};
use crate::clock::{TimerKey, Timers};
use crate::mailbox::Outbox;
use crate::network::PublicBlobs;
use crate::network::routes::Routes;
use crate::network::sender::NetworkSender;

/// Interval at which pending transfers are checked for late responses.
const TICK_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct BlobFetchEffects {
    pub(crate) routes: Routes,
    pub(crate) audit: AuditTrail,
    pub(crate) network: NetworkSender,
    pub(crate) storage: StorageHandle,
    pub(crate) own: Outbox<BlobFetchMessage>,
    pub(crate) jobs: Outbox<JobsMessage>,
    pub(crate) timers: Timers<TimerKey>,
    /// Fetched models are added to this list of blobs that any peer may request.
    pub(crate) public: PublicBlobs,
    /// Requests that storage was too busy to accept.
    pub(crate) deferred: Vec<Intent>,
    /// Whether the timer is set.
    pub(crate) ticking: bool,
    /// Orders peers differently on each node, so that no peer can choose an id that always comes first.
    pub(crate) peer_order: RandomState,
}

impl BlobFetchEffects {
    /// Tells the workflow which peers it can ask.
    pub(crate) fn update_peers(&self, workflow: &mut Fetcher) {
        let view = self.routes.net.view();
        let mut rows: Vec<_> = view.peers.iter().filter(|row| row.role != Role::Seed).collect();
        rows.sort_by_cached_key(|row| self.peer_order.hash_one(row.peer));
        let ids = |filter: fn(&PeerInfo) -> bool| {
            rows.iter().filter(move |row| filter(row)).map(|row| row.peer)
        };
        workflow.set_peers(ids(|row| row.validator.is_some() || row.is_own_sentry).collect());
        workflow.set_sentries(ids(|row| row.role == Role::Sentry || row.is_own_sentry).collect());
        workflow.set_strangers(ids(|row| row.validator.is_none() && !row.is_own_sentry).collect());
    }

    /// Sets the timer for the next tick if anything is pending.
    pub(crate) fn set_timer(&mut self, is_requesting: bool) {
        if (is_requesting || !self.deferred.is_empty()) && !self.ticking {
            self.ticking = true;
            self.timers.set(TimerKey::RetryBlobs, TICK_INTERVAL);
        }
    }

    /// Called when the timer has fired. Returns the deferred requests to storage.
    pub(crate) fn take_deferred(&mut self) -> Vec<Intent> {
        self.ticking = false;
        std::mem::take(&mut self.deferred)
    }

    /// Drops the deferred requests for this artifact.
    pub(crate) fn forget(&mut self, artifact: Artifact) {
        self.deferred.retain(|intent| intent.artifact() != Some(artifact));
    }

    /// Performs an intent. Requests that storage cannot accept are deferred to the next tick.
    ///
    /// # Errors
    /// Returns the unsent request and its peer if the queue of the network is full.
    pub(crate) fn perform(
        &mut self,
        intent: Intent,
        workflow: &Fetcher,
    ) -> Result<(), (PeerId, BlobRequest)> {
        match intent {
            Intent::Request(peer, request) => {
                let hash = workflow.expected_hash(&peer, &request);
                return self
                    .routes
                    .net
                    .fetch_piece(peer, request, hash)
                    .map_err(|_| (peer, request));
            }
            Intent::ReadManifest(artifact) => self.read_manifest(artifact),
            Intent::ListMissing(artifact, file) => self.list_missing(artifact, file),
            Intent::Store(artifact, key, bytes) => self.put(artifact, key, bytes),
            Intent::PutManifest(artifact, bytes) => self.put_manifest(artifact, bytes),
            Intent::Assemble(artifact, file) => self.assemble(artifact, file),
            Intent::Report(peer) => {
                self.network.send(|net| net.report_offence(peer, Offence::InvalidChunk));
            }
            Intent::Finished(artifact, held) => {
                if held && let Artifact::Model(root) = artifact {
                    self.public.add_model(&self.storage, root);
                }
                self.report(artifact, held);
            }
        }
        Ok(())
    }

    /// Tells the jobs actor that an artifact is here, or that its job is to blame for its absence.
    pub(crate) fn report(&self, artifact: Artifact, held: bool) {
        self.jobs.tell(JobsMessage::Fetched { artifact, held });
    }

    /// Tells storage what to keep, and audits what it deletes. Returns false if storage is busy.
    pub(crate) fn retain(&self, retention: Retention) -> bool {
        let audit = self.audit.clone();
        let reply = Box::new(move |deleted: Result<Vec<String>, _>| {
            audit.inputs_deleted(deleted.unwrap_or_default());
        });
        self.storage.retain_blobs(retention, reply).is_ok()
    }

    /// A reply that becomes a message. It is given `None` if storage refuses the data. A failure of
    /// this host is not the job's fault, so it is reported differently.
    fn reply<T>(
        &self,
        artifact: Artifact,
        message: impl FnOnce(Option<T>) -> BlobFetchMessage + Send + 'static,
    ) -> Reply<T, BlobError> {
        let own = self.own.clone();
        Box::new(move |outcome| match outcome {
            Err(
                error @ (BlobError::Io { .. }
                | BlobError::QuotaFull { .. }
                | BlobError::Corrupt { .. }),
            ) => {
                tracing::warn!(%error, "fetch_not_stored");
                own.tell(BlobFetchMessage::StorageFailed(artifact));
            }
            outcome => own.tell(message(outcome.ok())),
        })
    }

    fn read_manifest(&mut self, artifact: Artifact) {
        let reply =
            self.reply(artifact, move |bytes| BlobFetchMessage::ManifestRead { artifact, bytes });
        if self.storage.get_manifest(artifact.root(), reply).is_err() {
            self.deferred.push(Intent::ReadManifest(artifact));
        }
    }

    fn list_missing(&mut self, artifact: Artifact, file: FileDigest) {
        let message = move |missing| BlobFetchMessage::MissingListed { artifact, missing };
        if self.storage.missing_chunks(file.clone(), self.reply(artifact, message)).is_err() {
            self.deferred.push(Intent::ListMissing(artifact, file));
        }
    }

    fn put(&mut self, artifact: Artifact, key: Digest, bytes: Vec<u8>) {
        if self.storage.put_chunk(key, bytes.clone(), self.stored_reply(artifact)).is_err() {
            self.deferred.push(Intent::Store(artifact, key, bytes));
        }
    }

    fn put_manifest(&mut self, artifact: Artifact, bytes: Vec<u8>) {
        let (root, reply) = (artifact.root(), self.stored_reply(artifact));
        if self.storage.put_manifest(root, bytes.clone(), reply).is_err() {
            self.deferred.push(Intent::PutManifest(artifact, bytes));
        }
    }

    fn stored_reply(&self, artifact: Artifact) -> Reply<(), BlobError> {
        self.reply(artifact, move |stored| BlobFetchMessage::ChunkStored {
            artifact,
            stored: stored.is_some(),
        })
    }

    fn assemble(&mut self, artifact: Artifact, file: FileDigest) {
        let reply = self.reply(artifact, move |missing: Option<Vec<Digest>>| {
            let whole = missing.is_some_and(|missing| missing.is_empty());
            BlobFetchMessage::Assembled { artifact, whole }
        });
        if self.storage.assemble(file.clone(), reply).is_err() {
            self.deferred.push(Intent::Assemble(artifact, file));
        }
    }
}
