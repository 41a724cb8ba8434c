//! Publishes this node's own messages on gossip.
//!
//! Peers penalize a node that exceeds their rate limits, so messages wait in one queue per topic
//! until our own, lower limit allows them. Consensus messages skip the queue. Wallet transactions
//! are sent in bundles ([`tx_bundle`]).

use std::cell::Cell;
use std::collections::VecDeque;

use libp2p::gossipsub::PublishError;
use protocol::digest::Digest;
use protocol::envelope::EnvelopeHeader;

use super::message_history::message_digest;
use super::{BUNDLE_DELAY, EventLoop};
use crate::clock::Clock;
use crate::gossip::topic::Topic;
use crate::gossip::tx_bundle;
use crate::metrics::OUTBOUND;
use crate::rate_limits::TopicLimits;
use crate::rate_limits::token_bucket::{Taken, TokenBuckets};

/// Maximal number of messages that wait for our rate limit, for each topic. Further messages are
/// dropped, which only a metric shows.
const PUBLISH_QUEUE_MAX: usize = 512;

/// Messages to publish on one topic, and our own rate limit, which is below the limit of our peers.
pub(super) struct PublishQueue {
    messages: TokenBuckets<()>,
    bytes: TokenBuckets<()>,
    /// Whether a token of `messages` was taken for a message that `bytes` refused. The next message
    /// uses it, because a token cannot be returned.
    has_spare_token: Cell<bool>,
    pub(super) waiting: VecDeque<Vec<u8>>,
}

impl PublishQueue {
    pub(super) fn new(limits: &TopicLimits, clock: &Clock) -> Self {
        Self {
            messages: TokenBuckets::new(limits.peer_messages.sending(), clock),
            bytes: TokenBuckets::new(limits.peer_bytes.sending(), clock),
            has_spare_token: Cell::new(false),
            waiting: VecDeque::new(),
        }
    }

    /// Counts a message of `length` bytes against the rate limit. Returns `false`, and counts
    /// nothing, if the message exceeds the limit.
    pub(super) fn take_tokens(&self, length: usize) -> bool {
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        let has_token = self.has_spare_token.take() || self.messages.take(&(), 1) == Taken::Yes;
        // A message longer than the burst (`Taken::Oversize`) is allowed, or it would wait forever.
        let is_allowed = has_token && self.bytes.take(&(), length) != Taken::Empty;
        self.has_spare_token.set(has_token && !is_allowed);
        is_allowed
    }

    /// Counts a message that is sent even if it exceeds the rate limit.
    pub(super) fn count_sent(&self, length: usize) {
        if !self.take_tokens(length) {
            // The message is sent, so it uses up the token that `take_tokens` may have kept.
            self.has_spare_token.set(false);
        }
    }
}

impl EventLoop {
    /// Publishes an envelope of this node. Consensus messages are never delayed, but they take
    /// tokens from the rate limit, which leaves fewer for forwarding certificates.
    pub(super) fn publish(&mut self, topic: Topic, bytes: Vec<u8>) {
        let queue = &mut self.publish_queues[topic.index()];
        if topic == Topic::Consensus {
            queue.count_sent(bytes.len());
            self.publish_now(topic, bytes);
            return;
        }
        if queue.waiting.len() >= PUBLISH_QUEUE_MAX {
            return self.metrics.count_messages(topic, OUTBOUND, "send_failed", 1);
        }
        queue.waiting.push_back(bytes);
        match topic {
            // A bundle was sent recently and the next one is not full: wait for the timer.
            Topic::Tx
                if self.bundle_timer.is_some() && queue.waiting.len() < tx_bundle::TXS_MAX => {}
            Topic::Tx => self.publish_bundles(),
            topic => self.publish_queued(topic),
        }
    }

    /// Publishes the waiting transactions that the rate limit allows, in bundles. While no peer
    /// subscribes to the topic they stay queued, because the API has already accepted them.
    pub(super) fn publish_bundles(&mut self) {
        while self.peers.has_subscriber(Topic::Tx) {
            let queue = &mut self.publish_queues[Topic::Tx.index()];
            let fitting = tx_bundle::count_fitting(queue.waiting.iter());
            let envelopes = queue.waiting.iter().take(fitting);
            let allowed = envelopes.take_while(|envelope| queue.take_tokens(envelope.len()));
            let count = allowed.count();
            if count == 0 {
                return;
            }
            let envelopes: Vec<Vec<u8>> = queue.waiting.drain(..count).collect();
            self.publish_bundle(envelopes);
            self.bundle_timer = Some(Box::pin(tokio::time::sleep(BUNDLE_DELAY)));
        }
    }

    /// Publishes a bundle without the transactions that were seen before, and marks the others as seen.
    fn publish_bundle(&mut self, envelopes: Vec<Vec<u8>>) {
        let (total, now) = (envelopes.len(), self.now());
        let digest = |envelope: &Vec<u8>| {
            let header = EnvelopeHeader::parse(envelope).ok()?;
            message_digest(&header, envelope)
        };
        let seen = &mut self.history.seen;
        let unseen = envelopes
            .into_iter()
            .map(|envelope| (digest(&envelope), envelope))
            .filter(|(digest, _)| digest.is_none_or(|digest| !seen.contains(&digest)));
        let (digests, unseen): (Vec<Option<Digest>>, Vec<Vec<u8>>) = unseen.unzip();
        let duplicates = u32::try_from(total - unseen.len()).unwrap_or(u32::MAX);
        self.metrics.count_messages(Topic::Tx, OUTBOUND, "duplicate", duplicates);
        if !unseen.is_empty() && self.publish_now(Topic::Tx, tx_bundle::encode(&unseen)) {
            let seen = &mut self.history.seen;
            let digests = digests.iter().flatten();
            digests.for_each(|digest| seen.insert(digest, now));
        }
    }

    /// Publishes the waiting messages that the rate limit allows. Unlike wallet transactions, they
    /// are lost if no peer subscribes to the topic.
    pub(super) fn publish_queued(&mut self, topic: Topic) {
        loop {
            let queue = &mut self.publish_queues[topic.index()];
            let Some(bytes) = queue.waiting.front() else {
                return;
            };
            if !queue.take_tokens(bytes.len()) {
                return;
            }
            if let Some(bytes) = queue.waiting.pop_front() {
                self.publish_now(topic, bytes);
            }
        }
    }

    /// Publishes a message regardless of rate limits; returns whether it was sent.
    pub(super) fn publish_now(&mut self, topic: Topic, bytes: Vec<u8>) -> bool {
        let length = bytes.len() as u64;
        let message_count = match topic {
            Topic::Tx => tx_bundle::claimed_count(&bytes),
            _ => 1,
        };
        let hash = self.topics.hash(topic).clone();
        let published = self.swarm.behaviour_mut().gossip_filter.gossip.publish(hash, bytes);
        let sent = published.is_ok();
        let outcome = match published {
            Ok(_) => {
                self.metrics.count_bytes(OUTBOUND, length);
                "sent"
            }
            Err(PublishError::Duplicate) => "duplicate",
            Err(error) => {
                tracing::debug!(event = "publish_failed", topic = topic.name(), %error);
                "send_failed"
            }
        };
        self.metrics.count_messages(topic, OUTBOUND, outcome, message_count);
        sent
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
