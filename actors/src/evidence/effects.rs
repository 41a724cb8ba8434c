//! Effects of the evidence actor: stores pairs of conflicting signed messages, gossips them, and
//! submits them in `SubmitEvidence` transactions.

use std::collections::BTreeSet;

use palisade_protocol::digest::{Digest, EvidenceId};
use palisade_protocol::signed::Signed;
use palisade_protocol::units::Height;
use palisade_protocol::vote::RelayedPair;

use crate::audit::{AuditTrail, actor_id};
use crate::catalogue::EvidenceMessage;
use crate::evidence::pairs;
use crate::evidence::workflow::{EquivocationProof, Intent};
use crate::mailbox::Outbox;
use crate::network::sender::NetworkSender;
use crate::submitter::Submitter;
use crate::supervisor::{Fatal, HaltReason, Supervisor};

#[derive(Debug)]
pub(crate) struct EvidenceEffects {
    pub(crate) submitter: Submitter,
    pub(crate) network: NetworkSender,
    pub(crate) own: Outbox<EvidenceMessage>,
    pub(crate) audit: AuditTrail,
    pub(crate) supervisor: Supervisor,
    /// The last committed height that the actor has received.
    pub(crate) height: Height,
    /// Pairs that storage has accepted for writing.
    pub(crate) stored: BTreeSet<EvidenceId>,
}

impl EvidenceEffects {
    pub(crate) fn set_height(&mut self, height: Height) {
        self.height = height;
    }

    /// Stores a pair. If the queue of storage is full, the workflow repeats the intent at the next height.
    fn store_pair(&mut self, id: EvidenceId, proof: &EquivocationProof) {
        // The workflow repeats the intent at each height until the write is confirmed.
        if self.stored.contains(&id) {
            return;
        }
        let bytes = pairs::to_disk(&proof.pair);
        let own = self.own.clone();
        let supervisor = self.supervisor.clone();
        let reply = Box::new(move |outcome: Result<(), _>| match outcome {
            Ok(()) => own.tell(EvidenceMessage::PairStored(id)),
            Err(error) => {
                let detail = format!("evidence {id}: {error}");
                supervisor.raise(Fatal::new(HaltReason::Durability, detail));
            }
        });
        if let Err(error) = self.submitter.storage.store_evidence(id.0, bytes, reply) {
            tracing::warn!(%error, "pair_not_kept");
            return;
        }
        self.stored.insert(id);
    }

    /// Relays a pair, signed with the session key. A node without one gossips no evidence.
    fn gossip(&self, proof: &EquivocationProof) {
        let Some(session) = self.submitter.session() else {
            return;
        };
        let (first, second) = pairs::envelopes(&proof.pair);
        let height = proof.pair.height();
        let round = proof.pair.round();
        let pair = RelayedPair { height, round, first, second, signer: session.public() };
        let signed = Signed::sign(pair, &session, &self.submitter.chain);
        self.network.send(|net| net.broadcast_evidence(&signed));
    }

    fn submit(&self, proof: &EquivocationProof) {
        self.submitter.submit(pairs::report(&proof.pair), self.height);
    }

    pub(crate) fn perform(&mut self, intent: Intent) {
        match intent {
            Intent::StorePair(id, proof) => self.store_pair(id, &proof),
            Intent::Gossip(proof) => self.gossip(&proof),
            Intent::Submit(proof) => self.submit(&proof),
            Intent::RemovePair(id) => {
                self.stored.remove(&id);
                // A failure is harmless: the pair stays on disk and is processed after a restart.
                let _processed_again =
                    self.submitter.storage.close_evidence(id.0, Box::new(|_| ()));
            }
            Intent::Audit(action, id) => {
                self.audit.record("evidence", action, id.to_string(), Digest::ZERO);
            }
            Intent::OwnKey(proof) => {
                let (first, second) = pairs::envelopes(&proof.pair);
                self.halt_for_own_key(Fatal {
                    height: Some(proof.pair.height().0),
                    ..Fatal::proven(
                        HaltReason::OwnKeyInEvidence,
                        "this node's consensus key signed two conflicting messages",
                        &[first, second],
                    )
                });
            }
            Intent::OwnKeyPunished(id) => {
                let detail = format!(
                    "this node's consensus key signed two conflicting messages (evidence {id} in a block)"
                );
                self.halt_for_own_key(Fatal {
                    height: Some(self.height.0),
                    ..Fatal::new(HaltReason::OwnKeyInEvidence, detail)
                });
            }
            // A halting node does not save the height. If the height has evidence against its own
            // key, the node processes it again after a restart, and halts again.
            Intent::SaveHeight(_) if self.supervisor.is_closed() => {}
            Intent::SaveHeight(height) => {
                self.audit.save_processed_height(actor_id::EVIDENCE, height)
            }
        }
    }

    /// There is evidence against this node's own key, so another process signs with it. The node
    /// halts, unless it has a byzantine profile.
    fn halt_for_own_key(&self, fatal: Fatal) {
        // `Height::MAX` finds the selected profile even if its first height is not reached yet.
        let is_ignored = self
            .submitter
            .byzantine
            .at(Height::MAX)
            .is_some_and(|(byzantine, _)| byzantine.ignores_own_evidence());
        if !is_ignored {
            self.supervisor.raise(fatal);
        }
    }
}
