//! Misbehaviour of byzantine validators in the committee seats of jobs. Such a validator runs the
//! production workflows, and its `SeatFault` alters their results and outgoing transactions.

use protocol::digest::{Digest, sha256};
use protocol::job::{DeclineReason, Outcome, SeatRef};
use protocol::tx::{CommitResult, RevealResult, RevealedOutput, TxBody};
use protocol::units::Fuel;

use actors::seat::SeatResult;

use crate::rng::Rng;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum SeatFault {
    None,
    /// Commits to a wrong result that differs from that of every other validator.
    WrongResult,
    /// Commits to the same wrong result as all other validators with this fault.
    SharedWrongResult,
    /// Sends another seat's commit as its own, or nothing if it has not seen one yet.
    CopiedCommit,
    WithheldReveal,
    /// Sends no messages for its seats.
    NoShow,
    /// The reveal does not match the commit.
    MismatchedReveal,
    /// Reveals while others still commit.
    EarlyReveal,
    /// Sends two different commits.
    DoubleCommit,
}

/// The faults from which a byzantine validator draws one. A repeated fault is more likely.
const WEIGHTED_FAULTS: [SeatFault; 11] = [
    SeatFault::WrongResult,
    SeatFault::WrongResult,
    SeatFault::SharedWrongResult,
    SeatFault::SharedWrongResult,
    SeatFault::CopiedCommit,
    SeatFault::WithheldReveal,
    SeatFault::NoShow,
    SeatFault::MismatchedReveal,
    SeatFault::EarlyReveal,
    SeatFault::DoubleCommit,
    SeatFault::None,
];

/// Result code of `SharedWrongResult`. `WrongResult` uses 100 plus the validator's index.
const SHARED_WRONG_CODE: u32 = 77;

/// A result that is wrong for every job, because the simulated engine refuses no model.
fn wrong_result(code: u32, fuel: Fuel) -> SeatResult {
    let outcome = Outcome::EngineRefused;
    SeatResult {
        outcome,
        result_root: outcome.root(code).unwrap_or_default(),
        fuel,
        output: Vec::new(),
        code,
    }
}

impl SeatFault {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        WEIGHTED_FAULTS[rng.index(WEIGHTED_FAULTS.len())]
    }

    /// Alters the result of a run before it is committed. A host that gives wrong results does so
    /// even if the run failed, where an honest host would decline the job.
    pub(super) fn alter_result(
        self,
        member: usize,
        run_result: Result<SeatResult, DeclineReason>,
    ) -> Result<SeatResult, DeclineReason> {
        let fuel = run_result.as_ref().map_or(Fuel(1), |result| result.fuel);
        match self {
            Self::WrongResult => Ok(wrong_result(100 + u32::try_from(member).unwrap_or(0), fuel)),
            Self::SharedWrongResult => Ok(wrong_result(SHARED_WRONG_CODE, fuel)),
            _ => run_result,
        }
    }

    /// Returns the transactions to send instead of `body`. `other_commit` looks up the commit of
    /// another seat of the job, and `own_reveal` the reveal of this seat.
    pub(super) fn alter_message(
        self,
        body: TxBody,
        other_commit: impl FnOnce(&SeatRef) -> Option<Digest>,
        own_reveal: impl FnOnce(&SeatRef) -> Option<RevealResult>,
    ) -> Vec<TxBody> {
        match (self, body) {
            (Self::NoShow, body) if body.seat().is_some() => Vec::new(),
            (Self::WithheldReveal, TxBody::RevealResult(_)) => Vec::new(),
            (Self::CopiedCommit, TxBody::CommitResult(sent)) => other_commit(&sent.seat)
                .map(|commit| TxBody::CommitResult(CommitResult { seat: sent.seat, commit }))
                .into_iter()
                .collect(),
            (Self::MismatchedReveal, TxBody::RevealResult(sent)) => vec![mismatched_reveal(sent)],
            (Self::EarlyReveal, TxBody::CommitResult(sent)) => {
                let early = own_reveal(&sent.seat).map(TxBody::RevealResult);
                [Some(TxBody::CommitResult(sent)), early].into_iter().flatten().collect()
            }
            (Self::DoubleCommit, TxBody::CommitResult(sent)) => {
                let commit = sha256(sent.commit.as_bytes());
                let other = CommitResult { seat: sent.seat, commit };
                vec![TxBody::CommitResult(sent), TxBody::CommitResult(other)]
            }
            (_, body) => vec![body],
        }
    }
}

/// A well-formed reveal of another result.
fn mismatched_reveal(sent: RevealResult) -> TxBody {
    let (outcome, code) = (Outcome::ModelTrap, 9);
    TxBody::RevealResult(RevealResult {
        outcome,
        result_root: outcome.root(code).unwrap_or_default(),
        output: RevealedOutput::Code(code),
        ..sent
    })
}
