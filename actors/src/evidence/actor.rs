//! The evidence actor.
//!
//! Owns: the durable pairs of conflicting messages. Consumes: equivocations found by consensus, pairs from
//! peers, evidence events of each height. Emits: gossip to the network, and `SubmitEvidence` transactions
//! until a block includes them.

use std::sync::Arc;

use palisade_net::EvidenceEvent;
use palisade_protocol::evidence::EvidenceKind;

use crate::catalogue::{DomainEvents, EvidenceMessage};
use crate::evidence::effects::EvidenceEffects;
use crate::evidence::pairs;
use crate::evidence::workflow::{EvidenceSource, EvidenceWorkflow, Input};
use crate::mailbox::Receive;
use crate::snapshot::ChainSnapshot;

#[derive(Debug)]
pub(crate) struct EvidenceActor {
    pub(crate) workflow: EvidenceWorkflow,
    pub(crate) effects: EvidenceEffects,
    pub(crate) snapshot: Arc<ChainSnapshot>,
    /// Encoded pairs that were on disk at start.
    pub(crate) recovered_pairs: Vec<Vec<u8>>,
    /// Heights that were not processed before the restart. They are processed first.
    pub(crate) backlog: Vec<DomainEvents>,
}

impl EvidenceActor {
    fn step(&mut self, input: Input) {
        let intents = self.workflow.step(input);
        for intent in intents {
            self.effects.perform(intent);
        }
    }

    fn committed(&mut self, committed: DomainEvents) {
        self.effects.set_height(committed.height);
        self.snapshot = committed.snapshot;
        let state = &self.snapshot.state;
        let input = Input::Committed {
            height: committed.height,
            height_min: state.evidence_height_min(),
            own: self.effects.submitter.keys.validator(state),
            events: committed.events,
        };
        self.step(input);
    }

    /// Handles a pair that a peer has gossiped.
    pub(crate) fn gossiped(&mut self, event: EvidenceEvent) {
        let pair = event.pair.message();
        // A relayed pair does not state its kind, so both kinds are tried. At most one of them verifies.
        for kind in [EvidenceKind::DoubleVote, EvidenceKind::DoubleProposal] {
            self.process_pair(kind, &pair.first, &pair.second, EvidenceSource::Gossip);
        }
    }

    /// Verifies a pair and passes it to the workflow. A pair that proves nothing is ignored. If it
    /// came from the disk, it is not removed: it is read again at each start, and the evidence log
    /// cannot delete its segment or any later one.
    fn process_pair(
        &mut self,
        kind: EvidenceKind,
        first: &[u8],
        second: &[u8],
        source: EvidenceSource,
    ) {
        match pairs::prove(&self.snapshot.state, kind, first, second) {
            Some(proof) if self.workflow.is_redundant(&self.snapshot.state, &proof) => {
                self.step(Input::Redundant(proof.id(), source));
            }
            Some(proof) => self.step(Input::Found(Box::new(proof), source)),
            None => tracing::debug!(?source, "pair_proves_nothing"),
        }
    }
}

impl Receive for EvidenceActor {
    type Message = EvidenceMessage;

    fn started(&mut self) {
        for bytes in std::mem::take(&mut self.recovered_pairs) {
            if let Some((kind, first, second)) = pairs::from_disk(&bytes) {
                self.process_pair(kind, &first, &second, EvidenceSource::Disk);
            }
        }
        for committed in std::mem::take(&mut self.backlog) {
            self.committed(committed);
        }
    }

    fn receive(&mut self, message: EvidenceMessage) {
        match message {
            EvidenceMessage::Committed(committed) => self.committed(committed),
            EvidenceMessage::Equivocation { kind, first, second } => {
                self.process_pair(kind, &first, &second, EvidenceSource::Consensus);
            }
            EvidenceMessage::PairStored(id) => self.step(Input::PairStored(id)),
        }
    }
}
