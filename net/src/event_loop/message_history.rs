//! Duplicate detection for received messages, before their signatures are verified.

use std::time::Duration;

use protocol::digest::{Digest, sha256};
use protocol::envelope::{EnvelopeHeader, EnvelopeKind, MAGIC};
use protocol::limits::ENVELOPE_HEADER_BYTES;

use super::validation_results::PendingMessages;
use crate::gossip::seen_cache::SeenCache;
use crate::gossip::vote_slots::{SlotState, VoteSlots, has_slot};
use crate::topic::Topic;

/// Lifetime of [`MessageHistory::charged`]. It exceeds the validity of a transaction, which is at most 1,000 blocks
/// of usually two seconds each.
const CHARGED_LIFETIME: Duration = Duration::from_secs(3_600);

/// Messages seen before, and messages that are being verified.
#[derive(Debug)]
pub(super) struct MessageHistory {
    /// Digests of verified votes and proposals.
    pub(super) slots: VoteSlots,
    /// Digests of verified wallet transactions.
    pub(super) seen: SeenCache,
    /// Messages that have been counted against the limit of their signer, by topic. Otherwise anybody
    /// could use it up by repeating messages after two minutes, when gossipsub has forgotten them.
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
    /// Drops entries that are older than the lifetime of their cache.
    pub(super) fn rotate(&mut self, now: Duration) {
        self.seen.rotate(now);
        self.charged.iter_mut().for_each(|topic| topic.rotate(now));
    }

    /// Whether a message with this digest was verified before, or conflicts with two others.
    pub(super) fn lookup(&self, header: &EnvelopeHeader, digest: Digest) -> SlotState {
        match header.kind {
            EnvelopeKind::Tx if self.seen.contains(&digest) => SlotState::Known,
            _ => self.slots.lookup(header, digest),
        }
    }
}

/// The hash that identifies a message; `None` if the envelope is incomplete. It does not cover the
/// signature of votes and proposals, because the same vote signed twice is no double signing. It covers
/// that of all other messages, so that a copy with an invalid signature does not count as verified.
pub(super) fn message_digest(header: &EnvelopeHeader, bytes: &[u8]) -> Option<Digest> {
    let signed = signed_part(header, bytes)?;
    let hashed = if has_slot(header.kind) { signed } else { bytes };
    Some(sha256(hashed))
}

/// The signed part of an envelope, without magic, signature and block; `None` if it is incomplete.
pub(super) fn signed_part<'a>(header: &EnvelopeHeader, bytes: &'a [u8]) -> Option<&'a [u8]> {
    bytes.get(MAGIC.len()..ENVELOPE_HEADER_BYTES.saturating_add(header.payload_len))
}
