//! Publishes this node's own messages on gossip.
//!
//! Peers penalize a node that exceeds their rate limits, so messages wait in one queue per topic
//! until our own, lower limit allows them. Consensus messages skip the queue. Wallet transactions
//! are sent in bundles ([`tx_bundle`]).

use std::cell::Cell;
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use libp2p::gossipsub::{MessageAcceptance, PublishError};
use palisade_protocol::digest::Digest;
use palisade_protocol::envelope::EnvelopeHeader;
use tokio::time::Sleep;

use super::direct::repairable_header;
use super::forwarding::{report_validation, stop_needless_announcements};
use super::message_history::message_digest;
use super::vote_slots::has_slot;
use crate::clock::Clock;
use crate::connections::Connections;
use crate::environment::Environment;
use crate::metrics::OUTBOUND;
use crate::rate_limits::TopicLimits;
use crate::rate_limits::seen_cache::SeenCache;
use crate::rate_limits::token_bucket::{Taken, TokenBuckets};
use crate::swarm::gossip_settings::message_id;
use crate::wire::topic::Topic;
use crate::wire::tx_bundle;

/// Maximal number of messages that wait for our rate limit, for each topic. Further messages are
/// dropped, which only a metric shows.
const PUBLISH_QUEUE_MAX: usize = 2_048;
/// Wallet transactions are gossiped in bundles. After a bundle, the next one waits this long to
/// fill up.
const BUNDLE_DELAY: Duration = Duration::from_millis(20);

/// Messages to publish on one topic, and our own rate limit, which is below the limit of our peers.
struct PublishQueue {
    messages: TokenBuckets<()>,
    bytes: TokenBuckets<()>,
    /// Whether a token of `messages` was taken for a message that `bytes` refused. The next message
    /// uses it, because a token cannot be returned.
    has_spare_token: Cell<bool>,
    waiting: VecDeque<Vec<u8>>,
}

impl PublishQueue {
    fn new(limits: &TopicLimits, clock: &Clock) -> Self {
        Self {
            messages: TokenBuckets::new(limits.peer_messages.for_sender(), clock),
            bytes: TokenBuckets::new(limits.peer_bytes.for_sender(), clock),
            has_spare_token: Cell::new(false),
            waiting: VecDeque::new(),
        }
    }

    /// Counts a message of `length` bytes against the rate limit. Returns `false`, and counts
    /// nothing, if the message exceeds the limit.
    fn take_tokens(&self, length: usize) -> bool {
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        let has_token = self.has_spare_token.take() || self.messages.take(&(), 1) == Taken::Yes;
        // A message longer than the burst (`Taken::Oversize`) is allowed, or it would wait forever.
        let is_allowed = has_token && self.bytes.take(&(), length) != Taken::Empty;
        self.has_spare_token.set(has_token && !is_allowed);
        is_allowed
    }

    /// Counts a message that is sent even if it exceeds the rate limit.
    fn count_sent(&self, length: usize) {
        if !self.take_tokens(length) {
            // The message is sent, so it uses up the token that `take_tokens` may have kept.
            self.has_spare_token.set(false);
        }
    }
}

/// This node's messages that wait to be gossiped, and its rate limits for all that it gossips.
pub(super) struct GossipPublisher {
    env: Arc<Environment>,
    /// By [`Topic::index`].
    queues: [PublishQueue; 4],
    /// Started when a bundle is sent. Only full bundles are sent until it elapses or the next tick
    /// occurs.
    bundle_timer: Option<Pin<Box<Sleep>>>,
}

impl GossipPublisher {
    pub(super) fn new(env: Arc<Environment>) -> Self {
        let limits = &env.config.limits;
        let clock = &env.config.clock;
        let queues = Topic::ALL.map(|topic| PublishQueue::new(limits.topic(topic), clock));
        Self { env, queues, bundle_timer: None }
    }

    /// Publishes an envelope of this node. Consensus messages are never delayed, but they take
    /// tokens from the rate limit, which leaves fewer for forwarding certificates.
    pub(super) fn publish(
        &mut self,
        connections: &mut Connections,
        seen: &mut SeenCache,
        topic: Topic,
        bytes: Vec<u8>,
    ) {
        let queue = &mut self.queues[topic.index()];
        if topic == Topic::Consensus {
            queue.count_sent(bytes.len());
            self.publish_now(connections, topic, bytes);
            return;
        }
        if queue.waiting.len() >= PUBLISH_QUEUE_MAX {
            return self.env.metrics.count_messages(topic, OUTBOUND, "send_failed", 1);
        }
        queue.waiting.push_back(bytes);
        match topic {
            // A bundle was sent recently and the next one is not full: wait for the timer.
            Topic::Tx
                if self.bundle_timer.is_some() && queue.waiting.len() < tx_bundle::TXS_MAX => {}
            Topic::Tx => self.publish_bundles(connections, seen),
            topic => self.publish_queued(connections, topic),
        }
    }

    /// Publishes the waiting transactions if the bundle timer has elapsed.
    pub(super) fn poll_timer(
        &mut self,
        connections: &mut Connections,
        seen: &mut SeenCache,
        cx: &mut Context<'_>,
    ) {
        if let Some(bundle_timer) = &mut self.bundle_timer
            && bundle_timer.as_mut().poll(cx).is_ready()
        {
            self.bundle_timer = None;
            self.publish_bundles(connections, seen);
        }
    }

    /// Publishes the waiting transactions that the rate limit allows, in bundles. While no peer
    /// subscribes to the topic they stay queued, because the API has already accepted them.
    pub(super) fn publish_bundles(&mut self, connections: &mut Connections, seen: &mut SeenCache) {
        while connections.peers().has_subscriber(Topic::Tx) {
            let queue = &mut self.queues[Topic::Tx.index()];
            let envelopes = tx_bundle::fitting(queue.waiting.iter()).into_iter();
            let count = envelopes.take_while(|envelope| queue.take_tokens(envelope.len())).count();
            if count == 0 {
                return;
            }
            let envelopes: Vec<Vec<u8>> = queue.waiting.drain(..count).collect();
            self.publish_bundle(connections, seen, envelopes);
            self.bundle_timer = Some(Box::pin(tokio::time::sleep(BUNDLE_DELAY)));
        }
    }

    /// Publishes a bundle without the transactions that were seen before, and marks the others as seen.
    fn publish_bundle(
        &self,
        connections: &mut Connections,
        seen: &mut SeenCache,
        envelopes: Vec<Vec<u8>>,
    ) {
        let total = envelopes.len();
        let now = self.env.now();
        let digest = |envelope: &Vec<u8>| {
            let header = EnvelopeHeader::parse(envelope).ok()?;
            message_digest(&header, envelope)
        };
        let (digests, unseen): (Vec<Option<Digest>>, Vec<Vec<u8>>) = envelopes
            .into_iter()
            .map(|envelope| (digest(&envelope), envelope))
            .filter(|(digest, _)| digest.is_none_or(|digest| !seen.contains(&digest)))
            .unzip();
        let duplicates = u32::try_from(total - unseen.len()).unwrap_or(u32::MAX);
        self.env.metrics.count_messages(Topic::Tx, OUTBOUND, "duplicate", duplicates);
        if !unseen.is_empty()
            && self.publish_now(connections, Topic::Tx, tx_bundle::pack(&unseen, 0))
        {
            digests.iter().flatten().for_each(|digest| seen.insert(digest, now));
        }
    }

    /// Publishes wallet transactions that may have been published before, as many as fit into one
    /// bundle and the rate limit. New transactions come first, so nothing is sent while many wait.
    pub(super) fn publish_again(&self, connections: &mut Connections, envelopes: &[Vec<u8>]) {
        let queue = &self.queues[Topic::Tx.index()];
        if queue.waiting.len() >= tx_bundle::TXS_MAX {
            return;
        }
        let fitting = tx_bundle::fitting(envelopes.iter()).into_iter();
        let count = fitting.take_while(|envelope| queue.take_tokens(envelope.len())).count();
        if count > 0 {
            let bundle = tx_bundle::pack(&envelopes[..count], self.env.now_ms());
            self.publish_now(connections, Topic::Tx, bundle);
        }
    }

    /// Publishes the waiting messages that the rate limit allows. Unlike wallet transactions, they
    /// are lost if no peer subscribes to the topic.
    pub(super) fn publish_queued(&mut self, connections: &mut Connections, topic: Topic) {
        loop {
            let queue = &mut self.queues[topic.index()];
            let Some(bytes) = queue.waiting.front() else {
                return;
            };
            if !queue.take_tokens(bytes.len()) {
                return;
            }
            if let Some(bytes) = queue.waiting.pop_front() {
                self.publish_now(connections, topic, bytes);
            }
        }
    }

    /// Publishes a message regardless of rate limits; returns whether it was sent.
    pub(super) fn publish_now(
        &self,
        connections: &mut Connections,
        topic: Topic,
        bytes: Vec<u8>,
    ) -> bool {
        let length = bytes.len() as u64;
        let message_count = tx_bundle::message_count(topic, &bytes);
        connections.behaviour().gossip_filter.throttle.lock().on_gossiped(bytes.len());
        let is_repairable = repairable_header(&bytes).is_some();
        let hash = self.env.topics.hash(topic).clone();
        let published = connections.behaviour_mut().gossip_filter.gossip.publish(hash, bytes);
        let sent = published.is_ok();
        let outcome = match published {
            Ok(id) => {
                if is_repairable {
                    let reached = connections.peers().reached_directly_by(&self.env.local);
                    stop_needless_announcements(connections, topic, &id, &self.env.local, reached);
                }
                self.env.metrics.count_bytes(OUTBOUND, length);
                "sent"
            }
            Err(PublishError::Duplicate) => "duplicate",
            Err(error) => {
                tracing::debug!(event = "publish_failed", topic = topic.name(), %error);
                "send_failed"
            }
        };
        self.env.metrics.count_messages(topic, OUTBOUND, outcome, message_count);
        sent
    }

    /// Sends a bundle of verified transactions to the mesh. Publishing it would let its sender fill
    /// the send queues of all peers.
    pub(super) fn forward_bundle(&self, connections: &mut Connections, bundle: Vec<u8>) {
        connections.behaviour().gossip_filter.throttle.lock().on_gossiped(bundle.len());
        let id = message_id(self.env.topics.hash(Topic::Tx).as_str(), &bundle);
        connections.behaviour_mut().gossip_filter.inject(self.env.local, Topic::Tx, bundle);
        report_validation(connections, &id, &self.env.local, MessageAcceptance::Accept);
    }

    /// Counts parts of a message against our rate limit, and returns how many of them it allows.
    /// Peers apply one limit to the messages that we forward and publish, so nothing is forwarded
    /// on a topic while our own messages are queued for it. The consensus topic's queue is always
    /// empty, as we publish there at once. Votes and proposals are forwarded even above the limit,
    /// because a signer has few of them in a round.
    pub(super) fn take_forward_tokens(&self, topic: Topic, parts: &[Vec<u8>]) -> usize {
        let queue = &self.queues[topic.index()];
        // Less than a full bundle of our own transactions may just be waiting for the bundle timer,
        // so it does not stop forwarding.
        let bundle_size = if topic == Topic::Tx { tx_bundle::TXS_MAX } else { 1 };
        let is_allowed = |part: &&Vec<u8>| {
            let is_vote_or_proposal =
                EnvelopeHeader::parse(part).is_ok_and(|header| has_slot(header.kind));
            if is_vote_or_proposal {
                queue.count_sent(part.len());
            }
            is_vote_or_proposal || queue.take_tokens(part.len())
        };
        let allowed = if queue.waiting.len() >= bundle_size {
            0
        } else {
            parts.iter().take_while(is_allowed).count()
        };
        let held_back = u64::try_from(parts.len() - allowed).unwrap_or(u64::MAX);
        self.env.metrics.count_rate_limited("forward", held_back);
        allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rate_limits::Rate;

    /// A queue that allows a burst of four messages, and 800 bytes per second. That is four fifths
    /// of the peer limits below.
    fn queue(clock: &Clock) -> PublishQueue {
        let messages = Rate { count: 1, per: Duration::from_secs(3_600), burst: 5 };
        let limits = TopicLimits {
            peer_messages: messages,
            peer_bytes: Rate::per_second(1_000, 1_000),
            signer_messages: messages,
        };
        PublishQueue::new(&limits, clock)
    }

    #[test]
    fn messages_above_the_byte_limit_cost_nothing() {
        let clock = Clock::manual();
        let queue = queue(&clock);
        assert!(queue.take_tokens(800));
        for _ in 0..3 {
            assert!((0..10).all(|_| !queue.take_tokens(800)));
            clock.advance(Duration::from_secs(1));
            assert!(queue.take_tokens(800));
        }
        clock.advance(Duration::from_secs(1));
        assert!(!queue.take_tokens(800), "four messages were sent");
    }

    #[test]
    fn messages_that_are_sent_anyway_are_counted() {
        let queue = queue(&Clock::manual());
        (0..4).for_each(|_| queue.count_sent(800));
        assert!(!queue.take_tokens(0), "four messages were sent");
    }
}
