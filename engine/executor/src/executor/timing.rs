//! Measures the [`RunTimes`] of the jobs in an executor.

use std::collections::BTreeMap;
use std::time::Duration;

use palisade_clock::Stopwatch;
use palisade_protocol::digest::JobId;

use super::TaskId;
use crate::seat::{ModelKey, RunOrder, RunTimes};

#[derive(Default)]
pub(super) struct Timing {
    jobs: BTreeMap<JobId, TimedJob>,
    loads: BTreeMap<ModelKey, Stopwatch>,
}

struct TimedJob {
    model: ModelKey,
    queued: Stopwatch,
    load: Duration,
    run: Option<Stopwatch>,
}

impl Timing {
    pub(super) fn queued(&mut self, order: &RunOrder) {
        let model = ModelKey::of(&order.spec);
        let queued = Stopwatch::start();
        self.jobs.insert(order.job, TimedJob { model, queued, load: Duration::ZERO, run: None });
    }

    pub(super) fn started(&mut self, task: TaskId) {
        match task {
            TaskId::Load(model) => {
                self.loads.entry(model).or_insert_with(Stopwatch::start);
            }
            TaskId::Run(job) => {
                self.jobs.entry(job).and_modify(|job| job.run = Some(Stopwatch::start()));
            }
        }
    }

    /// A job that arrived during the load has waited only for the rest of it.
    pub(super) fn load_ended(&mut self, model: ModelKey) {
        let Some(load) = self.loads.remove(&model) else { return };
        for job in self.jobs.values_mut().filter(|job| job.model == model) {
            job.load += load.elapsed().min(job.queued.elapsed());
        }
    }

    /// Forgets a job that has ended or was stopped.
    pub(super) fn remove(&mut self, job: &JobId) -> RunTimes {
        let in_ms = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        self.jobs.remove(job).map_or_else(RunTimes::default, |job| RunTimes {
            transfer_ms: 0,
            load_ms: in_ms(job.load),
            run_ms: job.run.map_or(0, |run| in_ms(run.elapsed())),
        })
    }
}
