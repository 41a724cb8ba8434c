//! The transaction `Report`: a validator's attestations, declines and traces, its models, the claims
//! of depositors that it has checked, its hosts and its availability.
//!
//! Reports are free, so two rules prevent spam: a block may contain only one from each validator,
//! and each must change the state or be [awaited](State::awaits_report). A single entry that changes
//! nothing is ignored instead of refused, because a node cannot know what the block before its report
//! will contain.

use palisade_protocol::attestation::Answer;
use palisade_protocol::digest::{TxId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::job::JobSpec;
use palisade_protocol::limits::{
    FUEL_STEP, HOSTS_MAX, PADDING_STEP_BYTES, REPORT_ENTRIES_MAX, REPORT_MODELS_MAX,
};
use palisade_protocol::tx::{Report, ReportEntry, SeatStatement, SeatTimes};

use super::{Attestation, JobPhase, SeatState, settlement};
use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::money::InvariantBroken;
use crate::registry;
use crate::staking::{LastReport, set_availability, set_hosts, set_model_bytes_max};
use crate::state::State;

/// A report with up to this many stale entries never counts as padded.
const STALE_ENTRIES_USUAL: usize = 8;

/// Whether most entries of a report are of a kind that their seats cannot take.
pub(crate) fn is_padded(state: &State, validator: &ValidatorId, report: &Report) -> bool {
    let is_stale = |entry: &&ReportEntry| {
        let head = state.jobs.get(&entry.job);
        match head.and_then(|head| Some((head.seat(validator)?.state, head.phase))) {
            Some((SeatState::Open | SeatState::Overdue, _)) => false,
            Some((SeatState::Attested(_), JobPhase::Final)) => {
                !matches!(entry.statement, SeatStatement::RevealTrace(_))
            }
            _ => true,
        }
    };
    report.entries.iter().filter(is_stale).count()
        > (report.entries.len() / 2).max(STALE_ENTRIES_USUAL)
}

pub(crate) fn report(
    ctx: &mut ExecutionContext,
    validator: ValidatorId,
    report: &Report,
    tx: TxId,
) -> Result<(), TxError> {
    let entries = &report.entries;
    if entries.len() > REPORT_ENTRIES_MAX
        || report.times.len() > report.times_max()
        || report.models_held.len() > REPORT_MODELS_MAX
        || report.hosts.is_some_and(|hosts| !(1..=HOSTS_MAX).contains(&hosts))
        || !entries.is_sorted_by(|a, b| a.job < b.job)
    {
        return Err(TxError::BadReport);
    }
    let seen = report.seen;
    let height = ctx.block.height;
    // Reports are ordered by the height that they have seen. One from the future would make all
    // true reports stale until then.
    if seen >= height {
        return Err(TxError::ReportAhead { seen, height });
    }
    let last = ctx.state.validators.get(&validator).and_then(|row| row.last_report);
    // Reports have no nonce. This keeps anybody from replaying an old one, for example to make its
    // validator unavailable again.
    if last.is_some_and(|last| last.sequence >= report.sequence()) {
        return Err(TxError::StaleReport);
    }
    if last.is_some_and(|last| last.included == height) {
        return Err(TxError::SecondReport);
    }
    let mut has_effect = false;
    for (index, entry) in entries.iter().enumerate() {
        let times = report.times.get(index).copied().unwrap_or_default();
        has_effect |= apply_entry(ctx, validator, entry, times, tx)?;
    }
    // A validator can change its models and availability at will, so they must not carry many entries for free.
    if has_effect || entries.len() <= STALE_ENTRIES_USUAL {
        for model in &report.models_held {
            has_effect |= registry::add_holder(ctx, validator, *model);
        }
        if let Some(model) = report.model_lost {
            has_effect |= registry::remove_holder(ctx, validator, model);
        }
        if let Some(claim) = &report.claim_confirmed {
            has_effect |= registry::confirm_claim(ctx, validator, claim);
        }
        if let Some(bytes) = report.model_bytes_max {
            has_effect |= set_model_bytes_max(ctx, validator, bytes)?;
        }
        if let Some(hosts) = report.hosts {
            has_effect |= set_hosts(ctx, validator, hosts)?;
        }
        has_effect |= ctx.state.awaits_report(ctx.validator(&validator)?);
        has_effect |= set_availability(ctx, validator, report.availability)?;
    }
    if !has_effect {
        return Err(TxError::StaleReport);
    }
    let last = LastReport { sequence: report.sequence(), included: height };
    Ok(ctx.update_validator(validator, |row| row.last_report = Some(last))?)
}

/// Returns whether the entry had an effect.
fn apply_entry(
    ctx: &mut ExecutionContext,
    validator: ValidatorId,
    &ReportEntry { job, statement }: &ReportEntry,
    times: SeatTimes,
    tx: TxId,
) -> Result<bool, InvariantBroken> {
    let head = ctx.state.jobs.get(&job);
    let Some((head, seat)) = head.and_then(|head| Some((head, head.seat(&validator)?))) else {
        return Ok(false);
    };
    let at = ctx.block.height;
    let mut is_first_contradiction = false;
    let state = match (seat.state, statement) {
        (SeatState::Open, SeatStatement::Attest { answer, seal })
            if is_possible(&answer, ctx.state.spec(job)?) =>
        {
            let mut answers = head.seats.iter().filter_map(|seat| seat.answer());
            is_first_contradiction = !head.is_contested && answers.any(|other| other != answer);
            ctx.emit(Event::Attested { job, validator, answer, tx });
            SeatState::Attested(Attestation { answer, seal, at })
        }
        (SeatState::Open, SeatStatement::Decline(reason)) => {
            ctx.emit(Event::Declined { job, validator, reason });
            SeatState::Declined(reason)
        }
        // The answer is public by now, so whatever the entry says shows only that the validator is
        // online.
        (SeatState::Overdue, _) => SeatState::Released,
        // The trace is accepted only once the job is final. With it, anybody can compute a valid
        // seal without running the model.
        (SeatState::Attested(Attestation { answer, .. }), SeatStatement::RevealTrace(trace))
            if head.phase == JobPhase::Final
                && head.answer == Some(answer)
                && trace.hash() == answer.trace_hash =>
        {
            ctx.emit(Event::TraceRevealed { job, validator, tx });
            settlement::settle(ctx, job, Some(trace))?;
            return Ok(true);
        }
        _ => return Ok(false),
    };
    if is_first_contradiction {
        ctx.emit(Event::Contested { job });
    }
    ctx.update_job(job, |head| {
        for seat in head.seats.iter_mut().filter(|seat| seat.validator == validator) {
            seat.state = state;
            seat.times = times;
        }
        head.is_contested |= is_first_contradiction;
        // The job is decided at the end of the block, so that all reports of the block count,
        // whatever their order.
        if head.phase == JobPhase::Running {
            head.due = at;
        }
    })?;
    Ok(true)
}

/// Whether a run can have given this answer: it is rounded, and within the job's limits, which the escrow covers.
fn is_possible(answer: &Answer, spec: &JobSpec) -> bool {
    let output_bytes = u64::from(answer.output_bytes);
    answer.fuel <= spec.fuel_limit
        && answer.fuel.0.is_multiple_of(FUEL_STEP)
        && output_bytes <= spec.params.out_bytes
        && output_bytes.is_multiple_of(PADDING_STEP_BYTES)
}
