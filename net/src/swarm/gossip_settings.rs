//! Configuration of gossipsub and its peer scores.
//!
//! Messages have no libp2p signatures, because gossipsub would verify each copy of a message before
//! it detects duplicates. Instead each message is a signed envelope (`palisade_protocol::envelope`), which
//! [`crate::gossip::verify`] checks once, after duplicate detection.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use libp2p::gossipsub::{
    Config, ConfigBuilder, ConfigBuilderError, MaxCountSubscriptionFilter, Message, MessageId,
    PeerScoreParams, PeerScoreThresholds, TopicScoreParams, ValidationMode,
    WhitelistSubscriptionFilter, score_parameter_decay,
};
use palisade_protocol::digest::{Tag, tagged_hash};
use palisade_protocol::limits::{CERTIFICATE_BYTES_MAX, ENVELOPE_HEADER_BYTES};

use crate::identity::role::Role;
use crate::wire::topic::{PAYLOAD_BYTES_MAX, Topic, Topics};

/// Maximal length of a gossipsub RPC: 64 KiB.
pub(crate) const TRANSMIT_BYTES_MAX: usize = 64 << 10;
const _: () = assert!(PAYLOAD_BYTES_MAX <= TRANSMIT_BYTES_MAX - (16 << 10));
// The longest certificate fits, with the header and the signature (64 bytes) of its envelope.
const _: () = assert!(CERTIFICATE_BYTES_MAX + ENVELOPE_HEADER_BYTES + 64 <= PAYLOAD_BYTES_MAX);

/// Maximal number of outbound messages that wait for one connection.
const CONNECTION_QUEUE_MAX: usize = 512;
/// Maximal length of the control messages of an RPC. Decoding can take thirty times as much memory.
const CONTROL_BYTES_MAX: usize = 4 << 10;
/// Maximal number of ids, of 22 bytes each, that this node announces or requests at once. A peer closes
/// the stream at a longer control message, so anybody could break it by publishing many messages.
const CONTROL_IDS_MAX: usize = (CONTROL_BYTES_MAX - 128) / 22;
/// How long gossipsub remembers a message id. Validator transactions are made to expire within this
/// time (`DUPLICATE_WINDOW_MS` in `palisade-actors`).
const DUPLICATE_CACHE_TIME: Duration = Duration::from_secs(120);
/// Time between two heartbeats, in which gossipsub maintains its meshes and announces messages.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
const FIRST_HEARTBEAT_DELAY: Duration = Duration::from_millis(200);
/// Heartbeats for which a message can be requested: `mcache_len` in the gossipsub specification.
const CACHED_HEARTBEATS: usize = 6;
/// Heartbeats for which its id is announced: `mcache_gossip`.
const ANNOUNCED_HEARTBEATS: usize = 3;
/// How long a message of this node may wait for a connection before it is dropped.
const PUBLISH_QUEUE_TIME: Duration = Duration::from_secs(2);
/// The same for a message that is forwarded.
const FORWARD_QUEUE_TIME: Duration = Duration::from_secs(1);
/// Announcements (IHAVE) that are accepted from one peer between two heartbeats.
const IHAVES_PER_HEARTBEAT_MAX: usize = 10;
/// How long a peer that has left the mesh stays out of it.
pub(super) const PRUNE_BACKOFF_SECONDS: u64 = 10;
/// Peers in the mesh of a topic: `D`, `D_low`, `D_high` and `D_out` in the gossipsub specification.
const MESH_N: usize = 8;
const MESH_N_LOW: usize = 6;
const MESH_N_HIGH: usize = 12;
const MESH_OUTBOUND_MIN: usize = 2;
const _: () = assert!(MESH_OUTBOUND_MIN <= MESH_N / 2);
const _: () = assert!(MESH_N_LOW <= MESH_N && MESH_N <= MESH_N_HIGH);

/// Application score of peers before the handshake and while they are muted. It is below all
/// thresholds, so gossipsub ignores their control messages and stops sending messages to them.
/// The gossip filter drops the messages that they send.
pub(crate) const SCORE_SILENCED: f64 = -10_000.0;

/// Application score of peers that belong to validators. It outweighs all gossipsub penalties,
/// because an attacker can cause some of those penalties for an honest peer.
const SCORE_VALIDATOR: f64 = 1e12;

/// Application score of the peers that the operator has configured.
const SCORE_STATIC: f64 = 30.0;

/// Application score of other full nodes. It is low, because any peer can claim that role.
const SCORE_FULL_NODE: f64 = 5.0;

/// Allows subscriptions to our topics only.
pub(crate) type SubscriptionFilter = MaxCountSubscriptionFilter<WhitelistSubscriptionFilter>;

pub(crate) fn subscription_filter(topics: &Topics) -> SubscriptionFilter {
    let hashes: HashSet<_> = Topic::ALL.iter().map(|topic| topics.hash(*topic).clone()).collect();
    MaxCountSubscriptionFilter {
        max_subscribed_topics: hashes.len(),
        max_subscriptions_per_request: 2 * hashes.len(),
        filter: WhitelistSubscriptionFilter(hashes),
    }
}

/// The id of a message for duplicate detection: the first 20 bytes of a hash of its topic and data.
/// The data includes the signature, so that a forged copy cannot take the id of the valid message.
pub(crate) fn message_id(topic: &str, data: &[u8]) -> MessageId {
    MessageId::new(&tagged_hash(Tag::GossipId, &[topic.as_bytes(), data]).as_bytes()[..20])
}

/// The gossipsub configuration. Gossipsub forwards a message only after the event loop has
/// validated it, and sends our own messages to all subscribed peers, not only to the mesh.
pub(crate) fn config() -> Result<Config, ConfigBuilderError> {
    ConfigBuilder::default()
        .validation_mode(ValidationMode::Anonymous)
        .validate_messages()
        .message_id_fn(|message: &Message| message_id(message.topic.as_str(), &message.data))
        .max_transmit_size(TRANSMIT_BYTES_MAX)
        .duplicate_cache_time(DUPLICATE_CACHE_TIME)
        .heartbeat_interval(HEARTBEAT_INTERVAL)
        .heartbeat_initial_delay(FIRST_HEARTBEAT_DELAY)
        .history_length(CACHED_HEARTBEATS)
        .history_gossip(ANNOUNCED_HEARTBEATS)
        .mesh_n(MESH_N)
        .mesh_n_low(MESH_N_LOW)
        .mesh_n_high(MESH_N_HIGH)
        .mesh_outbound_min(MESH_OUTBOUND_MIN)
        .flood_publish(true)
        .connection_handler_queue_len(CONNECTION_QUEUE_MAX)
        .publish_queue_duration(PUBLISH_QUEUE_TIME)
        .forward_queue_duration(FORWARD_QUEUE_TIME)
        .prune_backoff(Duration::from_secs(PRUNE_BACKOFF_SECONDS))
        .max_ihave_messages_heartbeat(IHAVES_PER_HEARTBEAT_MAX)
        .max_control_message_size(CONTROL_BYTES_MAX)
        .max_control_messages_sent(CONTROL_IDS_MAX)
        .gossip_retransimission(1)
        // IDONTWANT is sent before validation, so anybody could make this node flood its mesh with it.
        .idontwant_message_size_threshold(usize::MAX)
        .build()
}

/// Gossipsub's peer score parameters.
pub(crate) fn score_params(topics: &Topics) -> (PeerScoreParams, PeerScoreThresholds) {
    let topic_params: HashMap<_, _> =
        Topic::ALL.iter().map(|topic| (topics.hash(*topic).clone(), topic_score())).collect();
    let params = PeerScoreParams {
        topics: topic_params,
        app_specific_weight: 1.0,
        // Others at its address are not the fault of a peer.
        ip_colocation_factor_weight: 0.0,
        // The default would keep an entry for every identity of the last hour.
        retain_score: Duration::from_secs(10),
        behaviour_penalty_weight: -10.0,
        behaviour_penalty_threshold: 6.0,
        behaviour_penalty_decay: score_parameter_decay(Duration::from_secs(600)),
        slow_peer_weight: -1.0,
        slow_peer_threshold: 50.0,
        ..PeerScoreParams::default()
    };
    let thresholds = PeerScoreThresholds {
        gossip_threshold: -100.0,
        publish_threshold: -200.0,
        graylist_threshold: -400.0,
        // Has no effect, because peer exchange (PX) is off in `config`.
        accept_px_threshold: 1_000_000.0,
        opportunistic_graft_threshold: 5.0,
    };
    (params, thresholds)
}

/// The score parameters of every topic. The penalties for few deliveries in the mesh (P3 and P3b in
/// the specification) are off, because they affect honest peers on topics with little traffic. The
/// penalty for invalid messages (P4) is off because it affects every peer that forwarded one,
/// including validators; `penalties` replaces it.
fn topic_score() -> TopicScoreParams {
    TopicScoreParams {
        topic_weight: 1.0,
        time_in_mesh_weight: 0.01,
        time_in_mesh_quantum: Duration::from_secs(1),
        time_in_mesh_cap: 300.0,
        first_message_deliveries_weight: 0.5,
        first_message_deliveries_decay: score_parameter_decay(Duration::from_secs(120)),
        first_message_deliveries_cap: 40.0,
        mesh_message_deliveries_weight: 0.0,
        mesh_failure_penalty_weight: 0.0,
        invalid_message_deliveries_weight: 0.0,
        ..TopicScoreParams::default()
    }
}

/// Application score of a peer after its handshake. Gossipsub prefers high scores for its mesh.
/// `role` is `Validator` or `Sentry` only if the peer has proved it (`Handshake::role`).
pub(crate) const fn application_score(role: Role, is_static: bool) -> f64 {
    match (role, is_static) {
        (Role::Validator | Role::Sentry, _) => SCORE_VALIDATOR,
        (_, true) => SCORE_STATIC,
        (Role::Full, false) => SCORE_FULL_NODE,
        (Role::Client | Role::Seed, false) => 0.0,
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::ChainId;

    use super::*;

    #[test]
    fn config_and_scores_are_accepted() {
        assert!(config().is_ok());
        let topics = Topics::new(&ChainId::of_genesis(b"x"));
        let (params, thresholds) = score_params(&topics);
        assert!(params.validate().is_ok());
        assert!(thresholds.validate().is_ok());
        assert!(SCORE_SILENCED < thresholds.graylist_threshold);
    }

    #[test]
    fn id_depends_on_topic_and_every_byte() {
        let id = message_id("/a", b"xyz");
        assert_ne!(id, message_id("/b", b"xyz"));
        assert_ne!(id, message_id("/a", b"xyw"));
        assert_eq!(id.0.len(), 20);
    }
}
