//! Invariant S10: an available validator that misses a seat or a turn to propose is silent until its next
//! report is included. Otherwise only its own reports change its availability.

use std::collections::BTreeMap;

use palisade_ledger::jobs::SeatState;
use palisade_ledger::staking::Validator;
use palisade_protocol::events::{Availability, Event};
use palisade_protocol::params::Access;
use palisade_protocol::tx::HostStatus;
use palisade_protocol::units::Round;

use super::{BlockView, CheckResult, ensure, missing};

pub(super) fn check(view: &BlockView<'_>) -> CheckResult {
    let rows = view.before.validators.iter();
    let mut expected: BTreeMap<_, _> = rows.map(|(id, row)| (*id, row.availability)).collect();
    for (id, report) in view.reports() {
        let own = expected.get_mut(&id).ok_or_else(|| missing(id))?;
        match report.availability {
            Some(HostStatus::Unavailable(reason)) => *own = Availability::Unavailable(reason),
            None if *own != Availability::Silent => {}
            _ => *own = Availability::Available,
        }
    }
    for event in &view.applied.events {
        // An attestation with a false seal has this event too, but shows that its node runs.
        if let Event::Missed { job, validator } = event
            && view.head(job)?.seat(validator).is_some_and(|seat| seat.state == SeatState::Missed)
            && expected.get(validator) == Some(&Availability::Available)
        {
            expected.insert(*validator, Availability::Silent);
        }
    }
    let header = &view.block.header;
    let roster = view.before.roster(header.height).unwrap_or_default();
    for proposer in (0..header.build_round.0).filter_map(|round| roster.proposer(Round(round))) {
        if proposer.id != header.builder
            && view.after().validators.get(&proposer.id).is_some_and(Validator::is_active)
            && expected.get(&proposer.id) == Some(&Availability::Available)
        {
            expected.insert(proposer.id, Availability::Silent);
        }
    }
    // The status in a report counts while its validator is active. That of a member counts before that too.
    let is_heard = |row: &Validator| match view.access() {
        Access::Open => row.is_active(),
        Access::Members => row.exit.is_none(),
    };
    for (id, before) in view.before.validators.iter() {
        let after = view.after().validators.get(id).ok_or_else(|| missing(id))?;
        let is_checked = is_heard(before) && is_heard(after);
        ensure(!is_checked || after.availability == expected[id], "S10", || {
            format!("{id} is {:?}, the rules say {:?}", after.availability, expected[id])
        })?;
    }
    Ok(())
}
