//! Goal: periods that are counted in blocks keep their length in time, and jobs ask for a block
//! only when they need one.

use palisade_ledger::jobs::JobPhase;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{Report, ReportEntry, Tx, TxBody};
use palisade_protocol::units::Height;

use crate::seats::SeatBehaviour::{self, Decline, Honest, Silent, Wrong};
use crate::world::LedgerWorld;

#[test]
fn a_period_is_no_shorter_while_blocks_are_fast_and_no_longer_while_they_are_idle() {
    for (block_ms, blocks) in [(100, 20), (250, 8), (500, 4), (2_000, 4)] {
        let mut world = LedgerWorld { block_ms, ..LedgerWorld::new() };
        world.blocks(30);
        let start: Height = world.state.height().minus(blocks);
        assert!(world.state.has_elapsed(start, 4), "{block_ms} ms");
        assert!(!world.state.has_elapsed(start.next(), 4), "{block_ms} ms");
        assert_eq!(world.state.start_of_last(4), start.next(), "{block_ms} ms");
    }
}

/// Blocks and milliseconds until the seats of a job that nobody answers are missed.
fn wait_for_deadline(running_block_ms: u64) -> (u64, u64) {
    let mut world = LedgerWorld::consortium();
    let job = world.submit(world.spec("m"));
    let start = world.state.head();
    while world.head(job).seats[0].is_open() {
        world.block_ms = if world.state.jobs_merely_run() { running_block_ms } else { 100 };
        world.blocks(1);
    }
    (world.height().0 - start.height.0, world.state.head().time_ms.0 - start.time_ms.0)
}

#[test]
fn slow_blocks_leave_a_deadline_at_its_time() {
    let (fast_blocks, fast_ms) = wait_for_deadline(100);
    let (slow_blocks, slow_ms) = wait_for_deadline(1_000);
    assert_eq!(slow_ms, fast_ms);
    assert!(3 * slow_blocks < fast_blocks, "{slow_blocks} of {fast_blocks}");
    assert_eq!(wait_for_deadline(50_000).0, slow_blocks, "a halt counts as one slow block");
}

#[test]
fn only_reports_that_decide_something_need_a_block_at_once() {
    let declines = Decline(DeclineReason::Unavailable);
    let cases: [([SeatBehaviour; 3], bool); 5] = [
        ([Honest, Silent, Silent], false),
        ([Honest, Honest, Silent], false),
        ([Honest, Honest, Honest], true),
        ([Honest, Wrong(1), Silent], true),
        ([declines, Silent, Silent], true),
    ];
    for (conduct, is_decisive) in cases {
        let mut world = LedgerWorld::consortium();
        let job = world.submit(world.spec("m"));
        world.conduct.extend(world.holders(job).into_iter().zip(conduct));
        assert_eq!(world.are_reports_decisive(), is_decisive, "{conduct:?}");
    }
}

#[test]
fn a_reveal_waits_for_the_interval_and_is_the_last_block_of_its_job() {
    let mut world = LedgerWorld::consortium();
    let job = world.submit(world.spec("m"));
    world.step();
    assert_eq!(world.phase(job), JobPhase::Final);
    assert!(world.state.has_work() && !world.are_reports_decisive());
    world.block(&[world.signed_report(&world.holders(job)[0])]);
    assert!(world.phase(job) == JobPhase::Settled && !world.state.has_work());
}

impl LedgerWorld {
    /// What a validator says about its seats, without the models that [`Self::report_of`] always adds.
    fn seat_report(&self, name: &str) -> Report {
        let conduct = self.conduct.get(name).copied().unwrap_or(Honest);
        let seats = self.state.pending_seats(&self.validator(name));
        let entries = seats.filter_map(|(job, head, seat)| {
            Some(ReportEntry { job, statement: conduct.statement(job, head, seat)? })
        });
        Report { seen: self.height(), entries: entries.collect(), ..Report::default() }
    }

    fn signed_report(&self, name: &str) -> Verified<Tx> {
        self.session(name, TxBody::Report(self.seat_report(name)))
    }

    fn are_reports_decisive(&self) -> bool {
        let report = |name: &String| (self.validator(name), self.seat_report(name));
        let reports: Vec<_> = self.names.iter().map(report).collect();
        self.state.are_decisive(reports.iter().map(|(id, report)| (*id, report)))
    }
}
