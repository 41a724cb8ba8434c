//! Goal: whatever the order of answers, blocks and restarts, the node attests one answer for a job
//! and only a durable one, keeps the trace until the job is final, and misses no seat. Method: a
//! random schedule against a model of the chain. Every run gives another result.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

const JOBS: u16 = 4;
/// All seats have ended by this height.
const END: u64 = DEADLINE + 10;

#[derive(Default)]
struct JobsHarness {
    jobs: JobsWorkflow,
    height: u64,
    /// The pending seats on the chain.
    seats: BTreeMap<u16, SeatTask>,
    /// The newest report, which the next block includes unless it is omitted.
    pool: Option<Report>,
    was_omitted: bool,
    store: BTreeMap<u16, SeatResult>,
    /// Intents that await their answers.
    pending: Vec<Intent>,
    runs: u32,
}

impl JobsHarness {
    fn step(&mut self, input: Input) {
        for intent in self.jobs.step(input) {
            match intent {
                Intent::Report(report) => self.submit(report),
                Intent::CancelFetch(_) | Intent::Stop(_) => {}
                other => self.pending.push(other),
            }
        }
    }

    fn submit(&mut self, report: Report) {
        for entry in &report.entries {
            let number = number_of(entry.job);
            match entry.statement {
                SeatStatement::Attest { .. } => {
                    assert_eq!(entry.statement, attest(&self.store[&number].output))
                }
                SeatStatement::RevealTrace(trace) => {
                    assert!(matches!(self.seats[&number], SeatTask::Reveal { .. }));
                    assert_eq!(trace, self.store[&number].trace);
                }
                SeatStatement::Decline(_) => {}
            }
        }
        self.pool = Some(report);
    }

    fn answer(&mut self, pick: usize) {
        if self.pending.is_empty() {
            return;
        }
        let stored = |job, result: Option<&SeatResult>| Input::Stored {
            job,
            attested: result.map(|result| (result.answer, result.trace)),
        };
        let input = match self.pending.swap_remove(pick % self.pending.len()) {
            Intent::Fetch(artifact) => Input::Fetched { artifact, held: pick > 10 },
            Intent::Run(order) => {
                self.runs += 1;
                Input::RunEnded {
                    job: order.job,
                    end: Ok(Box::new(result(&self.runs.to_be_bytes()))),
                }
            }
            Intent::Store { job, result, .. } => {
                stored(job, Some(self.store.entry(number_of(job)).or_insert(*result)))
            }
            Intent::Load { job, .. } => stored(job, self.store.get(&number_of(job))),
            _ => Input::ReportDue,
        };
        self.step(input);
    }

    /// Writes and timers take less than a block, and no two builders in a row omit a report.
    fn commit(&mut self, omits: bool) {
        let is_quick = |intent: &Intent| !matches!(intent, Intent::Fetch(_) | Intent::Run(_));
        while let Some(index) = self.pending.iter().position(is_quick) {
            self.answer(index);
        }
        self.height += 1;
        for task in self.seats.values_mut().filter(|task| **task == SeatTask::Wait) {
            *task = SeatTask::Reveal { from: Height(self.height) };
        }
        self.was_omitted = omits && !self.was_omitted;
        let included = self.pool.take_if(|_| !self.was_omitted);
        for entry in included.into_iter().flat_map(|report| report.entries) {
            let number = number_of(entry.job);
            match (self.seats.get(&number), entry.statement) {
                (Some(SeatTask::Attest), SeatStatement::Attest { .. }) => {
                    self.seats.insert(number, SeatTask::Wait)
                }
                (Some(SeatTask::Attest), SeatStatement::Decline(_))
                | (_, SeatStatement::RevealTrace(_)) => self.seats.remove(&number),
                _ => None,
            };
        }
        let is_open = self.seats.values().any(|task| *task == SeatTask::Attest);
        assert!(self.height < DEADLINE || !is_open, "a seat was missed");
        self.show_state();
    }

    fn show_state(&mut self) {
        let seats = self.seats.iter().map(|(number, task)| seat(*number, *task)).collect();
        self.step(block(self.height, seats));
    }

    fn restart(&mut self) {
        self.jobs = JobsWorkflow::new();
        self.pending = Vec::new();
        self.show_state();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn seats_are_served_safely_in_any_order(schedule in prop::collection::vec((0..10_u8, 0..100_usize), 0..120)) {
        let seats = (0..JOBS).map(|number| (number, SeatTask::Attest)).collect();
        let mut world = JobsHarness { height: START, seats, ..JobsHarness::default() };
        world.show_state();
        for (action, pick) in schedule {
            match action {
                0 => world.restart(),
                1..=3 => world.commit(pick < 40),
                _ => world.answer(pick),
            }
        }
        for _ in START..END {
            world.commit(false);
        }
        prop_assert!(world.seats.is_empty(), "{:?}", world.seats);
    }
}
