//! Commit and reveal: the transactions that a validator sends for its [`Seat`] in a job. Each seat
//! commits to a salted hash of its result before any seat of its [`Level`] reveals, so committee
//! members cannot copy each other's results.
//!
//! If the committee disagrees, the job is escalated and the other validators vote too. They commit
//! after the committee has revealed, so they can copy its majority instead of running the model.
//! If they do, an escalation is no more reliable than the committee (`docs/economics.md`).
//!
//! The commit window closes at the end of a block, so no block contains both the last commit and a reveal.

use protocol::digest::{Digest, JobId, TxId, ValidatorId, sha256};
use protocol::events::{Event, Level};
use protocol::fault_injection::InjectedFault;
use protocol::job::{CommitPreimage, DeclineReason, Outcome, SeatRef};
use protocol::limits::INLINE_OUTPUT_BYTES_MAX;
use protocol::result::{root_of_blob, root_of_reference};
use protocol::tx::{CommitResult, Decline, InputUnavailable, RevealResult, RevealedOutput};

use super::{Commit, Output, Reveal, Seat, SeatState};
use crate::context::Context;
use crate::error::TxError;
use crate::jobs::{self, Phase};

/// Returns the seat that a transaction names, if the sender holds it and the job's phase allows the
/// transaction. `level_of` maps a phase to the [`Level`] (committee or whole set) whose seats may
/// send the transaction in that phase, if any.
fn find_seat(
    ctx: &Context,
    sender: ValidatorId,
    seat_ref: &SeatRef,
    level_of: impl Fn(Phase) -> Option<Level>,
) -> Result<Seat, TxError> {
    let unknown = TxError::UnknownJob { job: seat_ref.job };
    let head = ctx.state.jobs.get(&seat_ref.job).ok_or(unknown)?;
    let seat = ctx.state.seats.get(seat_ref).ok_or(TxError::UnknownSeat)?;
    if seat.validator != sender {
        return Err(TxError::NotSeatHolder);
    }
    if level_of(head.phase) != Some(seat.level) {
        return Err(TxError::WrongPhase { phase: head.phase.name() });
    }
    Ok(seat.clone())
}

const fn commit_level(phase: Phase) -> Option<Level> {
    match phase {
        Phase::Commit(level) => Some(level),
        _ => None,
    }
}

fn reveal_level(phase: Phase) -> Option<Level> {
    match phase {
        Phase::Reveal(level) => Some(level),
        Phase::Commit(level) if InjectedFault::RevealInCommitPhase.is_active() => Some(level),
        _ => None,
    }
}

fn find_open_seat(ctx: &Context, sender: ValidatorId, seat_ref: &SeatRef) -> Result<Seat, TxError> {
    let seat = find_seat(ctx, sender, seat_ref, commit_level)?;
    if seat.state == SeatState::Open { Ok(seat) } else { Err(TxError::SeatNotOpen) }
}

/// Stores the new state of a seat. If this was the last seat that the phase was waiting for, the
/// phase ends with this block.
fn set_seat_state(
    ctx: &mut Context,
    seat_ref: SeatRef,
    seat: Seat,
    state: SeatState,
) -> Result<(), TxError> {
    ctx.state.put_seat(seat_ref, Seat { state, ..seat });
    jobs::end_phase_early(ctx, seat_ref.job)?;
    Ok(())
}

/// Records the commit of an open seat.
pub(crate) fn commit(
    ctx: &mut Context,
    sender: ValidatorId,
    body: &CommitResult,
    tx: TxId,
) -> Result<(), TxError> {
    let seat = find_open_seat(ctx, sender, &body.seat)?;
    let SeatRef { job, attempt, seat: number } = body.seat;
    let commit = Commit { hash: body.commit, tx, at: ctx.block.height };
    ctx.emit(Event::Committed {
        job,
        attempt,
        seat: number,
        validator: sender,
        commit: body.commit,
        tx,
    });
    set_seat_state(ctx, body.seat, seat, SeatState::Committed(commit))
}

/// Declines a seat because of a problem on the validator's host, such as overload.
pub(crate) fn decline(
    ctx: &mut Context,
    sender: ValidatorId,
    body: &Decline,
) -> Result<(), TxError> {
    decline_seat(ctx, sender, body.seat, Some(body.reason), SeatState::Declined(body.reason))
}

/// Declines a seat because model or input cannot be fetched.
pub(crate) fn report_unavailable(
    ctx: &mut Context,
    sender: ValidatorId,
    body: &InputUnavailable,
) -> Result<(), TxError> {
    decline_seat(ctx, sender, body.seat, None, SeatState::Unavailable)
}

/// Gives up an open seat. `reason` is `None` if the model or input was unavailable.
fn decline_seat(
    ctx: &mut Context,
    sender: ValidatorId,
    seat_ref: SeatRef,
    reason: Option<DeclineReason>,
    state: SeatState,
) -> Result<(), TxError> {
    let seat = find_open_seat(ctx, sender, &seat_ref)?;
    let SeatRef { job, attempt, seat: number } = seat_ref;
    ctx.emit(Event::Declined { job, attempt, seat: number, validator: sender, reason });
    set_seat_state(ctx, seat_ref, seat, state)
}

/// Records the result of a seat, if it matches the seat's commit.
pub(crate) fn reveal(
    ctx: &mut Context,
    sender: ValidatorId,
    body: &RevealResult,
    tx: TxId,
) -> Result<(), TxError> {
    let seat = find_seat(ctx, sender, &body.seat, reveal_level)?;
    let commit = match seat.state {
        SeatState::Committed(commit) => commit,
        SeatState::Revealed(_) => return Err(TxError::AlreadyRevealed),
        _ => return Err(TxError::NotCommitted),
    };
    let found = preimage(ctx, sender, body).hash();
    if found != commit.hash {
        return Err(TxError::CommitMismatch { found, committed: commit.hash });
    }
    let output = check_output(ctx, body.seat.job, body)?;
    let SeatRef { job, attempt, seat: number } = body.seat;
    let RevealResult { outcome, result_root, fuel, .. } = *body;
    let at = ctx.block.height;
    let reveal = Reveal { commit, outcome, result_root, fuel, output, tx, at };
    ctx.emit(Event::Revealed {
        job,
        attempt,
        seat: number,
        validator: sender,
        outcome,
        result_root,
        fuel,
        tx,
    });
    set_seat_state(ctx, body.seat, seat, SeatState::Revealed(reveal))
}

fn preimage(ctx: &Context, validator: ValidatorId, body: &RevealResult) -> CommitPreimage {
    CommitPreimage {
        chain: ctx.state.chain_id(),
        seat: body.seat,
        validator,
        salt: body.salt,
        outcome: body.outcome,
        result_root: body.result_root,
        work_digest: body.work_digest,
        fuel: body.fuel,
    }
}

/// Checks that the output fits the outcome and matches the result root. `work_digest` is reserved
/// for future use and must be zero.
fn check_output(ctx: &Context, job: JobId, body: &RevealResult) -> Result<Output, TxError> {
    let bad = |what| TxError::BadOutput { what };
    if body.work_digest != Digest::ZERO {
        return Err(bad("the work digest must be zero"));
    }
    let bytes_max = ctx.request(job)?.spec.params.out_bytes;
    match (&body.output, body.outcome) {
        (RevealedOutput::Code(code), failure) if failure != Outcome::Ok => {
            if failure.root(*code) != Some(body.result_root) {
                return Err(bad("the result root does not match the outcome and its code"));
            }
            Ok(Output::Code(*code))
        }
        (RevealedOutput::Inline(blob), Outcome::Ok) => {
            let size = u64::try_from(blob.len()).unwrap_or(u64::MAX);
            if blob.len() > INLINE_OUTPUT_BYTES_MAX || size > bytes_max {
                return Err(bad("the inline output is too long"));
            }
            if root_of_blob(blob).ok() != Some(body.result_root) {
                return Err(bad("the inline output does not match the result root"));
            }
            Ok(Output::Blob { sha256: sha256(blob), size })
        }
        (RevealedOutput::Blob { sha256, size }, Outcome::Ok) => {
            let inline_max = u64::try_from(INLINE_OUTPUT_BYTES_MAX).unwrap_or(u64::MAX);
            if *size <= inline_max || *size > bytes_max {
                return Err(bad(
                    "an output that is not inline must have more than 4 KiB and at most out_bytes",
                ));
            }
            if root_of_reference(sha256, *size) != body.result_root {
                return Err(bad("the output's hash and length do not match the result root"));
            }
            Ok(Output::Blob { sha256: *sha256, size: *size })
        }
        _ => Err(bad("the output does not fit the outcome")),
    }
}
