//! Queries of the jobs actor on the chain state: which seats (places in the committees of jobs) a
//! validator must serve, and which files it needs. Pure.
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

use ledger::State;
use ledger::execution::{Output, Reveal, SeatState};
use ledger::jobs::{JobHead, Phase};
use protocol::digest::{JobId, ValidatorId};
use protocol::events::Event;
use protocol::job::SeatRef;
use protocol::limits::INLINE_OUTPUT_BYTES_MAX;

use crate::execution::workflow::RunOrder;
use crate::jobs::prefetch::UpcomingJob;
use crate::jobs::workflow::Artifact;

/// Returns the jobs whose committee is not drawn yet and may include the validator `own`. `events`
/// are the events of the last block. The result starts with the jobs whose candidates for the draw
/// were fixed in that block, followed by the jobs that were submitted in it.
#[must_use]
pub fn upcoming_jobs(state: &State, own: ValidatorId, events: &[Event]) -> Vec<UpcomingJob> {
    let submitted = events.iter().filter_map(|event| match event {
        Event::Queued { job, .. } => Some(*job),
        _ => None,
    });
    // Candidates are fixed `draw_delay_blocks` before the draw.
    let draw_at = state.height().plus(state.params().draw_delay_blocks);
    let mut jobs = state.jobs_drawn_at(draw_at);
    for job in submitted {
        if !jobs.contains(&job) {
            jobs.push(job);
        }
    }
    jobs.into_iter()
        .filter(|job| state.may_be_drawn(job, &own))
        .filter_map(|job| {
            let spec = &state.requests.get(&job)?.spec;
            Some(UpcomingJob { id: job, model: spec.model_root(), input: spec.input_root() })
        })
        .collect()
}

/// Returns the seats of this validator that still have to commit or reveal.
#[must_use]
pub fn open_seats(state: &State, own: ValidatorId) -> Vec<RunOrder> {
    let live = state.live_jobs();
    live.into_iter().flat_map(|job| orders_of(state, own, job)).collect()
}

/// Returns the escalated jobs in the state: those that all validators run, because the committee
/// disagreed. After a restart, the caller lets all peers download their files again, in this order.
/// Files stay private once the storage queue is full, so unfinished jobs come first.
#[must_use]
pub fn escalated_jobs(state: &State) -> Vec<JobId> {
    // `k` is the size of the committee; only an escalation adds further seats.
    let is_escalated = |head: &JobHead| head.seats.len() > usize::from(head.k);
    let jobs = state.jobs.iter().filter(|(_, head)| is_escalated(head));
    let mut jobs: Vec<_> = jobs.map(|(job, head)| (head.phase.is_end(), *job)).collect();
    jobs.sort_unstable();
    jobs.into_iter().map(|(_, job)| job).collect()
}

/// Returns the output blob of a job on whose result the committee has agreed; `None` if the reveals contain
/// the output. All agreeing seats have revealed the same blob, because the result covers its hash and length.
#[must_use]
pub fn output_of(state: &State, job: JobId) -> Option<Artifact> {
    let head = state.jobs.get(&job)?;
    let result_root = head.answer?.result_root;
    let revealed_output = |seat| {
        let seat_ref = SeatRef { job, attempt: head.attempt, seat };
        match state.seats.get(&seat_ref)?.state {
            SeatState::Revealed(Reveal {
                result_root: root,
                output: Output::Blob { sha256, size },
                ..
            }) if root == result_root && !is_inline(size) => {
                Some(Artifact::Output { sha256, size, result_root })
            }
            _ => None,
        }
    };
    let mut seats = (0_u16..).zip(&head.seats).map(|(seat, _)| seat);
    seats.find_map(revealed_output)
}

/// Whether an output of this length is sent inside the reveal instead of as a blob. The state
/// records both as `Output::Blob`, so only the length tells them apart.
fn is_inline(size: u64) -> bool {
    usize::try_from(size).is_ok_and(|size| size <= INLINE_OUTPUT_BYTES_MAX)
}

/// Returns the open seats of this validator in one job.
fn orders_of(state: &State, own: ValidatorId, job: JobId) -> Vec<RunOrder> {
    let Some((head, request)) = state.jobs.get(&job).zip(state.requests.get(&job)) else {
        return Vec::new();
    };
    // `level` says who runs the job now: the committee or, after an escalation, all validators.
    // Only the seats of that level are open.
    let (level, reveal_closes) = match head.phase {
        Phase::Commit(level) => (level, None),
        Phase::Reveal(level) => (level, Some(head.deadline)),
        _ => return Vec::new(),
    };
    let seat_ref = |number: u16| SeatRef { job, attempt: head.attempt, seat: number };
    own_seats(head, own)
        .filter_map(|number| {
            let seat = state.seats.get(&seat_ref(number)).filter(|seat| seat.level == level)?;
            let committed = match (seat.state, reveal_closes) {
                (SeatState::Open, None) => None,
                (SeatState::Committed(commit), _) => Some(commit.hash),
                _ => return None,
            };
            Some(RunOrder {
                seat: seat_ref(number),
                client: head.client,
                spec: request.spec.clone(),
                commit_closes: head.deadline,
                committed,
                reveal_closes,
            })
        })
        .collect()
}

fn own_seats(head: &JobHead, own: ValidatorId) -> impl Iterator<Item = u16> {
    (0_u16..).zip(&head.seats).filter(move |(_, holder)| holder.validator == own).map(|(n, _)| n)
}
