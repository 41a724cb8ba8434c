//! Invariants E1 (the payments, refunds and burns of each ended job) and S1 (who is slashed, and by
//! how much). `expected` computes the amounts a second time from the rules, and `check` compares
//! them with the block's movements of money and `Slashed` events.

mod expected;

use ledger::jobs::Phase;
use ledger::money::{Compartment, Reason};
use protocol::digest::JobId;
use protocol::events::Event;

use super::{BlockView, CheckResult};
use crate::app::Violation;
use expected::{Expected, Flows, Slash};

/// The movements of money that `Expected` predicts: those of ended jobs and of slashes.
const CHECKED_REASONS: [Reason; 9] = [
    Reason::SeatPay,
    Reason::ProtocolFee,
    Reason::Refund,
    Reason::DeclinedPay,
    Reason::CancelledDraw,
    Reason::SlashBurn,
    Reason::SlashClient,
    Reason::SlashEscalationVoter,
    Reason::SlashReporter,
];

pub(super) fn check(view: &BlockView<'_>) -> CheckResult {
    let mut expected = Expected::new(view);
    for event in &view.applied.events {
        expected.add_evidence(event)?;
    }
    for (job, phase) in ended_jobs(view) {
        expected.add_ended_job(job, phase)?;
    }
    let mut actual = Flows::new();
    for movement in &view.applied.moves {
        if CHECKED_REASONS.contains(&movement.reason) {
            *actual.entry((movement.to, movement.reason)).or_default() += movement.amount.0;
        }
    }
    expected.flows.retain(|_, amount| *amount > 0);
    if actual != expected.flows {
        let flows = &expected.flows;
        let differs = |flow: &&(Compartment, Reason)| actual.get(flow) != flows.get(flow);
        let flow = actual.keys().chain(flows.keys()).find(differs);
        let text = flow.map(|flow| {
            let (moved, rule) = (actual.get(flow), flows.get(flow));
            format!("{flow:?}: moved {moved:?}, the rule says {rule:?}")
        });
        return Err(Violation::new("E1", text.unwrap_or_default()));
    }
    expected.slashes.sort();
    let mut slashed = slashes_in(view);
    slashed.sort();
    super::ensure(slashed == expected.slashes, "S1", || {
        format!("slashed {slashed:?}, the rules say {:?}", expected.slashes)
    })
}

/// The jobs that ended in this block, in order.
pub(super) fn ended_jobs(view: &BlockView<'_>) -> Vec<(JobId, Phase)> {
    let events = view.applied.events.iter();
    events.filter_map(|event| job_ended_by(view, event)).collect()
}

/// The job that an event ends, and its last phase.
pub(super) fn job_ended_by(view: &BlockView<'_>, event: &Event) -> Option<(JobId, Phase)> {
    let job = match event {
        Event::Settled { job, .. }
        | Event::Resolved { job, .. }
        | Event::Ambiguous { job }
        | Event::Cancelled { job }
        | Event::Expired { job }
        | Event::Failed { job, .. } => *job,
        _ => return None,
    };
    Some((job, view.after().jobs.get(&job)?.phase))
}

fn slashes_in(view: &BlockView<'_>) -> Vec<Slash> {
    let slash = |event: &Event| match event {
        Event::Slashed { validator, offence, amount, .. } => {
            Some(Slash { validator: *validator, offence: *offence, amount: amount.0 })
        }
        _ => None,
    };
    view.applied.events.iter().filter_map(slash).collect()
}
