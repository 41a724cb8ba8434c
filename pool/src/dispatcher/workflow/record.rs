//! Tracks the health of a worker, or of the whole pool, by how many of its recent results the chain
//! has accepted.

use std::collections::VecDeque;

use palisade_api::pool::RecentSeats;
use palisade_executor::SeatOutcome;

use super::count;

const SEATS_MAX: usize = 20;
/// One short outage costs a worker the few seats that it holds, and should alert nobody.
const MISSES_MAX: usize = 4;
/// This many attested seats in a row show that a fault is over.
const RECOVERY_SEATS: usize = 5;
/// A pool without jobs cannot show that it has been repaired, so a bad verdict also ends after this time.
pub(super) const VERDICT_MS: u64 = 30 * 60_000;

/// The outcomes of the last seats with their times, the newest first.
#[derive(Debug, Default)]
pub(super) struct RecentOutcomes(VecDeque<(SeatOutcome, u64)>);

impl RecentOutcomes {
    pub(super) fn add(&mut self, outcome: SeatOutcome, now: u64) {
        self.0.push_front((outcome, now));
        self.0.truncate(SEATS_MAX);
    }

    pub(super) fn summary(&self, now: u64) -> RecentSeats {
        let misses = |seats| self.0.iter().take(seats).filter(|it| it.0 == SeatOutcome::Missed);
        let missed = misses(SEATS_MAX).count();
        let is_over = misses(RECOVERY_SEATS).all(|(_, at)| now.saturating_sub(*at) >= VERDICT_MS);
        RecentSeats {
            attested: count(self.0.len().saturating_sub(missed)),
            missed: count(missed),
            failing: missed > MISSES_MAX && !is_over,
        }
    }
}
