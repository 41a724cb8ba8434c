//! Byzantine profiles that do not do the work of their seats.

use palisade_actors::byzantine::{ByzantineContext, ByzantineProfile};
use palisade_ledger::State;
use palisade_ledger::jobs::SeatState;
use palisade_protocol::digest::JobId;
use palisade_protocol::tx::{Report, ReportEntry, SeatStatement};

/// Votes and reports its models, so that it is called, but says nothing else.
#[derive(Debug)]
pub(super) struct SilentSeat;

impl ByzantineProfile for SilentSeat {
    fn name(&self) -> &'static str {
        "silent-seat"
    }

    fn report(&self, report: Report, _: &State, _: &ByzantineContext) -> Option<Report> {
        let is_about_models = !report.models_held.is_empty() || report.claim_confirmed.is_some();
        is_about_models.then_some(Report { entries: Vec::new(), ..report })
    }
}

/// Waits until another seat has attested, and sends that seat's answer and seal as its own.
#[derive(Debug)]
pub(super) struct CopyAttestation;

impl ByzantineProfile for CopyAttestation {
    fn name(&self) -> &'static str {
        "copy-attestation"
    }

    fn report(&self, report: Report, state: &State, _: &ByzantineContext) -> Option<Report> {
        let replace = |&ReportEntry { job, statement }: &ReportEntry| {
            let statement = match statement {
                SeatStatement::Attest { .. } => first_attestation(state, &job)?,
                SeatStatement::Decline(_) => statement,
                // Whoever has not run the model does not know the trace.
                SeatStatement::RevealTrace(_) => return None,
            };
            Some(ReportEntry { job, statement })
        };
        let entries: Vec<_> = report.entries.iter().filter_map(replace).collect();
        // The mempool drops a report that is left without an effect.
        Some(Report { entries, ..report })
    }
}

fn first_attestation(state: &State, job: &JobId) -> Option<SeatStatement> {
    state.jobs.get(job)?.seats.iter().find_map(|seat| match seat.state {
        SeatState::Attested(other) => {
            Some(SeatStatement::Attest { answer: other.answer, seal: other.seal })
        }
        _ => None,
    })
}
