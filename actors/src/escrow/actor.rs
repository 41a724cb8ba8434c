//! The escrow actor.
//!
//! Owns: the last height whose records were written. Consumes: escrow events of each height. Emits: an
//! audit record for each payment from or to the operator of this node.

use crate::catalogue::{DomainEvents, EscrowMessage};
use crate::escrow::effects::EscrowEffects;
use crate::escrow::workflow::{Committed, Escrow};
use crate::mailbox::Receive;

#[derive(Debug)]
pub(crate) struct EscrowActor {
    pub(crate) workflow: Escrow,
    pub(crate) effects: EscrowEffects,
    /// Heights that were not processed before the restart. They are processed first.
    pub(crate) backlog: Vec<DomainEvents>,
}

impl EscrowActor {
    fn committed(&mut self, committed: DomainEvents) {
        self.workflow.set_operator(self.effects.operator(&committed.snapshot));
        self.effects.measure(&committed);
        let input = Committed { height: committed.height, events: committed.events };
        for intent in self.workflow.step(&input) {
            self.effects.perform(intent);
        }
    }
}

impl Receive for EscrowActor {
    type Message = EscrowMessage;

    fn started(&mut self) {
        for committed in std::mem::take(&mut self.backlog) {
            self.committed(committed);
        }
    }

    fn receive(&mut self, message: EscrowMessage) {
        match message {
            EscrowMessage::Committed(committed) => self.committed(committed),
        }
    }
}
