//! The jobs actor, which serves this validator's seats.
//!
//! Owns: the progress of each seat. Consumes: the state after each block, and the results of
//! fetches, runs and writes. Emits: requests to fetch files, run models, store attestations and
//! check the claims of depositors, and the validator's reports.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use palisade_executor::Requirements;
use palisade_ledger::State;
use palisade_protocol::digest::{Digest, ValidatorId};
use palisade_protocol::engine::required_digest;
use palisade_protocol::params::Params;

use crate::blob_fetch::Artifact;
use crate::catalogue::{DomainEvents, JobsMessage};
use crate::jobs::effects::JobsEffects;
use crate::jobs::host::{HostAvailability, model_bytes_max};
use crate::jobs::view::{ChainView, seat_outcome, urgent_seats};
use crate::jobs::workflow::{Input, JobsWorkflow};
use crate::mailbox::Receive;
use crate::snapshot::ChainSnapshot;

#[derive(Debug)]
pub(crate) struct JobsActor {
    pub(crate) workflow: JobsWorkflow,
    pub(crate) effects: JobsEffects,
    pub(crate) host: HostAvailability,
}

impl JobsActor {
    fn step(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let intents = self.workflow.step(input).into_iter();
            inputs.extend(intents.filter_map(|intent| self.effects.perform(intent)));
        }
    }

    fn read_host(&mut self) {
        if let Some(status) = self.host.status() {
            self.step(Input::Host(status));
        }
    }

    fn follow(&mut self, snapshot: Arc<ChainSnapshot>) {
        let state = &snapshot.state;
        let stored = self.effects.submitter.storage.blobs().held_models();
        let length = |root: &Digest| Some((*root, state.models.get(root)?.model.file_bytes));
        let own = self.effects.submitter.keys.serving_validator(state);
        self.host.backend.require(Requirements {
            conformance: required_digest(state.governance().conformance),
            models: stored.iter().filter_map(length).collect(),
            urgent: own.map(|own| urgent_seats(state, &own)).unwrap_or_default(),
        });
        let view = own
            .map(|own| self.view(state, own, &stored))
            .map(|view| view.with_claims(state, |root| stored.contains(root)));
        let starts = view.iter().flat_map(|view| &view.seats).map(|seat| seat.started);
        let oldest_open = starts.min().unwrap_or(snapshot.height.next());
        self.effects.submitter.storage.keep_attestations_from(oldest_open);
        self.effects.set_snapshot(snapshot);
        if let Some(view) = view {
            self.effects.clocks.follow(&view.seats);
            self.read_host();
            self.step(Input::Committed(Box::new(view)));
        }
        self.effects.metrics.set_waiting(self.workflow.waiting());
    }

    /// The validator's seats, and where the chain is wrong about what its backend offers.
    fn view(&self, state: &State, own: ValidatorId, stored: &BTreeSet<Digest>) -> ChainView {
        let Some(offer) = self.host.backend.offer() else {
            let is_listed =
                |root: &Digest| state.models.get(root).is_some_and(|it| it.is_held_by(&own));
            return ChainView::of(state, own, |root| stored.contains(root) && is_listed(root));
        };
        ChainView::of(state, own, |root| stored.contains(root) && offer.models.contains(root))
            .with_memory(state, self.model_bytes_max(offer.memory_bytes, state.params()))
            .with_hosts(state, offer.hosts)
    }

    /// The longest model for which this host has memory. A change is logged.
    fn model_bytes_max(&self, memory_bytes: u64, params: &Params) -> u64 {
        let longest = model_bytes_max(memory_bytes, params);
        let allowed = params.model_bytes_max;
        if self.effects.metrics.set_model_bytes_max(longest.min(allowed)) && longest < allowed {
            tracing::info!(
                memory_mib = memory_bytes >> 20,
                longest_model_mib = longest >> 20,
                allowed_mib = allowed >> 20,
                "memory_limits_models"
            );
        }
        longest
    }

    /// Reports a new model and checks its claims without waiting for the next block, which takes long on an
    /// idle chain.
    fn model_stored(&mut self, root: Digest) {
        self.step(Input::Fetched { artifact: Artifact::Model(root), held: true });
        let snapshot = self.effects.snapshot.clone();
        let state = &snapshot.state;
        let Some(own) = self.effects.submitter.keys.serving_validator(state) else { return };
        if state.models.get(&root).is_some_and(|model| !model.is_held_by(&own))
            || state.claims_awaiting(own).any(|claim| claim.model == root)
        {
            self.follow(snapshot);
        }
    }

    fn committed(&mut self, committed: DomainEvents) {
        let submitter = &self.effects.submitter;
        let own = submitter.keys.validator(&committed.snapshot.state);
        self.effects.metrics.count_events(&committed, own);
        let outcome = |event| seat_outcome(&committed.snapshot.state, &own?, event);
        for (job, outcome) in committed.events.iter().filter_map(outcome) {
            self.host.backend.recorded(job, outcome);
        }
        // The seats of an outdated state are not worth a fetch or a run.
        let is_newest = submitter.snapshots.borrow().height == committed.height;
        if is_newest && !self.effects.is_far_behind(&committed.snapshot) {
            self.follow(committed.snapshot);
        }
    }
}

impl Receive for JobsActor {
    type Message = JobsMessage;

    fn started(&mut self) {
        self.follow(self.effects.snapshot.clone());
    }

    fn receive(&mut self, message: JobsMessage) {
        let input = match message {
            JobsMessage::Committed(committed) => return self.committed(committed),
            JobsMessage::HostChanged => return self.follow(self.effects.snapshot.clone()),
            JobsMessage::Fetched { artifact: Artifact::Model(root), held: true } => {
                return self.model_stored(root);
            }
            JobsMessage::Fetched { artifact, held } => Input::Fetched { artifact, held },
            JobsMessage::RunStarted(job) => {
                self.effects.clocks.run_started(job);
                Input::RunStarted(job)
            }
            JobsMessage::RunEnded { job, end } => Input::RunEnded { job, end },
            JobsMessage::Stored { job, attested } => Input::Stored { job, attested },
            JobsMessage::ClaimChecked { claim, verdict } => Input::ClaimChecked { claim, verdict },
            JobsMessage::ReportDue => Input::ReportDue,
        };
        self.step(input);
    }
}
