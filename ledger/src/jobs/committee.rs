//! Committees: the draw of validators for a job, and the length of their commit window.
//!
//! A committee is drawn from the job's frozen list of [`candidates`], weighted by stake
//! ([`protocol::committee_draw`]). The seed comes from the beacon (the random value) of the block
//! in which the committee is drawn, which is unknown when the list is frozen. Each drawn validator
//! gets a [`Seat`].
//!
//! If the committee's results differ, [`super::escalation`] uses the same functions to give seats
//! to the other candidates. [`Level`] distinguishes the two kinds of seats.

use protocol::committee_draw::{committee_seed, draw};
use protocol::digest::{JobId, ValidatorId};
use protocol::events::{Event, Level};
use protocol::fault_injection::InjectedFault;
use protocol::job::SeatRef;
use protocol::units::{Amount, Fuel};

use super::{Phase, SeatHolder, candidates};
use crate::context::Context;
use crate::execution::{Seat, SeatState};
use crate::money::InvariantBroken;

/// Draws the committee of a job with a frozen list, and opens its commit window.
pub(super) fn draw_committee(ctx: &mut Context, job: JobId) -> Result<(), InvariantBroken> {
    let (head, request) = (ctx.job(job)?, ctx.request(job)?);
    let (k, bond) = (request.spec.k, request.seat_bond);
    let mut list = ctx.candidate_list(job)?;
    if InjectedFault::LateDrawList.is_active() {
        list.members = candidates::candidates(&ctx.state, &head, request);
    }
    let seed = committee_seed(&ctx.state.chain_id(), &ctx.block.beacon, &job, head.attempt);
    let eligible: Vec<(ValidatorId, u64)> = list
        .members
        .iter()
        .filter(|member| member.eligible)
        .map(|member| (member.validator, member.stake.0))
        .collect();
    let winners = draw(&seed, &eligible, k);
    assign_seats(ctx, job, &winners, Level::Committee, bond)?;
    ctx.emit(Event::Assigned { job, attempt: head.attempt, seats: winners });
    open_commits(ctx, job, Level::Committee)
}

/// Creates a seat for each of `holders`, in order, and locks `bond` of its stake. A holder that is
/// jailed, has exited, or lacks capacity or unlocked stake gets a [`SeatState::NoShow`] seat. It
/// is neither replaced nor punished.
pub(super) fn assign_seats(
    ctx: &mut Context,
    job: JobId,
    holders: &[ValidatorId],
    level: Level,
    bond: Amount,
) -> Result<(), InvariantBroken> {
    let list = ctx.candidate_list(job)?;
    let work = ctx.state.seat_work(&job);
    for id in holders {
        // Seats of an escalation always fit: capacity is reserved for them, and the number of
        // escalated jobs is limited.
        let is_full = level == Level::Committee && !ctx.state.has_committee_capacity(id, work);
        let head = ctx.job(job)?;
        let row = ctx
            .state
            .validators
            .get(id)
            .ok_or_else(|| InvariantBroken(format!("validator {id} is missing")))?;
        let lacks_stake = row.free_seat_bond() < bond;
        let is_no_show = is_full || lacks_stake || row.jail.is_some() || row.exit.is_some();
        let session_pk = row.session_pk;
        let number = u16::try_from(head.seats.len()).unwrap_or(u16::MAX);
        let seat_ref = SeatRef { job, attempt: head.attempt, seat: number };
        let (state, bond) =
            if is_no_show { (SeatState::NoShow, Amount::ZERO) } else { (SeatState::Open, bond) };
        ctx.update_validator(*id, |row| {
            row.seat_locked = row.seat_locked.saturating_add(bond);
        })?;
        let stake = list.stake(id);
        let record = Seat { version: 1, validator: *id, level, stake, bond, state };
        ctx.state.put_seat(seat_ref, record);
        ctx.update_job(job, |head| head.seats.push(SeatHolder { validator: *id, session_pk }))?;
    }
    Ok(())
}

/// The largest amount of work that any holder of an open seat of this level has pending in other
/// jobs.
fn max_other_work(ctx: &Context, job: JobId, level: Level) -> Result<Fuel, InvariantBroken> {
    let job_work = ctx.state.seat_work(&job);
    let head = ctx.job(job)?;
    let seats = ctx.state.seats_of(job, &head, level);
    let open = seats.iter().filter(|(_, seat)| seat.state == SeatState::Open);
    let pending = open.map(|(_, seat)| ctx.state.open_work(&seat.validator));
    Ok(pending.max().unwrap_or(job_work).saturating_sub(job_work))
}

/// Opens the commit window of a level. The window also allows for the work that the holders have in
/// other jobs, so that clients cannot make them miss the deadline by submitting more jobs.
pub(super) fn open_commits(
    ctx: &mut Context,
    job: JobId,
    level: Level,
) -> Result<(), InvariantBroken> {
    let job_work = ctx.state.params().work_of(&ctx.request(job)?.spec);
    let work = job_work.saturating_add(max_other_work(ctx, job, level)?);
    let blocks = ctx.state.params().commit_window_blocks(work);
    let closes = ctx.block.height.plus(blocks);
    let attempt = ctx.job(job)?.attempt;
    ctx.move_job(job, Phase::Commit(level), closes)?;
    ctx.emit(Event::CommitWindow { job, attempt, level, closes });
    Ok(())
}
