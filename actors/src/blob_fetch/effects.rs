//! Effects of the blob fetch actor: requests to peers and storage, results to the jobs actor.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use palisade_ledger::State;
use palisade_net::{BlobRequest, NetworkView, Offence, PeerId, PeerInfo, Role};
use palisade_protocol::digest::{Digest, ValidatorId};
use palisade_storage::blobs::{BlobError, BlobRetention, BlobStore, ChunkSender};
use palisade_storage::handle::StorageHandle;

use crate::audit::AuditTrail;
use crate::blob_fetch::Artifact;
use crate::blob_fetch::job_files::SWEEP_INTERVAL;
use crate::blob_fetch::registry::RegistryMetrics;
use crate::blob_fetch::workflow::{Fetcher, Intent, Witnesses};
use crate::catalogue::{BlobFetchMessage, JobsMessage};
use crate::mailbox::Outbox;
use crate::network::manifests::Manifests;
use crate::network::routes::Routes;
use crate::network::sender::NetworkSender;
use crate::snapshot::ChainSnapshot;
use crate::timers::{TimerKey, Timers};

/// Interval at which pending transfers are checked for late responses.
const TICK_INTERVAL: Duration = Duration::from_millis(100);
/// No model is requested while this many writes are deferred, so that a slow disk does not fill the memory.
const DEFERRED_MAX: usize = 64;

/// The connected peers of the validators that have reported a model.
pub(super) fn holders_of(state: &State, view: &NetworkView, root: &Digest) -> BTreeSet<PeerId> {
    let Some(model) = state.models.get(root) else { return BTreeSet::new() };
    let is_holder = |row: &&PeerInfo| {
        row.validator.iter().chain(&row.further_validators).any(|id| model.is_held_by(id))
    };
    view.peers.iter().filter(is_holder).map(|row| row.peer).collect()
}

/// A sentry of this node responds for all validators, because it asks them.
pub(super) fn witnesses(
    snapshot: &ChainSnapshot,
    view: &NetworkView,
    own: Option<ValidatorId>,
) -> Witnesses {
    let mut witnesses = Witnesses::default();
    for member in snapshot.next_validator_set().members() {
        if Some(member.id) == own {
            witnesses.own_power = member.power;
        } else {
            let peers =
                view.peers.iter().filter(|row| row.is_own_sentry || row.belongs_to(&member.id));
            witnesses.others.push((member.power, peers.map(|row| row.peer).collect()));
        }
    }
    witnesses
}

#[derive(Debug)]
pub(crate) struct BlobFetchEffects {
    pub(crate) routes: Routes,
    pub(crate) audit: AuditTrail,
    pub(crate) network: NetworkSender,
    pub(crate) storage: StorageHandle,
    /// Its requests are answered through the same queue as those of this actor.
    pub(crate) manifests: Arc<Manifests>,
    pub(crate) own: Outbox<BlobFetchMessage>,
    pub(crate) jobs: Outbox<JobsMessage>,
    pub(crate) timers: Timers<TimerKey>,
    pub(crate) metrics: RegistryMetrics,
    /// The speed of this host's link, as its operator has configured it.
    pub(crate) uplink_bytes_per_second: u32,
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
        workflow
            .set_unstaked_peers(ids(|row| row.validator.is_none() && !row.is_own_sentry).collect());
    }

    /// Sets the timer for the next tick if anything is pending.
    pub(crate) fn set_timer(&mut self, is_requesting: bool) {
        if (is_requesting || !self.deferred.is_empty()) && !self.ticking {
            self.ticking = true;
            self.timers.set(TimerKey::RetryBlobs, TICK_INTERVAL);
        }
    }

    pub(crate) fn set_sweep_timer(&self) {
        self.timers.set(TimerKey::SweepBlobs, Duration::from_millis(SWEEP_INTERVAL.0));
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
    /// Returns the unsent request and its peer if the queue of the network is full, or storage is behind.
    pub(crate) fn perform(
        &mut self,
        intent: Intent,
        workflow: &Fetcher,
    ) -> Result<(), (PeerId, BlobRequest)> {
        match intent {
            Intent::Request(peer, request)
                if self.deferred.len() >= DEFERRED_MAX && request.input_piece().is_none() =>
            {
                return Err((peer, request));
            }
            Intent::Request(peer, request) => {
                let hash = workflow.expected_hash(&peer, &request);
                return self
                    .routes
                    .net
                    .fetch_piece(peer, request, hash)
                    .map_err(|_| (peer, request));
            }
            Intent::Store(artifact, key, ref bytes) => {
                let sender = ChunkSender::Peers(artifact.root());
                let bytes = bytes.clone();
                let put = move |blobs: &BlobStore| blobs.put_chunk(sender, key, &bytes);
                let message = move |put: Option<()>| BlobFetchMessage::ChunkStored {
                    artifact,
                    stored: put.is_some(),
                };
                self.write(artifact, intent, put, message);
            }
            Intent::PutManifest(artifact, ref bytes) => {
                let sender = ChunkSender::Peers(artifact.root());
                let bytes = bytes.clone();
                let put = move |blobs: &BlobStore| Ok(blobs.put_manifest(sender, &bytes)?.1);
                let message = move |missing| BlobFetchMessage::ManifestPut { artifact, missing };
                self.write(artifact, intent, put, message);
            }
            Intent::Report(peer, key) => {
                let detail = format!("a piece of {key} has the wrong length or hash");
                let violation = Offence::InvalidChunk.with_detail(detail);
                self.network.send(|net| net.report_offence(peer, violation));
            }
            Intent::Finished(artifact, held) => self.report(artifact, held),
        }
        Ok(())
    }

    /// Tells the jobs actor that an artifact is here, or that it will not come. For an input, that blames
    /// the job.
    pub(crate) fn report(&self, artifact: Artifact, held: bool) {
        self.jobs.tell(JobsMessage::Fetched { artifact, held });
    }

    /// Tells storage what to keep, and audits what it deletes. Returns false if storage is busy.
    pub(crate) fn retain(&self, retention: BlobRetention) -> bool {
        let audit = self.audit.clone();
        self.storage.with_blobs(move |blobs| audit.inputs_deleted(blobs.retain(retention))).is_ok()
    }

    pub(crate) fn is_stored(&self, artifact: &Artifact) -> bool {
        self.storage.blobs().contains(artifact.class(), artifact.root())
    }

    /// Runs `put` on a thread of storage, or defers `intent`. `message` is given `None` if storage refuses
    /// the data. A failure of this host is not the job's fault, so it is reported differently.
    fn write<T>(
        &mut self,
        artifact: Artifact,
        intent: Intent,
        put: impl FnOnce(&BlobStore) -> Result<T, BlobError> + Send + 'static,
        message: impl FnOnce(Option<T>) -> BlobFetchMessage + Send + 'static,
    ) {
        let own = self.own.clone();
        let work = move |blobs: &BlobStore| match put(blobs) {
            Err(
                error @ (BlobError::Io { .. }
                | BlobError::NoSpace { .. }
                | BlobError::Corrupt { .. }),
            ) => {
                tracing::warn!(%error, "fetch_not_stored");
                own.tell(BlobFetchMessage::StorageFailed(artifact));
            }
            outcome => own.tell(message(outcome.ok())),
        };
        let queued = match intent {
            // Joining and hashing a large file takes seconds.
            Intent::PutManifest(..) => self.storage.spawn_with_blobs(work),
            _ => self.storage.with_blobs(work),
        };
        if queued.is_err() {
            self.deferred.push(intent);
        }
    }
}
