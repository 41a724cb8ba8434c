//! The jobs actor, which serves this validator's seats (its places in the committees of jobs).
//!
//! Owns: the progress of each seat. Consumes: the job events of each block with the state after it,
//! results of fetches and runs, confirmations of stored commits and outputs. Emits: requests to
//! fetch files and to run models, and the seats' transactions, such as commits and reveals.

use protocol::job::{DeclineReason, SeatRef};

use crate::catalogue::{DomainEvents, JobsMessage};
use crate::jobs::effects::JobsEffects;
use crate::jobs::workflow::{Input, Intent, Jobs};
use crate::mailbox::Receive;
use crate::seat::SeatResult;
use crate::snapshot::ChainSnapshot;

#[derive(Debug)]
pub(crate) struct JobsActor {
    pub(crate) workflow: Jobs,
    pub(crate) effects: JobsEffects,
    /// The state at start, which contains the open seats. `started` takes it.
    pub(crate) startup_snapshot: Option<std::sync::Arc<ChainSnapshot>>,
    /// Heights that were not processed before the restart. They are processed first.
    pub(crate) backlog: Vec<DomainEvents>,
}

impl JobsActor {
    fn step(&mut self, input: Input) {
        let intents = self.workflow.step(input);
        for intent in intents {
            self.effects.perform(intent);
        }
        let waiting = self.workflow.waiting().count();
        self.effects.metrics.set_waiting(waiting);
    }

    fn committed(&mut self, committed: DomainEvents) {
        let snapshot = &committed.snapshot;
        self.effects.set_snapshot(snapshot);
        self.effects.update_metrics(&committed);
        self.effects.pin_job_files(snapshot);
        self.effects.publish_escalated_files(&committed);
        let upcoming = self.effects.upcoming_jobs(&committed);
        let outputs = self.effects.outputs_to_fetch(&committed);
        let open = self.effects.open_seats(snapshot);
        for job in upcoming {
            self.step(Input::UpcomingJob(job));
        }
        for output in outputs {
            self.effects.perform(Intent::Fetch(output));
        }
        self.step(Input::Committed { height: committed.height, events: committed.events, open });
    }

    /// Passes the end of a run to the workflow; a result is first turned into the opening (the
    /// salted preimage) of the seat's commit. Ignored if the seat's run is no longer awaited.
    fn run_ended(&mut self, seat: SeatRef, end: Result<SeatResult, DeclineReason>) {
        let running = self.workflow.running(&seat);
        let Some((order, validator)) = running.zip(self.effects.validator) else {
            return;
        };
        let end = end.map(|result| self.effects.opening(order, validator, result));
        self.step(Input::RunEnded { seat, end });
    }
}

impl Receive for JobsActor {
    type Message = JobsMessage;

    fn started(&mut self) {
        // The backlog only advances the height, so no open seats are passed with it.
        for committed in std::mem::take(&mut self.backlog) {
            self.step(Input::Committed {
                height: committed.height,
                events: committed.events,
                open: Vec::new(),
            });
        }
        // The state contains all open seats, even those of heights that were processed before the restart.
        if let Some(snapshot) = self.startup_snapshot.take() {
            self.effects.set_snapshot(&snapshot);
            self.effects.pin_job_files(&snapshot);
            self.effects.restore_public_files(&snapshot);
            let open = self.effects.open_seats(&snapshot);
            self.step(Input::Started(open));
        }
    }

    fn receive(&mut self, message: JobsMessage) {
        match message {
            JobsMessage::Committed(committed) => self.committed(committed),
            JobsMessage::Fetched { artifact, held } => self.step(Input::Fetched { artifact, held }),
            JobsMessage::RunEnded { seat, end } => self.run_ended(seat, end),
            JobsMessage::CommitSaved { seat, allowed } => {
                self.step(Input::CommitSaved { seat, allowed })
            }
            JobsMessage::OutputStored(seat) => self.step(Input::OutputStored(seat)),
            JobsMessage::Capacity(capacity) => self.step(Input::Capacity(capacity)),
        }
    }
}
