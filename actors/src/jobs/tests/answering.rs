//! Seats from the run to the reveal.

use protocol::digest::{ChainId, Digest, ValidatorId, sha256};
use protocol::events::{Event, FailCode};
use protocol::job::{DeclineReason, Outcome};
use protocol::tx::{RevealedOutput, TxBody};
use protocol::units::{Fuel, Height};
use storage::request::JournalError;
use storage::sign::commits::SeatKey;
use storage::sign::state::SignStateError;

use super::{Host, run, sent};
use crate::execution::workflow::RunOrder;
use crate::jobs::commit_opening::Opening;
use crate::jobs::effects::is_commit_allowed;
use crate::jobs::workflow::{Input, Intent};
use crate::seat::SeatResult;

const SALT: Digest = Digest([9; 32]);

/// The seat of these tests; its commit window closes at height 20.
pub(super) fn order() -> RunOrder {
    super::order(1, 20)
}

/// A host that runs the seat.
pub(super) fn running(order: &RunOrder) -> Host {
    let mut host = Host::new(1);
    host.seat(order);
    assert_eq!(run(&host.fetch(order)), [order.seat]);
    host
}

/// Creates the opening of a commit to this output.
pub(super) fn opening(order: &RunOrder, output: &[u8]) -> Box<Opening> {
    let result = SeatResult {
        outcome: Outcome::Ok,
        result_root: sha256(output),
        fuel: Fuel(7),
        output: output.to_vec(),
        code: 0,
    };
    let own = ValidatorId(sha256(b"me"));
    let chain = ChainId::of_genesis(b"chain");
    Box::new(Opening::new(chain, order.seat, own, SALT, result))
}

impl Host {
    pub(super) fn run_ended(&mut self, end: Result<&[u8], DeclineReason>) -> Vec<Intent> {
        let order = order();
        self.jobs.step(Input::RunEnded {
            seat: order.seat,
            end: end.map(|output| opening(&order, output)),
        })
    }

    pub(super) fn commit_saved(&mut self, allowed: bool) -> Vec<Intent> {
        let seat = order().seat;
        self.jobs.step(Input::CommitSaved { seat, allowed })
    }

    pub(super) fn output_stored(&mut self) -> Vec<Intent> {
        self.jobs.step(Input::OutputStored(order().seat))
    }
}

pub(super) fn committed(commit: Digest) -> RunOrder {
    RunOrder {
        committed: Some(commit),
        ..order()
    }
}

pub(super) fn revealing(commit: Digest, closes: u64) -> RunOrder {
    RunOrder {
        reveal_closes: Some(Height(closes)),
        ..committed(commit)
    }
}

/// Returns the commit that the workflow stores.
pub(super) fn saved_commit(intents: &[Intent]) -> Digest {
    let mark = intents.iter().find_map(|intent| match intent {
        Intent::SaveCommit { commit, .. } => Some(*commit),
        _ => None,
    });
    mark.expect("a commit to store")
}

#[test]
fn a_seat_commits_and_reveals() {
    let mut host = running(&order());
    let intents = host.run_ended(Ok(&[1]));
    let commit = saved_commit(&intents);
    assert_eq!(
        sent(&intents),
        Vec::<&str>::new(),
        "nothing is sent before the commit is durable"
    );
    assert_eq!(sent(&host.commit_saved(true)), ["commit_result"]);
    let again = host.height(10, vec![]);
    assert_eq!(sent(&again), ["commit_result"], "until the chain has it");
    host.open_seat(&committed(commit));
    assert_eq!(sent(&host.height(11, vec![])), Vec::<&str>::new());
    host.open_seat(&revealing(commit, 16));
    let intents = host.height(12, vec![]);
    let Intent::Submit { body, valid_until } = &intents[0] else {
        panic!("{intents:?}")
    };
    let TxBody::RevealResult(reveal) = &**body else {
        panic!("{body:?}")
    };
    assert_eq!((reveal.salt, *valid_until), (SALT, Height(16)));
    assert_eq!(reveal.output, RevealedOutput::Inline(vec![1]));
    host.close_seat(&order().seat);
    assert_eq!(host.height(13, vec![]), [Intent::SaveHeight(Height(13))]);
}

#[test]
fn a_seat_declines_after_a_failure_of_the_host() {
    let mut host = running(&order());
    let intents = host.run_ended(Err(DeclineReason::OutOfMemory));
    assert_eq!(sent(&intents), ["decline"]);
    assert_eq!(
        sent(&host.height(10, vec![])),
        ["decline"],
        "until the chain has it"
    );
}

#[test]
fn a_slow_run_is_given_up_two_blocks_before_its_deadline() {
    let mut host = running(&order());
    assert_eq!(host.height(17, vec![]), [Intent::SaveHeight(Height(17))]);
    let intents = host.height(18, vec![]);
    assert_eq!(intents[0], Intent::Stop(order().seat));
    assert_eq!(sent(&intents), ["decline"]);
    assert_eq!(host.run_ended(Ok(&[1])), [], "its end finds nobody");
    assert_eq!(
        host.height(20, vec![]),
        [Intent::SaveHeight(Height(20))],
        "the window is over"
    );
}

#[test]
fn a_seat_with_another_commit_sends_nothing() {
    let mut host = running(&order());
    host.run_ended(Ok(&[1]));
    assert_eq!(host.commit_saved(false), []);
    assert_eq!(host.height(10, vec![]), [Intent::SaveHeight(Height(10))]);
    host.open_seat(&revealing(Digest([7; 32]), 16));
    assert_eq!(
        host.height(11, vec![]),
        [Intent::SaveHeight(Height(11))],
        "a reveal would not open it"
    );
}

/// Goal: only another commit for its seat silences a host. After any other error of storage, it saves the
/// same commit again and then sends it.
#[test]
fn a_failed_write_does_not_silence_a_seat() {
    let place = order().seat;
    let seat = SeatKey {
        job: place.job,
        attempt: place.attempt,
        seat: place.seat,
    };
    let other = SignStateError::OtherCommit { seat };
    assert!(matches!(is_commit_allowed(Ok(())), Ok(true)));
    assert!(matches!(is_commit_allowed(Err(other.into())), Ok(false)));
    let failed = JournalError::Group("the disk is full".to_owned());
    assert!(is_commit_allowed(Err(failed)).is_err());

    let mut host = running(&order());
    let commit = saved_commit(&host.run_ended(Ok(&[1])));
    let again = host.height(10, vec![]);
    assert_eq!((saved_commit(&again), sent(&again).len()), (commit, 0));
    assert_eq!(sent(&host.commit_saved(true)), ["commit_result"]);
}

#[test]
fn an_ended_job_kills_its_run() {
    let mut host = running(&order());
    let seat = order().seat;
    host.close_seat(&seat);
    let event = Event::Failed {
        job: seat.job,
        code: FailCode::NoQuorum,
    };
    assert_eq!(
        host.height(10, vec![event]),
        [Intent::Stop(seat), Intent::SaveHeight(Height(10))]
    );
}

/// Goal: after a restart, a seat reveals only a result that opens its commit on the chain.
#[test]
fn a_restarted_seat_reveals_only_what_it_committed() {
    let commit = saved_commit(&running(&order()).run_ended(Ok(&[1])));
    let resumed = revealing(commit, 30);
    let intents = running(&resumed).run_ended(Ok(&[1]));
    assert_eq!(sent(&intents), ["reveal_result"]);
    assert_eq!(
        running(&resumed).run_ended(Ok(&[2])),
        [],
        "another result does not open the commit"
    );
    assert_eq!(
        running(&resumed).run_ended(Err(DeclineReason::EnginePanic)),
        [],
        "a committed seat cannot decline"
    );
}

/// Goal: a seat with a commit on the chain runs again, because it must reveal.
#[test]
fn a_committed_seat_runs_again_after_a_failure() {
    let bound = revealing(Digest([7; 32]), 30);
    for (at, runs_again) in [(10, true), (29, true), (30, false)] {
        let mut host = running(&bound);
        assert_eq!(host.run_ended(Err(DeclineReason::OutOfMemory)), []);
        host.height(at, vec![]);
        let expected = if runs_again { vec![bound.seat] } else { vec![] };
        assert_eq!(run(&host.fetch(&bound)), expected, "at height {at}");
    }
}

/// Goal: a seat runs again if its commit from before a restart is included after the second run has failed.
#[test]
fn a_declining_seat_runs_again_if_an_old_commit_is_included() {
    let mut host = running(&order());
    let intents = host.run_ended(Err(DeclineReason::OutOfMemory));
    assert_eq!(sent(&intents), ["decline"]);
    let bound = committed(Digest([7; 32]));
    host.open_seat(&bound);
    let intents = host.height(10, vec![]);
    assert_eq!(sent(&intents), Vec::<&str>::new(), "it cannot decline");
    assert!(host.fetch(&bound).contains(&Intent::Run(Box::new(bound))));
}

/// Goal: a seat reveals if its commit from before a restart is included while it is stored again.
#[test]
fn a_seat_reveals_if_its_commit_is_included_while_it_is_stored() {
    let mut host = running(&order());
    let commit = saved_commit(&host.run_ended(Ok(&[1])));
    host.open_seat(&revealing(commit, 16));
    assert_eq!(saved_commit(&host.height(10, vec![])), commit);
    assert_eq!(sent(&host.commit_saved(true)), ["reveal_result"]);
}

#[test]
fn a_replayed_height_does_not_change_a_run() {
    let mut host = running(&order());
    host.close_seat(&order().seat);
    assert_eq!(host.height(9, vec![]), []);
    host.open_seat(&order());
    host.height(18, vec![]);
    assert_eq!(host.height(18, vec![]), []);
}

/// Goal: a commit is stored again if the queue of storage was full.
#[test]
fn a_commit_is_stored_again_after_a_full_queue() {
    let mut host = running(&order());
    let commit = saved_commit(&host.run_ended(Ok(&[1])));
    assert_eq!(saved_commit(&host.height(10, vec![])), commit);
    assert_eq!(sent(&host.commit_saved(true)), ["commit_result"]);
    assert_eq!(host.commit_saved(true), [], "one answer is enough");
    let again = host.height(11, vec![]);
    assert_eq!(sent(&again), ["commit_result"]);
}

/// Goal: the slot is free again after the validator has left.
#[test]
fn a_run_whose_validator_is_gone_frees_its_slot() {
    let mut host = running(&order());
    host.close_seat(&order().seat);
    let intents = host.height(10, vec![]);
    assert_eq!(intents[0], Intent::Stop(order().seat));
    let next = super::order(2, 20);
    host.seat(&next);
    assert_eq!(run(&host.fetch(&next)), [next.seat]);
}
