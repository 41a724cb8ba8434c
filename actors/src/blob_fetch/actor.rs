//! The blob fetch actor, which gets registered models and the inputs of this validator's seats (artifacts).
//!
//! Owns: the active transfers. Consumes: requests of the jobs actor, committed blocks, chunks and
//! small inputs from peers, replies from storage. Emits: requests and small inputs to peers,
//! requests to storage, `Fetched` to the jobs actor.

use std::collections::BTreeSet;
use std::hash::BuildHasher as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use palisade_clock::steady_wall;
use palisade_ledger::State;
use palisade_net::{ChunkEvent, InputEvent};
use palisade_protocol::digest::{Digest, JobId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::limits::SMALL_INPUT_BYTES_MAX;
use tokio::sync::watch;

use super::effects::{BlobFetchEffects, holders_of, witnesses};
use super::exchange::InputExchange;
use super::job_files::JobFileRetention;
use super::workflow::{Fetcher, InputDeadlines, Intent, ModelSpace, Moment};
use super::{Artifact, SharedInputs, may_read_models, registry};
use crate::catalogue::{BlobFetchMessage, DomainEvents};
use crate::mailbox::Receive;
use crate::snapshot::ChainSnapshot;
use crate::validator_keys::SharedKeyring;

/// Number of validators that a node dials to offer its models, and the block time after which it tries others.
const OFFER_PEERS: usize = 3;
const OFFER_MS: u64 = 8_000;

#[derive(Debug)]
pub(crate) struct BlobFetchActor {
    workflow: Fetcher,
    exchange: InputExchange,
    files: JobFileRetention,
    inputs: SharedInputs,
    effects: BlobFetchEffects,
    snapshots: watch::Receiver<Arc<ChainSnapshot>>,
    keys: SharedKeyring,
    /// This node's validator, as of the last block that this actor has handled.
    own: Option<ValidatorId>,
    /// Whether [`BlobFetchMessage::AskForInputs`] is in the mailbox.
    is_about_to_ask: bool,
    /// Inputs that this host's storage has failed to take. Their fetches start again after the next block.
    interrupted: BTreeSet<Artifact>,
    /// Jobs of this node's clients that have open seats.
    accepted: BTreeSet<JobId>,
    started: Instant,
    /// The blocks that slow ones have stood for. They count towards the wait for an input.
    replaced_blocks: u64,
}

impl BlobFetchActor {
    pub(crate) fn new(
        effects: BlobFetchEffects,
        exchange: InputExchange,
        inputs: SharedInputs,
        snapshots: watch::Receiver<Arc<ChainSnapshot>>,
        keys: SharedKeyring,
    ) -> Self {
        effects.set_sweep_timer();
        let snapshot = snapshots.borrow().clone();
        let params = snapshot.state.params();
        let blocks = params.file_wait_blocks;
        let time = Duration::from_millis(params.block_interval_ms.0.saturating_mul(blocks));
        let expected = params.fetched_per_block.saturating_mul(1_000) / params.block_interval_ms.0;
        let bytes_per_second =
            effects.uplink_bytes_per_second.min(expected.try_into().unwrap_or(u32::MAX));
        Self {
            workflow: Fetcher::new(InputDeadlines {
                wait: Moment { time, blocks },
                bytes_per_second,
            }),
            exchange,
            files: JobFileRetention::new(&snapshot.state),
            inputs,
            effects,
            snapshots,
            own: keys.serving_validator(&snapshot.state),
            keys,
            is_about_to_ask: false,
            interrupted: BTreeSet::new(),
            accepted: BTreeSet::new(),
            started: palisade_clock::now(),
            replaced_blocks: 0,
        }
    }

    /// Handles a peer's response to a chunk request, or the failure of the request.
    pub(crate) fn received(&mut self, event: ChunkEvent) {
        self.effects.manifests.received(&event);
        self.step(|fetcher| fetcher.received(event.peer, event.request, event.outcome));
    }

    /// Handles pushed inputs, and requests for them.
    pub(crate) fn inputs_received(&mut self, event: InputEvent) {
        self.exchange.received(&self.snapshot().state, self.own, event.peer, event.messages);
        self.report_arrived();
    }

    fn snapshot(&self) -> Arc<ChainSnapshot> {
        self.snapshots.borrow().clone()
    }

    fn now(&self) -> Duration {
        palisade_clock::now().saturating_duration_since(self.started)
    }

    fn fetch(&mut self, artifact: Artifact) {
        if self.effects.is_stored(&artifact) {
            return self.effects.report(artifact, true);
        }
        if let Artifact::Input { job, root } = artifact {
            if self.inputs.holds(&job) {
                return self.effects.report(artifact, true);
            }
            let snapshot = self.snapshot();
            let request = snapshot.state.requests.get(&job);
            if request.is_some_and(|job| job.spec.input.file_bytes < SMALL_INPUT_BYTES_MAX as u64) {
                self.exchange.want(job, root);
                // The other seats of this block are in the mailbox already, so one batch has them all.
                if !std::mem::replace(&mut self.is_about_to_ask, true) {
                    self.effects.own.tell(BlobFetchMessage::AskForInputs);
                }
                return;
            }
        }
        self.step_with_peers(|fetcher| fetcher.fetch(artifact));
    }

    fn forget(&mut self, artifact: Artifact) {
        self.workflow.forget(&artifact);
        self.exchange.forget(&artifact);
        self.effects.forget(artifact);
        self.interrupted.remove(&artifact);
    }

    fn report_arrived(&mut self) {
        let mut arrived = self.exchange.take_arrived();
        // A client may upload a file to this very node after its job has started.
        arrived.extend(self.workflow.needed().filter(|artifact| self.effects.is_stored(artifact)));
        for artifact in arrived {
            self.forget(artifact);
            self.effects.report(artifact, true);
        }
    }

    /// Asks for small inputs. Those that do not come may have been uploaded, and be on a disk.
    fn ask_for_inputs(&mut self) {
        self.report_arrived();
        let snapshot = self.snapshot();
        let now = self.now();
        let late = self.own.map(|own| self.exchange.ask(&snapshot.state, own, now));
        self.step_with_peers(|fetcher| {
            late.into_iter().flatten().flat_map(|artifact| fetcher.fetch(artifact)).collect()
        });
    }

    fn apply_retention(&mut self) {
        self.files.tell_storage(steady_wall(), |retention| self.effects.retain(retention));
        self.effects.audit.record_due_deletions();
    }

    fn committed(&mut self, committed: &DomainEvents) {
        let state = &committed.snapshot.state;
        if let Some(previous) = &committed.snapshot.previous_state {
            self.replaced_blocks += previous.blocks_replaced_at(state.head().time_ms);
        }
        self.own = self.keys.serving_validator(state);
        self.files.committed(state, &committed.events, self.own, &self.inputs);
        self.apply_retention();
        self.inputs.retain(state, self.own);
        self.inputs.retain_uploaded(|job| self.files.was_submitted_here(job));
        self.exchange.committed(state);
        for event in &committed.events {
            match event {
                Event::Called { job, .. }
                    if self.files.was_submitted_here(job)
                        || self.inputs.held().is_from_client(job) =>
                {
                    self.accepted.insert(*job);
                }
                Event::Declined { job, validator, reason: DeclineReason::InputMissing }
                    if self.accepted.contains(job)
                        && self.effects.routes.next_hop(validator, job).is_none() =>
                {
                    let hint = "this node has accepted the job, and must be able to dial its seats: see net.allow_private and net.persistent";
                    tracing::warn!(%job, %validator, hint, "seat_not_reached");
                }
                _ => {}
            }
        }
        self.connect_to_seats(state);
        for input in std::mem::take(&mut self.interrupted) {
            self.fetch(input);
        }
        if self.snapshot().height == committed.height {
            self.follow_registry(state);
        }
    }

    /// A validator fetches the registered models even before it is in the set, unless no peer would send them.
    /// It can then take seats at once, and where only members validate it cannot be activated without them.
    /// A model that storage has lost is missing again at the next block.
    fn follow_registry(&mut self, state: &State) {
        self.offer_models(state);
        let Some(own) = self.keys.validator(state) else {
            return self.workflow.set_missing_models(&[], ModelSpace::default());
        };
        let (mut missing, space) =
            registry::compare(state, &own, self.effects.storage.blobs(), &self.effects.metrics);
        if !may_read_models(state, &[own]) {
            missing.clear();
        }
        let view = self.effects.routes.net.view();
        self.step_with_peers(|fetcher| {
            fetcher.set_missing_models(&missing, space);
            fetcher.take_turns(|root| holders_of(state, &view, root))
        });
    }

    /// Validators ask only their peers, and a model may have been uploaded to a node that has no validator
    /// among its own. That node dials a few until the model is ready.
    fn offer_models(&self, state: &State) {
        if self.own.is_some_and(|own| state.is_member(&own)) {
            return;
        }
        let is_wanted = |root: &&Digest| {
            self.effects.is_stored(&Artifact::Model(**root))
                && !state.is_ready(root)
                && !state.is_being_removed(root)
        };
        let Some(root) = state.models.iter().map(|(root, _)| root).find(is_wanted) else { return };
        let snapshot = self.snapshot();
        let period = state.head().time_ms.0 / OFFER_MS;
        let mut members: Vec<_> =
            snapshot.next_validator_set().members().iter().map(|it| it.id).collect();
        members.sort_by_cached_key(|id| self.effects.peer_order.hash_one((*id, period)));
        for validator in members.iter().take(OFFER_PEERS) {
            self.effects.routes.reach(state, validator, &JobId(*root));
        }
    }

    fn tick(&mut self) {
        let mut intents = self.effects.take_deferred();
        self.ask_for_inputs();
        let snapshot = self.snapshot();
        let view = self.effects.routes.net.view();
        self.workflow.set_witnesses(witnesses(&snapshot, &view, self.own));
        self.step(|fetcher| {
            intents.extend(fetcher.take_turns(|root| holders_of(&snapshot.state, &view, root)));
            intents.extend(fetcher.tick());
            intents
        });
    }

    fn storage_failed(&mut self, artifact: Artifact) {
        match artifact {
            _ if !self.workflow.is_needed(&artifact) => {}
            Artifact::Model(_) => self.effects.report(artifact, false),
            Artifact::Input { .. } => _ = self.interrupted.insert(artifact),
        }
        self.workflow.storage_failed(&artifact);
    }

    /// A seat can ask only its peers, and this node may be the only one with the files. This is
    /// repeated after each block, because unstaked peers can displace a connection.
    fn connect_to_seats(&mut self, state: &State) {
        let mut reached = BTreeSet::from_iter(self.own);
        self.accepted.retain(|job| {
            let seats = state.jobs.get(job).map_or(&[][..], |head| &head.seats);
            let open = || seats.iter().filter(|seat| seat.is_open());
            for seat in open().filter(|seat| reached.insert(seat.validator)) {
                self.effects.routes.reach(state, &seat.validator, job);
            }
            open().next().is_some()
        });
    }

    /// Runs one step of the workflow at the current time, and performs the resulting intents.
    fn step(&mut self, step: impl FnOnce(&mut Fetcher) -> Vec<Intent>) {
        let blocks = self.snapshots.borrow().height.0 + self.replaced_blocks;
        self.workflow.set_time(Moment { time: self.now(), blocks });
        for intent in step(&mut self.workflow) {
            if let Intent::Finished(artifact, _) = &intent {
                self.exchange.forget(artifact);
            }
            if let Err((peer, request)) = self.effects.perform(intent, &self.workflow) {
                self.workflow.request_not_sent(peer, request);
            }
        }
        self.effects.set_timer(self.workflow.is_requesting() || self.exchange.is_waiting());
    }

    /// As [`Self::step`], after updating the list of connected peers.
    fn step_with_peers(&mut self, step: impl FnOnce(&mut Fetcher) -> Vec<Intent>) {
        self.effects.update_peers(&mut self.workflow);
        self.step(step);
    }
}

impl Receive for BlobFetchActor {
    type Message = BlobFetchMessage;

    fn started(&mut self) {
        // Storage must know the registry before the next block, to notice a model that this block drops.
        self.apply_retention();
        self.follow_registry(&self.snapshot().state);
    }

    fn receive(&mut self, message: BlobFetchMessage) {
        match message {
            BlobFetchMessage::Committed(committed) => self.committed(&committed),
            BlobFetchMessage::JobSubmitted { job, named, valid_until } => {
                let input = Artifact::Input { job, root: named.root };
                // A small input is in memory, so storage has nothing to keep for its job.
                if self.effects.is_stored(&input) && self.files.submitted(job, named, valid_until) {
                    self.inputs.note_uploaded(job);
                }
            }
            BlobFetchMessage::FetchBlob(artifact) => self.fetch(artifact),
            BlobFetchMessage::LeaveBlob(artifact) => self.forget(artifact),
            BlobFetchMessage::AskForInputs => {
                self.is_about_to_ask = false;
                self.ask_for_inputs();
            }
            BlobFetchMessage::ManifestPut { artifact, missing } => {
                self.step(|fetcher| fetcher.manifest_put(artifact, missing));
            }
            BlobFetchMessage::ChunkStored { artifact, stored } => {
                self.step(|fetcher| fetcher.chunk_stored(artifact, stored));
            }
            BlobFetchMessage::StorageFailed(artifact) => self.storage_failed(artifact),
            BlobFetchMessage::SweepBlobs => {
                self.apply_retention();
                self.effects.set_sweep_timer();
            }
            BlobFetchMessage::RetryBlobs => self.tick(),
        }
    }
}
