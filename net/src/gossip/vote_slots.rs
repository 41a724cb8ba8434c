//! Digests of verified votes and proposals, to detect duplicates before their signature is verified.
//!
//! A *slot* is a combination of signer, message kind, height and round. An honest signer sends one
//! message per slot. A second, different message is evidence of double signing, so it is verified
//! and forwarded as well; further messages are ignored. Only verified messages are stored, because
//! forged ones could otherwise fill the slots of honest signers.

use std::collections::{HashMap, VecDeque};

use palisade_protocol::digest::Digest;
use palisade_protocol::envelope::{EnvelopeHeader, EnvelopeKind};
use palisade_protocol::units::{Height, Round};

/// Public key of the signer, kind, height and round.
type VoteSlot = ([u8; 33], EnvelopeKind, Height, Round);

/// Maximal number of slots: over 100 rounds of 256 validators. The oldest are removed first, and
/// their messages are then no longer recognized as duplicates here.
const SLOTS_MAX: usize = 65_536;

/// Number of heights for which a slot is kept: twice as many as a node admits late messages for, so
/// an older message is dropped before its slot would be looked up.
const HEIGHTS_KEPT: u64 = 256;

/// The result of looking a message up in its slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SlotState {
    /// The message is new, and the slot contains at most one other.
    Open,
    /// The slot contains the message.
    Known,
    /// The slot contains two other messages.
    Full,
}

#[derive(Debug, Default)]
pub(crate) struct VoteSlots {
    /// The first message of each slot, and the second one if its signer has signed twice.
    digests: HashMap<VoteSlot, (Digest, Option<Digest>)>,
    /// All slots, the oldest first.
    order: VecDeque<VoteSlot>,
}

/// Whether a signer may send only one message of this kind for each round.
pub(crate) const fn has_slot(kind: EnvelopeKind) -> bool {
    matches!(kind, EnvelopeKind::Prevote | EnvelopeKind::Precommit | EnvelopeKind::Proposal)
}

const fn slot(header: &EnvelopeHeader) -> VoteSlot {
    (header.signer, header.kind, header.height, header.round)
}

impl VoteSlots {
    /// The state of the slot of a message with this header and digest.
    pub(crate) fn lookup(&self, header: &EnvelopeHeader, digest: Digest) -> SlotState {
        match self.digests.get(&slot(header)) {
            Some((first, _)) if *first == digest => SlotState::Known,
            Some((_, Some(second))) if *second == digest => SlotState::Known,
            Some((_, Some(_))) => SlotState::Full,
            Some((_, None)) | None => SlotState::Open,
        }
    }

    /// Adds a verified message, and returns the state that its slot had before. Kinds without slots
    /// are not stored and always return [`SlotState::Open`].
    pub(crate) fn insert(&mut self, header: &EnvelopeHeader, digest: Digest) -> SlotState {
        if !has_slot(header.kind) {
            return SlotState::Open;
        }
        let state = self.lookup(header, digest);
        if state != SlotState::Open {
            return state;
        }
        let slot = slot(header);
        match self.digests.get_mut(&slot) {
            Some((_, second)) => *second = Some(digest),
            None => {
                self.evict_old_slots(header.height);
                self.digests.insert(slot, (digest, None));
                self.order.push_back(slot);
            }
        }
        state
    }

    /// Removes the slots that are far below `newest`, and the oldest one if the table is full.
    fn evict_old_slots(&mut self, newest: Height) {
        while let Some(&oldest @ (_, _, height, _)) = self.order.front()
            && (self.order.len() >= SLOTS_MAX || height.plus(HEIGHTS_KEPT) < newest)
        {
            self.order.pop_front();
            self.digests.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::sha256;
    use palisade_protocol::vote::BodyPlace;

    use super::*;

    fn header(kind: EnvelopeKind, height: u64) -> EnvelopeHeader {
        EnvelopeHeader {
            kind,
            body: BodyPlace::Separate,
            signer: [2; 33],
            height: Height(height),
            round: Round(0),
            payload_len: 33,
        }
    }

    #[test]
    fn a_slot_takes_two_messages() {
        let mut slots = VoteSlots::default();
        let header = header(EnvelopeKind::Prevote, 1);
        let [a, b, c] = [b"a", b"b", b"c"].map(|value| sha256(value));
        assert_eq!(slots.insert(&header, a), SlotState::Open);
        assert_eq!(slots.insert(&header, a), SlotState::Known);
        assert_eq!(slots.insert(&header, b), SlotState::Open);
        assert_eq!(slots.insert(&header, c), SlotState::Full);
        assert_eq!(slots.lookup(&header, b), SlotState::Known);
    }

    #[test]
    fn lookups_do_not_change_a_slot() {
        let mut slots = VoteSlots::default();
        let header = header(EnvelopeKind::Precommit, 1);
        for value in 0..100u8 {
            assert_eq!(slots.lookup(&header, sha256(&[value])), SlotState::Open);
        }
        assert_eq!(slots.insert(&header, sha256(b"good")), SlotState::Open);
    }

    #[test]
    fn slots_of_old_heights_are_forgotten() {
        let mut slots = VoteSlots::default();
        let vote = |height| header(EnvelopeKind::Prevote, height);
        let digest = sha256(b"x");
        for height in 0..=1_000 {
            slots.insert(&vote(height), digest);
        }
        assert_eq!(slots.lookup(&vote(1_000 - HEIGHTS_KEPT), digest), SlotState::Known);
        assert_eq!(slots.digests.len() as u64, HEIGHTS_KEPT + 1);
    }

    #[test]
    fn table_is_bounded_and_certificates_have_no_slot() {
        let mut slots = VoteSlots::default();
        for round in (0..).map(Round).take(SLOTS_MAX + 10) {
            let vote = EnvelopeHeader { round, ..header(EnvelopeKind::Prevote, 1) };
            slots.insert(&vote, sha256(b"x"));
        }
        assert_eq!(slots.digests.len(), SLOTS_MAX);
        for value in 0..5u8 {
            let state = slots.insert(&header(EnvelopeKind::Certificate, 1), sha256(&[value]));
            assert_eq!(state, SlotState::Open);
        }
    }
}
