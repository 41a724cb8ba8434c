//! Admission of consensus messages by their header, before any signature is verified.
//!
//! The network threads cannot access the [`Machine`], so they read an [`AdmissionWindow`]: an
//! immutable snapshot that the driver publishes after a step. The snapshot also holds the votes and
//! blocks that peers may request.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_protocol::digest::BlockId;
use palisade_protocol::envelope::{EnvelopeHeader, EnvelopeKind, seal_proposal, seal_vote};
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::roster::Roster;
use palisade_protocol::signing::{SignPoint, Step};
use palisade_protocol::units::{Height, Round};

use crate::host::CoreHost;
use crate::limits::{POOL_HEIGHTS, ROUNDS_AHEAD_MAX};
use crate::machine::Machine;
use crate::message_pool::{MessagePool, PoolMessage};
use crate::schedule::Rosters;

/// Decision on a message by its header. The network has checked its size and format, and verifies its
/// signature afterwards.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageAdmission {
    /// Verify the message, forward it to peers and pass it to the machine.
    Admit,
    /// The height is over, but the message may prove equivocation: verify it and pass it to the machine,
    /// do not forward it.
    Late,
    /// The height or round is too far ahead. This node may be behind, so the driver should pass
    /// [`crate::Input::Status`] with the message's height minus one as the peer's `tip`.
    Ahead,
    /// The validator set of that height is not known yet, or not kept any more.
    UnknownSet,
    /// The signer has already sent two conflicting messages for this height, round and step, so a
    /// further message adds nothing.
    Duplicate,
    /// The signer is not a validator at that height, or not the proposer of the round.
    NotAllowed,
    /// The message is not a vote, proposal or certificate.
    NotConsensus,
}

/// Snapshot of the machine for the network: admits messages and serves peers.
#[derive(Clone, Debug)]
pub struct AdmissionWindow {
    height: Height,
    round: Round,
    rosters: Rosters,
    pool: MessagePool,
    blocks: BTreeMap<BlockId, Arc<[u8]>>,
    is_checking_for_doppelganger: bool,
    silent_through: Height,
}

impl AdmissionWindow {
    pub(crate) fn new(host: &CoreHost, round: Round) -> Self {
        Self {
            height: host.height,
            round,
            rosters: host.schedule.rosters(),
            pool: host.pool.clone(),
            blocks: host.blocks.available(),
            is_checking_for_doppelganger: host.doppelganger_check.is_some(),
            silent_through: host.silent_through,
        }
    }

    /// Whether the doppelganger check is running, during which this node signs nothing.
    #[must_use]
    pub const fn is_checking_for_doppelganger(&self) -> bool {
        self.is_checking_for_doppelganger
    }

    /// As [`Machine::silent_through`].
    #[must_use]
    pub fn silent_through(&self) -> Option<Height> {
        (self.height <= self.silent_through).then_some(self.silent_through)
    }

    /// The height of the machine, as [`Machine::height`].
    #[must_use]
    pub const fn height(&self) -> Height {
        self.height
    }

    /// The round of the machine, as [`Machine::round`].
    #[must_use]
    pub const fn round(&self) -> Round {
        self.round
    }

    /// Decides on a message by its header, whose fields are not verified yet.
    #[must_use]
    pub fn admit(&self, header: &EnvelopeHeader) -> MessageAdmission {
        let rule = AdmissionRule { height: self.height, round: self.round, pool: &self.pool };
        rule.admit(header, self.rosters.get(&header.height).map(Arc::as_ref))
    }

    /// Key of the proposer of a round; `None` if the validator set of the height is not known.
    #[must_use]
    pub fn proposer(&self, height: Height, round: Round) -> Option<PublicKey> {
        let proposer = self.rosters.get(&height)?.proposer(round);
        proposer.map(|entry| entry.consensus_key)
    }

    /// Envelopes of the votes of a round and of its proposal, without the block. Heights that are decided
    /// are served as well.
    #[must_use]
    pub fn messages(&self, height: Height, round: Round) -> Vec<Vec<u8>> {
        let seal = |message: &PoolMessage| match message {
            PoolMessage::Vote(vote) => seal_vote(vote),
            PoolMessage::Proposal(proposal) => seal_proposal(proposal, &[]),
        };
        self.pool.round_messages(height, round).iter().map(seal).collect()
    }

    /// Canonical bytes of a block of this height or the next.
    #[must_use]
    pub fn block(&self, id: &BlockId) -> Option<Arc<[u8]>> {
        self.blocks.get(id).cloned()
    }
}

impl Machine {
    /// Like [`AdmissionWindow::admit`], but without taking a snapshot. The simulator uses this.
    #[must_use]
    pub fn admit(&self, header: &EnvelopeHeader) -> MessageAdmission {
        let rule =
            AdmissionRule { height: self.host.height, round: self.round(), pool: &self.host.pool };
        let set = self.host.schedule.get(header.height);
        rule.admit(header, set.map(|set| set.roster().as_ref()))
    }
}

/// State that the admission rule depends on, besides the validator set of the message's height.
struct AdmissionRule<'a> {
    height: Height,
    round: Round,
    pool: &'a MessagePool,
}

impl AdmissionRule<'_> {
    fn admit(&self, header: &EnvelopeHeader, roster: Option<&Roster>) -> MessageAdmission {
        let step = match header.kind {
            EnvelopeKind::Prevote => Some(Step::Prevote),
            EnvelopeKind::Precommit => Some(Step::Precommit),
            EnvelopeKind::Proposal => Some(Step::Propose),
            EnvelopeKind::Certificate => None,
            _ => return MessageAdmission::NotConsensus,
        };
        if InjectedFault::NoAdmissionFilter.is_active() {
            return MessageAdmission::Admit;
        }
        // The pool no longer has the message that this one could contradict.
        if header.height < self.height.minus(POOL_HEIGHTS) {
            return MessageAdmission::UnknownSet;
        }
        let current_round = if header.height == self.height { self.round } else { Round::ZERO };
        let round_max = current_round.saturating_add(Round(ROUNDS_AHEAD_MAX));
        let is_ahead = header.height > self.height.next()
            || (header.height >= self.height && header.round > round_max);
        if is_ahead {
            return MessageAdmission::Ahead;
        }
        match step {
            Some(step) => self.admit_signer(header, step, roster),
            // A certificate is signed with a session key. Only the ledger knows those keys, so the
            // driver checks the signer.
            None => self.admit_height(header.height),
        }
    }

    fn admit_signer(
        &self,
        header: &EnvelopeHeader,
        step: Step,
        roster: Option<&Roster>,
    ) -> MessageAdmission {
        let Some(roster) = roster else {
            return MessageAdmission::UnknownSet;
        };
        let member =
            roster.set().members().iter().find(|m| *m.consensus_key.as_bytes() == header.signer);
        let Some(member) = member else {
            return MessageAdmission::NotAllowed;
        };
        let key = member.consensus_key;
        let height = header.height;
        let round = header.round;
        let proposer = roster.proposer(round);
        if step == Step::Propose && proposer.is_none_or(|entry| entry.consensus_key != key) {
            return MessageAdmission::NotAllowed;
        }
        let point = SignPoint::new(height, round, step);
        // Otherwise an equivocator could have every node verify and forward any number of messages.
        if self.pool.has_equivocation(key, point) {
            return MessageAdmission::Duplicate;
        }
        self.admit_height(height)
    }

    fn admit_height(&self, height: Height) -> MessageAdmission {
        if height < self.height { MessageAdmission::Late } else { MessageAdmission::Admit }
    }
}
