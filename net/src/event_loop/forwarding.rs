//! Forwarding of validated gossip messages, within our own rate limits.
//!
//! A validator sends its votes and proposals to all of its peers, so in a well connected network the
//! copies that other nodes forward are redundant. They are needed for nodes without a connection to
//! the signer, and to detect a signer that sends different votes to different nodes. Forwarding them
//! [`FORWARD_DELAY`] later saves packets and wake-ups: the copies of several votes share a packet, and
//! peers that have sent us the same message in the meantime get none.

use std::future::Future;
use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use libp2p::PeerId;
use libp2p::gossipsub::{MessageAcceptance, MessageId};
use protocol::envelope::EnvelopeHeader;
use tokio::time::Sleep;

use super::EventLoop;
use super::validation_results::ValidatedMessage;
use crate::gossip::topic::Topic;
use crate::gossip::tx_bundle;
use crate::gossip::vote_slots::has_slot;

/// How long validated consensus messages are collected before they are forwarded together. It adds
/// to the latency of each hop between validators that have no direct connection.
const FORWARD_DELAY: Duration = Duration::from_millis(10);

/// Validated consensus messages that are not forwarded yet.
#[derive(Debug, Default)]
pub(super) struct DelayedForwards {
    waiting: Vec<(PeerId, MessageId, ValidatedMessage)>,
    /// Set while messages wait.
    timer: Option<Pin<Box<Sleep>>>,
}

impl DelayedForwards {
    fn push(&mut self, peer: PeerId, id: MessageId, validated: ValidatedMessage) {
        self.waiting.push((peer, id, validated));
        self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(FORWARD_DELAY)));
    }

    /// Whether the messages have waited long enough.
    pub(super) fn is_due(&mut self, cx: &mut Context<'_>) -> bool {
        let timer = self.timer.as_mut();
        timer.is_some_and(|timer| timer.as_mut().poll(cx).is_ready())
    }
}

impl EventLoop {
    /// Forwards a validated message: consensus messages after [`FORWARD_DELAY`], others at once.
    pub(super) fn forward(
        &mut self,
        topic: Topic,
        peer: PeerId,
        id: MessageId,
        validated: ValidatedMessage,
    ) {
        if topic == Topic::Consensus && !validated.forwardable.is_empty() {
            self.delayed_forwards.push(peer, id, validated);
        } else {
            self.forward_now(topic, peer, &id, validated);
        }
    }

    /// Forwards all delayed consensus messages.
    pub(super) fn forward_delayed(&mut self) {
        for (peer, id, validated) in std::mem::take(&mut self.delayed_forwards).waiting {
            self.forward_now(Topic::Consensus, peer, &id, validated);
        }
    }

    /// Forwards a message unchanged if all its parts are valid, new and within the rate limit.
    /// Otherwise, if it is a bundle of transactions, publishes those that qualify in a new bundle.
    /// The parts of a bundle are its transactions; any other message is a single part.
    fn forward_now(
        &mut self,
        topic: Topic,
        peer: PeerId,
        id: &MessageId,
        validated: ValidatedMessage,
    ) {
        let mut parts = validated.forwardable;
        let allowed = self.take_forward_tokens(topic, &parts);
        if validated.is_fully_forwardable && allowed == parts.len() {
            return self.report_validation(id, &peer, MessageAcceptance::Accept);
        }
        self.report_validation(id, &peer, MessageAcceptance::Ignore);
        parts.truncate(allowed);
        if topic == Topic::Tx && !parts.is_empty() {
            self.publish_now(topic, tx_bundle::encode(&parts));
        }
    }

    /// Counts parts of a message against our rate limit, and returns how many of them it allows.
    /// Peers apply one limit to the messages that we forward and publish, so nothing is forwarded
    /// on a topic while our own messages are queued for it. The consensus topic's queue is always
    /// empty, as we publish there at once. Votes and proposals are forwarded even above the limit,
    /// because a signer has few of them in a round.
    fn take_forward_tokens(&self, topic: Topic, parts: &[Vec<u8>]) -> usize {
        let queue = &self.publish_queues[topic.index()];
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
        self.metrics.count_rate_limited("forward", held_back);
        allowed
    }

    /// Reports the validation result of a message to gossipsub, which forwards accepted ones.
    pub(super) fn report_validation(
        &mut self,
        id: &MessageId,
        peer: &PeerId,
        acceptance: MessageAcceptance,
    ) {
        let gossip = &mut self.swarm.behaviour_mut().gossip_filter.gossip;
        if !gossip.report_message_validation_result(id, peer, acceptance) {
            tracing::debug!(event = "validation_result_too_late", %peer);
        }
    }
}
