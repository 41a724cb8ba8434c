//! Delivers network messages to simulated nodes, and answers their block and sync requests.
//!
//! Gossip passes the same steps as in a real node: admission by its header, the signature check,
//! and then the consensus machine.

use std::sync::Arc;

use palisade_consensus::message_admission::MessageAdmission;
use palisade_consensus::{CertifiedBlock, Input, OutgoingMessage, Peer, ReceivedMessage};
use palisade_protocol::digest::ChainId;
use palisade_protocol::envelope::{EnvelopeHeader, seal_certificate, seal_proposal, seal_vote};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::vote::RelayedCertificate;

use super::{DecodedGossip, WireMessage, World};
use crate::app::{App, MessageSender};
use crate::node::SimulatedNode;
use crate::plan::SimulatedRole;

/// Largest number of blocks in an answer to a sync request, as in `net`.
const SYNC_BLOCKS: usize = 64;

/// The peer id under which consensus machines know a node: its index as two bytes.
pub(crate) fn peer(node: usize) -> Peer {
    Peer::new(&u16::try_from(node).unwrap_or(u16::MAX).to_be_bytes())
}

/// Returns the index of the node that has this peer id.
pub(crate) fn node_of(peer: &Peer) -> usize {
    let bytes = peer.as_bytes().first_chunk::<2>();
    bytes.map_or(usize::MAX, |bytes| usize::from(u16::from_be_bytes(*bytes)))
}

/// Encodes and verifies a message once for all its receivers. `relay` is the sender's session key,
/// which signs relayed certificates.
pub(super) fn encode_gossip(
    chain: &ChainId,
    relay: &SecretKey,
    message: &OutgoingMessage,
) -> Option<DecodedGossip> {
    let (bytes, received, block) = match message {
        OutgoingMessage::Vote(vote) => {
            let received = vote.clone().verify(chain).ok().map(ReceivedMessage::Vote);
            (seal_vote(vote), received, None)
        }
        OutgoingMessage::Proposal(proposal, block) => {
            let received = proposal.clone().verify(chain).ok().map(ReceivedMessage::Proposal);
            let id = proposal.message.block;
            let block = block.as_ref().map(|block| (id, Arc::clone(block)));
            (seal_proposal(proposal, &[]), received, block)
        }
        OutgoingMessage::Certificate(certificate) => {
            let message =
                RelayedCertificate { certificate: certificate.clone(), signer: relay.public() };
            let signed = Signed::sign(message, relay, chain);
            let bytes = seal_certificate(&signed);
            (bytes, signed.verify(chain).ok().map(ReceivedMessage::Certificate), None)
        }
    };
    let block_bytes = block.as_ref().map_or(0, |(_, block)| block.len());
    Some(DecodedGossip {
        header: EnvelopeHeader::parse(&bytes).ok()?,
        received,
        block,
        bytes: u64::try_from(bytes.len() + block_bytes).unwrap_or(0),
    })
}

impl<A: App> World<A> {
    pub(super) fn deliver(&mut self, from: usize, to: usize, wire: &WireMessage) {
        if self.nodes.get(to).is_none_or(|node| !node.is_up()) {
            return;
        }
        let sender = peer(from);
        self.trace.update_digest(u64::try_from((from << 16) | to).unwrap_or(0));
        match wire {
            WireMessage::Gossip(gossip) => self.receive_gossip(sender, to, gossip),
            WireMessage::BlockRequest(id) => self.serve_block(from, to, *id),
            WireMessage::Block(id, block) => {
                self.step(to, Input::Block(sender, *id, Arc::clone(block)))
            }
            WireMessage::SyncRequest(height) => self.serve_sync(from, to, *height),
            WireMessage::SyncResponse(first_height, blocks) => {
                let blocks = blocks.iter().map(|(block, certificate)| CertifiedBlock {
                    block: Arc::clone(block),
                    certificate: (**certificate).clone(),
                });
                let response = Input::BlocksResponse {
                    peer: sender,
                    from: *first_height,
                    blocks: blocks.collect(),
                };
                self.step(to, response);
            }
            WireMessage::Status(tip) => {
                let tip = *tip;
                self.record_peer_tip(from, to, tip);
                self.step(to, Input::Status { peer: sender, tip });
            }
            WireMessage::Hello(tip) => {
                self.record_peer_tip(from, to, *tip);
                let tip = *tip;
                let own_tip = self.nodes.get(to).map(SimulatedNode::tip).unwrap_or_default();
                self.step(to, Input::Status { peer: sender, tip });
                self.send(to, from, WireMessage::Status(own_tip));
            }
            WireMessage::App(bytes) => self.app_message(to, MessageSender::Node(from), bytes),
        }
    }

    /// Records a tip for invariant Y of docs/simulator.md: a node that learns of a higher tip
    /// catches up in time. Only honest senders count, because others may not deliver the blocks.
    fn record_peer_tip(&mut self, from: usize, to: usize, tip: palisade_protocol::units::Height) {
        if self.plan.role(from) == SimulatedRole::Honest {
            self.checks.progress.peer_tip_received(to, tip, self.now);
        }
    }

    /// Lets node `to` answer a block request of node `from`. It searches its committed blocks, the
    /// proposals in its machine, and the blocks that it made in a byzantine role.
    fn serve_block(&mut self, from: usize, to: usize, id: palisade_protocol::digest::BlockId) {
        if self.plan.role(to) == SimulatedRole::Withhold {
            return;
        }
        let Some(node) = self.nodes.get(to) else {
            return;
        };
        let committed = node.blocks.values().find(|(_, certificate)| certificate.block == id);
        let block = committed.map(|(block, _)| Arc::clone(block));
        let block = block
            .or_else(|| node.machine.as_ref().and_then(|machine| machine.window().block(&id)))
            .or_else(|| self.byzantine.get(to).and_then(|byzantine| byzantine.block(id)));
        if let Some(block) = block {
            self.send(to, from, WireMessage::Block(id, block));
        }
    }

    /// Lets node `to` answer a sync request of node `from` with its blocks from `height` on.
    fn serve_sync(&mut self, from: usize, to: usize, height: palisade_protocol::units::Height) {
        if self.plan.role(to) == SimulatedRole::ForgedSync && self.forge_answers(from, to, height) {
            return;
        }
        if self.plan.role(to) == SimulatedRole::SlowSync {
            return self.answer_slowly(from, to, height);
        }
        let Some(node) = self.nodes.get(to) else {
            return;
        };
        let blocks = node.blocks.range(height..).take(SYNC_BLOCKS);
        let blocks = blocks.map(|(_, decided)| decided.clone()).collect();
        self.send(to, from, WireMessage::SyncResponse(height, blocks));
    }

    fn receive_gossip(&mut self, sender: Peer, to: usize, gossip: &DecodedGossip) {
        let Some(machine) = self.nodes.get(to).and_then(|node| node.machine.as_ref()) else {
            return;
        };
        let admission = machine.admit(&gossip.header);
        let height = machine.height();
        match admission {
            MessageAdmission::Admit | MessageAdmission::Late => {}
            MessageAdmission::Ahead => {
                // The sender has presumably committed the height before that of its message.
                let tip = gossip.header.height.previous();
                return self.step(to, Input::Status { peer: sender, tip });
            }
            _ => return,
        }
        let Some(received) = gossip.received.clone() else {
            return;
        };
        self.record_signed_value(to, height, &received);
        self.step(to, Input::Message(sender.clone(), received));
        self.check_accusations(to);
        if let Some((id, block)) = &gossip.block {
            self.step(to, Input::Block(sender, *id, Arc::clone(block)));
        }
    }
}
