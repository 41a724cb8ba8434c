//! The execution actor, which runs the models of jobs in the sandbox.
//!
//! Owns: the sandbox slots, which are threads that load or run one model at a time, their queue, and the
//! loaded models. Consumes: requests of the jobs actor to start and stop runs, and the slots' reports.
//! Emits: the results of runs to the jobs actor.

use crate::catalogue::ExecutionMessage;
use crate::execution::effects::ExecutionEffects;
use crate::execution::workflow::{Execution, Input};
use crate::mailbox::Receive;

#[derive(Debug)]
pub(crate) struct ExecutionActor {
    pub(crate) workflow: Execution,
    pub(crate) effects: ExecutionEffects,
}

impl Receive for ExecutionActor {
    type Message = ExecutionMessage;

    fn receive(&mut self, message: ExecutionMessage) {
        let input = match message {
            ExecutionMessage::Run(order) => Input::Run(order),
            ExecutionMessage::Stop(job) => Input::Stop(job),
            ExecutionMessage::LoadEnded { model, end } => {
                Input::LoadEnded { model, end: self.effects.load_ended(model, end) }
            }
            ExecutionMessage::RunEnded { job, end } => {
                self.effects.ended(&job, &end);
                Input::RunEnded { job, end: end.result.map(Box::new) }
            }
        };
        for intent in self.workflow.step(input) {
            self.effects.perform(intent);
        }
    }
}
