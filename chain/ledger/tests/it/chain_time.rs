//! Goal: no result states a time from before its request, whatever halts and wrong clocks do.

use palisade_ledger::jobs::JobPhase;
use palisade_protocol::units::TimeMs;

use crate::world::LedgerWorld;

const MINUTE_MS: u64 = 60_000;
const WEEKEND_MS: u64 = 60 * 60 * MINUTE_MS;

fn network() -> LedgerWorld {
    LedgerWorld::consortium().founded(|genesis| genesis.chain_name = "lenders".to_owned())
}

impl LedgerWorld {
    fn time(&self) -> u64 {
        self.state.head().time_ms.0
    }

    /// Applies a block of reports whose builder's clock shows this time.
    fn step_at(&mut self, clock: u64) {
        self.block_ms = clock.saturating_sub(self.time());
        self.step();
    }
}

#[test]
fn after_a_weekend_no_job_starts_or_ends_until_the_time_is_true() {
    let local = LedgerWorld::consortium();
    for (mut world, blocks) in [(network(), 3_600..3_620), (local, 60..70)] {
        let running = world.submit(world.spec("before"));
        let asked = world.time() + WEEKEND_MS;
        world.block_ms = WEEKEND_MS;
        let mut spec = world.spec("after");
        spec.expiry = world.height().plus(4_000);
        let queued = world.submit(spec);
        let resumed = world.height().0;
        let mut clock = asked;
        while !world.phase(running).is_decided() {
            assert!(world.state.has_work() && world.phase(queued) == JobPhase::Queued);
            clock += 100;
            world.step_at(clock);
        }
        assert!(blocks.contains(&(world.height().0 - resumed)), "{}", world.height());
        assert!(world.only_statement().time_ms >= TimeMs(asked));
        assert_eq!([world.run(running), world.run(queued)], [JobPhase::Settled; 2]);
    }
}

#[test]
fn a_builder_cannot_end_the_lag_by_stating_an_early_time() {
    let mut world = network();
    let job = world.submit(world.spec("m"));
    let clock = world.time() + 15 * MINUTE_MS;
    while world.time() < clock - MINUTE_MS {
        world.step_at(clock);
        for _ in 0..3 {
            world.step_at(0);
        }
        assert_eq!(world.phase(job), JobPhase::Running);
    }
}

#[test]
fn clocks_that_are_a_year_ahead_for_12_seconds_gain_two_hours_and_stop_no_job() {
    let mut world = network();
    let job = world.submit(world.spec("m"));
    let clock = world.time();
    for _ in 0..120 {
        world.step_at(clock + 365 * 24 * 60 * MINUTE_MS);
    }
    assert_eq!((world.time() - clock, world.phase(job)), (120 * MINUTE_MS, JobPhase::Running));
    world.step_at(clock + 12_000);
    assert_eq!(world.run(job), JobPhase::Settled);
}
