//! Sends the actors' commands to the network's event loop, and handles failures to enqueue them.

use palisade_net::{CommandError, NetHandle};

use crate::byzantine::OutgoingConsensus;
use crate::supervisor::{Fatal, HaltReason, Supervisor};

#[derive(Clone, Debug)]
pub(crate) struct NetworkSender {
    net: NetHandle,
    supervisor: Supervisor,
}

impl NetworkSender {
    pub(crate) const fn new(net: NetHandle, supervisor: Supervisor) -> Self {
        Self { net, supervisor }
    }

    /// Sends a command, unless the node is stopping. A full queue of urgent commands, such as
    /// votes, means that the event loop is stuck, and halts the node.
    ///
    /// Any other command that finds the queue full is dropped. Actors repeat their requests, and
    /// the mempool the transactions of its clients.
    pub(crate) fn send(&self, command: impl FnOnce(&NetHandle) -> Result<(), CommandError>) {
        if self.supervisor.is_closed() {
            return;
        }
        match command(&self.net) {
            Ok(()) | Err(CommandError::Ended) => {}
            Err(error @ CommandError::Stuck) => {
                self.supervisor.raise(Fatal::new(HaltReason::Stuck, error.to_string()));
            }
            Err(error) => tracing::debug!(%error, "network_busy"),
        }
    }

    pub(crate) fn broadcast(&self, message: &OutgoingConsensus) {
        self.send(|net| match message {
            OutgoingConsensus::Vote(vote) => net.broadcast_vote(vote),
            OutgoingConsensus::Proposal { proposal, block } => {
                net.broadcast_proposal(proposal, block)
            }
            OutgoingConsensus::Certificate(certificate) => net.broadcast_certificate(certificate),
        });
    }
}
