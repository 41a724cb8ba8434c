//! The driver of the simulated nodes: it performs the effects of each consensus machine on the
//! virtual network, disk and clock of [`ConsensusWorld`], and checks these invariants:
//!
//! * O1: all nodes commit the same block at a height.
//! * O2: each commit certificate verifies against the validator set of its height.
//! * O3: no key signs two values for one height, round and step, even across crashes.
//! * W: nothing is signed, sent or committed before its write-ahead log records are durable.
//! * A1: each reported equivocation is provable and accuses a byzantine node.

use std::sync::Arc;

use palisade_consensus::{BlockValidity, BroadcastKind, Effect, Input, OutgoingMessage, WalSeq};
use palisade_protocol::block::{Block, Body, Header};
use palisade_protocol::digest::{BlockId, sha256};
use palisade_protocol::signed::{Message, Signed};
use palisade_protocol::signing::Signable;
use palisade_protocol::units::{Height, Round, TimeMs};
use palisade_protocol::vote::{CommitCertificate, VoteKind};

use crate::node::ConsensusNode;
use crate::world::{ConsensusWorld, LocalEvent, NetworkMessage, chain, member, secret};

impl ConsensusWorld {
    /// Performs a node's effects, and hashes them into `trace`, by which tests compare two runs.
    pub(crate) fn perform(&mut self, node: usize, effects: Vec<Effect>) {
        for effect in effects {
            let line = format!("{:?}{:?}{} {node} {effect:?}", self.trace, self.random, self.now);
            self.trace = sha256(line.as_bytes());
            self.perform_one(node, effect);
        }
    }

    fn perform_one(&mut self, node: usize, effect: Effect) {
        match effect {
            Effect::SetTimer(id, after) => {
                let after = u64::try_from(after.as_millis()).unwrap();
                self.local(node, after, LocalEvent::Timer(id));
            }
            // Timers are never cancelled here, which tests that the machine ignores stale ones.
            Effect::CancelTimer(_) => {}
            Effect::Wal { records, sign_mark, seq } => {
                self.nodes[node].unsynced.push((seq, records, sign_mark));
                let delay = 1 + self.draw(self.faults.disk_ms);
                self.local(node, delay, LocalEvent::Durable(seq));
            }
            Effect::Sign(message) => self.sign(node, message),
            Effect::Broadcast { after, message, delivery } => {
                self.check_broadcast(node, after, &message, delivery);
                self.repeated += u64::from(delivery == BroadcastKind::Again);
                self.send_all(node, &message);
            }
            Effect::Commit { after, block, certificate } => {
                assert!(
                    self.nodes[node].durable >= after,
                    "W: committed before the log was durable"
                );
                self.commit(node, block, certificate);
            }
            // A test peer's id begins with the index of its node.
            Effect::FetchBlock { id, peer } => {
                self.send(node, usize::from(peer.as_bytes()[0]), NetworkMessage::BodyRequest(id));
            }
            Effect::RequestBlocks { peer, from } => {
                let to = usize::from(peer.as_bytes()[0]);
                let best = self.nodes.iter().map(ConsensusNode::tip).max().unwrap_or_default();
                let gap = best.0.saturating_sub(self.tip(node).0);
                if !(self.faults.drop_block_request)(gap) {
                    self.send(node, to, NetworkMessage::HeightRequest(from));
                }
            }
            Effect::Build { height, round } => self.build(node, height, round),
            Effect::Validate { height, id, block } => self.validate(node, height, id, &block),
            Effect::Equivocation(pair) => {
                assert_eq!(pair.verify(&chain()), Ok(()), "A1: the equivocation proof is invalid");
                let honest = (0..self.nodes.len()).filter(|n| !self.byzantine.contains(n));
                let accused = honest.map(|n| secret(n).public()).find(|key| *key == pair.signer());
                assert_eq!(accused, None, "A1: an honest validator is accused");
                self.nodes[node].equivocations.push(pair);
            }
            Effect::Fork(commits) => self.nodes[node].fork = Some(*commits),
            Effect::Halt(reason) => self.nodes[node].halted = Some(reason),
        }
    }

    /// Signs as the node itself does, or as its remote signer if the key has one.
    fn sign(&mut self, node: usize, message: Signable) {
        let mark = message.mark(&chain()).unwrap();
        let durable = self.nodes[node].last_signed.expect("W: no sign mark is durable");
        assert!(durable.point >= mark.point, "W: signed above the sign mark");
        let Some(delay) = (self.faults.signer_ms)(self.now, node) else { return };
        let mut keys = std::iter::once(self.nodes[node].index).chain(0..200).map(secret);
        let key = keys.find(|key| key.public() == message.signer()).unwrap();
        let signed = Signed::sign(message, &key, &chain());
        if let Some(guard) = self.guards.get_mut(&message.signer()) {
            let Ok(admitted) = guard.admit(sha256(&[node as u8]), mark, TimeMs(self.now)) else {
                return;
            };
            *guard = admitted.signed(signed.signature);
        }
        self.local(node, delay, LocalEvent::Input(Box::new(Input::Signed(signed))));
    }

    /// Checks W and O3 for a message that a node broadcasts. `after` is the log batch that it
    /// depends on.
    fn check_broadcast(
        &mut self,
        node: usize,
        after: WalSeq,
        message: &OutgoingMessage,
        delivery: BroadcastKind,
    ) {
        assert!(self.nodes[node].durable >= after, "W: sent before the log was durable");
        let (point, digest, signer) = match message {
            OutgoingMessage::Vote(vote) => {
                let vote = &vote.message;
                if vote.block.is_none() && vote.kind == VoteKind::Prevote {
                    self.nil_prevotes.insert(vote.height);
                }
                (vote.point(), vote.signing_digest(&chain()), vote.signer)
            }
            OutgoingMessage::Proposal(proposal, _) => {
                let proposal = &proposal.message;
                let digest = proposal.signing_digest(&chain());
                (proposal.point(), digest, proposal.signer)
            }
            OutgoingMessage::Certificate(_) => return,
        };
        let first = *self.signed.entry((signer, point)).or_insert(digest);
        assert_eq!(first, digest, "O3: two values signed at {point:?}");
        if signer == secret(node).public() && delivery == BroadcastKind::First {
            let last = self.nodes[node].last_signed.expect("W: no sign mark is durable");
            assert!(last.point >= point, "W: sent above the sign mark");
        }
    }

    fn commit(&mut self, node: usize, block: Arc<[u8]>, certificate: CommitCertificate) {
        let height = certificate.height;
        assert_eq!(Block::from_bytes(&block).unwrap().id(), certificate.block);
        let set = (self.faults.set)(height);
        assert_eq!(certificate.verify(&set, &chain()), Ok(()), "O2: certificate of {height}");
        let first = *self.ids.entry(height).or_insert(certificate.block);
        assert_eq!(first, certificate.block, "O1: two blocks at {height}");
        assert_eq!(self.tip(node).next(), height, "heights are committed in order");
        self.nodes[node].blocks.insert(height, (block, certificate));
        let delay = 1 + self.draw(5);
        self.local(node, delay, LocalEvent::Committed(height));
    }

    /// Builds a block and passes it to the machine after 2 ms.
    fn build(&mut self, node: usize, height: Height, round: Round) {
        let block = self.make_block(node, height, round);
        let id = block.id();
        let block = Arc::from(block.to_bytes());
        let input = Input::Built { height, round, id, block };
        self.local(node, 2, LocalEvent::Input(Box::new(input)));
    }

    /// Creates a block with two dummy transactions: the builder's index with the round, and
    /// padding.
    pub(crate) fn make_block(&self, node: usize, height: Height, round: Round) -> Block {
        let mut tag = vec![node as u8];
        tag.extend_from_slice(&round.0.to_be_bytes());
        // At every third height, the block is too large to be inlined in its proposal.
        let padding = if height.0.is_multiple_of(3) { 60_000 } else { 10 };
        let body = Body(vec![tag, vec![7; padding]]);
        let parent = self.nodes[node].blocks.get(&height.previous());
        let header = Header {
            height,
            time_ms: TimeMs(self.now),
            parent: parent.map_or(chain().0, |(_, certificate)| certificate.block.0),
            body_hash: body.hash(),
            next_set: (self.faults.set)(height.next()).digest(),
            builder: member(node, 1).id,
            build_round: round,
            ..Header::ZERO
        };
        Block { header, body }
    }

    /// Validates a block and passes the verdict to the machine. A block is valid if it extends the
    /// node's chain and `InjectedFaults::is_invalid` does not reject it.
    fn validate(&mut self, node: usize, height: Height, id: BlockId, bytes: &[u8]) {
        let block = Block::from_bytes(bytes).unwrap();
        let round = Round(u32::from_be_bytes(block.body.0[0][1..].try_into().unwrap()));
        let parent = self.nodes[node].blocks.get(&height.previous());
        let expected = parent.map_or(chain().0, |(_, certificate)| certificate.block.0);
        let is_valid = block.header.height == height
            && block.header.parent == expected
            && !(self.faults.is_invalid)(height, round);
        let verdict = if is_valid {
            BlockValidity::Valid { early_by_ms: (self.faults.early_by_ms)(self.now, height, round) }
        } else {
            BlockValidity::Invalid
        };
        let input = Input::Verdict { height, id, verdict };
        self.local(node, 1, LocalEvent::Input(Box::new(input)));
    }
}
