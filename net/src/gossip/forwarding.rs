//! Forwarding of validated gossip messages, within our own rate limits.
//!
//! A message goes to the peers of the mesh, except those that get it from its signer
//! ([`super::direct`]). Forwarding votes [`FORWARD_DELAY`] later saves packets and wake-ups: several
//! share a packet, and peers that have sent us the same message in the meantime get none.

use std::future::Future;
use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use libp2p::PeerId;
use libp2p::gossipsub::{MessageAcceptance, MessageId};
use tokio::time::Sleep;

use super::publish::GossipPublisher;
use super::validation_results::ValidatedMessage;
use crate::connections::Connections;
use crate::wire::topic::Topic;
use crate::wire::tx_bundle;

/// How long validated consensus messages are collected before they are forwarded together. It adds
/// to the latency of each hop between validators that have no direct connection.
const FORWARD_DELAY: Duration = Duration::from_millis(10);

/// A message whose validation has ended.
#[derive(Debug)]
pub(super) struct Forward {
    pub(super) topic: Topic,
    /// The peer that has delivered it.
    pub(super) source: PeerId,
    pub(super) id: MessageId,
    pub(super) validated: ValidatedMessage,
    /// The peers that need no copy. Empty for a bundle.
    pub(super) skipped: Vec<PeerId>,
}

/// Holds the validated consensus messages that are not forwarded yet.
#[derive(Debug, Default)]
pub(super) struct Forwarder {
    waiting: Vec<Forward>,
    /// Set while messages wait.
    timer: Option<Pin<Box<Sleep>>>,
    /// Verified transactions that wait for a new bundle.
    collected: Vec<Vec<u8>>,
    /// Whether such a bundle was sent since the last tick.
    has_sent_bundle: bool,
}

impl Forwarder {
    /// Forwards a validated message: consensus messages after [`FORWARD_DELAY`], others at once.
    pub(super) fn forward(
        &mut self,
        connections: &mut Connections,
        publisher: &GossipPublisher,
        message: Forward,
    ) {
        let Forward { topic, source, id, validated, skipped } = &message;
        if !skipped.is_empty() && connections.peers().are_all_subscribers(*topic, skipped) {
            report_validation(connections, id, source, MessageAcceptance::Ignore);
        } else if *topic == Topic::Consensus && !validated.forwardable.is_empty() {
            self.waiting.push(message);
            self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(FORWARD_DELAY)));
        } else if *topic == Topic::Tx && !validated.is_fully_forwardable {
            report_validation(connections, id, source, MessageAcceptance::Ignore);
            self.collect(connections, publisher, message.validated.forwardable);
        } else {
            forward_now(connections, publisher, message);
        }
    }

    /// Forwards transactions in new bundles. All but the first of a tick wait for the next one, because
    /// each bundle takes an entry in the cache of every node.
    pub(super) fn collect(
        &mut self,
        connections: &mut Connections,
        publisher: &GossipPublisher,
        mut txs: Vec<Vec<u8>>,
    ) {
        txs.truncate(publisher.take_forward_tokens(Topic::Tx, &txs));
        self.collected.append(&mut txs);
        if !self.has_sent_bundle {
            self.send_collected(connections, publisher);
        }
    }

    pub(super) fn send_collected(
        &mut self,
        connections: &mut Connections,
        publisher: &GossipPublisher,
    ) {
        self.has_sent_bundle = !self.collected.is_empty();
        while !self.collected.is_empty() {
            let count = tx_bundle::fitting(self.collected.iter()).len().max(1);
            let txs: Vec<_> = self.collected.drain(..count).collect();
            publisher.forward_bundle(connections, tx_bundle::pack(&txs, 0));
        }
    }

    /// Forwards all delayed messages if they have waited long enough.
    pub(super) fn poll_timer(
        &mut self,
        connections: &mut Connections,
        publisher: &GossipPublisher,
        cx: &mut Context<'_>,
    ) {
        if self.timer.as_mut().is_some_and(|timer| timer.as_mut().poll(cx).is_ready()) {
            self.timer = None;
            for message in std::mem::take(&mut self.waiting) {
                forward_now(connections, publisher, message);
            }
        }
    }
}

/// Forwards a message unchanged if all its parts are valid, new and within the rate limit.
/// Otherwise, if it is a bundle of transactions, forwards those that qualify in a new bundle.
/// The parts of a bundle are its transactions; any other message is a single part.
fn forward_now(connections: &mut Connections, publisher: &GossipPublisher, message: Forward) {
    let Forward { topic, source, id, validated, skipped } = message;
    let mut parts = validated.forwardable;
    let allowed = publisher.take_forward_tokens(topic, &parts);
    if validated.is_fully_forwardable && allowed == parts.len() {
        let bytes = parts.iter().map(Vec::len).sum();
        connections.behaviour().gossip_filter.throttle.lock().on_gossiped(bytes);
        // Gossipsub takes no list of recipients, but it skips the peers that have sent it a copy.
        if let [envelope] = parts.as_slice() {
            let filter = &mut connections.behaviour_mut().gossip_filter;
            for peer in filter.mesh(topic).into_iter().filter(|peer| skipped.contains(peer)) {
                filter.inject(peer, topic, envelope.clone());
            }
        }
        report_validation(connections, &id, &source, MessageAcceptance::Accept);
        return stop_needless_announcements(connections, topic, &id, &source, skipped);
    }
    report_validation(connections, &id, &source, MessageAcceptance::Ignore);
    parts.truncate(allowed);
    if topic == Topic::Tx && !parts.is_empty() {
        publisher.forward_bundle(connections, tx_bundle::pack(&parts, 0));
    }
}

/// Gossipsub announces each message that it has sent to peers outside the mesh (IHAVE). If all of
/// these are among the validators in `reached`, this removes the message from its cache instead.
pub(super) fn stop_needless_announcements(
    connections: &mut Connections,
    topic: Topic,
    id: &MessageId,
    source: &PeerId,
    mut reached: Vec<PeerId>,
) {
    if reached.is_empty() {
        return;
    }
    reached.extend(connections.behaviour().gossip_filter.mesh(topic));
    if connections.peers().are_all_subscribers(topic, &reached) {
        report_validation(connections, id, source, MessageAcceptance::Ignore);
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
