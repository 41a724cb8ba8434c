//! Validation of gossip messages, the cheapest checks first.
//!
//! 1. [`crate::gossip::filter`]: topic, size, whether the peer may gossip, and its rate limits.
//! 2. `validate`: header, admission policy, rate limit of the signer, duplicates.
//! 3. [`crate::gossip::verify`]: the signature.
//! 4. `on_verify_result`: duplicates again, rate limit of the signer, delivery to the node, forwarding.
//!
//! Invalid messages are reported to gossipsub as ignored, not as rejected, because gossipsub would
//! blame every peer that has forwarded a copy. [`super::penalties`] penalizes only the peer
//! whose copy was validated.
//!
//! If a consensus message is dropped because of load or a ban, its round is marked as incomplete,
//! so that [`super::missing_votes`] requests the round's messages again.

use std::time::Duration;

use libp2p::PeerId;
use libp2p::gossipsub::{Message, MessageAcceptance, MessageId};
use protocol::envelope::{EnvelopeHeader, EnvelopeKind};
use protocol::units::Height;
use protocol::vote::BodyPlace;

use super::EventLoop;
use super::message_history::message_digest;
use crate::gossip::settings::PAYLOAD_BYTES_MAX;
use crate::gossip::topic::Topic;
use crate::gossip::tx_bundle;
use crate::gossip::verify::{
    EnvelopeSource, VerifiedMessage, VerifyJob, VerifyOutcome, VerifyResult, topic_of,
};
use crate::gossip::vote_slots::SlotState;
use crate::interface::event::{ConsensusEvent, EvidenceEvent, TxEvent};
use crate::interface::event_queues::SendResult;
use crate::interface::node_interface::Admission;
use crate::metrics::INBOUND;
use crate::penalties::peer_score::Offence;

/// Minimal time between two [`ConsensusEvent::PeerAhead`] events about one peer.
const PEER_AHEAD_INTERVAL: Duration = Duration::from_millis(250);

/// Validation result of one part of a message: a transaction of a bundle, or the whole message.
struct PartResult {
    /// Label of the `messages` metric.
    outcome: &'static str,
    offence: Option<Offence>,
}

impl PartResult {
    const ACCEPTED: Self = Self::without_offence("accepted");

    const fn without_offence(outcome: &'static str) -> Self {
        Self { outcome, offence: None }
    }

    const fn rejected(offence: Offence) -> Self {
        let outcome = "rejected";
        Self { outcome, offence: Some(offence) }
    }
}

impl EventLoop {
    /// Validates the parts of a message that gossipsub has received for the first time.
    pub(super) fn on_message(&mut self, peer: PeerId, id: MessageId, message: Message) {
        let bytes = message.data;
        self.metrics.count_bytes(INBOUND, bytes.len() as u64);
        let Some(topic) = self.topics.find(&message.topic) else {
            self.report_validation(&id, &peer, MessageAcceptance::Ignore);
            return;
        };
        let parts = match topic {
            Topic::Tx => tx_bundle::decode(&bytes),
            Topic::Consensus | Topic::Evidence | Topic::ValidatorTx => Ok(vec![bytes]),
        };
        // A malformed bundle counts as one part.
        let part_count = parts.as_ref().map_or(1, Vec::len);
        let now = self.now();
        self.history.pending.add(&id, part_count, now);
        let source = EnvelopeSource::Gossip(id);
        let Ok(parts) = parts else {
            return self.finish_part(
                topic,
                peer,
                &source,
                &PartResult::rejected(Offence::Malformed),
                None,
            );
        };
        for bytes in parts {
            if let Err(result) = self.validate(topic, peer, source.clone(), bytes) {
                self.finish_part(topic, peer, &source, &result, None);
            }
        }
    }

    /// Finishes one part of a message: counts it, penalizes the peer for an offence, and forwards
    /// the message after its last part. `forwardable` is the part itself if it was accepted.
    fn finish_part(
        &mut self,
        topic: Topic,
        peer: PeerId,
        source: &EnvelopeSource,
        result: &PartResult,
        forwardable: Option<Vec<u8>>,
    ) {
        self.metrics.count_messages(topic, INBOUND, result.outcome, 1);
        if let EnvelopeSource::Gossip(id) = source
            && let Some(validated) = self.history.pending.finish_part(id, forwardable)
        {
            let duration = self.now().saturating_sub(validated.received_at);
            let histogram = &self.metrics.validation_seconds;
            histogram.with_label_values(&[topic.name()]).observe(duration.as_secs_f64());
            self.forward(topic, peer, id.clone(), validated);
        }
        if let Some(offence) = result.offence {
            self.penalize(peer, offence, 1);
        }
    }

    /// Validates the envelopes of a `Voteset` exchange, whether we have asked for them or the peer
    /// has offered them. Valid ones are delivered to the node, but not forwarded.
    pub(super) fn validate_requested(&mut self, peer: PeerId, envelopes: Vec<Vec<u8>>) {
        for bytes in envelopes {
            if let Err(PartResult { offence: Some(offence), .. }) =
                self.validate(Topic::Consensus, peer, EnvelopeSource::Request, bytes)
            {
                self.penalize(peer, offence, 1);
            }
        }
    }

    /// Drops a banned peer's messages that still wait for verification, except wallet transactions.
    pub(super) fn discard_queued(&mut self, peer: &PeerId) {
        for job in self.verify_pool.remove_peer(peer) {
            self.mark_round_incomplete(&job.header);
            let result = PartResult::without_offence("ignored");
            self.finish_part(job.topic, job.peer, &job.source, &result, None);
        }
    }

    /// Checks an envelope (one signed message in its wire format) except for its signature, and
    /// queues it for [`crate::gossip::verify`]. Returns `Err` with the final result if it was not queued.
    fn validate(
        &mut self,
        topic: Topic,
        peer: PeerId,
        source: EnvelopeSource,
        bytes: Vec<u8>,
    ) -> Result<(), PartResult> {
        let malformed = || PartResult::rejected(Offence::Malformed);
        if bytes.len() > PAYLOAD_BYTES_MAX {
            return Err(malformed());
        }
        let header = EnvelopeHeader::parse(&bytes).map_err(|_| malformed())?;
        if topic_of(header.kind) != topic {
            return Err(malformed());
        }
        let admission = self.node.admission.admit(&header);
        match admission {
            Admission::Admit | Admission::Late => {}
            Admission::UnknownSigner => return Err(malformed()),
            Admission::Duplicate => return Err(PartResult::without_offence("duplicate")),
            Admission::Ignore => return Err(PartResult::without_offence("ignored")),
            Admission::FutureHeight => {
                self.report_peer_ahead(peer, header.height);
                return Err(PartResult::without_offence("ignored"));
            }
        }
        // Drop what a banned peer has sent before its connection closed. Wallet transactions are
        // exempt: one invalid transaction in a bundle must not suppress the others.
        if topic != Topic::Tx && self.bans.is_banned(&peer, self.now_ms()) {
            self.mark_round_incomplete(&header);
            return Err(PartResult::without_offence("ignored"));
        }
        if !self.signer_limits[topic.index()].may_send(&header.signer, self.now()) {
            return Err(self.signer_limit_exceeded(&header));
        }
        let digest = message_digest(&header, &bytes).ok_or_else(malformed)?;
        let requested = matches!(source, EnvelopeSource::Request);
        match self.history.lookup(&header, digest) {
            SlotState::Open => {}
            // A requested duplicate passes, because consensus may have missed the first copy.
            SlotState::Known if requested => {}
            SlotState::Known => return Err(PartResult::without_offence("duplicate")),
            SlotState::Full => return Err(PartResult::without_offence("ignored")),
        }
        let job = VerifyJob {
            topic,
            peer,
            source,
            header,
            admission,
            digest,
            bytes,
            submitted_at: self.now(),
        };
        self.verify_pool.submit(job).map_err(|job| {
            self.mark_round_incomplete(&job.header);
            PartResult::without_offence("overflow")
        })
    }

    /// Counts a message above the limit of its signer. The peer that forwarded it is not penalized.
    fn signer_limit_exceeded(&mut self, header: &EnvelopeHeader) -> PartResult {
        self.metrics.count_rate_limited("signer", 1);
        self.mark_round_incomplete(header);
        PartResult::without_offence("overflow")
    }

    /// Counts a new verified message against the limit of its signer; `false` if it exceeds it.
    fn charge_signer(&mut self, job: &VerifyJob) -> bool {
        let (now, topic_index) = (self.now(), job.topic.index());
        let is_allowed = self.signer_limits[topic_index].charge(&job.header.signer);
        // Remember the message so that a repetition is not charged again. Votes need no entry,
        // because `history.slots` records them. Proposals do, because `history.slots` omits those
        // that arrive without their block.
        if is_allowed && !matches!(job.header.kind, EnvelopeKind::Prevote | EnvelopeKind::Precommit)
        {
            self.history.charged[topic_index].insert(&job.digest, now);
        }
        is_allowed
    }

    /// Handles a result of [`crate::gossip::verify`].
    pub(super) fn on_verify_result(&mut self, result: VerifyResult) {
        let VerifyResult { mut job, outcome, duration } = result;
        let histogram = &self.metrics.verify_wait_seconds;
        histogram.with_label_values(&[job.topic.name()]).observe(duration.as_secs_f64());
        let result = match outcome {
            VerifyOutcome::Verified(message) => self.on_verified(&job, *message),
            VerifyOutcome::Invalid(offence) => PartResult::rejected(offence),
            VerifyOutcome::Expired => {
                self.mark_round_incomplete(&job.header);
                PartResult::without_offence("expired")
            }
        };
        let is_accepted = result.outcome == PartResult::ACCEPTED.outcome;
        let forwardable = is_accepted.then(|| std::mem::take(&mut job.bytes));
        self.finish_part(job.topic, job.peer, &job.source, &result, forwardable);
    }

    /// Delivers a verified message to the node, unless it is a duplicate or above a limit.
    fn on_verified(&mut self, job: &VerifyJob, message: VerifiedMessage) -> PartResult {
        let requested = matches!(job.source, EnvelopeSource::Request);
        let state = self.history.lookup(&job.header, job.digest);
        match state {
            SlotState::Full => return PartResult::without_offence("ignored"),
            SlotState::Known if !requested => return PartResult::without_offence("duplicate"),
            SlotState::Known | SlotState::Open => {}
        }
        let charged = &self.history.charged[job.topic.index()];
        let is_new = state == SlotState::Open && !charged.contains(&job.digest);
        if is_new && !self.charge_signer(job) {
            return self.signer_limit_exceeded(&job.header);
        }
        let lacks_block = lacks_block(&message);
        if self.deliver(job.peer, job.topic, message) == SendResult::Dropped {
            self.mark_round_incomplete(&job.header);
            return PartResult::without_offence("overflow");
        }
        if job.topic == Topic::Tx {
            let now = self.now();
            self.history.seen.insert(&job.digest, now);
        }
        // Useful peers are evicted last. Wallet transactions do not make a peer useful, because
        // anybody can create them.
        if is_new && job.topic != Topic::Tx {
            self.swarm.behaviour_mut().connection_limiter.mark_useful(&job.peer);
        }
        // A later copy with the block must not count as a duplicate.
        if !lacks_block {
            self.history.slots.insert(&job.header, job.digest);
        }
        if requested && state == SlotState::Open {
            self.metrics.pull_repairs.inc();
        }
        match job.admission {
            Admission::Late => PartResult::without_offence("late"),
            _ => PartResult::ACCEPTED,
        }
    }

    /// Sends a verified message to the event queue of its consumer.
    fn deliver(&self, peer: PeerId, topic: Topic, message: VerifiedMessage) -> SendResult {
        match message {
            VerifiedMessage::Vote(vote) => {
                self.events.consensus(ConsensusEvent::Vote { peer, vote })
            }
            VerifiedMessage::Proposal(proposal, block) => {
                self.events.consensus(ConsensusEvent::Proposal { peer, proposal, block })
            }
            VerifiedMessage::Certificate(certificate) => {
                self.events.consensus(ConsensusEvent::Certificate { peer, certificate })
            }
            VerifiedMessage::Pair(pair) => self.events.evidence(EvidenceEvent { peer, pair }),
            VerifiedMessage::Tx(tx) if topic == Topic::ValidatorTx => {
                self.events.validator_tx(TxEvent { peer, tx: *tx })
            }
            VerifiedMessage::Tx(tx) => self.events.tx(TxEvent { peer, tx: *tx }),
        }
    }

    /// Reports to consensus that a peer may be ahead of us, at most once per
    /// [`PEER_AHEAD_INTERVAL`].
    fn report_peer_ahead(&mut self, peer: PeerId, height: Height) {
        let now = self.now();
        let Some(entry) = self.peers.get_mut(&peer) else {
            return;
        };
        if entry.next_ahead_event_at > now {
            return;
        }
        entry.next_ahead_event_at = now + PEER_AHEAD_INTERVAL;
        self.send_to_consensus(ConsensusEvent::PeerAhead { peer, height });
    }
}

/// Whether `message` is a proposal that declares its block as inline but arrived without it.
fn lacks_block(message: &VerifiedMessage) -> bool {
    matches!(message, VerifiedMessage::Proposal(proposal, None)
        if proposal.message().body == BodyPlace::Inline)
}
