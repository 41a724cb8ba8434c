//! Duplicate detection for received messages. [`super::Gossip`] looks each message up
//! here before its signature is verified, and records the message afterwards.

use std::time::Duration;

use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::envelope::{EnvelopeHeader, EnvelopeKind, MAGIC};
use palisade_protocol::limits::ENVELOPE_HEADER_BYTES;

use super::validation_results::PendingMessages;
use crate::gossip::vote_slots::{SlotState, VoteSlots, has_slot};
use crate::rate_limits::seen_cache::SeenCache;
use crate::wire::topic::Topic;

/// Lifetime of the entries in [`MessageHistory::charged`]. It exceeds the validity of a
/// transaction: at most 1,000 blocks, at a default block interval of two seconds. Under heavy
/// load a [`SeenCache`] fills up and drops entries sooner; a replay of a dropped message is then
/// counted against its signer's limit again.
const CHARGED_LIFETIME: Duration = Duration::from_secs(3_600);

/// Messages that were verified before, and messages that are being verified.
#[derive(Debug)]
pub(super) struct MessageHistory {
    /// Digests of verified votes and proposals.
    pub(super) slots: VoteSlots,
    /// Digests of the wallet transactions that this node has verified or published.
    pub(super) seen: SeenCache,
    /// For each topic, the messages that have been counted against the rate limit of their signer.
    /// Each message counts only once. Otherwise anybody could use up a signer's limit by replaying
    /// its messages after they have left gossipsub's two-minute duplicate cache.
    pub(super) charged: [SeenCache; 4],
    pub(super) pending: PendingMessages,
}

impl Default for MessageHistory {
    fn default() -> Self {
        Self {
            slots: VoteSlots::default(),
            seen: SeenCache::default(),
            charged: Topic::ALL.map(|_| SeenCache::with_lifetime(CHARGED_LIFETIME)),
            pending: PendingMessages::default(),
        }
    }
}

impl MessageHistory {
    /// Starts a new generation in each [`SeenCache`] that is due, which drops its oldest entries.
    pub(super) fn rotate(&mut self, now: Duration) {
        self.seen.rotate(now);
        self.charged.iter_mut().for_each(|cache| cache.rotate(now));
    }

    /// Whether a message with this digest was verified before, or conflicts with two others.
    /// Certificates, evidence and validator transactions are always [`SlotState::Open`]: only
    /// gossipsub's cache drops their duplicates.
    pub(super) fn lookup(&self, header: &EnvelopeHeader, digest: Digest) -> SlotState {
        match header.kind {
            EnvelopeKind::Tx if self.seen.contains(&digest) => SlotState::Known,
            _ => self.slots.lookup(header, digest),
        }
    }
}

/// The hash that identifies a message; `None` if the envelope is truncated.
///
/// For votes and proposals the hash excludes the signature, because two signatures of the same vote
/// are not an equivocation. For all other messages it includes the signature, so that a copy with
/// an invalid signature is not mistaken for the verified message.
pub(super) fn message_digest(header: &EnvelopeHeader, bytes: &[u8]) -> Option<Digest> {
    let signed = signed_part(header, bytes)?;
    let hashed = if has_slot(header.kind) { signed } else { bytes };
    Some(sha256(hashed))
}

/// The signed part of an envelope, without magic, signature and block; `None` if truncated.
pub(super) fn signed_part<'a>(header: &EnvelopeHeader, bytes: &'a [u8]) -> Option<&'a [u8]> {
    bytes.get(MAGIC.len()..ENVELOPE_HEADER_BYTES.saturating_add(header.payload_len))
}
