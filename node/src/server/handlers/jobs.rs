//! Routes for jobs: the list, and the state, events and statement of one job.
//!
//! The ledger has the record of a job ([`JobHead`]) until `job_record_blocks` after its end. Later it
//! comes from the node's history, for as long as the node keeps the job's blocks.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_actors::jobs::timing::phases_of;
use palisade_api::history::CertifiedStatement;
use palisade_api::id_prefix::{IdRange, LISTED_MAX, unique_match};
use palisade_api::jobs::{
    self as document, Job, JobEvents, JobEventsSchema, JobList, JobListSchema, JobSchema,
    JobStatus, PaymentState,
};
use palisade_api::{ErrorCode, Problem};
use palisade_ledger::State;
use palisade_ledger::jobs::{JobHead, JobPhase, Seat, SeatState};
use palisade_protocol::attestation::Support;
use palisade_protocol::digest::JobId;
use palisade_protocol::job::JobSpec;

use super::events::api_event;
use crate::history::index_problem;
use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::server::health::shortage::obstacle;
use crate::server::request::ApiRequest;

/// How many jobs one page of a filtered list searches. The index has no status, so this bounds the
/// reads that an unauthenticated request causes.
const SEARCHED_JOBS_MAX: usize = 500;

/// The parameter `?status` of the list.
pub(super) fn status_filter(request: &ApiRequest) -> Result<Option<JobStatus>, Problem> {
    let unknown = || {
        Problem::new(
            ErrorCode::ApiBadRequest,
            "?status must be queued, running, succeeded or failed",
        )
    };
    request
        .query
        .get("status")
        .map(|name| JobStatus::from_name(name).ok_or_else(unknown))
        .transpose()
}

/// `GET /v1/jobs`: jobs, newest first. A job that [`show`] cannot return, such as one whose block is
/// damaged, is left out. A page can therefore be short or empty and still have a next one.
pub(crate) async fn list(shared: Arc<ApiState>, request: ApiRequest) -> Result<JobList, Problem> {
    let after = request.query.get("after").map(|text| text.parse());
    let after = after
        .transpose()
        .map_err(|_| Problem::new(ErrorCode::ApiBadRequest, "?after is not a job id"))?;
    let limit = request.page_limit()?;
    let wanted = status_filter(&request)?;
    let searched = if wanted.is_some() { SEARCHED_JOBS_MAX } else { limit };
    run_blocking(move || {
        let index = shared.history.index();
        let query =
            |_| index.jobs(after.as_ref(), searched.saturating_add(1)).map_err(index_problem);
        let (ids, covers) = shared.history.query_with_coverage(query)?;
        let state = &shared.snapshot().state;
        let status = |id: &JobId| {
            let in_state = state.jobs.get(id).map(|head| head.outcome());
            Some(JobStatus::of_outcome(in_state.or_else(|| shared.history.job_outcome(id))?).0)
        };
        let mut jobs = Vec::new();
        let mut last = None;
        for id in ids.iter().take(searched) {
            last = Some(id);
            if wanted.is_none() || status(id) == wanted {
                jobs.extend(job_in_state(state, id).or_else(|| past_job(&shared, id).ok()));
            }
            if jobs.len() == limit {
                break;
            }
        }
        let after = last.filter(|_| last != ids.last()).copied();
        Ok(JobList { schema: JobListSchema, jobs, after, covers })
    })
    .await
}

/// Parses the id of a job, or finds the job whose id has this unique prefix.
async fn find_job_id(shared: &Arc<ApiState>, text: &str) -> Result<JobId, Problem> {
    let range = IdRange::parse(text, ErrorCode::JobUnknown)?;
    if range.is_single() {
        return Ok(JobId(range.first));
    }
    let first = JobId(range.first);
    let last = JobId(range.last);
    // The extra match lets the error for an ambiguous prefix say that its list is incomplete.
    let history = shared.history.clone();
    let search = move || history.index().jobs_between(&first, &last, LISTED_MAX + 1);
    let matches = run_blocking(search).await.map_err(index_problem)?;
    unique_match(text, matches)?
        .ok_or_else(|| shared.history.not_indexed(ErrorCode::JobUnknown, text))
}

/// `GET /v1/jobs/{id}`: one job with its status, seats and payments.
pub(crate) async fn show(shared: Arc<ApiState>, request: ApiRequest) -> Result<Job, Problem> {
    let id = find_job_id(&shared, request.path_param(0)).await?;
    match job_in_state(&shared.snapshot().state, &id) {
        Some(job) => Ok(job),
        None => run_blocking(move || past_job(&shared, &id)).await,
    }
}

fn job_in_state(state: &State, id: &JobId) -> Option<Job> {
    Some(api_job(state, id, state.jobs.get(id)?, &state.requests.get(id)?.spec))
}

/// A job that was not in the state when the request began. Reads from the disk.
fn past_job(shared: &ApiState, id: &JobId) -> Result<Job, Problem> {
    let ended = shared.history.ended_job(&shared.history.job(id)?)?;
    let state = &shared.snapshot().state;
    // A block may have included the job meanwhile.
    let job = ended.map(|(head, spec)| api_job(state, id, &head, &spec));
    job.or_else(|| job_in_state(state, id)).ok_or_else(|| {
        let text = format!("the chain index has not reached the end of job {id} yet");
        Problem::new(ErrorCode::CheckSync, text)
    })
}

fn api_job(state: &State, id: &JobId, head: &JobHead, spec: &JobSpec) -> Job {
    let support = match head.answer {
        Some(_) => Support::of(head.attesters().map(|seat| seat.stake)),
        None => head.leading_answer().map(|(_, support)| support).unwrap_or_default(),
    };
    let amounts = &head.amounts;
    let (status, reason) = JobStatus::of_outcome(head.outcome());
    Job {
        schema: JobSchema,
        id: *id,
        height: state.height(),
        client: head.client,
        status,
        reason,
        waiting_for: waiting_for(state, head, spec),
        payment: if head.phase.is_end() { PaymentState::Settled } else { PaymentState::Locked },
        answer: head.answer.map(Into::into),
        contested: head.is_contested,
        threshold: head.threshold().into(),
        attested_stake: support.stake,
        total_stake: head.total_stake,
        engine: spec.engine,
        model_root: spec.model_root(),
        listing: spec.listing.clone(),
        input: spec.input_root(),
        fuel_limit: spec.fuel_limit,
        lane: head.lane,
        load_fuel: head.load,
        priority_fee: head.priority_fee,
        cost: head.phase.is_decided().then(|| head.cost()),
        locked: amounts.locked,
        paid: amounts.paid,
        refunded: amounts.refunded,
        fee: amounts.fee,
        burned: amounts.burned,
        inclusion_height: head.submitted,
        inclusion_time_ms: head.submitted_ms,
        expiry: spec.expiry,
        end_height: head.decided,
        phases: phases_of(head),
        seats: head.seats.iter().map(|seat| api_seat(state, head, seat)).collect(),
    }
}

/// Explains why a job has not finished yet.
fn waiting_for(state: &State, head: &JobHead, spec: &JobSpec) -> Option<String> {
    let text = match head.phase {
        JobPhase::Queued if head.place.lacks_holders => {
            let set = state.validator_set(state.height().next());
            let members = set.iter().flat_map(|set| set.members());
            return Some(too_few_available(
                members.map(|member| obstacle(state, &member.id, Some(&head.model_root))),
            ));
        }
        JobPhase::Queued if spec.max_price < state.price_min(spec) => {
            "the validator set has changed, and the max price may no longer cover the first call"
        }
        JobPhase::Queued if head.place.is_next => {
            "the job starts next, when the validators have the capacity; meanwhile it cannot expire \
             or be cancelled"
        }
        JobPhase::Queued => {
            "the available validators are busy with other jobs; after the one that starts next, \
             higher priority fees go first"
        }
        JobPhase::Running if head.waits_for_capacity => {
            "the job needs further validators, which are busy with other jobs"
        }
        JobPhase::Running if head.is_contested => {
            "attestations differ, so further validators are called"
        }
        JobPhase::Running => "the seats run the model",
        _ => return None,
    };
    Some(text.to_owned())
}

/// Summarises the [`obstacle`] of each validator.
fn too_few_available(obstacles: impl Iterator<Item = Option<&'static str>>) -> String {
    let mut counts = BTreeMap::<&str, usize>::new();
    for obstacle in obstacles {
        *counts.entry(obstacle.unwrap_or("available")).or_default() += 1;
    }
    let counts: Vec<String> =
        counts.iter().map(|(text, count)| format!("{count} {text}")).collect();
    format!("too few validators are available: {}", counts.join(", "))
}

fn api_seat(state: &State, head: &JobHead, seat: &Seat) -> document::Seat {
    let (attested_height, declined) = match seat.state {
        SeatState::Attested(attestation) => (Some(attestation.at), None),
        SeatState::Declined(reason) => (None, Some(reason)),
        _ => (None, None),
    };
    document::Seat {
        validator: seat.validator,
        moniker: state.validators.get(&seat.validator).map(|row| row.moniker.clone()),
        stake: seat.stake,
        first_call: head.start_height() == Some(seat.called),
        called_height: seat.called,
        deadline: seat.deadline,
        state: seat_state(&seat.state),
        attested_height,
        answer: seat.answer().map(Into::into),
        wrong: seat.answer().zip(head.answer).is_some_and(|(own, last)| own != last),
        declined,
        paid: seat.paid,
    }
}

pub(super) const fn seat_state(state: &SeatState) -> document::SeatState {
    match state {
        SeatState::Open => document::SeatState::Open,
        SeatState::Attested(_) => document::SeatState::Attested,
        SeatState::Declined(_) => document::SeatState::Declined,
        SeatState::Missed => document::SeatState::Missed,
        SeatState::Dropped => document::SeatState::Dropped,
        SeatState::Overdue => document::SeatState::Overdue,
        SeatState::Released => document::SeatState::Released,
    }
}

/// `GET /v1/jobs/{id}/events`: all events of a job, oldest first.
pub(crate) async fn events(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<JobEvents, Problem> {
    let id = find_job_id(&shared, request.path_param(0)).await?;
    // So that the list has every event whose effect the client has seen in the job's document.
    shared.history.wait_until_indexed(shared.snapshot().height).await;
    let history = run_blocking(move || shared.history.job(&id)).await?;
    let events = history.events.iter().map(|entry| api_event(entry.id, &entry.event)).collect();
    Ok(JobEvents { schema: JobEventsSchema, events })
}

/// `GET /v1/jobs/{id}/statement`: how a job ended, with the header that certifies it.
pub(crate) async fn statement(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<CertifiedStatement, Problem> {
    let id = find_job_id(&shared, request.path_param(0)).await?;
    shared.history.statement(id).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queued_job_says_why_validators_are_unavailable() {
        let short = Some("short of disk space");
        assert_eq!(
            too_few_available([short, None, Some("drained"), short].into_iter()),
            "too few validators are available: 1 available, 1 drained, 2 short of disk space"
        );
    }
}
