//! Prometheus metrics of the network. Every combination of labels is created at zero on start, so
//! that `rate()` also sees the first increment.

use palisade_metrics::{HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry};

use crate::peers::bans::OPERATOR;
use crate::peers::peer_score::Offence;
use crate::wire::request_protocol::RequestProtocol;
use crate::wire::topic::Topic;

/// Labels for the direction of a connection or message.
pub(crate) const INBOUND: &str = "in";
pub(crate) const OUTBOUND: &str = "out";
/// Outcomes of gossip messages. `early`: received before the handshake. `late`: too late for
/// consensus. `overflow`: above a rate limit, from a muted peer, or dropped from a
/// full queue. `malformed`: found invalid by the gossip filter. `rejected`: found invalid after it.
/// `expired`: waited too long for its signature check. Outbound messages are `sent`, `send_failed`
/// or `duplicate`.
pub(crate) const MESSAGE_OUTCOMES: [&str; 11] = [
    "accepted",
    "rejected",
    "ignored",
    "late",
    "duplicate",
    "early",
    "overflow",
    "malformed",
    "expired",
    "sent",
    "send_failed",
];
/// Labels of the rate limits. `relayer`: gossip from one peer. `signer`: messages of one signer.
/// `request`: requests from one peer. `egress`: our responses. `forward`: gossip that we forward.
/// `unstaked`: the budget that unstaked peers share. `signatures`: a peer's failed signature checks.
const RATE_SCOPES: [&str; 7] =
    ["relayer", "signer", "request", "egress", "forward", "unstaked", "signatures"];
/// `silent`: closed by this node because gossip had stopped. `unstable`: ended within its first minute.
/// `closed`: ended later, as in a restart.
const DISCONNECT_REASONS: [&str; 3] = ["silent", "unstable", "closed"];
/// Labels of the event queues. `duty` is that of validator transactions.
const QUEUE_NAMES: [&str; 9] = [
    "consensus",
    "evidence",
    "duty",
    "tx",
    "bulk",
    "snapshot",
    "validator_input",
    "input",
    "output",
];
const TRANSPORTS: [&str; 2] = ["tcp", "quic"];
const HANDSHAKE_FAILURES: [&str; 6] =
    ["transport", "denied", "wrong_peer", "hello_timeout", "wrong_chain", "other"];
/// Reasons for refusing a connection. `ip_guard`: refused because of its IP address. `limit`: too
/// many connections. `no_sentry`: this node accepts only its sentries. `gave_way`: evicted in
/// favour of another connection.
const REFUSAL_REASONS: [&str; 6] =
    ["ip_guard", "banned", "no_sentry", "limit", "gave_way", "other"];
/// Outcomes of requests. `ok`: our request was answered. `served`: we answered a request. `broken`:
/// malformed. `refused`: we did not answer, because of a rate limit or too many disk reads.
/// `not_greeted`: received before the handshake. `held_back`: not sent, because of our own rate
/// limit.
const REQUEST_OUTCOMES: [&str; 8] =
    ["ok", "served", "timeout", "failed", "broken", "refused", "not_greeted", "held_back"];

/// The metrics of the network.
#[derive(Clone, Debug)]
pub struct Metrics {
    pub(crate) peers: IntGaugeVec,
    pub(crate) muted_peers: IntGauge,
    pub(crate) mesh_peers: IntGaugeVec,
    pub(crate) messages: IntCounterVec,
    pub(crate) bytes: IntCounterVec,
    pub(crate) rate_limited: IntCounterVec,
    pub(crate) bans: IntCounterVec,
    pub(crate) banned_peers: IntGauge,
    pub(crate) handshake_failures: IntCounterVec,
    pub(crate) validation_seconds: HistogramVec,
    pub(crate) connections_refused: IntCounterVec,
    pub(crate) queue_dropped: IntCounterVec,
    pub(crate) queue_depth: IntGaugeVec,
    pub(crate) requests: IntCounterVec,
    pub(crate) validator_disconnects: IntCounterVec,
    pub(crate) validator_penalties: IntCounterVec,
    pub(crate) gossip_copies: IntCounter,
    pub(crate) direct_validators: IntGauge,
    pub(crate) pull_repairs: IntCounter,
    pub(crate) verify_wait_seconds: HistogramVec,
}

/// Buckets of all histograms, in seconds.
const BUCKETS: [f64; 10] = [0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0, 30.0];

impl Metrics {
    /// Creates and registers all metrics.
    ///
    /// # Errors
    /// If one of the metric names is already registered.
    pub fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        let topics = Topic::ALL.map(Topic::name);
        let protocols = RequestProtocol::ALL.map(RequestProtocol::name);
        let directions = [INBOUND, OUTBOUND];
        let mut reasons: Vec<&str> = Offence::ALL.map(Offence::name).to_vec();
        reasons.push(OPERATOR);
        Ok(Self {
            peers: registry.gauges(
                "palisade_p2p_peers",
                "Peers that completed the handshake, by connection direction.",
                &[("direction", &directions)],
            )?,
            muted_peers: registry
                .gauge("palisade_p2p_muted_peers", "Connected peers muted for excessive gossip.")?,
            mesh_peers: registry.gauges(
                "palisade_p2p_gossip_mesh_peers",
                "Peers in the gossip mesh.",
                &[("topic", &topics)],
            )?,
            messages: registry.counters(
                "palisade_p2p_messages_total",
                "Gossip messages by outcome.",
                &[("topic", &topics), ("direction", &directions), ("outcome", &MESSAGE_OUTCOMES)],
            )?,
            bytes: registry.counters(
                "palisade_p2p_bytes_total",
                "Payload bytes of gossip and requests.",
                &[("direction", &directions)],
            )?,
            rate_limited: registry.counters(
                "palisade_p2p_rate_limited_total",
                "Messages and requests above a rate limit.",
                &[("scope", &RATE_SCOPES)],
            )?,
            bans: registry.counters(
                "palisade_p2p_bans_total",
                "Bans of peers, including short ones (refusals), by reason.",
                &[("reason", &reasons)],
            )?,
            banned_peers: registry
                .gauge("palisade_p2p_banned_peers", "Peers that are currently banned.")?,
            handshake_failures: registry.counters(
                "palisade_p2p_handshake_failures_total",
                "Connections that failed before the handshake was complete.",
                &[("transport", &TRANSPORTS), ("reason", &HANDSHAKE_FAILURES)],
            )?,
            validation_seconds: registry.histograms(
                "palisade_p2p_message_validation_seconds",
                "Time from the arrival of a message to its validation result.",
                &BUCKETS,
                &[("topic", &topics)],
            )?,
            connections_refused: registry.counters(
                "palisade_p2p_connections_refused_total",
                "Inbound connections refused, or evicted for others.",
                &[("reason", &REFUSAL_REASONS)],
            )?,
            queue_dropped: registry.counters(
                "palisade_p2p_lane_dropped_total",
                "Events dropped because their queue was full.",
                &[("lane", &QUEUE_NAMES)],
            )?,
            queue_depth: registry.gauges(
                "palisade_p2p_lane_depth",
                "Events waiting in a queue.",
                &[("lane", &QUEUE_NAMES)],
            )?,
            requests: registry.counters(
                "palisade_p2p_requests_total",
                "Requests made and served.",
                &[("protocol", &protocols), ("outcome", &REQUEST_OUTCOMES)],
            )?,
            validator_disconnects: registry.counters(
                "palisade_p2p_validator_disconnects_total",
                "Times that the last connection to a validator or sentry ended: within its first minute \
                 (unstable), later (closed), or because its gossip had stopped (silent).",
                &[("reason", &DISCONNECT_REASONS)],
            )?,
            validator_penalties: registry.counters(
                "palisade_p2p_validator_penalties_total",
                "Invalid messages from validators and sentries, which are not banned for them.",
                &[("reason", &Offence::ALL.map(Offence::name))],
            )?,
            gossip_copies: registry.counter(
                "palisade_p2p_gossip_copies_total",
                "Gossip messages received, including every redundant copy.",
            )?,
            direct_validators: registry.gauge(
                "palisade_p2p_direct_validators",
                "Validators whose messages reach this validator without forwarding.",
            )?,
            pull_repairs: registry.counter(
                "palisade_p2p_pull_repairs_total",
                "Votes, proposals and reports that gossip did not deliver and a request recovered.",
            )?,
            verify_wait_seconds: registry.histograms(
                "palisade_p2p_verify_wait_seconds",
                "Time a message spent in the signature verification pool.",
                &BUCKETS,
                &[("lane", &topics)],
            )?,
        })
    }

    pub(crate) fn count_bytes(&self, direction: &str, bytes: u64) {
        self.bytes.with_label_values(&[direction]).inc_by(bytes);
    }

    pub(crate) fn count_handshake_failure(&self, transport: &str, reason: &str) {
        let labels = [transport, reason];
        self.handshake_failures.with_label_values(&labels).inc();
    }

    pub(crate) fn count_rate_limited(&self, scope: &str, count: u64) {
        self.rate_limited.with_label_values(&[scope]).inc_by(count);
    }

    pub(crate) fn count_messages(&self, topic: Topic, direction: &str, outcome: &str, count: u32) {
        let labels = [topic.name(), direction, outcome];
        let counter = self.messages.with_label_values(&labels);
        counter.inc_by(u64::from(count));
    }

    pub(crate) fn count_request(&self, protocol: RequestProtocol, outcome: &str) {
        let labels = [protocol.name(), outcome];
        self.requests.with_label_values(&labels).inc();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_counter_exists_at_zero() {
        let registry = Registry::new();
        assert!(Metrics::new(&registry).is_ok());
        let families = registry.gather();
        assert_eq!(families.len(), 20);
        let rows = families.iter().flat_map(|f| f.get_metric()).count();
        assert!(rows > 150, "{rows}");
        assert!(Metrics::new(&registry).is_err(), "names are already registered");
    }
}
