//! Byzantine role `Flood`: the node sends invalid, unrequested and future messages to random peers.
//!
//! The filler bytes and the upper bounds of random rounds in this file are arbitrary.

use std::sync::Arc;

use palisade_consensus::OutgoingMessage;
use palisade_protocol::keys::Signature;
use palisade_protocol::signed::Signed;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{
    BodyPlace, Certificate, CertificateSignature, CommitCertificate, PolkaCertificate, Proposal,
    Vote, VoteKind,
};

use crate::app::App;
use crate::keys::KeyPurpose;
use crate::world::{WireMessage, World};

/// Maximum number of messages that a flooding node sends in each `BYZANTINE_INTERVAL`.
const MESSAGES_PER_ACTION: u64 = 6;
/// Sum of the weights of the message kinds in `flood`. Each number below it selects a kind.
const TOTAL_WEIGHT: u64 = 10;

impl<A: App> World<A> {
    /// Sends up to `MESSAGES_PER_ACTION` messages, each of a random kind and to a random peer.
    pub(super) fn flood(&mut self, node: usize) {
        let machine = self.nodes.get(node).and_then(|node| node.machine.as_ref());
        let height = machine.map_or(Height(1), palisade_consensus::Machine::height);
        for _ in 0..MESSAGES_PER_ACTION {
            let to = self.random_node();
            if to == node {
                continue;
            }
            match self.rng.below(TOTAL_WEIGHT) {
                0 => self.send_forged_vote(node, to, height),
                1 | 2 => self.send_future_vote(node, to, height),
                3 => self.send_invalid_block(node, to),
                4 => self.send_forged_sync_response(node, to, height),
                5 => self.send_forged_polka(node, to, height),
                6 => self.send_unknown_block_proposal(node, to, height),
                // A valid request, which makes the peer send its blocks from height 1 on.
                7 => self.send(node, to, WireMessage::SyncRequest(Height(1))),
                _ => self.send_invalid_app_message(node),
            }
        }
    }

    fn random_vote(&mut self, height: Height) -> Vote {
        let kind =
            if self.rng.chance_permille(500) { VoteKind::Prevote } else { VoteKind::Precommit };
        let block = Some(self.random_block_id());
        let round = Round(u32::try_from(self.rng.below(14)).unwrap_or(0));
        let member = self.rng.index(self.plan.members);
        let signer = self.keys.public(KeyPurpose::Consensus, member);
        Vote { kind, height, round, block, signer }
    }

    /// Sends a vote in the name of a random validator, with an invalid signature.
    fn send_forged_vote(&mut self, node: usize, to: usize, height: Height) {
        let message = self.random_vote(height);
        let signature = Signature([9; 64]);
        self.send_to(node, to, &OutgoingMessage::Vote(Signed { message, signature }));
    }

    /// Sends a vote that the node has signed correctly, for a random round of `height` or of one of
    /// the next four heights.
    fn send_future_vote(&mut self, node: usize, to: usize, height: Height) {
        let ahead = self.rng.below(5);
        let mut message = self.random_vote(height.plus(ahead));
        message.signer = self.keys.public(KeyPurpose::Consensus, self.plan.member_of(node));
        let signed = Signed::sign(message, &self.consensus_secret(node), &self.chain());
        self.send_to(node, to, &OutgoingMessage::Vote(signed));
    }

    /// Sends an unrequested block whose bytes do not match its id.
    fn send_invalid_block(&mut self, node: usize, to: usize) {
        let id = self.random_block_id();
        let bytes: Arc<[u8]> = id.as_bytes().as_slice().into();
        self.send(node, to, WireMessage::Block(id, bytes));
    }

    fn invalid_signatures(&mut self) -> Vec<CertificateSignature> {
        let members = 0..self.plan.members;
        let mut signatures: Vec<_> = members
            .map(|member| CertificateSignature {
                signer: self.keys.public(KeyPurpose::Consensus, member),
                signature: Signature([3; 64]),
            })
            .collect();
        signatures.sort_by_key(|part| part.signer);
        signatures
    }

    /// Sends an unrequested sync response with an invalid block and a forged commit certificate.
    fn send_forged_sync_response(&mut self, node: usize, to: usize, height: Height) {
        let block = self.random_block_id();
        let certificate = CommitCertificate {
            height,
            round: Round(0),
            block,
            signatures: self.invalid_signatures(),
        };
        let bytes: Arc<[u8]> = vec![0; 300].into();
        let answer = [(bytes, Arc::new(certificate))];
        self.send(node, to, WireMessage::SyncResponse(height, answer.into()));
    }

    /// Sends a polka certificate (a quorum of prevotes) whose signatures are all invalid.
    fn send_forged_polka(&mut self, node: usize, to: usize, height: Height) {
        let polka = PolkaCertificate {
            height,
            round: Round(u32::try_from(self.rng.below(12)).unwrap_or(0)),
            block: self.random_block_id(),
            signatures: self.invalid_signatures(),
        };
        self.send_to(node, to, &OutgoingMessage::Certificate(Certificate::Polka(polka)));
    }

    /// Sends a signed proposal of a block that does not exist.
    fn send_unknown_block_proposal(&mut self, node: usize, to: usize, height: Height) {
        let message = Proposal {
            height: height.plus(self.rng.below(2)),
            round: Round(u32::try_from(self.rng.below(8)).unwrap_or(0)),
            pol_round: None,
            block: self.random_block_id(),
            body: BodyPlace::Separate,
            signer: self.keys.public(KeyPurpose::Consensus, self.plan.member_of(node)),
        };
        let signed = Signed::sign(message, &self.consensus_secret(node), &self.chain());
        self.send_to(node, to, &OutgoingMessage::Proposal(signed, None));
    }
}
