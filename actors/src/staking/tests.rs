//! Tests of the staking workflow. After each block it publishes this validator's status, activates
//! new stake, and writes audit records.

use palisade_protocol::digest::{Digest, EvidenceId, JobId, ValidatorId, sha256};
use palisade_protocol::events::{Event, Offence};
use palisade_protocol::tx::UnavailableReason;
use palisade_protocol::units::{Amount, Height};

use super::workflow::{Intent, OwnValidatorState, OwnValidatorStatus, Staking, StakingCommit};

fn id(seed: &[u8]) -> ValidatorId {
    ValidatorId(sha256(seed))
}

fn active() -> OwnValidatorStatus {
    OwnValidatorStatus {
        state: OwnValidatorState::Active,
        bonded: Amount(10),
        awaits_heartbeat: false,
        needs_ready_host: false,
    }
}

/// The input for a committed block.
fn committed(height: u64, events: Vec<Event>, status: OwnValidatorStatus) -> StakingCommit {
    StakingCommit { height: Height(height), events, status, host_problem: None }
}

fn slashed(validator: ValidatorId) -> Event {
    Event::Slashed {
        validator,
        offence: Offence::DoubleVote,
        amount: Amount(3),
        burned: Amount(2),
        job: None,
        evidence: None,
    }
}

#[test]
fn changes_are_published_once() {
    let mut staking = Staking::new(Height(0));
    staking.set_validator(Some(id(b"me")));
    let first = staking.step(&committed(1, vec![], active()));
    assert_eq!(first, [Intent::Publish(active()), Intent::SaveHeight(Height(1))]);
    assert_eq!(staking.step(&committed(2, vec![], active())), [Intent::SaveHeight(Height(2))]);
}

#[test]
fn a_restart_publishes_the_status_of_a_processed_height() {
    let mut staking = Staking::new(Height(9));
    let intents = staking.step(&committed(9, vec![slashed(id(b"me"))], active()));
    assert_eq!(intents, [Intent::Publish(active())], "no event is audited again");
}

/// Goal: the node activates new stake with a heartbeat transaction, and sends another one if the
/// first is lost. Method: stake awaits a heartbeat for twelve heights, is active, and awaits one
/// again.
#[test]
fn the_node_activates_pending_stake_with_a_heartbeat() {
    let mut staking = Staking::new(Height(0));
    let awaiting = OwnValidatorStatus { awaits_heartbeat: true, ..active() };
    let mut is_sent = |height: u64, status: &OwnValidatorStatus| {
        staking.step(&committed(height, vec![], status.clone())).contains(&Intent::Activate)
    };
    assert!(!is_sent(1, &active()));
    let found: Vec<_> = (2..14).filter(|height| is_sent(*height, &awaiting)).collect();
    assert_eq!(found, [2, 8]);
    assert!(!is_sent(14, &active()));
    assert!(is_sent(15, &awaiting));
}

#[test]
fn a_problem_that_blocks_the_activation_is_reported_once() {
    let mut staking = Staking::new(Height(0));
    let newcomer = OwnValidatorStatus { needs_ready_host: true, ..active() };
    let no_workers = Some(UnavailableReason::NoWorkers);
    let disk_short = Some(UnavailableReason::DiskShort);
    let cases = [
        (active(), no_workers, None),
        (newcomer.clone(), no_workers, no_workers),
        (newcomer.clone(), no_workers, None),
        (newcomer.clone(), disk_short, disk_short),
        (newcomer.clone(), None, None),
        (newcomer, disk_short, disk_short),
    ];
    for (height, (status, host_problem, expected)) in (1..).zip(cases) {
        let input = StakingCommit { host_problem, ..committed(height, vec![], status) };
        let reported = staking.step(&input).into_iter().find_map(|intent| match intent {
            Intent::ActivationBlocked(problem) => Some(problem),
            _ => None,
        });
        assert_eq!(reported, expected, "height {height}");
    }
}

#[test]
fn only_the_own_held_slash_raises_an_alert() {
    let me = id(b"me");
    let job = JobId(sha256(b"job"));
    let until = Height(9);
    let mut staking = Staking::new(Height(0));
    staking.set_validator(Some(me));
    for (height, validator) in [(1, id(b"other")), (2, me)] {
        let held = Event::SlashHeld {
            validator,
            offence: Offence::WrongResult,
            job: Some(job),
            amount: Amount(3),
            until,
        };
        let intents = staking.step(&committed(height, vec![held], active()));
        assert_eq!(intents.contains(&Intent::Contradicted { job, until }), validator == me);
    }
}

#[test]
fn only_events_of_the_own_validator_are_audited() {
    let me = id(b"me");
    let evidence = EvidenceId(Digest::ZERO);
    let jailed = |validator| Event::Jailed { validator, until: Height(9) };
    let cases = [
        (jailed(me), Some("validator_jailed")),
        (jailed(id(b"other")), None),
        (Event::Unjailed { validator: me }, Some("validator_unjailed")),
        (Event::Tombstoned { validator: me, evidence }, Some("validator_tombstoned")),
        (Event::Tombstoned { validator: id(b"other"), evidence }, None),
        (Event::Removed { validator: me }, Some("validator_removed")),
        (Event::Removed { validator: id(b"other") }, None),
    ];
    let mut staking = Staking::new(Height(0));
    staking.set_validator(Some(me));
    for (height, (event, expected)) in (1..).zip(cases) {
        let intents = staking.step(&committed(height, vec![event.clone()], active()));
        let found = intents.iter().find_map(|intent| match intent {
            Intent::Audit { action, .. } => Some(*action),
            _ => None,
        });
        assert_eq!(found, expected, "{event:?}");
        assert_eq!(intents.contains(&Intent::Removed), event == Event::Removed { validator: me });
    }
}

#[test]
fn slashes_of_all_validators_are_counted() {
    let me = id(b"me");
    let mut staking = Staking::new(Height(0));
    staking.set_validator(Some(me));
    staking.step(&committed(1, vec![], active()));
    let intents = staking.step(&committed(2, vec![slashed(id(b"other")), slashed(me)], active()));
    let offence = Offence::DoubleVote;
    let slash = |own| Intent::Slashed { offence, own };
    assert_eq!(intents[0], slash(false));
    assert_eq!(intents[1], slash(true));
    assert!(matches!(intents[2], Intent::Audit { action: "validator_slashed", .. }));
}
