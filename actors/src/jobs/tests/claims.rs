//! The claims of depositors are checked one at a time, and the true ones are reported.

use palisade_protocol::deposit::{FileClaim, NameHash};
use palisade_protocol::tx::{HostStatus, UnavailableReason};

use super::*;
use crate::jobs::workflow::ClaimVerdict;

/// Claims ascend with the number of their model.
const fn claim(model: u8, member: u8) -> FileClaim {
    FileClaim {
        model: Digest([model; 32]),
        member: NameHash(Digest([member; 32])),
        proof: Digest::ZERO,
    }
}

fn awaiting(height: u64, claims: &[FileClaim]) -> Input {
    let view = ChainView { height: Height(height), claims: claims.into(), ..ChainView::default() };
    Input::Committed(Box::new(view))
}

const fn checked(claim: FileClaim, verdict: ClaimVerdict) -> Input {
    Input::ClaimChecked { claim, verdict }
}

fn confirmed(intents: &[Intent]) -> Option<FileClaim> {
    report_in(intents)?.claim_confirmed
}

#[test]
fn a_true_claim_is_reported_at_once_and_until_the_chain_shows_it() {
    for status in [HostStatus::Available, HostStatus::Unavailable(UnavailableReason::Drained)] {
        let first = claim(1, 1);
        let second = claim(2, 2);
        let mut jobs = JobsWorkflow::new();
        jobs.step(Input::Host(status));
        assert_eq!(jobs.step(awaiting(10, &[first, second])), [Intent::CheckClaim(first)]);
        assert_eq!(jobs.step(awaiting(11, &[first, second])), [], "one check at a time");
        let intents = jobs.step(checked(first, ClaimVerdict::True));
        assert_eq!(intents[0], Intent::CheckClaim(second));
        assert_eq!(confirmed(&intents), Some(first));
        assert_eq!(jobs.step(checked(second, ClaimVerdict::True)), []);
        assert_eq!(confirmed(&jobs.step(awaiting(13, &[first, second]))), Some(first));
        assert_eq!(confirmed(&jobs.step(awaiting(14, &[second]))), Some(second));
        assert_eq!(jobs.step(awaiting(20, &[])), []);
    }
}

#[test]
fn a_false_claim_is_hashed_once_and_never_reported() {
    let claim = claim(1, 1);
    let mut jobs = JobsWorkflow::new();
    assert_eq!(jobs.step(awaiting(10, &[claim])), [Intent::CheckClaim(claim)]);
    assert_eq!(jobs.step(checked(claim, ClaimVerdict::False)), []);
    assert!((11..1_000).all(|height| jobs.step(awaiting(height, &[claim])).is_empty()));
    // The verdict takes memory only while the chain has the claim.
    jobs.step(awaiting(1_000, &[]));
    assert_eq!(jobs.step(awaiting(1_001, &[claim])), [Intent::CheckClaim(claim)]);
}

#[test]
fn a_claim_whose_file_is_unreadable_is_checked_again_after_longer_and_longer_pauses() {
    let claim = claim(1, 1);
    let mut jobs = JobsWorkflow::new();
    let mut heights = Vec::new();
    for height in 10..40 {
        if jobs.step(awaiting(height, &[claim])) == [Intent::CheckClaim(claim)] {
            heights.push(height);
            assert_eq!(jobs.step(checked(claim, ClaimVerdict::Unreadable)), []);
        }
    }
    assert_eq!(heights, [10, 12, 16, 24]);
    assert_eq!(jobs.step(awaiting(40, &[claim])), [Intent::CheckClaim(claim)]);
    assert_eq!(confirmed(&jobs.step(checked(claim, ClaimVerdict::True))), Some(claim));
}

#[test]
fn many_claims_of_one_member_delay_that_of_another_by_one_check() {
    let mut claims = Vec::from_iter((1..=9).map(|model| claim(model, 1)));
    let mut jobs = JobsWorkflow::new();
    jobs.step(awaiting(10, &claims));
    claims.push(claim(10, 2));
    jobs.step(awaiting(11, &claims));
    for (ended, next) in [(0, 9), (9, 1), (1, 2)] {
        let intents = jobs.step(checked(claims[ended], ClaimVerdict::False));
        assert_eq!(intents, [Intent::CheckClaim(claims[next])]);
    }
}
