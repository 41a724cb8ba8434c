//! A run follows the protocol of its chain, so validators of two releases attest the same.

use palisade_requests::{Request, Row};
use palisade_runner::conformance::ranged_model;
use palisade_runner::{RefusalReason, RunRequest, RunnerReport};

use crate::support::{TestJob, engine, error, refusal};

fn job() -> TestJob {
    let row: Row = serde_json::from_str(r#"{"age":18,"home":"own","known":true}"#).unwrap();
    TestJob::new(ranged_model().unwrap(), &[Request::from(row)])
}

fn run_under(protocol: u32, job: &TestJob) -> RunnerReport {
    let bundle = job.bundle();
    engine().run(&RunRequest { protocol, ..job.task(&bundle) }, job.file.clone(), &bundle)
}

#[test]
fn a_card_with_ranges_runs_from_protocol_2_on() {
    for protocol in [2, 3] {
        assert_eq!(error(&run_under(protocol, &job())), None);
    }
}

/// Release 0.3 does not know the member `ranges`, just as this one does not know `ranger`.
#[test]
fn protocol_1_attests_for_ranges_what_it_does_for_any_unknown_member() {
    let with_ranges = job();
    let mut with_unknown = job();
    let card = String::from_utf8(with_ranges.model.card.clone()).unwrap();
    with_unknown.model.card = card.replace(r#""ranges""#, r#""ranger""#).into_bytes();
    let refused = run_under(1, &with_ranges);
    assert_eq!(refusal(&refused), Ok(RefusalReason::BadModel));
    let expected = run_under(1, &with_unknown);
    assert_eq!((refused.answer(), refused.trace), (expected.answer(), expected.trace));
}

/// These would be cards without a range, and so of protocol 1, whose validators refuse them.
#[test]
fn no_spelling_of_the_member_passes_under_protocol_1() {
    for ranges in ["{}", "null", "[]"] {
        let mut job = job();
        let mut card: serde_json::Value = serde_json::from_slice(&job.model.card).unwrap();
        card["table"]["ranges"] = serde_json::from_str(ranges).unwrap();
        job.model.card = card.to_string().into_bytes();
        assert_eq!(refusal(&run_under(1, &job)), Ok(RefusalReason::BadModel), "{ranges}");
    }
}
