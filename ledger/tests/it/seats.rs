//! Transactions of committee seats: which are allowed, from whom, and when.
//!
//! A seat is a validator's place in a job's committee. Its holder commits to a result, and reveals
//! it after the commit window has closed. If the results differ, the job is escalated: the
//! validators without a seat get *whole-set* seats and run it too.

use ledger::TxError;
use ledger::jobs::Phase;
use protocol::digest::{Digest, JobId, sha256};
use protocol::events::Level;
use protocol::job::{DeclineReason, Outcome, SeatRef};
use protocol::result::{Dtype, OutputTensor, encode_blob, result_root};
use protocol::tx::{CommitResult, Decline, InputUnavailable, RevealResult, RevealedOutput, TxBody};
use protocol::units::Fuel;

use crate::world::{Conduct, World};

/// A chain with one job, whose committee has three seats.
struct Setup {
    world: World,
    job: JobId,
    /// The holders of seats 0 to 2, then the validator without a seat.
    names: Vec<String>,
}

impl Setup {
    /// A job whose committee has been drawn.
    fn new() -> Self {
        let mut world = World::new();
        let (job, mut names) = world.draw("m");
        names.push(world.unseated(&names));
        Self { world, job, names }
    }

    fn seat_ref(&self, seat: u16) -> SeatRef {
        SeatRef { job: self.job, attempt: 0, seat }
    }

    fn reveal(&self, seat: u16) -> RevealResult {
        let holder = self.world.validator(&self.names[usize::from(seat)]);
        self.world.reveal_body(self.seat_ref(seat), holder, Conduct::Honest)
    }

    fn commit(&self, seat: u16) -> TxBody {
        self.commit_for(seat, &self.reveal(seat))
    }

    fn commit_for(&self, seat: u16, reveal: &RevealResult) -> TxBody {
        let holder = self.world.validator(&self.names[usize::from(seat)]);
        let commit = self.world.commit_to(holder, reveal);
        TxBody::CommitResult(CommitResult { seat: self.seat_ref(seat), commit })
    }

    /// Applies a block with a transaction of validator `names[seat]`, which must succeed.
    fn send(&mut self, seat: u16, body: TxBody) {
        let tx = self.world.session(&self.names[usize::from(seat)].clone(), body);
        self.world.block(&[tx]);
    }

    /// Returns the error for a transaction of validator `names[seat]`.
    fn refused(&mut self, seat: u16, body: TxBody) -> TxError {
        let tx = self.world.session(&self.names[usize::from(seat)].clone(), body);
        self.world.refused(tx)
    }

    /// A job in its reveal window, whose three seats have committed to the results of `reveals`.
    fn committed(reveals: impl Fn(&Self, u16) -> RevealResult) -> Self {
        let mut setup = Self::new();
        for seat in 0..3 {
            let body = setup.commit_for(seat, &reveals(&setup, seat));
            setup.send(seat, body);
        }
        assert_eq!(setup.world.phase(setup.job), Phase::Reveal(Level::Committee));
        setup
    }
}

#[test]
fn only_the_holder_of_a_seat_may_commit_and_only_once() {
    let mut setup = Setup::new();
    let foreign = setup.commit(0);
    assert_eq!(setup.refused(1, foreign.clone()), TxError::NotSeatHolder);
    assert_eq!(setup.refused(3, foreign), TxError::NotSeatHolder);
    let mut seat_ref = setup.seat_ref(9);
    let commit = |seat| TxBody::CommitResult(CommitResult { seat, commit: Digest::ZERO });
    assert_eq!(setup.refused(0, commit(seat_ref)), TxError::UnknownSeat);
    seat_ref = SeatRef { attempt: 1, ..setup.seat_ref(0) };
    assert_eq!(setup.refused(0, commit(seat_ref)), TxError::UnknownSeat);
    seat_ref.job = JobId::ZERO;
    assert_eq!(setup.refused(0, commit(seat_ref)), TxError::UnknownJob { job: JobId::ZERO });
    let body = setup.commit(0);
    setup.send(0, body.clone());
    assert_eq!(setup.refused(0, body), TxError::SeatNotOpen);
    let seat_ref = setup.seat_ref(0);
    let decline =
        TxBody::Decline(Decline { seat: seat_ref, reason: DeclineReason::UnsupportedCpu });
    assert_eq!(setup.refused(0, decline), TxError::SeatNotOpen);
    let seat_ref = setup.seat_ref(1);
    setup.send(1, TxBody::InputUnavailable(InputUnavailable { seat: seat_ref }));
    let body = setup.commit(1);
    assert_eq!(setup.refused(1, body), TxError::SeatNotOpen);
}

#[test]
fn seats_cannot_commit_before_the_draw_or_after_the_end() {
    let mut world = World::new();
    let job = world.submit(world.spec("m"));
    let seat = SeatRef { job, attempt: 0, seat: 0 };
    let tx = world.session("alice", TxBody::InputUnavailable(InputUnavailable { seat }));
    assert_eq!(world.refused(tx), TxError::UnknownSeat);
    world.run(job);
    let holder = world.head(job).seats[0].validator;
    let name = world.name_of(&holder);
    let tx = world.session(&name, TxBody::InputUnavailable(InputUnavailable { seat }));
    assert_eq!(world.refused(tx), TxError::WrongPhase { phase: "settled" });
}

#[test]
fn reveals_are_refused_until_all_seats_have_committed() {
    let mut setup = Setup::new();
    for seat in 0..2 {
        let body = setup.commit(seat);
        setup.send(seat, body);
    }
    let early = TxBody::RevealResult(setup.reveal(0));
    assert_eq!(setup.refused(0, early.clone()), TxError::WrongPhase { phase: "commit" });
    // The commit window closes at the end of a block, so a reveal cannot follow the last commit in
    // the same block.
    let last = setup.world.session(&setup.names[2].clone(), setup.commit(2));
    let reveal = setup.world.session(&setup.names[0].clone(), early.clone());
    assert!(setup.world.try_block(&[last.clone(), reveal]).is_err());
    setup.world.block(&[last]);
    setup.send(0, early.clone());
    assert_eq!(setup.refused(0, early), TxError::AlreadyRevealed);
    let late = setup.commit(1);
    assert_eq!(setup.refused(1, late), TxError::WrongPhase { phase: "reveal" });
}

#[test]
fn a_reveal_must_match_the_commit_of_its_own_seat() {
    let mut setup = Setup::committed(Setup::reveal);
    type Change = fn(&mut RevealResult);
    let changes: [Change; 4] = [
        |r| r.salt = sha256(b"other"),
        |r| r.fuel = Fuel(1),
        |r| r.outcome = Outcome::ModelTrap,
        |r| r.result_root = Digest::ZERO,
    ];
    for change in changes {
        let mut reveal = setup.reveal(0);
        change(&mut reveal);
        let error = setup.refused(0, TxBody::RevealResult(reveal));
        assert!(matches!(error, TxError::CommitMismatch { .. }), "{error:?}");
    }
    // The seat can still send the correct reveal after wrong ones.
    let right = TxBody::RevealResult(setup.reveal(0));
    setup.send(0, right);
    // A seat cannot reveal a commit that it has copied, because the hash covers the validator.
    let mut copied = Setup::new();
    let TxBody::CommitResult(original) = copied.commit(0) else { unreachable!() };
    let copy = CommitResult { seat: copied.seat_ref(1), commit: original.commit };
    for (seat, body) in
        [(0, copied.commit(0)), (1, TxBody::CommitResult(copy)), (2, copied.commit(2))]
    {
        copied.send(seat, body);
    }
    let reveal = RevealResult { seat: copied.seat_ref(1), ..copied.reveal(0) };
    let error = copied.refused(1, TxBody::RevealResult(reveal));
    assert!(matches!(error, TxError::CommitMismatch { .. }));
}

/// The encoded output and the result root of a tensor with `len` elements.
fn tensor_output(len: usize) -> (Vec<u8>, Digest) {
    let tensors = [OutputTensor {
        name: "probs".to_owned(),
        dtype: Dtype::U8,
        dims: vec![u64::try_from(len).unwrap()],
        elements: vec![7; len],
    }];
    (encode_blob(&tensors).unwrap(), result_root(&tensors).unwrap())
}

fn ok_reveal(setup: &Setup, seat: u16, root: Digest, output: RevealedOutput) -> RevealResult {
    RevealResult { outcome: Outcome::Ok, result_root: root, output, ..setup.reveal(seat) }
}

#[test]
fn inline_outputs_must_match_the_result_root() {
    let (blob, root) = tensor_output(100);
    let inline = RevealedOutput::Inline(blob.clone());
    let mut setup = Setup::committed(|setup, seat| {
        ok_reveal(setup, seat, root, RevealedOutput::Inline(vec![]))
    });
    let mut assert_bad_output = |output| {
        let reveal = ok_reveal(&setup, 0, root, output);
        let error = setup.refused(0, TxBody::RevealResult(reveal));
        assert_eq!(error.code(), "seat.bad_output");
    };
    assert_bad_output(RevealedOutput::Inline(vec![]));
    assert_bad_output(RevealedOutput::Inline(tensor_output(101).0));
    assert_bad_output(RevealedOutput::Inline(tensor_output(4_096).0));
    assert_bad_output(RevealedOutput::Code(0));
    assert_bad_output(RevealedOutput::Blob { sha256: sha256(&blob), size: 4_096 });
    assert_bad_output(RevealedOutput::Blob { sha256: sha256(&blob), size: (1 << 20) + 1 });
    for seat in 0..3 {
        let reveal = ok_reveal(&setup, seat, root, inline.clone());
        setup.send(seat, TxBody::RevealResult(reveal));
    }
    assert_eq!(setup.world.phase(setup.job), Phase::Settled);
    let head = setup.world.state.jobs.get(&setup.job).unwrap();
    assert_eq!(head.answer.unwrap().result_root, root);
}

/// Goal: a seat cannot point clients to a blob that does not exist. Method: the seats commit to the
/// correct root of a long output, and one of them then reveals a wrong hash or length with it.
#[test]
fn outputs_that_are_not_inline_must_match_the_result_root() {
    let (blob, root) = tensor_output(5_000);
    let size = u64::try_from(blob.len()).unwrap();
    let reference = |sha256, size| RevealedOutput::Blob { sha256, size };
    let right = || reference(sha256(&blob), size);
    let mut setup = Setup::committed(|setup, seat| ok_reveal(setup, seat, root, right()));
    for wrong_reference in [
        reference(sha256(b"nowhere"), size),
        reference(sha256(&blob), size + 1),
        reference(sha256(&tensor_output(5_001).0), size + 1),
    ] {
        let reveal = ok_reveal(&setup, 0, root, wrong_reference);
        let error = setup.refused(0, TxBody::RevealResult(reveal));
        assert_eq!(error.code(), "seat.bad_output");
    }
    for seat in 0..3 {
        let reveal = ok_reveal(&setup, seat, root, right());
        setup.send(seat, TxBody::RevealResult(reveal));
    }
    assert_eq!(setup.world.phase(setup.job), Phase::Settled);
}

#[test]
fn failures_must_reveal_their_code_and_work_digests_must_be_zero() {
    let mut setup = Setup::committed(Setup::reveal);
    let wrong_code = RevealResult { output: RevealedOutput::Code(2), ..setup.reveal(0) };
    assert_eq!(setup.refused(0, TxBody::RevealResult(wrong_code)).code(), "seat.bad_output");
    let with_blob = RevealResult { output: RevealedOutput::Inline(vec![]), ..setup.reveal(0) };
    assert_eq!(setup.refused(0, TxBody::RevealResult(with_blob)).code(), "seat.bad_output");
    let with_work_digest =
        |setup: &Setup, seat| RevealResult { work_digest: sha256(b"w"), ..setup.reveal(seat) };
    let mut setup = Setup::committed(with_work_digest);
    let body = TxBody::RevealResult(with_work_digest(&setup, 0));
    assert_eq!(setup.refused(0, body).code(), "seat.bad_output");
}

/// Seats 0 and 1 reveal 1,000 units of fuel (the measure of a run's work), and seat 2 reveals
/// 1,001.
#[test]
fn results_that_differ_only_in_fuel_are_escalated() {
    let with_fuel = |setup: &Setup, seat: u16| RevealResult {
        fuel: Fuel(1_000 + u64::from(seat / 2)),
        ..setup.reveal(seat)
    };
    let mut setup = Setup::committed(with_fuel);
    for seat in 0..3 {
        let body = TxBody::RevealResult(with_fuel(&setup, seat));
        setup.send(seat, body);
    }
    assert_eq!(setup.world.phase(setup.job), Phase::Commit(Level::WholeSet));
    // The committee's seats can no longer commit. Seat 3, the only whole-set seat, can.
    let closed = setup.commit(0);
    assert_eq!(setup.refused(0, closed), TxError::WrongPhase { phase: "whole_set_commit" });
    let voter = setup.commit(3);
    setup.send(3, voter);
    assert_eq!(setup.world.phase(setup.job), Phase::Reveal(Level::WholeSet));
}

/// The validator stays in the frozen list of candidates, so it can still be drawn. The job settles
/// without it, and the seat does not count as missed.
#[test]
fn a_validator_excluded_in_the_block_of_its_draw_gets_a_no_show_seat() {
    let mut world = World::new();
    let job = world.submit(world.spec("m"));
    // The next block draws the committee and contains evidence of a double vote. Try each validator
    // as the offender until one is drawn.
    world.blocks(1);
    for name in ["alice", "bob", "carol", "mallory"] {
        let mut trial = world.fork();
        let tx = crate::evidence::double_vote(&trial, name, trial.height());
        trial.block(&[tx]);
        let head = trial.head(job).clone();
        let id = trial.validator(name);
        assert_eq!(head.seats.len(), 3, "the committee still has three seats");
        if head.seats.iter().any(|seat| seat.validator == id) {
            let seats = trial.seats(job);
            let (_, seat) = seats.iter().find(|(_, seat)| seat.validator == id).unwrap();
            assert_eq!(seat.state, ledger::execution::SeatState::NoShow);
            assert_eq!(trial.run(job), Phase::Settled);
            assert_eq!(trial.row(name).misses, 0);
            return;
        }
    }
    panic!("no offender was drawn");
}
