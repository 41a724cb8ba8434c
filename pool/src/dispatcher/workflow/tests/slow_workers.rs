//! Backup runs, the records of seats, and pauses.

use SeatOutcome::{Attested, Missed};

use super::super::record::VERDICT_MS;
use super::super::roster::PAUSE_MS;
use super::*;

impl DispatchHarness {
    /// Opens a seat that these workers claim, each after it has become urgent. The last one finishes it.
    fn race(&mut self, workers: &[u8], outcome: SeatOutcome) {
        self.run(order(0));
        for &worker in workers {
            assert!(self.claim(worker, 0));
            self.make_urgent(&[0]);
        }
        self.ask(*workers.last().unwrap(), finish(0));
        self.step(Input::Recorded(job(0), outcome));
        self.wait(TICK_MS);
    }

    /// The attested seats, the missed ones and the verdict: of the pool, and then of each worker.
    fn records(&self) -> Vec<(u64, u64, bool)> {
        let status = self.workflow.status();
        let all = [status.recent_seats]
            .into_iter()
            .chain(status.workers.iter().map(|it| it.recent_seats));
        all.map(|it| (it.attested, it.missed, it.failing)).collect()
    }
}

#[test]
fn an_urgent_seat_gets_one_backup_run_and_the_first_result_wins() {
    let mut pool = DispatchHarness::new(3, 2);
    pool.claim(0, 0);
    assert_eq!(tickets(&pool.make_urgent(&[0])), [0]);
    assert!(pool.claim(1, 0) && pool.make_urgent(&[0]).is_empty() && !pool.claim(2, 0));
    pool.ask(0, finish(0));
    assert_eq!(pool.welcome(1).stop, [job(0)]);
    pool.step(Input::Recorded(job(0), Attested));
    assert_eq!(pool.records()[..3], [(1, 0, false), (1, 0, false), (0, 0, false)]);
}

#[test]
fn backups_take_only_the_slots_of_idle_workers() {
    let mut pool = DispatchHarness::new(2, 4);
    pool.claim(0, 0);
    assert_eq!(tickets(&pool.make_urgent(&[0, 1, 2, 3])), [0, 1]);
    pool.claim(1, 3);
    assert!(pool.make_urgent(&[0, 1, 2, 3]).is_empty());
}

#[test]
fn a_worker_that_keeps_losing_to_backups_is_paused_and_can_recover() {
    let mut pool = DispatchHarness::new(2, 0);
    (0..5).for_each(|_| pool.race(&[0, 1], Attested));
    assert_eq!(pool.records(), [(5, 0, false), (0, 5, true), (5, 0, false)]);
    pool.wait(PAUSE_MS / 2);
    assert!(pool.welcome(0).is_paused && pool.workflow.offer().unwrap().hosts == 1);
    pool.wait(PAUSE_MS / 2);
    (0..5).for_each(|_| pool.race(&[0], Attested));
    assert_eq!(pool.records()[1], (5, 5, false));
}

#[test]
fn a_pause_ends_when_no_other_worker_can_do_the_work() {
    let losses: [fn(&mut DispatchHarness); 3] = [
        |pool| _ = pool.workers.remove(&1),
        |pool| pool.worker(1).slots = 0,
        |pool| pool.worker(1).models = Some(Vec::new()),
    ];
    for lose in losses {
        let mut pool = DispatchHarness::new(2, 0);
        (0..5).for_each(|_| pool.race(&[0, 1], Attested));
        lose(&mut pool);
        pool.wait(LEASE_MS);
        assert!(!pool.welcome(0).is_paused);
    }
}

#[test]
fn results_that_reach_the_chain_too_late_fail_the_check_but_pause_nobody() {
    let mut pool = DispatchHarness::new(2, 0);
    (0..25).for_each(|_| pool.race(&[0], Missed));
    assert_eq!(pool.records(), [(0, 20, true), (0, 20, true), (0, 0, false)]);
    assert!(pool.log.contains(&Intent::LogMiss(job(0), Some("w0".to_owned()))));
    pool.wait(VERDICT_MS);
    assert_eq!(pool.records()[0], (0, 20, false));
}

/// Goal: a client cannot mark a worker with jobs that fail everywhere, or whose input is late or missing.
#[test]
fn a_seat_that_no_worker_could_have_saved_counts_against_none() {
    let mut pool = DispatchHarness::new(1, 3);
    pool.claim(0, 0);
    pool.ask(0, Ask::Decline { job: job(0), reason: DeclineReason::Unavailable });
    pool.make_urgent(&[1]);
    pool.claim(0, 1);
    (0..9).for_each(|number| _ = pool.step(Input::Recorded(job(number), Missed)));
    assert_eq!(pool.records(), [(0, 3, false), (0, 0, false)]);
}
