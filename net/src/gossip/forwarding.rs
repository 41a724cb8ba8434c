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
use tokio::time::Sleep;

use super::publish::Publisher;
use super::topic::Topic;
use super::tx_bundle;
use super::validation_results::ValidatedMessage;
use crate::connections::Connections;

/// How long validated consensus messages are collected before they are forwarded together. It adds
/// to the latency of each hop between validators that have no direct connection.
const FORWARD_DELAY: Duration = Duration::from_millis(10);

/// Holds the validated consensus messages that are not forwarded yet.
#[derive(Debug, Default)]
pub(super) struct Forwarder {
    waiting: Vec<(PeerId, MessageId, ValidatedMessage)>,
    /// Set while messages wait.
    timer: Option<Pin<Box<Sleep>>>,
}

impl Forwarder {
    /// Forwards a validated message: consensus messages after [`FORWARD_DELAY`], others at once.
    pub(super) fn forward(
        &mut self,
        connections: &mut Connections,
        publisher: &Publisher,
        topic: Topic,
        peer: PeerId,
        id: MessageId,
        validated: ValidatedMessage,
    ) {
        if topic == Topic::Consensus && !validated.forwardable.is_empty() {
            self.waiting.push((peer, id, validated));
            self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(FORWARD_DELAY)));
        } else {
            forward_now(connections, publisher, topic, peer, &id, validated);
        }
    }

    /// Forwards all delayed messages if they have waited long enough.
    pub(super) fn poll_timer(
        &mut self,
        connections: &mut Connections,
        publisher: &Publisher,
        cx: &mut Context<'_>,
    ) {
        if self.timer.as_mut().is_some_and(|timer| timer.as_mut().poll(cx).is_ready()) {
            for (peer, id, validated) in std::mem::take(self).waiting {
                forward_now(connections, publisher, Topic::Consensus, peer, &id, validated);
            }
        }
    }
}

/// Forwards a message unchanged if all its parts are valid, new and within the rate limit.
/// Otherwise, if it is a bundle of transactions, publishes those that qualify in a new bundle.
/// The parts of a bundle are its transactions; any other message is a single part.
fn forward_now(
    connections: &mut Connections,
    publisher: &Publisher,
    topic: Topic,
    peer: PeerId,
    id: &MessageId,
    validated: ValidatedMessage,
) {
    let mut parts = validated.forwardable;
    let allowed = publisher.take_forward_tokens(topic, &parts);
    if validated.is_fully_forwardable && allowed == parts.len() {
        return report_validation(connections, id, &peer, MessageAcceptance::Accept);
    }
    report_validation(connections, id, &peer, MessageAcceptance::Ignore);
    parts.truncate(allowed);
    if topic == Topic::Tx && !parts.is_empty() {
        publisher.publish_now(connections, topic, tx_bundle::encode(&parts));
    }
}

/// Reports the validation result of a message to gossipsub, which forwards accepted ones.
pub(super) fn report_validation(
    connections: &mut Connections,
    id: &MessageId,
    peer: &PeerId,
    acceptance: MessageAcceptance,
) {
    let gossip = &mut connections.behaviour_mut().gossip_filter.gossip;
    if !gossip.report_message_validation_result(id, peer, acceptance) {
        tracing::debug!(event = "validation_result_too_late", %peer);
    }
}
