//! Test driver for a single machine in a set of four validators. The test signs the messages of the
//! other three and supplies each input itself. Every write is durable at once.

use std::ops::Range;
use std::time::Duration;

use palisade_consensus::{BlockValidity, Effect, Input, Machine, ReceivedMessage, TimerId};
use palisade_protocol::digest::BlockId;
use palisade_protocol::signed::Signed;
use palisade_protocol::signing::LastSigned;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{BodyPlace, VoteKind};

use crate::messages::{HeightAndRound, block, proposal, vote};
use crate::node::ConsensusNode;
use crate::world::{chain, members, peer, secret};

pub(crate) const HEIGHT: Height = Height(1);
/// The index of the machine's own key.
pub(crate) const OWN: usize = 3;

pub(crate) struct ManualDriver {
    pub(crate) machine: Machine,
    /// Holds the machine's log and last-signed watermark, for restarts.
    pub(crate) disk: ConsensusNode,
    /// The blocks that the machine requested from peers.
    pub(crate) fetched: Vec<BlockId>,
    /// The blocks that the machine asked to validate.
    pub(crate) checked: Vec<BlockId>,
    /// The timers that the machine has set. None fires by itself.
    pub(crate) timers: Vec<(TimerId, Duration)>,
    /// The answer to every request to validate a block. With `None`, the test answers itself.
    verdict: Option<BlockValidity>,
}

impl ManualDriver {
    pub(crate) fn boot(disk: ConsensusNode, verdict: Option<BlockValidity>) -> Self {
        let (machine, effects) = Machine::boot(disk.start_values(|_| members(4))).unwrap();
        let mut driver = Self {
            machine,
            disk,
            fetched: Vec::new(),
            checked: Vec::new(),
            timers: Vec::new(),
            verdict,
        };
        driver.perform(effects);
        driver
    }

    pub(crate) fn step(&mut self, input: Input) {
        let effects = self.machine.step(input);
        self.perform(effects);
    }

    fn perform(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Wal { records, sign_mark, seq } => {
                    let last_signed = sign_mark.map(LastSigned::from);
                    self.disk.log.extend(records);
                    self.disk.last_signed = last_signed.or(self.disk.last_signed);
                    self.step(Input::Durable(seq));
                }
                Effect::Sign(message) => {
                    self.step(Input::Signed(Signed::sign(message, &secret(OWN), &chain())))
                }
                Effect::FetchBlock { id, .. } => self.fetched.push(id),
                Effect::Validate { height, id, .. } => {
                    self.checked.push(id);
                    if let Some(verdict) = self.verdict {
                        self.step(Input::Verdict { height, id, verdict });
                    }
                }
                Effect::SetTimer(id, after) => self.timers.push((id, after)),
                Effect::Halt(halt) => panic!("{halt}"),
                _ => {}
            }
        }
    }

    /// The index of the validator that proposes at this height and round.
    pub(crate) fn proposer(&self, (height, round): HeightAndRound) -> usize {
        let key = self.machine.window().proposer(height, Round(round));
        let is_key = |node: &usize| Some(secret(*node).public()) == key;
        (0..4).find(is_key).unwrap()
    }

    /// Those of `rounds` in which another validator proposes, each with the index of the proposer.
    pub(crate) fn turns(&self, height: Height, rounds: Range<u32>) -> Vec<(u32, usize)> {
        let turns = rounds.map(|round| (round, self.proposer((height, round))));
        turns.filter(|(_, node)| *node != OWN).collect()
    }

    /// Delivers the proposal of this turn's proposer, for a block that was built for this turn.
    pub(crate) fn propose(&mut self, turn: HeightAndRound, body: BodyPlace) -> BlockId {
        self.propose_built(turn, turn, body)
    }

    /// Like [`Self::propose`], but proposes the block that was built for the turn `built`.
    pub(crate) fn propose_built(
        &mut self,
        turn: HeightAndRound,
        built: HeightAndRound,
        body: BodyPlace,
    ) -> BlockId {
        let node = self.proposer(turn);
        let (id, bytes) = block(built);
        let message = proposal(node, turn, id, body).verify(&chain()).unwrap();
        let message = ReceivedMessage::Proposal(message);
        self.step(Input::Message(peer(node), message));
        if body == BodyPlace::Inline {
            self.step(Input::Block(peer(node), id, bytes));
        }
        id
    }

    pub(crate) fn vote(&mut self, node: usize, kind: VoteKind, round: u32, block: Option<BlockId>) {
        let message = vote(node, kind, (HEIGHT, round), block);
        let message = ReceivedMessage::Vote(message.verify(&chain()).unwrap());
        self.step(Input::Message(peer(node), message));
    }

    /// Makes the machine skip to `round`, with nil prevotes of two other validators in that round.
    pub(crate) fn enter(&mut self, round: u32) {
        (0..2).for_each(|node| self.vote(node, VoteKind::Prevote, round, None));
        assert_eq!(self.machine.round(), Round(round));
    }
}
