//! Where the time of a job went.
//!
//! Each validator times its own seats, and sends the figures with its reports. The ledger keeps them
//! beside the times of the job's blocks, so [`phases_of`] gives the same answer on every node.

use std::collections::BTreeMap;
use std::time::Duration;

use palisade_api::phases::Phases;
use palisade_clock::Stopwatch;
use palisade_executor::RunTimes;
use palisade_ledger::jobs::{JobHead, Seat, SeatState};
use palisade_protocol::digest::JobId;
use palisade_protocol::tx::{Report, SeatTimes};
use palisade_protocol::units::TimeMs;

use super::view::{SeatTask, SeatView};

/// The phases of a finished job, taken from the validator that it waited for longest. `None` while
/// the job is queued or running.
#[must_use]
pub fn phases_of(head: &JobHead) -> Option<Phases> {
    let end = head.decided_ms?;
    let attested_at = |seat: &Seat| match seat.state {
        SeatState::Attested(own) if head.answer == Some(own.answer) => Some(own.at),
        _ => None,
    };
    let done_ms = |seat: &Seat| seat.called_ms.0.saturating_add(claimed(seat.times).total_ms());
    let last = head.seats.iter().max_by_key(|seat| (attested_at(seat), done_ms(seat)));
    let Some((first, last)) = head.seats.first().zip(last) else {
        return Some(divide([head.submitted_ms, end, end, end], SeatTimes::default()));
    };
    let mut phases = divide([head.submitted_ms, first.called_ms, last.called_ms, end], last.times);
    let has_waited_for_others = match attested_at(last) {
        Some(height) => Some(height) != head.decided,
        None => head.seats.iter().any(|seat| seat.state == SeatState::Missed),
    };
    if has_waited_for_others {
        phases.retry_ms += std::mem::take(&mut phases.consensus_ms);
    }
    Some(phases)
}

/// Divides the time between the blocks of a job. The seat that was `called` can claim no more than
/// the time from then to the end.
fn divide([submitted, started, called, end]: [TimeMs; 4], times: SeatTimes) -> Phases {
    let seat_ms = end.saturating_sub(called).0;
    let seat = claimed(times).within(seat_ms);
    Phases {
        queue_ms: started.saturating_sub(submitted).0 + seat.queue_ms,
        retry_ms: called.saturating_sub(started).0,
        consensus_ms: seat_ms - seat.total_ms(),
        ..seat
    }
}

fn claimed(SeatTimes { download, queue, load, run }: SeatTimes) -> Phases {
    let [download_ms, queue_ms, load_ms, run_ms] =
        [download, queue, load, run].map(|units| u64::from(units) * SeatTimes::UNIT_MS);
    Phases { queue_ms, download_ms, load_ms, run_ms, ..Phases::default() }
}

/// Times the open seats of this validator.
#[derive(Debug, Default)]
pub(crate) struct SeatClocks(BTreeMap<JobId, SeatClock>);

#[derive(Debug)]
struct SeatClock {
    called: Stopwatch,
    /// `None` while a file is missing.
    download: Option<Duration>,
    run: Option<Stopwatch>,
    /// Set once, so that a repeated report has the same figures.
    times: Option<SeatTimes>,
}

impl SeatClock {
    fn start() -> Self {
        Self { called: Stopwatch::start(), download: None, run: None, times: None }
    }

    /// The queue is the time that remains, so it includes the wait for a worker.
    fn stop(&mut self, load: Duration, run: Duration) -> SeatTimes {
        let total = self.called.elapsed();
        let download = self.download.unwrap_or(total);
        let queue = total.saturating_sub(download + load + run);
        let [download, queue, load, run] = [download, queue, load, run].map(|time| {
            u16::try_from(time.as_millis() / u128::from(SeatTimes::UNIT_MS)).unwrap_or(u16::MAX)
        });
        *self.times.get_or_insert(SeatTimes { download, queue, load, run })
    }
}

impl SeatClocks {
    /// Starts the clocks of new seats, and forgets the seats that are no longer open.
    pub(super) fn follow(&mut self, seats: &[SeatView]) {
        let open = seats.iter().filter(|seat| seat.task == SeatTask::Attest);
        let clock = |job| (job, self.0.remove(&job).unwrap_or_else(SeatClock::start));
        self.0 = open.map(|seat| seat.order.job).map(clock).collect();
    }

    pub(super) fn downloaded(&mut self, job: JobId) {
        self.0.entry(job).and_modify(|clock| clock.download = Some(clock.called.elapsed()));
    }

    pub(super) fn run_started(&mut self, job: JobId) {
        self.0.entry(job).and_modify(|clock| clock.run = Some(Stopwatch::start()));
    }

    pub(super) fn run_ended(&mut self, job: JobId, times: RunTimes) {
        if let Some(clock) = self.0.get_mut(&job) {
            let [by_worker, load, run] = [times.transfer_ms, times.load_ms, times.run_ms]
                .map(|ms| Duration::from_millis(ms.into()));
            clock.download = clock.download.map(|by_node| by_node + by_worker);
            clock.stop(load, run);
        }
    }

    /// Adds the times of a report's entries. A seat that declines has no figures from its executor,
    /// so its load counts as queueing.
    pub(super) fn add_to(&mut self, report: &mut Report) {
        let times = report.entries.iter().take(report.times_max()).map(|entry| {
            self.0.get_mut(&entry.job).map_or_else(SeatTimes::default, |clock| {
                clock.stop(Duration::ZERO, clock.run.map_or(Duration::ZERO, |run| run.elapsed()))
            })
        });
        report.times = times.collect();
        // Most small jobs take less than one unit, and then need no space in the block.
        while report.times.last() == Some(&SeatTimes::default()) {
            report.times.pop();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCKS: [TimeMs; 4] = [TimeMs(1_000), TimeMs(3_000), TimeMs(3_700), TimeMs(5_000)];

    #[test]
    fn the_phases_add_up_to_the_time_between_the_blocks() {
        let phases = divide(BLOCKS, SeatTimes { download: 1, queue: 2, load: 3, run: 4 });
        assert_eq!(phases.each().map(|(_, ms)| ms), [2_200, 700, 100, 300, 400, 300]);
    }

    #[test]
    fn a_validator_cannot_claim_more_than_the_time_since_its_call() {
        let lie = SeatTimes { download: u16::MAX, queue: 0, load: u16::MAX, run: u16::MAX };
        assert_eq!(divide(BLOCKS, lie).each().map(|(_, ms)| ms), [2_000, 700, 433, 433, 433, 1]);
    }
}
