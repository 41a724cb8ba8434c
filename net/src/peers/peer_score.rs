//! Peer scores. An [`Offence`] lowers the score of a peer, and [`crate::peers::bans`] defines which scores
//! lead to a ban or to a *refusal* (a short ban). These scores are separate from gossipsub's.
//! Peers that belong to validators are not scored (`penalties`).
//!
//! Scores start at 0, and the sum of the penalties halves every 600 s. The first 49 messages above
//! a rate limit within 10 s cost no points, because honest peers send bursts. Independently of the
//! score, the first excess gossip message *mutes* a peer: its gossip is dropped for a few seconds.

use std::collections::HashMap;
use std::fmt::Display;
use std::time::Duration;

use libp2p::PeerId;
use palisade_protocol::envelope::EnvelopeHeader;

use crate::peers::bans::Sanction;

/// Misbehaviour that an honest peer never shows, however far it is ahead of this node or behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Offence {
    /// A gossip message above the size limit.
    OversizedMessage,
    /// A message on an unknown topic, or on that of another kind.
    WrongTopic,
    /// A message with gossipsub's own source, sequence number or signature, which we do not use.
    GossipFields,
    /// A bundle of transactions that does not decode.
    BadBundle,
    /// An envelope with an invalid header, or another length than that declares.
    BadEnvelope,
    /// An envelope whose payload does not decode as its kind.
    BadPayload,
    /// A gossiped proposal that declares its block as inline, and lacks it.
    MissingBlock,
    /// A proposal whose inline block is not the proposed one.
    SwappedBlock,
    /// An envelope whose header contradicts its transaction.
    TxHeaderMismatch,
    BadSignature,
    /// Messages or requests above a rate limit.
    Overflow,
    /// A malformed request or response.
    BrokenRequest,
    /// A chunk, tile or page of statements with a wrong hash, or an invalid snapshot offer.
    InvalidChunk,
    /// A block that is not the requested one, or whose certificate is malformed or invalid.
    InvalidBlock,
    /// A [`crate::PeerProof`] for another peer.
    ForeignProof,
    /// A job's input that does not match its transaction, or whose transaction is forged.
    ForgedInput,
}

impl Offence {
    pub const ALL: [Self; 16] = [
        Self::OversizedMessage,
        Self::WrongTopic,
        Self::GossipFields,
        Self::BadBundle,
        Self::BadEnvelope,
        Self::BadPayload,
        Self::MissingBlock,
        Self::SwappedBlock,
        Self::TxHeaderMismatch,
        Self::BadSignature,
        Self::Overflow,
        Self::BrokenRequest,
        Self::InvalidChunk,
        Self::InvalidBlock,
        Self::ForeignProof,
        Self::ForgedInput,
    ];

    /// The name in metrics and in stored bans. Dashboards and files depend on it, so it does not
    /// always match the name of the variant.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::OversizedMessage => "oversized_message",
            Self::WrongTopic => "wrong_topic",
            Self::GossipFields => "gossip_fields",
            Self::BadBundle => "bad_bundle",
            Self::BadEnvelope => "bad_envelope",
            Self::BadPayload => "bad_payload",
            Self::MissingBlock => "missing_block",
            Self::SwappedBlock => "swapped_block",
            Self::TxHeaderMismatch => "tx_header_mismatch",
            Self::BadSignature => "bad_signature",
            Self::Overflow => "overflow",
            Self::BrokenRequest => "broken_request",
            Self::InvalidChunk => "lying_chunk",
            Self::InvalidBlock => "lying_block",
            Self::ForeignProof => "foreign_proof",
            Self::ForgedInput => "forged_input",
        }
    }

    /// One case of this offence. `detail` says which check failed, and on what. It is logged, so it must
    /// not quote the peer's bytes.
    #[must_use]
    pub fn with_detail(self, detail: impl Display) -> Violation {
        Violation { offence: self, detail: detail.to_string() }
    }

    /// The points that one such offence subtracts from the score.
    const fn penalty(self) -> f64 {
        match self {
            Self::Overflow => 1.0,
            Self::BrokenRequest => 5.0,
            Self::InvalidChunk | Self::InvalidBlock | Self::ForgedInput => 10.0,
            // One of these is enough for a refusal.
            Self::OversizedMessage
            | Self::WrongTopic
            | Self::GossipFields
            | Self::BadBundle
            | Self::BadEnvelope
            | Self::BadPayload
            | Self::MissingBlock
            | Self::SwappedBlock
            | Self::TxHeaderMismatch
            | Self::BadSignature => 20.0,
            // Enough for a ban at once.
            Self::ForeignProof => 100.0,
        }
    }
}

/// An [`Offence`], with what the log needs to trace it to its cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub(crate) offence: Offence,
    pub(crate) detail: String,
}

impl Violation {
    /// Adds the message in which it was found.
    pub(crate) fn in_envelope(self, header: &EnvelopeHeader) -> Self {
        let EnvelopeHeader { kind, height, round, .. } = header;
        self.offence.with_detail(format_args!(
            "{kind:?} at height {height}, round {round}: {}",
            self.detail
        ))
    }
}

const HALF_LIFE: Duration = Duration::from_secs(600);
const OVERFLOW_WINDOW: Duration = Duration::from_secs(10);
/// Number of messages above a rate limit that cost nothing in each [`OVERFLOW_WINDOW`].
const OVERFLOW_ALLOWANCE: u32 = 49;
/// Maximal number of peers with a score; those with the fewest offences are removed first.
const ENTRIES_MAX: usize = 10_000;
/// Scores above this one are forgotten.
const NEGLIGIBLE_SCORE: f64 = -0.5;

#[derive(Debug, Default)]
struct ScoreEntry {
    /// The score at the time `updated_at`.
    score: f64,
    updated_at: Duration,
    /// Start of the current [`OVERFLOW_WINDOW`].
    overflow_since: Duration,
    /// Number of messages above a rate limit in that window.
    overflow_count: u32,
}

impl ScoreEntry {
    fn score(&self, now: Duration) -> f64 {
        let age = now.saturating_sub(self.updated_at).as_secs_f64();
        self.score * (-age / HALF_LIFE.as_secs_f64()).exp2()
    }

    /// Counts messages above a rate limit, and returns how many of them exceed
    /// [`OVERFLOW_ALLOWANCE`].
    fn count_overflow(&mut self, count: u32, now: Duration) -> u32 {
        if now.saturating_sub(self.overflow_since) >= OVERFLOW_WINDOW {
            self.overflow_since = now;
            self.overflow_count = 0;
        }
        let charged_before = self.overflow_count.saturating_sub(OVERFLOW_ALLOWANCE);
        self.overflow_count = self.overflow_count.saturating_add(count);
        self.overflow_count.saturating_sub(OVERFLOW_ALLOWANCE) - charged_before
    }
}

/// Scores of all peers with recent offences.
#[derive(Debug, Default)]
pub(crate) struct PeerScores {
    entries: HashMap<PeerId, ScoreEntry>,
}

impl PeerScores {
    /// Lowers the score of a peer for `count` offences of one kind, and returns the consequence.
    pub(crate) fn charge(
        &mut self,
        peer: PeerId,
        offence: Offence,
        count: u32,
        now: Duration,
    ) -> Sanction {
        self.ensure_capacity_for(&peer, now);
        let entry = self.entries.entry(peer).or_default();
        let charged = match offence {
            Offence::Overflow => entry.count_overflow(count, now),
            _ => count,
        };
        entry.score = entry.score(now) - f64::from(charged) * offence.penalty();
        entry.updated_at = now;
        // A burst within the allowance must not get a peer sanctioned again for its earlier
        // offences.
        if charged == 0 { Sanction::None } else { Sanction::for_score(entry.score) }
    }

    /// The current score, at most zero.
    pub(crate) fn score(&self, peer: &PeerId, now: Duration) -> f64 {
        self.entries.get(peer).map_or(0.0, |entry| entry.score(now))
    }

    /// Removes peers whose offences do not count any more.
    pub(crate) fn prune(&mut self, now: Duration) {
        // An entry also stays while its window is open, or pruning would renew the peer's
        // allowance.
        self.entries.retain(|_, entry| {
            entry.score(now) < NEGLIGIBLE_SCORE
                || now.saturating_sub(entry.overflow_since) < OVERFLOW_WINDOW
        });
        self.entries.shrink_to_fit();
    }

    /// Evicts one entry if the table is full and has no entry for `peer` yet.
    fn ensure_capacity_for(&mut self, peer: &PeerId, now: Duration) {
        if self.entries.len() < ENTRIES_MAX || self.entries.contains_key(peer) {
            return;
        }
        let scores = self.entries.iter().map(|(peer, entry)| (*peer, entry.score(now)));
        let highest = scores.max_by(|(_, a), (_, b)| a.total_cmp(b));
        if let Some((evicted, _)) = highest {
            self.entries.remove(&evicted);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1_000);

    #[test]
    fn five_invalid_blocks_lead_to_a_ban() {
        let mut scores = PeerScores::default();
        let peer = PeerId::random();
        let sanctions: Vec<Sanction> =
            (0..5).map(|_| scores.charge(peer, Offence::InvalidBlock, 1, NOW)).collect();
        let expected =
            [Sanction::None, Sanction::Refuse, Sanction::Refuse, Sanction::Refuse, Sanction::Ban];
        assert_eq!(sanctions, expected);
    }

    #[test]
    fn overflow_penalties_start_at_the_fiftieth_message() {
        let mut scores = PeerScores::default();
        let peer = PeerId::random();
        assert_eq!(scores.charge(peer, Offence::Overflow, 49, NOW), Sanction::None);
        assert_eq!(scores.score(&peer, NOW), 0.0);
        assert_eq!(scores.charge(peer, Offence::Overflow, 1, NOW), Sanction::None);
        assert_eq!(scores.score(&peer, NOW), -1.0);
        assert_eq!(scores.charge(peer, Offence::Overflow, 19, NOW), Sanction::Refuse);
    }

    #[test]
    fn overflow_count_resets_after_ten_seconds() {
        let mut scores = PeerScores::default();
        let peer = PeerId::random();
        for second in 0..100 {
            let now = NOW + Duration::from_secs(second);
            assert_eq!(scores.charge(peer, Offence::Overflow, 4, now), Sanction::None);
        }
        assert_eq!(scores.score(&peer, NOW + Duration::from_secs(100)), 0.0);
    }

    #[test]
    fn scores_halve_in_ten_minutes() {
        let mut scores = PeerScores::default();
        let peer = PeerId::random();
        scores.charge(peer, Offence::InvalidChunk, 1, NOW);
        let later = scores.score(&peer, NOW + HALF_LIFE);
        assert!((later + 5.0).abs() < 1e-9, "{later}");
        scores.prune(NOW + HALF_LIFE * 5);
        assert!(scores.entries.is_empty());
    }

    #[test]
    fn foreign_proof_bans_at_once() {
        let mut scores = PeerScores::default();
        assert_eq!(scores.charge(PeerId::random(), Offence::ForeignProof, 1, NOW), Sanction::Ban);
    }

    #[test]
    fn a_full_table_keeps_the_worst_scores() {
        let mut scores = PeerScores::default();
        let worst = PeerId::random();
        scores.charge(worst, Offence::InvalidBlock, 3, NOW);
        for _ in 0..ENTRIES_MAX + 50 {
            scores.charge(PeerId::random(), Offence::Overflow, 1, NOW);
        }
        assert!(scores.entries.len() <= ENTRIES_MAX);
        assert_eq!(scores.score(&worst, NOW), -30.0);
    }
}
