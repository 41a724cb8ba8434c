//! State machine of the execution actor. Tracks the model runs of this host, at most one for each
//! *seat*: this validator's place in the committee of a job. It performs no I/O.
//!
//! ```text
//!  Input::Run --> Running --run ended--> Intent::Report
//!                    |
//!                    | Input::Stop
//!                    v
//!                Stopping --run ended--> nothing, or Running if the seat was ordered again
//! ```
//! A killed run takes some time to end. Until then, no new run of the same seat starts, so that the end of
//! the old run is not taken for that of the new one.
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

use std::collections::BTreeMap;

use protocol::digest::{Address, Digest};
use protocol::job::{DeclineReason, JobSpec, SeatRef};
use protocol::units::Height;

use crate::seat::SeatResult;

/// An order to run the model of a committee seat, created from the chain's state at one height.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunOrder {
    pub seat: SeatRef,
    /// The client that submitted the job.
    pub client: Address,
    pub spec: JobSpec,
    /// The last height at which a block can include the seat's commit. Once the reveal window has
    /// opened, no commit is accepted any more, and this is set to `reveal_closes`.
    pub commit_closes: Height,
    /// The commit of this seat that is already on the chain, for example after a restart.
    pub committed: Option<Digest>,
    /// The last height at which a block can include the seat's reveal; `None` before the reveal window.
    pub reveal_closes: Option<Height>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// From the jobs actor: start a run. Its model and input are already in the blob store.
    Run(Box<RunOrder>),
    /// From the jobs actor: stop a run, because its result is not needed any more.
    Stop(SeatRef),
    RunEnded {
        seat: SeatRef,
        /// The result, or the reason why there is none.
        end: Result<SeatResult, DeclineReason>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intent {
    Start(Box<RunOrder>),
    Kill(SeatRef),
    /// Send the result of the run to the jobs actor.
    Report {
        seat: SeatRef,
        /// The result, or the reason why there is none.
        end: Result<SeatResult, DeclineReason>,
    },
}

#[derive(Clone, Debug)]
enum RunState {
    Running,
    /// The run was killed. Contains the next order of the same seat, if there is one.
    Stopping(Option<Box<RunOrder>>),
}

/// State of all runs. Ephemeral: after a restart the jobs actor orders its runs again.
#[derive(Clone, Debug, Default)]
pub struct Execution {
    runs: BTreeMap<SeatRef, RunState>,
}

impl Execution {
    /// Processes an input, which results in one intent at most.
    pub fn step(&mut self, input: Input) -> Option<Intent> {
        match input {
            Input::Run(order) => self.run(order),
            Input::Stop(seat) => self.stop(seat),
            Input::RunEnded { seat, end } => match self.runs.remove(&seat)? {
                RunState::Running => Some(Intent::Report { seat, end }),
                RunState::Stopping(next) => self.run(next?),
            },
        }
    }

    fn run(&mut self, order: Box<RunOrder>) -> Option<Intent> {
        match self.runs.get_mut(&order.seat) {
            Some(RunState::Running) => None,
            Some(RunState::Stopping(next)) => {
                *next = Some(order);
                None
            }
            None => {
                self.runs.insert(order.seat, RunState::Running);
                Some(Intent::Start(order))
            }
        }
    }

    fn stop(&mut self, seat: SeatRef) -> Option<Intent> {
        let run = self.runs.get_mut(&seat)?;
        match std::mem::replace(run, RunState::Stopping(None)) {
            RunState::Running => Some(Intent::Kill(seat)),
            RunState::Stopping(_) => None,
        }
    }
}
