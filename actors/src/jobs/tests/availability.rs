//! The validator's availability follows its host.

use palisade_protocol::job::DeclineReason;
use palisade_protocol::tx::{HostStatus, UnavailableReason};

use super::*;

const DRAINED: HostStatus = HostStatus::Unavailable(UnavailableReason::Drained);
const SHOWN_DRAINED: Availability = Availability::Unavailable(UnavailableReason::Drained);

fn announced(jobs: &mut JobsWorkflow, input: Input) -> Option<HostStatus> {
    report_in(&jobs.step(input))?.availability
}

#[test]
fn a_change_is_reported_at_once_and_until_the_chain_shows_it() {
    let mut jobs = queued(vec![]);
    assert_eq!(jobs.step(Input::Host(HostStatus::Available)), []);
    assert_eq!(announced(&mut jobs, Input::Host(DRAINED)), Some(DRAINED));
    assert_eq!(jobs.step(block(11, vec![])), []);
    assert_eq!(announced(&mut jobs, block(12, vec![])), Some(DRAINED));
    assert_eq!(jobs.step(view(14, SHOWN_DRAINED, vec![])), []);
    for status in [HostStatus::Unavailable(UnavailableReason::DiskShort), HostStatus::Available] {
        assert_eq!(announced(&mut jobs, Input::Host(status)), Some(status));
    }
}

#[test]
fn a_restarted_node_becomes_available_once_it_knows_its_host() {
    let mut jobs = JobsWorkflow::new();
    assert_eq!(jobs.step(view(START, SHOWN_DRAINED, vec![])), []);
    let status = HostStatus::Available;
    assert_eq!(announced(&mut jobs, Input::Host(status)), Some(status));
}

#[test]
fn a_silent_validator_reports_at_once_and_after_each_block() {
    for status in [None, Some(HostStatus::Available), Some(DRAINED)] {
        // Other reports would wait a moment for this seat.
        let mut jobs = queued(open([1]));
        if let Some(status) = status {
            jobs.step(Input::Host(status));
        }
        for height in [11, 12] {
            let intents = jobs.step(view(height, Availability::Silent, open([1])));
            assert_eq!(report_in(&intents).unwrap().availability, status);
            assert_eq!(jobs.step(Input::ReportDue), []);
        }
    }
}

#[test]
fn an_unavailable_host_finishes_its_seats_and_declines_new_ones() {
    let cases = [
        (UnavailableReason::Drained, DeclineReason::Unavailable),
        (UnavailableReason::NotConforming, DeclineReason::NotConforming),
    ];
    for (problem, reason) in cases {
        let mut jobs = queued(open([1]));
        jobs.step(Input::Host(HostStatus::Unavailable(problem)));
        assert_eq!(jobs.step(block(11, open([1, 2]))), [], "nothing is fetched");
        assert_eq!(
            reported_statements(&finish(&mut jobs, 1)),
            [(1, attest(b"a")), (2, SeatStatement::Decline(reason))]
        );
    }
}
