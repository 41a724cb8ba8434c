//! Log first, then sign. The key may be on another host, so a signature comes late or never.
//!
//! ```text
//! core votes -> ConsensusRecord::Own -> durable -> Effect::Sign -> Input::Signed -> broadcast, and to the core
//! ```
//! The log therefore has every message that the key may have signed, and after a crash the node asks for
//! the same ones again. In the other order, a crash could leave a signer ahead of the log, and the node
//! would have to be silent for that height.
//!
//! Malachite's core expects a signature at once, and gets [`UNSIGNED`]. It is then told that such a vote
//! is invalid. So it takes its step and its lock, but counts the vote only when the signed one arrives,
//! like that of any peer, and no certificate can contain a placeholder. An own proposal counts at once,
//! because its signature is in no certificate.

use palisade_protocol::keys::Signature;
use palisade_protocol::signed::{Message as _, Signed};
use palisade_protocol::signing::{SignPoint, Signable};
use palisade_protocol::units::Round;
use palisade_protocol::vote::{BodyPlace, Proposal};

use crate::context::{CoreInput, CoreProposal, CoreVote};
use crate::core_record::to_bytes;
use crate::effect::{BroadcastKind, Effect, Halt, OutgoingMessage};
use crate::host::{CoreHost, InputMode};
use crate::limits::UNSIGNED_MESSAGES_MAX;
use crate::machine::Machine;
use crate::message_pool::PoolMessage;
use crate::wal::ConsensusRecord;
use crate::wal_queue::PendingOutput;

/// Stands for a signature that has not arrived. It is valid for no key.
pub(crate) const UNSIGNED: Signature = Signature([0; 64]);

/// A logged vote or proposal that waits for its signature.
#[derive(Debug)]
pub(crate) struct Unsigned {
    message: Signable,
    is_requested: bool,
}

impl CoreHost {
    /// Raises the watermark for a vote or proposal of this node, and logs it. Returns `None` after halting
    /// the machine, if the watermark forbids the message or the replayed log has another.
    pub(crate) fn log_own(&mut self, message: Signable) -> Option<()> {
        let mark = message.mark(&self.chain)?;
        let logged = match &self.mode {
            InputMode::Replay { own, .. } => own.get(&mark.point).copied(),
            InputMode::Live => None,
        };
        if logged.is_some_and(|digest| digest != mark.digest) {
            self.halt(Halt::ReplayDivergence(format!("another message at {}", mark.point)));
            return None;
        }
        // A message that replay finds in the log is covered by the watermark already, and may lie below it.
        if logged.is_none() {
            if let Err(refused) = self.last_signed.advance(&mark) {
                self.halt(refused.into());
                return None;
            }
            self.wal
                .append(ConsensusRecord::Own { mark, bytes: to_bytes(&unsigned_input(message)?)? });
            self.wal.record_signature(mark);
        }
        self.await_signature(mark.point, message);
        Some(())
    }

    pub(crate) fn await_signature(&mut self, point: SignPoint, message: Signable) {
        self.unsigned.insert(point, Unsigned { message, is_requested: false });
        // Rounds go on while a signer is down. The oldest message is the one that peers need least.
        if self.unsigned.len() > UNSIGNED_MESSAGES_MAX {
            self.unsigned.pop_first();
        }
    }

    /// Queues the requests for signatures behind the log, in the order in which a signer accepts them.
    pub(crate) fn request_signatures(&mut self) {
        for unsigned in self.unsigned.values_mut().filter(|it| !it.is_requested) {
            unsigned.is_requested = true;
            self.wal.queue_output(PendingOutput::Sign(unsigned.message), &mut self.out);
        }
    }

    /// Asks again for the missing signatures of the current round. Those of earlier rounds are not needed:
    /// the certificate by which this node left them lets its peers do so too.
    pub(crate) fn retry_signatures(&mut self, round: Round) {
        self.unsigned.retain(|point, _| (point.height, point.round) >= (self.height, round));
        self.unsigned.values_mut().for_each(|unsigned| unsigned.is_requested = false);
    }

    /// A proposal as it is sent: with its block, if that is inlined.
    pub(crate) fn outgoing_proposal(&self, signed: Signed<Proposal>) -> OutgoingMessage {
        let Proposal { height, block, body, .. } = signed.message;
        let pending = self.blocks.get(height, block).filter(|_| body == BodyPlace::Inline);
        OutgoingMessage::Proposal(signed, pending.and_then(|pending| pending.block.clone()))
    }
}

fn unsigned_input(message: Signable) -> Option<CoreInput> {
    let signature = UNSIGNED;
    match message {
        Signable::Vote(message) => {
            Some(CoreInput::Vote(CoreVote::signed(&Signed { message, signature })))
        }
        Signable::Proposal(message) => {
            Some(CoreInput::Proposal(CoreProposal::signed(&Signed { message, signature })))
        }
        Signable::Heartbeat { .. } | Signable::Possession { .. } => None,
    }
}

impl Machine {
    /// Sends a message whose signature has arrived, and counts it if it is a vote.
    pub(crate) fn on_signed(&mut self, signed: &Signed<Signable>) {
        let Signed { message, signature } = *signed;
        let Some(outgoing) = self.take_signed(signed) else { return };
        let host = &mut self.host;
        host.verifier.cache_valid(message.signing_digest(&host.chain), message.signer(), signature);
        // The message is durable, and a lost signature can be had again, so nothing waits for the log.
        let after = host.wal.last_durable();
        host.out.push(Effect::Broadcast {
            after,
            message: outgoing,
            delivery: BroadcastKind::First,
        });
        if let Signable::Vote(message) = message {
            self.step_core(CoreInput::Vote(CoreVote::signed(&Signed { message, signature })));
        }
    }

    /// Moves a message from those that wait into the pool, and returns what to send. `None` if it does not
    /// wait, as when a retry was answered too.
    pub(crate) fn take_signed(&mut self, signed: &Signed<Signable>) -> Option<OutgoingMessage> {
        let point = signed.message.point()?;
        let signature = signed.signature;
        let waiting = self.host.unsigned.get(&point)?;
        if waiting.message != signed.message {
            return None;
        }
        self.host.unsigned.remove(&point);
        match signed.message {
            Signable::Vote(message) => {
                let vote = Signed { message, signature };
                if (point.height, point.round) == (self.host.height, self.round()) {
                    // The core sends this vote again if the round stalls.
                    self.core.set_last_vote(CoreVote::signed(&vote));
                }
                self.host.add_to_pool(PoolMessage::Vote(vote.clone()));
                Some(OutgoingMessage::Vote(vote))
            }
            // The block of an earlier height is gone, and a proposal is of no use there.
            Signable::Proposal(message) if point.height == self.host.height => {
                let proposal = Signed { message, signature };
                self.host.add_to_pool(PoolMessage::Proposal(proposal.clone()));
                Some(self.host.outgoing_proposal(proposal))
            }
            _ => None,
        }
    }
}
