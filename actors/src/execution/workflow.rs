//! Assigns the sandbox slots to the runs of this host. Pure.
//!
//! Short jobs go first, and within a lane the earliest deadline. Long jobs leave one slot to short
//! ones, unless there is only one. A killed run keeps its slot until it has ended. The jobs actor
//! orders at most one run for each job.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use std::collections::{BTreeMap, BTreeSet};

use protocol::digest::{Address, JobId};
use protocol::job::{DeclineReason, JobSpec};
use protocol::params::Lane;
use protocol::units::Height;

use crate::seat::SeatResult;

/// An order to run the model of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunOrder {
    pub job: JobId,
    /// The client that submitted the job.
    pub client: Address,
    pub spec: JobSpec,
    pub lane: Lane,
    /// The last height at which a block can include the seat's entry.
    pub deadline: Height,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// From the jobs actor: queue a run. Its model and input are stored.
    Run(Box<RunOrder>),
    /// From the jobs actor: the result of a run is not needed any more.
    Stop(JobId),
    RunEnded {
        job: JobId,
        /// The result, or the reason why there is none.
        end: Result<Box<SeatResult>, DeclineReason>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intent {
    /// Start a run, and tell the jobs actor.
    Start(Box<RunOrder>),
    /// Kill a run. Its end must still be passed in.
    Kill(JobId),
    /// Send the end of a run to the jobs actor.
    Report { job: JobId, end: Result<Box<SeatResult>, DeclineReason> },
}

#[derive(Clone, Copy, Debug)]
struct Run {
    lane: Lane,
    is_killed: bool,
}

/// The runs of this host. After a restart, the jobs actor orders them again.
#[derive(Clone, Debug)]
pub struct Execution {
    slots: usize,
    queued: BTreeMap<JobId, Box<RunOrder>>,
    /// The jobs of `queued`, in the order in which they start.
    turns: BTreeSet<(Lane, Height, JobId)>,
    running: BTreeMap<JobId, Run>,
}

impl Execution {
    /// `slots` is the number of models that the sandbox runs at once.
    #[must_use]
    pub const fn new(slots: usize) -> Self {
        Self { slots, queued: BTreeMap::new(), turns: BTreeSet::new(), running: BTreeMap::new() }
    }

    /// Processes an input and returns the intents to perform, in order.
    pub fn step(&mut self, input: Input) -> Vec<Intent> {
        let mut intents = Vec::new();
        match input {
            Input::Run(order) if self.slots == 0 => {
                intents
                    .push(Intent::Report { job: order.job, end: Err(DeclineReason::Unavailable) });
            }
            Input::Run(order) => {
                self.turns.insert((order.lane, order.deadline, order.job));
                self.queued.insert(order.job, order);
            }
            Input::Stop(job) => {
                self.dequeue(&job);
                if let Some(run) = self.running.get_mut(&job).filter(|run| !run.is_killed) {
                    run.is_killed = true;
                    intents.push(Intent::Kill(job));
                }
            }
            Input::RunEnded { job, end } => {
                if self.running.remove(&job).is_some_and(|run| !run.is_killed) {
                    intents.push(Intent::Report { job, end });
                }
            }
        }
        while let Some(order) = self.next_run() {
            self.running.insert(order.job, Run { lane: order.lane, is_killed: false });
            intents.push(Intent::Start(order));
        }
        intents
    }

    fn dequeue(&mut self, job: &JobId) -> Option<Box<RunOrder>> {
        let order = self.queued.remove(job)?;
        self.turns.remove(&(order.lane, order.deadline, order.job));
        Some(order)
    }

    /// Takes the first run from the queue if there is a slot for it.
    fn next_run(&mut self) -> Option<Box<RunOrder>> {
        let (lane, _, job) = *self.turns.first()?;
        let long = self.running.values().filter(|run| run.lane == Lane::Long).count();
        let is_kept = lane == Lane::Long && long >= self.slots.saturating_sub(1).max(1);
        if is_kept || self.running.len() >= self.slots {
            return None;
        }
        self.dequeue(&job)
    }
}
