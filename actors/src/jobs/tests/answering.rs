//! Tests of the jobs workflow from the end of a run to the reveal.
//!
//! A seat (this validator's place in a job's committee) first sends a *commit*, the salted hash of
//! its result, and later reveals the result. It *declines* if the host cannot run the job.

use protocol::digest::{ChainId, Digest, ValidatorId, sha256};
use protocol::events::{Event, FailCode};
use protocol::job::{DeclineReason, Outcome};
use protocol::tx::{RevealedOutput, TxBody};
use protocol::units::{Fuel, Height};
use storage::request::JournalError;
use storage::sign::commits::SeatKey;
use storage::sign::state::SignStateError;

use super::{Host, sent, started};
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

/// A host that has fetched the seat's files and started its run.
pub(super) fn running(order: &RunOrder) -> Host {
    let mut host = Host::new(1);
    host.start_seat(order);
    assert_eq!(started(&host.fetch_files(order)), [order.seat]);
    host
}

/// Creates the opening of a commit: the result with this output, and the salt.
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

    /// Reports the write of the commit. `allowed` is false if storage has another commit for the
    /// seat.
    pub(super) fn commit_saved(&mut self, allowed: bool) -> Vec<Intent> {
        let seat = order().seat;
        self.jobs.step(Input::CommitSaved { seat, allowed })
    }

    pub(super) fn output_stored(&mut self) -> Vec<Intent> {
        self.jobs.step(Input::OutputStored(order().seat))
    }
}

/// The seat with this commit on the chain.
pub(super) fn committed(commit: Digest) -> RunOrder {
    RunOrder { committed: Some(commit), ..order() }
}

/// The seat with this commit on the chain, in a reveal window that ends at height `closes`.
pub(super) fn revealing(commit: Digest, closes: u64) -> RunOrder {
    RunOrder { reveal_closes: Some(Height(closes)), ..committed(commit) }
}

/// Returns the commit that the workflow stores.
pub(super) fn saved_commit(intents: &[Intent]) -> Digest {
    let commit = intents.iter().find_map(|intent| match intent {
        Intent::SaveCommit { commit, .. } => Some(*commit),
        _ => None,
    });
    commit.expect("a commit to store")
}

#[test]
fn a_seat_commits_and_reveals() {
    let mut host = running(&order());
    let intents = host.run_ended(Ok(&[1]));
    let commit = saved_commit(&intents);
    assert_eq!(sent(&intents), Vec::<&str>::new(), "nothing is sent before the commit is durable");
    assert_eq!(sent(&host.commit_saved(true)), ["commit_result"]);
    let again = host.new_block(10, vec![]);
    assert_eq!(sent(&again), ["commit_result"], "sent again until a block includes it");
    host.open_seat(&committed(commit));
    assert_eq!(sent(&host.new_block(11, vec![])), Vec::<&str>::new());
    host.open_seat(&revealing(commit, 16));
    let intents = host.new_block(12, vec![]);
    let Intent::Submit { body, valid_until } = &intents[0] else { panic!("{intents:?}") };
    let TxBody::RevealResult(reveal) = &**body else { panic!("{body:?}") };
    assert_eq!((reveal.salt, *valid_until), (SALT, Height(16)));
    assert_eq!(reveal.output, RevealedOutput::Inline(vec![1]));
    host.close_seat(&order().seat);
    assert_eq!(host.new_block(13, vec![]), [Intent::SaveHeight(Height(13))]);
}

#[test]
fn a_seat_declines_after_a_failure_of_the_host() {
    let mut host = running(&order());
    let intents = host.run_ended(Err(DeclineReason::OutOfMemory));
    assert_eq!(sent(&intents), ["decline"]);
    assert_eq!(
        sent(&host.new_block(10, vec![])),
        ["decline"],
        "sent again until a block includes it"
    );
}

#[test]
fn a_slow_run_is_given_up_two_blocks_before_its_deadline() {
    let mut host = running(&order());
    assert_eq!(host.new_block(17, vec![]), [Intent::SaveHeight(Height(17))]);
    let intents = host.new_block(18, vec![]);
    assert_eq!(intents[0], Intent::Stop(order().seat));
    assert_eq!(sent(&intents), ["decline"]);
    assert_eq!(host.run_ended(Ok(&[1])), [], "the result of a stopped run is ignored");
    assert_eq!(host.new_block(20, vec![]), [Intent::SaveHeight(Height(20))], "the window is over");
}

#[test]
fn a_seat_with_another_commit_sends_nothing() {
    let mut host = running(&order());
    host.run_ended(Ok(&[1]));
    assert_eq!(host.commit_saved(false), []);
    assert_eq!(host.new_block(10, vec![]), [Intent::SaveHeight(Height(10))]);
    host.open_seat(&revealing(Digest([7; 32]), 16));
    assert_eq!(
        host.new_block(11, vec![]),
        [Intent::SaveHeight(Height(11))],
        "the result does not match the commit on the chain"
    );
}

/// Goal: a host withholds its commit only if storage has another commit for the seat. After any
/// other storage error, it saves the same commit again and then sends it.
#[test]
fn a_commit_is_saved_again_after_a_failed_write() {
    let seat_ref = order().seat;
    let seat = SeatKey { job: seat_ref.job, attempt: seat_ref.attempt, seat: seat_ref.seat };
    let other = SignStateError::OtherCommit { seat };
    assert!(matches!(is_commit_allowed(Ok(())), Ok(true)));
    assert!(matches!(is_commit_allowed(Err(other.into())), Ok(false)));
    let failed = JournalError::Group("the disk is full".to_owned());
    assert!(is_commit_allowed(Err(failed)).is_err());

    let mut host = running(&order());
    let commit = saved_commit(&host.run_ended(Ok(&[1])));
    let again = host.new_block(10, vec![]);
    assert_eq!((saved_commit(&again), sent(&again).len()), (commit, 0));
    assert_eq!(sent(&host.commit_saved(true)), ["commit_result"]);
}

#[test]
fn an_ended_job_kills_its_run() {
    let mut host = running(&order());
    let seat = order().seat;
    host.close_seat(&seat);
    let event = Event::Failed { job: seat.job, code: FailCode::NoQuorum };
    assert_eq!(
        host.new_block(10, vec![event]),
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
    let committed_order = revealing(Digest([7; 32]), 30);
    for (height, runs_again) in [(10, true), (29, true), (30, false)] {
        let mut host = running(&committed_order);
        assert_eq!(host.run_ended(Err(DeclineReason::OutOfMemory)), []);
        host.new_block(height, vec![]);
        let expected = if runs_again { vec![committed_order.seat] } else { vec![] };
        assert_eq!(started(&host.fetch_files(&committed_order)), expected, "at height {height}");
    }
}

/// Goal: a seat runs again if its commit from before a restart is included after the second run has failed.
#[test]
fn a_declining_seat_runs_again_if_an_old_commit_is_included() {
    let mut host = running(&order());
    let intents = host.run_ended(Err(DeclineReason::OutOfMemory));
    assert_eq!(sent(&intents), ["decline"]);
    let committed_order = committed(Digest([7; 32]));
    host.open_seat(&committed_order);
    let intents = host.new_block(10, vec![]);
    assert_eq!(sent(&intents), Vec::<&str>::new(), "a committed seat cannot decline");
    assert!(host.fetch_files(&committed_order).contains(&Intent::Run(Box::new(committed_order))));
}

/// Goal: a seat reveals if a block includes its commit from before a restart while the host is
/// still saving that commit again.
#[test]
fn a_seat_reveals_if_its_commit_is_included_while_it_is_stored() {
    let mut host = running(&order());
    let commit = saved_commit(&host.run_ended(Ok(&[1])));
    host.open_seat(&revealing(commit, 16));
    assert_eq!(saved_commit(&host.new_block(10, vec![])), commit);
    assert_eq!(sent(&host.commit_saved(true)), ["reveal_result"]);
}

#[test]
fn a_replayed_height_does_not_change_a_run() {
    let mut host = running(&order());
    host.close_seat(&order().seat);
    assert_eq!(host.new_block(9, vec![]), []);
    host.open_seat(&order());
    host.new_block(18, vec![]);
    assert_eq!(host.new_block(18, vec![]), []);
}

/// Goal: a commit is stored again if the queue of storage was full.
#[test]
fn a_commit_is_stored_again_after_a_full_queue() {
    let mut host = running(&order());
    let commit = saved_commit(&host.run_ended(Ok(&[1])));
    assert_eq!(saved_commit(&host.new_block(10, vec![])), commit);
    assert_eq!(sent(&host.commit_saved(true)), ["commit_result"]);
    assert_eq!(host.commit_saved(true), [], "a second confirmation of the write is ignored");
    let again = host.new_block(11, vec![]);
    assert_eq!(sent(&again), ["commit_result"]);
}

/// Goal: a run is stopped and its slot is freed if the seat disappears from the state without an
/// event, as when the validator leaves.
#[test]
fn a_run_whose_validator_is_gone_frees_its_slot() {
    let mut host = running(&order());
    host.close_seat(&order().seat);
    let intents = host.new_block(10, vec![]);
    assert_eq!(intents[0], Intent::Stop(order().seat));
    let next = super::order(2, 20);
    host.start_seat(&next);
    assert_eq!(started(&host.fetch_files(&next)), [next.seat]);
}
