//! Gossip of signed messages. [`Gossip`] validates those that peers send, and has [`forwarding`]
//! pass them on. [`publish`] sends this node's own messages. [`direct`] saves the forwarding
//! between validators that are connected.
//!
//! Validation runs the cheapest checks first:
//! 1. [`crate::swarm::gossip_filter`]: topic, size, whether the peer may gossip, and its rate limits.
//! 2. `validate`: header, admission policy, rate limit of the signer, duplicates.
//! 3. [`crate::gossip::verify`]: the signature.
//! 4. `on_verify_result`: duplicates again, rate limit of the signer, delivery to the node, forwarding.
//!
//! Invalid messages are reported to gossipsub as ignored, not as rejected, because gossipsub would
//! blame every peer that has forwarded a copy. [`crate::penalties`] penalizes only the peer
//! whose copy was validated.
//!
//! If a consensus message is dropped because of load, its round is marked as incomplete,
//! so that [`missing_votes`] requests the round's messages again.

mod direct;
mod forwarding;
mod message_history;
mod missing_votes;
mod publish;
mod validation_results;
pub(crate) mod verify;
pub(crate) mod vote_slots;

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use libp2p::PeerId;
use libp2p::gossipsub::{Message, MessageAcceptance, MessageId};
use palisade_protocol::digest::sha256;
use palisade_protocol::envelope::{EnvelopeHeader, EnvelopeKind};
use palisade_protocol::units::Height;
use palisade_protocol::vote::BodyPlace;
use tokio::sync::mpsc;

use self::direct::DirectDelivery;
use self::forwarding::{Forward, Forwarder, report_validation};
use self::message_history::{MessageHistory, message_digest};
use self::missing_votes::MissingVotes;
use self::publish::GossipPublisher;
use self::verify::{
    EnvelopeSource, VerifiedMessage, VerifyJob, VerifyOutcome, VerifyPool, VerifyResult, decode_tx,
    parse_envelope,
};
use self::vote_slots::SlotState;
use crate::connections::Connections;
use crate::environment::Environment;
use crate::interface::event::{ConsensusEvent, EvidenceEvent, TxEvent};
use crate::interface::event_queues::SendResult;
use crate::interface::node_interface::{GossipAdmission, TxPrecheck};
use crate::metrics::INBOUND;
use crate::peers::peer_score::{Offence, Violation};
use crate::rate_limits::Rate;
use crate::rate_limits::per_signer::SignerBuckets;
use crate::rate_limits::token_bucket::{Taken, TokenBuckets};
use crate::rate_limits::unstaked_budget::message_cost;
use crate::requests::outbound::OutboundRequests;
use crate::wire::topic::{PAYLOAD_BYTES_MAX, Topic, topic_of};
use crate::wire::{WireError, tx_bundle};

/// Minimal time between two [`ConsensusEvent::PeerAhead`] events about one peer.
const PEER_AHEAD_INTERVAL: Duration = Duration::from_millis(250);
/// A vote whose height is over is forwarded only while the votes of its signer stay below this rate. All
/// votes of a distant validator can be late, and nodes without a link to it would take it for absent.
const LATE_VOTE_RATE: Rate = Rate::per_second(4, 1);

/// Validation result of one part of a message: a transaction of a bundle, or the whole message.
struct PartResult {
    /// Label of the `messages` metric.
    outcome: &'static str,
    offence: Option<Violation>,
}

impl PartResult {
    const ACCEPTED: Self = Self::without_offence("accepted");

    const fn without_offence(outcome: &'static str) -> Self {
        Self { outcome, offence: None }
    }

    const fn rejected(offence: Violation) -> Self {
        Self { outcome: "rejected", offence: Some(offence) }
    }
}

/// The state of gossip. Its methods return the offences of peers, and the caller penalizes them.
pub(crate) struct Gossip {
    env: Arc<Environment>,
    /// Declared before `verify_pool` so that it is dropped first: dropping the pool joins its
    /// threads, which may be blocked on sending to this channel.
    verify_results: mpsc::Receiver<VerifyResult>,
    verify_pool: VerifyPool,
    history: MessageHistory,
    /// Rate limits for each signer, by [`Topic::index`].
    signer_limits: [SignerBuckets; 4],
    /// All unstaked peers share the key `None`.
    unpayable_limits: TokenBuckets<Option<PeerId>>,
    /// By signer; see [`LATE_VOTE_RATE`].
    forwarded_votes: TokenBuckets<[u8; 33]>,
    publisher: GossipPublisher,
    forwarder: Forwarder,
    direct: DirectDelivery,
    missing_votes: MissingVotes,
}

impl Gossip {
    /// Starts the threads that verify signatures.
    pub(crate) fn start(env: Arc<Environment>, connections: &Connections) -> io::Result<Self> {
        let limits = &env.config.limits;
        let clock = &env.config.clock;
        let failed_checks = connections.behaviour().gossip_filter.failed_checks.clone();
        let (verify_pool, verify_results) =
            VerifyPool::start(env.config.chain, limits, failed_checks, clock)?;
        Ok(Self {
            verify_results,
            verify_pool,
            history: MessageHistory::default(),
            signer_limits: Topic::ALL
                .map(|topic| SignerBuckets::new(limits.topic(topic).signer_messages, clock)),
            unpayable_limits: TokenBuckets::new(limits.unpayable_txs, clock),
            forwarded_votes: TokenBuckets::new(LATE_VOTE_RATE, clock),
            publisher: GossipPublisher::new(Arc::clone(&env)),
            forwarder: Forwarder::default(),
            direct: DirectDelivery::new(Arc::clone(&env)),
            missing_votes: MissingVotes::new(Arc::clone(&env)),
            env,
        })
    }

    pub(crate) const fn missing_votes(&self) -> &MissingVotes {
        &self.missing_votes
    }

    pub(crate) const fn direct_mut(&mut self) -> &mut DirectDelivery {
        &mut self.direct
    }

    /// Handles the messages that a validator has found missing from this node's inventory.
    pub(crate) fn on_repair_response(
        &mut self,
        connections: &mut Connections,
        peer: PeerId,
        envelopes: Vec<Vec<u8>>,
    ) -> Result<(), WireError> {
        self.direct.on_response(connections, &self.history.pending, peer, envelopes)
    }

    /// Publishes an envelope of this node.
    pub(crate) fn publish(&mut self, connections: &mut Connections, topic: Topic, bytes: Vec<u8>) {
        self.direct.on_published(&bytes);
        self.publisher.publish(connections, &mut self.history.seen, topic, bytes);
    }

    /// Publishes wallet transactions of this node once more.
    pub(crate) fn publish_again(&self, connections: &mut Connections, envelopes: &[Vec<u8>]) {
        self.publisher.publish_again(connections, envelopes);
    }

    /// Publishes any bytes, regardless of rate limits.
    #[cfg(feature = "hostile")]
    pub(crate) fn publish_raw(&self, connections: &mut Connections, topic: Topic, bytes: Vec<u8>) {
        self.publisher.publish_now(connections, topic, bytes);
    }

    /// Sends the bundles and forwards the messages whose delay is over.
    pub(crate) fn poll_timers(&mut self, connections: &mut Connections, cx: &mut Context<'_>) {
        self.publisher.poll_timer(connections, &mut self.history.seen, cx);
        self.forwarder.poll_timer(connections, &self.publisher, cx);
    }

    /// Publishes the messages that have waited for our rate limits, and requests missing votes.
    pub(crate) fn on_tick(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        now: Duration,
    ) {
        for topic in [Topic::Evidence, Topic::ValidatorTx] {
            self.publisher.publish_queued(connections, topic);
        }
        self.publisher.publish_bundles(connections, &mut self.history.seen);
        self.forwarder.send_collected(connections, &self.publisher);
        self.history.rotate(now);
        self.missing_votes.request_missing_votes(connections, outbound);
    }

    /// Frees the rate limit buckets that are no longer needed.
    pub(crate) fn prune(&mut self, now: Duration) {
        self.signer_limits.iter_mut().for_each(|buckets| buckets.prune(now));
        self.unpayable_limits.prune();
        self.forwarded_votes.prune();
    }

    /// Validates the parts of a message that gossipsub has received for the first time. Returns the
    /// offences of the peer, at most one for each part.
    #[must_use]
    pub(crate) fn on_message(
        &mut self,
        connections: &mut Connections,
        peer: PeerId,
        id: MessageId,
        message: Message,
    ) -> Vec<Violation> {
        // This is from `GossipPublisher::forward_bundle`.
        if peer == self.env.local {
            return Vec::new();
        }
        let bytes = message.data;
        self.env.metrics.count_bytes(INBOUND, bytes.len() as u64);
        let Some(topic) = self.env.topics.find(&message.topic) else {
            report_validation(connections, &id, &peer, MessageAcceptance::Ignore);
            return Vec::new();
        };
        let parts = match topic {
            Topic::Tx => unpack_bundle(&bytes),
            Topic::Consensus | Topic::Evidence | Topic::ValidatorTx => Ok(vec![bytes]),
        };
        // A malformed bundle counts as one part.
        let part_count = parts.as_ref().map_or(1, Vec::len);
        self.history.pending.add(&id, part_count, self.env.now());
        let source = EnvelopeSource::Gossip(id);
        let parts = match parts {
            Ok(parts) => parts,
            Err(result) => {
                self.finish_part(connections, topic, peer, &source, result.outcome, None);
                return Vec::from_iter(result.offence);
            }
        };
        let mut offences = Vec::new();
        for bytes in parts {
            if let Err(result) = self.validate(connections, topic, peer, source.clone(), bytes) {
                self.finish_part(connections, topic, peer, &source, result.outcome, None);
                offences.extend(result.offence);
            }
        }
        offences
    }

    /// As [`Self::on_message`], for a bundle that has bypassed gossipsub.
    #[must_use]
    pub(crate) fn on_transactions(
        &mut self,
        connections: &mut Connections,
        peer: PeerId,
        bundle: &[u8],
    ) -> Vec<Violation> {
        self.env.metrics.count_bytes(INBOUND, bundle.len() as u64);
        let parts = match unpack_bundle(bundle) {
            Ok(parts) => parts,
            Err(result) => {
                self.env.metrics.count_messages(Topic::Tx, INBOUND, result.outcome, 1);
                connections.behaviour().gossip_filter.on_useless_tx(&peer, bundle.len());
                return Vec::from_iter(result.offence);
            }
        };
        let mut offences = Vec::new();
        for bytes in parts {
            let digest = sha256(&bytes);
            let length = bytes.len();
            let filter = &mut connections.behaviour_mut().gossip_filter;
            if self.history.seen.contains(&digest)
                && filter.record_copy(&peer, digest.as_ref(), length)
            {
                self.env.metrics.count_messages(Topic::Tx, INBOUND, "duplicate", 1);
            } else if let Err(result) =
                self.validate(connections, Topic::Tx, peer, EnvelopeSource::Uncached, bytes)
            {
                self.env.metrics.count_messages(Topic::Tx, INBOUND, result.outcome, 1);
                connections.behaviour().gossip_filter.on_useless_tx(&peer, length);
                offences.extend(result.offence);
            }
        }
        offences
    }

    /// Finishes one part of a message: counts its outcome, and forwards the message after its last
    /// part. `forwardable` is the part itself if it was accepted.
    fn finish_part(
        &mut self,
        connections: &mut Connections,
        topic: Topic,
        peer: PeerId,
        source: &EnvelopeSource,
        outcome: &str,
        forwardable: Option<Vec<u8>>,
    ) {
        self.env.metrics.count_messages(topic, INBOUND, outcome, 1);
        if let EnvelopeSource::Gossip(id) = source
            && let Some(validated) = self.history.pending.finish_part(id, forwardable)
        {
            if validated.forwardable.is_empty() && outcome != "late" {
                connections.behaviour_mut().gossip_filter.forget(id);
            }
            let duration = self.env.now().saturating_sub(validated.received_at);
            let histogram = &self.env.metrics.validation_seconds;
            histogram.with_label_values(&[topic.name()]).observe(duration.as_secs_f64());
            let skipped = match validated.forwardable.as_slice() {
                [envelope] => self.direct.peers_to_skip(connections.peers(), &peer, envelope),
                _ => Vec::new(),
            };
            let message = Forward { topic, source: peer, id: id.clone(), validated, skipped };
            self.forwarder.forward(connections, &self.publisher, message);
        }
    }

    /// Validates an envelope of a `Voteset` exchange, whether we have asked for it or the peer has
    /// offered it. A valid one is delivered to the node, but not forwarded.
    #[must_use]
    pub(crate) fn validate_requested(
        &mut self,
        connections: &mut Connections,
        peer: PeerId,
        bytes: Vec<u8>,
    ) -> Option<Violation> {
        let source = EnvelopeSource::Request;
        self.validate(connections, Topic::Consensus, peer, source, bytes).err()?.offence
    }

    /// Checks an envelope (one signed message in its wire format) except for its signature, and
    /// queues it for [`crate::gossip::verify`]. Returns `Err` with the final result if it was not queued.
    fn validate(
        &mut self,
        connections: &mut Connections,
        topic: Topic,
        peer: PeerId,
        source: EnvelopeSource,
        bytes: Vec<u8>,
    ) -> Result<(), PartResult> {
        let header = check_header(topic, &bytes).map_err(PartResult::rejected)?;
        let rejected = |violation: Violation| PartResult::rejected(violation.in_envelope(&header));
        let admission = match self.env.node.admission.admit(&header) {
            GossipAdmission::Admit if topic == Topic::Tx => self
                .precheck_tx((!connections.is_unstaked(&peer)).then_some(peer), &bytes)
                .map_err(rejected)?,
            admission => admission,
        };
        match admission {
            GossipAdmission::Admit | GossipAdmission::Late => {}
            GossipAdmission::Duplicate => return Err(PartResult::without_offence("duplicate")),
            GossipAdmission::Ignore => return Err(PartResult::without_offence("ignored")),
            GossipAdmission::FutureHeight => {
                // The header is not verified, so the height is only a hint.
                self.report_peer_ahead(connections, peer, header.height);
                return Err(PartResult::without_offence("ignored"));
            }
        }
        if !self.signer_limits[topic.index()].may_send(&header.signer, self.env.now()) {
            return Err(self.signer_limit_exceeded(&header));
        }
        let digest = message_digest(&header, &bytes).ok_or_else(|| {
            rejected(Offence::BadEnvelope.with_detail("its payload is cut short"))
        })?;
        let requested = matches!(source, EnvelopeSource::Request);
        match self.history.lookup(&header, digest) {
            SlotState::Open => {}
            // A requested duplicate passes, because consensus may have missed the first copy.
            SlotState::Known if requested => {}
            SlotState::Known => return Err(PartResult::without_offence("duplicate")),
            // Two conflicting messages prove the offence. Further ones would only cost signature
            // checks.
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
            submitted_at: self.env.now(),
        };
        self.verify_pool.submit(job).map_err(|job| {
            self.missing_votes.mark_round_incomplete(&job.header);
            PartResult::without_offence("overflow")
        })
    }

    /// Admits a wallet's transaction by the state of its account. Anybody can
    /// sign transactions, so only those that can pay a fee get the high limits of [`Topic::Tx`].
    fn precheck_tx(
        &self,
        peer: Option<PeerId>,
        bytes: &[u8],
    ) -> Result<GossipAdmission, Violation> {
        let tx = decode_tx(&parse_envelope(bytes)?)?;
        match self.env.node.admission.precheck_tx(&tx.message) {
            TxPrecheck::Payable => Ok(GossipAdmission::Admit),
            // This node may lack the block that funds the account.
            TxPrecheck::Unpayable if self.unpayable_limits.take(&peer, 1) == Taken::Yes => {
                Ok(GossipAdmission::Late)
            }
            // The peer may lack the block that has emptied it.
            TxPrecheck::Unpayable | TxPrecheck::Ignore => Ok(GossipAdmission::Ignore),
        }
    }

    /// Counts a message above the limit of its signer. The peer that forwarded it is not penalized.
    fn signer_limit_exceeded(&mut self, header: &EnvelopeHeader) -> PartResult {
        self.env.metrics.count_rate_limited("signer", 1);
        self.missing_votes.mark_round_incomplete(header);
        PartResult::without_offence("overflow")
    }

    /// Counts a new verified message against the limit of its signer; `false` if it exceeds it.
    fn charge_signer(&mut self, job: &VerifyJob) -> bool {
        let now = self.env.now();
        let topic_index = job.topic.index();
        let is_allowed = self.signer_limits[topic_index].charge(&job.header.signer);
        // Remember the message so that a duplicate is not charged again. Votes need no entry,
        // because `history.slots` records them. Proposals do, because `history.slots` omits those
        // that arrive without their block.
        if is_allowed && !matches!(job.header.kind, EnvelopeKind::Prevote | EnvelopeKind::Precommit)
        {
            self.history.charged[topic_index].insert(&job.digest, now);
        }
        is_allowed
    }

    /// The next result of [`verify`].
    pub(crate) fn poll_verify_result(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<VerifyResult>> {
        self.verify_results.poll_recv(cx)
    }

    /// Handles a result of [`crate::gossip::verify`]. Returns the offence of the peer, if any.
    #[must_use]
    pub(crate) fn on_verify_result(
        &mut self,
        connections: &mut Connections,
        result: VerifyResult,
    ) -> Option<Violation> {
        let VerifyResult { mut job, outcome, duration } = result;
        let histogram = &self.env.metrics.verify_wait_seconds;
        histogram.with_label_values(&[job.topic.name()]).observe(duration.as_secs_f64());
        let result = match outcome {
            VerifyOutcome::Verified(message) => self.on_verified(connections, &job, *message),
            VerifyOutcome::Invalid(violation) => {
                PartResult::rejected(violation.in_envelope(&job.header))
            }
            VerifyOutcome::Expired => {
                self.missing_votes.mark_round_incomplete(&job.header);
                PartResult::without_offence("expired")
            }
        };
        let is_accepted = result.outcome == PartResult::ACCEPTED.outcome;
        if matches!(job.source, EnvelopeSource::Uncached) {
            if is_accepted {
                self.forwarder.collect(connections, &self.publisher, vec![job.bytes.clone()]);
            } else {
                connections.behaviour().gossip_filter.on_useless_tx(&job.peer, job.bytes.len());
            }
        }
        let shows_presence = (is_accepted || result.outcome == "late")
            && matches!(job.source, EnvelopeSource::Gossip(_))
            && matches!(job.header.kind, EnvelopeKind::Prevote | EnvelopeKind::Precommit)
            && self.forwarded_votes.take(&job.header.signer, 1) == Taken::Yes;
        let forwardable = (is_accepted || shows_presence).then(|| std::mem::take(&mut job.bytes));
        self.finish_part(
            connections,
            job.topic,
            job.peer,
            &job.source,
            result.outcome,
            forwardable,
        );
        result.offence
    }

    /// Delivers a verified message to the node, unless it is a duplicate or above a limit.
    fn on_verified(
        &mut self,
        connections: &mut Connections,
        job: &VerifyJob,
        message: VerifiedMessage,
    ) -> PartResult {
        let requested = matches!(job.source, EnvelopeSource::Request);
        // Looked up again, because another copy may have been verified while this one waited.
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
        // A message is recorded as seen only below, so that one which is dropped here is accepted
        // when it comes again.
        if self.deliver(job.peer, job.topic, message) == SendResult::Dropped {
            self.missing_votes.mark_round_incomplete(&job.header);
            return PartResult::without_offence("overflow");
        }
        if job.topic == Topic::Tx {
            let now = self.env.now();
            self.history.seen.insert(&job.digest, now);
        }
        // Useful peers are evicted last. Wallet transactions do not make a peer useful, because
        // anybody can create them.
        if is_new
            && job.topic != Topic::Tx
            && let Some(entry) = connections.peers_mut().get_mut(&job.peer)
        {
            entry.useful_at = Some(self.env.now());
        }
        // Only a new message is refunded, or a peer could repeat a valid one for free.
        if is_new && matches!(job.source, EnvelopeSource::Gossip(_)) {
            connections
                .behaviour_mut()
                .gossip_filter
                .budget
                .refund(&job.peer, message_cost(&job.bytes));
        }
        // A later copy with the block must not count as a duplicate.
        if !lacks_block && state == SlotState::Open {
            self.history.slots.insert(&job.header, job.digest);
            self.direct.on_verified(connections.peers(), job);
        }
        if requested && state == SlotState::Open {
            self.env.metrics.pull_repairs.inc();
        }
        match job.admission {
            GossipAdmission::Late => PartResult::without_offence("late"),
            _ => PartResult::ACCEPTED,
        }
    }

    /// Sends a verified message to the event queue of its consumer.
    fn deliver(&self, peer: PeerId, topic: Topic, message: VerifiedMessage) -> SendResult {
        match message {
            VerifiedMessage::Vote(vote) => {
                self.env.events.consensus.send(ConsensusEvent::Vote { peer, vote })
            }
            VerifiedMessage::Proposal(proposal, block) => {
                self.env.events.consensus.send(ConsensusEvent::Proposal { peer, proposal, block })
            }
            VerifiedMessage::Certificate(certificate) => {
                self.env.events.consensus.send(ConsensusEvent::Certificate { peer, certificate })
            }
            VerifiedMessage::Pair(pair) => {
                self.env.events.evidence.send(EvidenceEvent { peer, pair })
            }
            VerifiedMessage::Tx(tx) if topic == Topic::ValidatorTx => {
                self.env.events.validator_tx.send(TxEvent { peer, tx: *tx })
            }
            VerifiedMessage::Tx(tx) => self.env.events.tx.send(TxEvent { peer, tx: *tx }),
        }
    }

    /// Reports to consensus that a peer may be ahead of us, at most once per
    /// [`PEER_AHEAD_INTERVAL`].
    fn report_peer_ahead(&self, connections: &mut Connections, peer: PeerId, height: Height) {
        let now = self.env.now();
        let Some(entry) = connections.peers_mut().get_mut(&peer) else {
            return;
        };
        if entry.next_ahead_event_at > now {
            return;
        }
        entry.next_ahead_event_at = now + PEER_AHEAD_INTERVAL;
        self.env.send_to_consensus(ConsensusEvent::PeerAhead { peer, height });
    }
}

fn unpack_bundle(bundle: &[u8]) -> Result<Vec<Vec<u8>>, PartResult> {
    tx_bundle::unpack(bundle).map_err(|error| {
        let detail = format!("bundle of {} bytes: {error}", bundle.len());
        PartResult::rejected(Offence::BadBundle.with_detail(detail))
    })
}

/// Reads the header of an envelope that has arrived on `topic`.
fn check_header(topic: Topic, bytes: &[u8]) -> Result<EnvelopeHeader, Violation> {
    let subject = || format!("{} bytes on the topic {}", bytes.len(), topic.name());
    if bytes.len() > PAYLOAD_BYTES_MAX {
        return Err(Offence::OversizedMessage.with_detail(subject()));
    }
    let header = EnvelopeHeader::parse(bytes).map_err(|error| {
        Offence::BadEnvelope.with_detail(format_args!("{}: {error}", subject()))
    })?;
    if topic_of(header.kind) != topic {
        return Err(Offence::WrongTopic.with_detail(subject()).in_envelope(&header));
    }
    Ok(header)
}

/// Whether `message` is a proposal that declares its block as inline but arrived without it.
fn lacks_block(message: &VerifiedMessage) -> bool {
    matches!(message, VerifiedMessage::Proposal(proposal, None)
        if proposal.message().body == BodyPlace::Inline)
}

#[cfg(test)]
mod tests {
    use palisade_protocol::envelope::seal_tx;
    use palisade_protocol::keys::{SecretKey, Signature};

    use super::*;

    #[test]
    fn a_violation_names_the_check_and_the_message() {
        let signer = SecretKey::from_bytes(&[1; 32]).unwrap().public();
        let tx = seal_tx(EnvelopeKind::Tx, &[], signer, Height(9), &Signature([0; 64]));
        for (bytes, name, detail) in [
            (vec![0; 50_000], "oversized_message", "50000 bytes on the topic cons"),
            (vec![0; 200], "bad_envelope", "200 bytes on the topic cons: not an envelope"),
            (tx, "wrong_topic", "Tx at height 9, round 0: 121 bytes on the topic cons"),
        ] {
            let violation = check_header(Topic::Consensus, &bytes).unwrap_err();
            assert_eq!(violation.offence.name(), name);
            assert_eq!(violation.detail, detail);
        }
    }
}
