//! The time that a validator needs for its seats. The production workflow decides what is loaded and run next,
//! on one sandbox slot for each host, and that of large jobs. Loads and runs only take time,
//! which is counted in fuel.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use palisade_executor::workflow::{Input, Intent, Scheduler};
use palisade_executor::{ModelKey, RunAttempt, RunOrder};
use palisade_protocol::digest::JobId;
use palisade_protocol::engine::load_work;
use palisade_protocol::job::DeclineReason;

use crate::results;

/// Runs that the workflow knows at one time, because each of its steps visits all of them.
const ORDERED_MAX: usize = 48;

/// A run whose model and input are on the host.
#[derive(Clone)]
pub(super) struct RunnableJob {
    pub(super) order: RunOrder,
    pub(super) duration: u64,
}

pub(super) struct HostMachine {
    execution: Scheduler,
    ordered: BTreeMap<JobId, RunnableJob>,
    /// The loads and runs in progress: the time at which each ends, and the message that says so.
    busy: Vec<(u64, Input)>,
    now: u64,
    finished: Vec<JobId>,
}

impl HostMachine {
    pub(super) fn new(hosts: u16) -> Self {
        Self {
            execution: Scheduler::new(hosts.into()),
            ordered: BTreeMap::new(),
            busy: Vec::new(),
            now: 0,
            finished: Vec::new(),
        }
    }

    /// Works on `wanted` for this long, stops all other runs, and returns those that have finished.
    pub(super) fn work(&mut self, mut wanted: Vec<RunnableJob>, duration: u64) -> Vec<JobId> {
        for job in Vec::from_iter(self.ordered.keys().copied()) {
            if !wanted.iter().any(|run| run.order.job == job) {
                self.ordered.remove(&job);
                self.step(Input::Stop(job));
            }
        }
        wanted.retain(|run| !self.ordered.contains_key(&run.order.job));
        wanted.sort_by_key(|run| (run.order.priority, Reverse(run.order.deadline)));
        let until = self.now + duration;
        loop {
            while self.ordered.len() < ORDERED_MAX
                && let Some(run) = wanted.pop()
            {
                self.ordered.insert(run.order.job, run.clone());
                self.step(Input::Run(Box::new(run.order)));
            }
            self.busy.sort_by_key(|(end, _)| Reverse(*end));
            let Some((end, input)) = self.busy.pop_if(|(end, _)| *end <= until) else { break };
            self.now = end;
            self.step(input);
        }
        self.now = until;
        std::mem::take(&mut self.finished)
    }

    fn step(&mut self, input: Input) {
        for intent in self.execution.step(input) {
            match intent {
                Intent::Load(model) => {
                    let mut specs = self.ordered.values().map(|run| &run.order.spec);
                    let spec = specs.find(|spec| ModelKey::of(spec) == model);
                    let bytes = spec.map_or(0, |spec| spec.model.file_bytes);
                    let ended = Input::LoadEnded { model, end: Ok(bytes) };
                    self.busy.push((self.now + load_work(bytes).0, ended));
                }
                Intent::Unload(_) => {}
                // No run is assumed to be short enough for the extra slot.
                Intent::Start(order, RunAttempt::Trial) => {
                    let end = Err(DeclineReason::CpuLimit);
                    self.busy.push((self.now, Input::RunEnded { job: order.job, end }));
                }
                Intent::Start(order, RunAttempt::Full) => {
                    let job = order.job;
                    let end = Ok(Box::new(results::correct(&job, &order.spec)));
                    self.busy.push((
                        self.now + self.ordered[&job].duration,
                        Input::RunEnded { job, end },
                    ));
                }
                Intent::Kill(killed) => {
                    for (end, input) in &mut self.busy {
                        if matches!(input, Input::RunEnded { job, .. } if *job == killed) {
                            *end = self.now;
                        }
                    }
                }
                Intent::Report { job, .. } => {
                    self.ordered.remove(&job);
                    self.finished.push(job);
                }
            }
        }
    }
}
