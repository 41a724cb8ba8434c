//! The execution actor, which runs the models of jobs in the sandbox.
//!
//! Owns: the sandbox slots, which are threads that load or run one model at a time, their queue, and the
//! loaded models. Consumes: requests of the jobs actor to start and stop runs, and the slots' reports.
//! Emits: the results of runs to the jobs actor.

use palisade_executor::{Executor, RunProgress, TaskEnd, abnormal_end};
use palisade_protocol::digest::sha256;

use crate::audit::AuditTrail;
use crate::catalogue::{ExecutionMessage, JobsMessage};
use crate::mailbox::{Outbox, Receive};

#[derive(Debug)]
pub(crate) struct ExecutionActor {
    pub(crate) executor: Executor,
    pub(crate) jobs: Outbox<JobsMessage>,
    pub(crate) audit: AuditTrail,
}

impl From<TaskEnd> for ExecutionMessage {
    fn from(end: TaskEnd) -> Self {
        match end {
            TaskEnd::Load { model, end } => Self::LoadEnded { model, end },
            TaskEnd::Run { job, end } => Self::RunEnded { job, end },
        }
    }
}

impl Receive for ExecutionActor {
    type Message = ExecutionMessage;

    fn receive(&mut self, message: ExecutionMessage) {
        let progress = match message {
            ExecutionMessage::Run(order) => self.executor.run(order),
            ExecutionMessage::Stop(job) => self.executor.stop(job),
            ExecutionMessage::LoadEnded { model, end } => {
                self.executor.task_ended(TaskEnd::Load { model, end })
            }
            ExecutionMessage::RunEnded { job, end } => {
                if let Some(how) = abnormal_end(&end) {
                    let body = sha256(end.tier.as_bytes());
                    self.audit.record("execution", "sandbox_outcome", format!("{job} {how}"), body);
                }
                self.executor.task_ended(TaskEnd::Run { job, end })
            }
        };
        for progress in progress {
            self.jobs.tell(match progress {
                RunProgress::Started(job) => JobsMessage::RunStarted(job),
                RunProgress::Ended { job, end } => JobsMessage::RunEnded { job, end },
            });
        }
    }
}
