//! What the jobs workflow needs to know about the chain's state. Pure.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use std::collections::BTreeSet;

use palisade_executor::{RunOrder, SeatOutcome};
use palisade_ledger::State;
use palisade_ledger::jobs::{JobHead, Seat, SeatState};
use palisade_protocol::deposit::FileClaim;
use palisade_protocol::digest::{Digest, JobId, ValidatorId};
use palisade_protocol::engine::RUN_NS_PER_FUEL;
use palisade_protocol::events::{Availability, Event};
use palisade_protocol::limits::{HOSTS_MAX, REPORT_MODELS_MAX};
use palisade_protocol::units::{Height, TimeMs};

use crate::blob_fetch::SLOW_DIVISOR;

/// Blocks that each attester has to reveal the trace before the next one sends it too.
const REVEAL_TURN_BLOCKS: u64 = 3;

/// One validator's seats, availability and models after a block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChainView {
    pub height: Height,
    pub validator: ValidatorId,
    /// The validator's availability on the chain. `None` if the chain would ignore a report about its
    /// host ([`State::takes_host_reports`]).
    pub availability: Option<Availability>,
    /// Whether the chain [waits for any report](State::awaits_report) of the validator.
    pub is_report_awaited: bool,
    pub seats: Vec<SeatView>,
    pub block_interval: TimeMs,
    /// The blocks before a deadline that are left for including a report.
    pub report_blocks: u64,
    pub models: ModelChanges,
    /// The number of hosts to report, if it differs from the number on the chain.
    pub hosts: Option<u16>,
    /// The claims of depositors that wait for this validator, and whose files its node stores.
    pub claims: Vec<FileClaim>,
}

/// Corrections to the chain's record of the models that this node stores, as many as fit into one
/// report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ModelChanges {
    /// Roots of stored models that do not list the validator as a holder.
    pub held: Vec<Digest>,
    /// The root of a model that lists it, but is not stored.
    pub lost: Option<Digest>,
    /// The size of the largest model that the node can load, if it differs from the size on the
    /// chain.
    pub bytes_max: Option<u64>,
}

/// A seat about which its validator may still have something to report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeatView {
    pub task: SeatTask,
    /// Its deadline is that of the task.
    pub order: RunOrder,
    /// The height at which the job started.
    pub started: Height,
    /// The height at which the validator gives up on an input that arrives too slowly. This is
    /// earlier than the seat's deadline, which also allows for loading and running the model.
    /// Otherwise a client could occupy the seat for all that time at no cost.
    pub input_due: Height,
}

/// What the chain expects of a seat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeatTask {
    /// The seat is open: attest or decline.
    Attest,
    /// Nothing for now. The seat has attested, but its answer is not final.
    Wait,
    /// Its answer is final. Reveal the trace once the state has this height.
    Reveal { from: Height },
    /// The seat is overdue: show that the node runs.
    SignOff,
}

impl ChainView {
    /// Reads the view of a validator. `holds` tells whether its host stores the model with a root.
    #[must_use]
    pub fn of(state: &State, validator: ValidatorId, holds: impl Fn(&Digest) -> bool) -> Self {
        let params = state.params();
        let row = state.validators.get(&validator);
        let seats = state.pending_seats(&validator);
        Self {
            height: state.height(),
            validator,
            availability: row
                .filter(|row| state.takes_host_reports(row))
                .map(|row| row.availability),
            is_report_awaited: row.is_some_and(|row| state.awaits_report(row)),
            seats: seats
                .filter_map(|(job, head, seat)| SeatView::of(state, job, head, seat))
                .collect(),
            block_interval: params.block_interval_ms,
            report_blocks: params.report_blocks(),
            models: ModelChanges::of(state, &validator, holds),
            hosts: None,
            claims: Vec::new(),
        }
    }

    /// Adds the claims that the validator can check. `stores` tells whether the node itself has the file of
    /// the model with a root, whatever its workers have.
    #[must_use]
    pub fn with_claims(mut self, state: &State, stores: impl Fn(&Digest) -> bool) -> Self {
        if state.may_hold_models(&self.validator) {
            let awaiting = state.claims_awaiting(self.validator);
            self.claims = awaiting.filter(|claim| stores(&claim.model)).collect();
        }
        self
    }

    /// Compares the length of the longest model for which the host has memory with the chain's.
    #[must_use]
    pub fn with_memory(mut self, state: &State, model_bytes_max: u64) -> Self {
        let row = state.validators.get(&self.validator).filter(|_| self.availability.is_some());
        let differs = row.is_some_and(|row| row.model_bytes_max != model_bytes_max);
        self.models.bytes_max = differs.then_some(model_bytes_max);
        self
    }

    /// Compares the number of hosts that run the validator's seats with the chain's. A number outside
    /// 1 to [`HOSTS_MAX`] counts as the nearest within.
    #[must_use]
    pub fn with_hosts(mut self, state: &State, hosts: u16) -> Self {
        let hosts = hosts.clamp(1, HOSTS_MAX);
        let row = state.validators.get(&self.validator).filter(|_| self.availability.is_some());
        self.hosts = row.is_some_and(|row| row.hosts != hosts).then_some(hosts);
        self
    }
}

impl ModelChanges {
    fn of(state: &State, validator: &ValidatorId, holds: impl Fn(&Digest) -> bool) -> Self {
        // The ledger ignores what other validators say about models.
        if !state.may_hold_models(validator) {
            return Self::default();
        }
        let mut held = Vec::new();
        let mut lost = BTreeSet::new();
        for (&root, model) in state.models.iter() {
            match (holds(&root), model.is_held_by(validator)) {
                (true, false) => held.push((state.is_ready(&root), root)),
                (false, true) => lost.extend([root]),
                _ => {}
            }
        }
        // Clients wait for the models that are not ready.
        held.sort_unstable();
        // A lost model that has seats keeps attracting first calls, which this host cannot serve.
        let mut in_use = state.pending_seats(validator).map(|(_, head, _)| head.model_root);
        Self {
            held: held.into_iter().take(REPORT_MODELS_MAX).map(|(_, root)| root).collect(),
            lost: in_use.find(|root| lost.contains(root)).or(lost.first().copied()),
            bytes_max: None,
        }
    }
}

impl SeatView {
    fn of(state: &State, job: JobId, head: &JobHead, seat: &Seat) -> Option<Self> {
        let params = state.params();
        let spec = state.requests.get(&job)?.spec.clone();
        let task = match (seat.state, head.decided) {
            (SeatState::Open, _) => SeatTask::Attest,
            (SeatState::Overdue, _) => SeatTask::SignOff,
            (_, Some(decided)) if seat.answer() == head.answer => {
                // Hostile attesters can take the first turns. If their builders could then omit the trace for the
                // rest of the time, their own jobs would be free.
                let last_turn = params.reveal_blocks / 3;
                let turn = rank(head, seat).saturating_mul(REVEAL_TURN_BLOCKS);
                SeatTask::Reveal { from: decided.plus(turn.min(last_turn)) }
            }
            _ => SeatTask::Wait,
        };
        let deadline = match task {
            SeatTask::Reveal { .. } => head.due,
            _ => head.decided.map_or(seat.deadline, |at| at.plus(params.reveal_blocks)),
        };
        let transfer = spec
            .input
            .file_bytes
            .saturating_mul(SLOW_DIVISOR.into())
            .div_ceil(params.fetched_per_block);
        let input_due = seat.called.plus(params.file_wait_blocks.saturating_mul(2)).plus(transfer);
        // A run that started later could end at the deadline instead of its CPU limit, and be refunded.
        let at_limit = spec.fuel_limit.0.saturating_mul(RUN_NS_PER_FUEL);
        let run_blocks =
            at_limit.div_ceil(params.fuel_per_block.0).saturating_add(params.report_blocks());
        let input_due = input_due.min(Height(seat.deadline.0.saturating_sub(run_blocks)));
        let order = RunOrder {
            job,
            client: head.client,
            work: head.work,
            spec,
            protocol: state.protocol(),
            lane: head.lane,
            priority: head.place.priority,
            model_memory: state.model_memory_of(&seat.validator, head.lane),
            deadline,
        };
        Some(Self { task, order, started: head.start_height()?, input_due })
    }
}

/// The validator's open seats that have used half of their time. Once another validator has attested, that
/// time ends when the seat is late, and not at its deadline. A second run that starts now is therefore
/// ahead of the validator that the chain would call instead.
pub(super) fn urgent_seats(state: &State, validator: &ValidatorId) -> Vec<JobId> {
    let open = state.pending_seats(validator).filter(|(_, _, seat)| seat.state == SeatState::Open);
    let urgent = open.filter(|(job, head, seat)| {
        let late = state.requests.get(job).and_then(|it| state.late_after_blocks(head, &it.spec));
        let blocks = seat.deadline.0.saturating_sub(seat.called.0).min(late.unwrap_or(u64::MAX));
        state.height() >= seat.called.plus(blocks / 2)
    });
    urgent.map(|(job, ..)| job).collect()
}

/// Whether a job that has just become final has done so without the validator, because that was late.
pub(super) fn was_late(state: &State, validator: &ValidatorId, job: &JobId) -> bool {
    let seat = state.jobs.get(job).and_then(|head| head.seat(validator));
    seat.is_some_and(|seat| seat.state == SeatState::Overdue)
}

/// What an event of the newest block says about a seat of the validator `own`.
pub(super) fn seat_outcome(
    state: &State,
    own: &ValidatorId,
    event: &Event,
) -> Option<(JobId, SeatOutcome)> {
    match event {
        Event::Attested { job, validator, .. } if validator == own => {
            Some((*job, SeatOutcome::Attested))
        }
        Event::Declined { reason, .. } if reason.blame().is_some() => None,
        Event::Declined { job, validator, .. } | Event::Missed { job, validator } => {
            (validator == own).then_some((*job, SeatOutcome::Missed))
        }
        Event::Final { job, .. } => {
            was_late(state, own, job).then_some((*job, SeatOutcome::Missed))
        }
        _ => None,
    }
}

/// The number of attesters of the final answer that came before this one. Within a block, the order
/// of their calls decides.
fn rank(head: &JobHead, own: &Seat) -> u64 {
    let mut attesters: Vec<&Seat> = head.attesters().collect();
    attesters.sort_by_key(|seat| match seat.state {
        SeatState::Attested(attestation) => Some(attestation.at),
        _ => None,
    });
    let before = attesters.iter().take_while(|seat| seat.validator != own.validator).count();
    u64::try_from(before).unwrap_or(u64::MAX)
}
