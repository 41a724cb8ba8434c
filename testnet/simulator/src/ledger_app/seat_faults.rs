//! Misbehaviour of byzantine validators in jobs. Such a validator runs the production workflows, and
//! its `SeatFault` alters their results, its reports or its blocks.

use palisade_executor::{RunOrder, SeatResult};
use palisade_ledger::State;
use palisade_ledger::jobs::{JobPhase, SeatState};
use palisade_protocol::attestation::Answer;
use palisade_protocol::digest::{Digest, JobId, ValidatorId};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::tx::{Report, ReportEntry, SeatStatement};

use super::sandbox;
use crate::plan::Cheat;
use crate::results::wrong_result;
use crate::rng::Rng;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SeatFault {
    None,
    /// Each run gives another wrong result, also after a restart.
    RandomResult,
    /// Attests the same wrong result as all other validators with this fault, without waiting for a run.
    SharedWrongResult,
    /// Sends the answer and the seal of another seat, and nothing until there are some. It prefers a wrong one.
    CopiedAttestation,
    WithheldTrace,
    /// Sends no entries.
    Silent,
    /// Declines every seat and blames the job.
    FalseDecline,
    /// Adds early traces and second attestations to its reports.
    StaleEntries,
    /// Builds its blocks without the reports of others.
    OmittedReports,
    /// Builds its blocks without any transaction.
    EmptyBlocks,
    /// Reports that it holds every registered model, confirms every claim, and then declines its seats.
    FalseHolder,
}

impl SeatFault {
    pub(super) const fn of(cheat: Cheat) -> Self {
        match cheat {
            Cheat::Lie => Self::SharedWrongResult,
            Cheat::Copy => Self::CopiedAttestation,
            Cheat::WithholdResult => Self::Silent,
            Cheat::WithholdTrace => Self::WithheldTrace,
        }
    }

    pub(super) fn draw(rng: &mut Rng) -> Self {
        use SeatFault::*;
        // A repeated fault is more likely.
        let faults = [
            RandomResult,
            RandomResult,
            SharedWrongResult,
            SharedWrongResult,
            CopiedAttestation,
            WithheldTrace,
            Silent,
            Silent,
            FalseDecline,
            StaleEntries,
            OmittedReports,
            EmptyBlocks,
            FalseHolder,
            None,
        ];
        faults[rng.index(faults.len())]
    }

    /// Alters the result of a run before it is stored. A host that gives wrong results does so even if
    /// the run failed.
    pub(super) fn alter_result(
        self,
        order: &RunOrder,
        end: Result<SeatResult, DeclineReason>,
        rng: &mut Rng,
    ) -> Result<SeatResult, DeclineReason> {
        match self {
            Self::RandomResult => Ok(wrong_result(&order.job, &order.spec, rng.index(1 << 30))),
            Self::SharedWrongResult => Ok(wrong_result(&order.job, &order.spec, 0)),
            Self::FalseDecline if rng.chance_permille(500) => Err(DeclineReason::Crashed),
            Self::FalseDecline => Err(DeclineReason::InputMissing),
            Self::FalseHolder => Err(DeclineReason::ModelMissing),
            _ => end,
        }
    }

    /// Alters a report of the validator `own` before it is signed.
    pub(super) fn alter_report(self, state: &State, own: &ValidatorId, report: &mut Report) {
        let entries = &mut report.entries;
        match self {
            Self::Silent => entries.clear(),
            Self::WithheldTrace => {
                entries.retain(|entry| !matches!(entry.statement, SeatStatement::RevealTrace(_)));
            }
            Self::CopiedAttestation => entries.retain_mut(|entry| {
                let copy = attestation_to_copy(state, &entry.job);
                copy.map(|(answer, seal)| entry.statement = SeatStatement::Attest { answer, seal })
                    .is_some()
            }),
            Self::StaleEntries => {
                for (job, head, seat) in state.pending_seats(own) {
                    let has_attested = head.phase == JobPhase::Running && !seat.is_open();
                    let Some(request) = state.requests.get(&job).filter(|_| has_attested) else {
                        continue;
                    };
                    let other = wrong_result(&job, &request.spec, 0);
                    let statement = if report.seen.0.is_multiple_of(2) {
                        SeatStatement::RevealTrace(
                            sandbox::correct_result(&job, &request.spec).trace,
                        )
                    } else {
                        SeatStatement::Attest { answer: other.answer, seal: other.trace.seal(own) }
                    };
                    entries.push(ReportEntry { job, statement });
                }
                entries.sort_by_key(|entry| entry.job);
            }
            _ => {}
        }
    }
}

/// The answer and the seal of a seat of this job. A wrong answer comes first.
fn attestation_to_copy(state: &State, job: &JobId) -> Option<(Answer, Digest)> {
    let correct = sandbox::correct_result(job, &state.requests.get(job)?.spec).answer;
    let attestations = state.jobs.get(job)?.seats.iter().filter_map(|seat| match seat.state {
        SeatState::Attested(other) => Some((other.answer, other.seal)),
        _ => None,
    });
    attestations.min_by_key(|(answer, _)| *answer == correct)
}
