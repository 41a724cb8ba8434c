//! Turns the `Action` that a strategy has chosen for a committee seat into the seat's transactions:
//! a commit and then a reveal, or a refusal to run the job. No model runs here; a result is only a
//! numeric code.

use ledger::execution::{Seat, SeatState};
use protocol::digest::{Digest, JobId, ValidatorId, sha256};
use protocol::job::{CommitPreimage, DeclineReason, Outcome, SeatRef};
use protocol::signed::Verified;
use protocol::tx::{
    CommitResult, Decline, InputUnavailable, RevealResult, RevealedOutput, Tx, TxBody,
};

use super::chain::Chain;
use super::play::Batch;
use super::strategy::{Action, CORRECT};

impl Batch {
    /// Returns the next transaction of `seat`, if it sends one. `seats` holds the numbered seats
    /// that work on the job now: its committee or, after an escalation, the whole validator set.
    pub(super) fn message(
        &self,
        seats: &[(u16, Seat)],
        seat: &Seat,
        seat_ref: SeatRef,
        action: Action,
    ) -> Option<Verified<Tx>> {
        let validator = self.chain.validator(&seat.validator)?;
        let code = match action {
            Action::Wrong(code) => code,
            _ => CORRECT,
        };
        let reveal = reveal(&self.chain, seat_ref, validator.id, code);
        let body = match (seat.state, action) {
            (SeatState::Open, Action::Silent) => return None,
            (SeatState::Open, Action::Unavailable) => {
                TxBody::InputUnavailable(InputUnavailable { seat: seat_ref })
            }
            (SeatState::Open, Action::Decline) => {
                TxBody::Decline(Decline { seat: seat_ref, reason: DeclineReason::HostTimeout })
            }
            (SeatState::Open, Action::CopyCommit) => {
                let (_, commit) = first_commit(seats)?;
                TxBody::CommitResult(CommitResult { seat: seat_ref, commit })
            }
            (SeatState::Open, _) => TxBody::CommitResult(CommitResult {
                seat: seat_ref,
                commit: commitment(&self.chain, validator.id, &reveal),
            }),
            (SeatState::Committed(_), Action::CopyCommit) => {
                let (author, _) = first_commit(seats)?;
                let salt = salt(author, seat_ref.job);
                TxBody::RevealResult(RevealResult { salt, ..reveal })
            }
            (SeatState::Committed(_), Action::Run | Action::Correct | Action::Wrong(_)) => {
                TxBody::RevealResult(reveal)
            }
            _ => return None,
        };
        let is_reveal = seat.state != SeatState::Open;
        let tx = self.chain.sign_validator_tx(&validator.session, body);
        // A commit covers its seat and validator, so no reveal matches a copied commit. The
        // copier's own node refuses to admit that reveal.
        let is_rejected =
            action == Action::CopyCommit && is_reveal && self.chain.state.admit(&tx).is_err();
        (!is_rejected).then_some(tx)
    }
}

/// The first commit among the seats, with its author. A seat that copies a commit uses this one.
fn first_commit(seats: &[(u16, Seat)]) -> Option<(ValidatorId, Digest)> {
    seats.iter().find_map(|(_, seat)| match seat.state {
        SeatState::Committed(commit) => Some((seat.validator, commit.hash)),
        _ => None,
    })
}

/// The root of the result with this code. All results use the outcome `EngineRefused`, because it
/// needs only a code and no output tensors.
pub(super) fn result_root(code: u32) -> Option<Digest> {
    Outcome::EngineRefused.root(code)
}

fn salt(validator: ValidatorId, job: JobId) -> Digest {
    sha256(&[validator.as_ref(), job.as_ref()].concat())
}

fn reveal(chain: &Chain, seat: SeatRef, validator: ValidatorId, code: u32) -> RevealResult {
    RevealResult {
        seat,
        salt: salt(validator, seat.job),
        outcome: Outcome::EngineRefused,
        result_root: result_root(code).unwrap_or_default(),
        work_digest: Digest::ZERO,
        fuel: chain.preset.fuel(),
        output: RevealedOutput::Code(code),
    }
}

fn commitment(chain: &Chain, validator: ValidatorId, reveal: &RevealResult) -> Digest {
    CommitPreimage {
        chain: chain.state.chain_id(),
        seat: reveal.seat,
        validator,
        salt: reveal.salt,
        outcome: reveal.outcome,
        result_root: reveal.result_root,
        work_digest: reveal.work_digest,
        fuel: reveal.fuel,
    }
    .hash()
}
