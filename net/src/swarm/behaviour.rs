//! The libp2p behaviours of the swarm: connection limits, gossipsub, and one
//! request-response behaviour for each [`RequestProtocol`].

use libp2p::allow_block_list::{self, AllowedPeers, BlockedPeers};
use libp2p::request_response::{self, ProtocolSupport};
use libp2p::swarm::NetworkBehaviour;
use libp2p::swarm::behaviour::toggle::Toggle;
use libp2p::{StreamProtocol, gossipsub};
use thiserror::Error;

use crate::config::NetConfig;
use crate::identity::role::Role;
use crate::metrics::Metrics;
use crate::swarm::abortable_upgrade::LatestUpgrade;
use crate::swarm::gossip_filter::GossipFilter;
use crate::swarm::gossip_settings;
use crate::swarm::ip_guard::IpGuard;
use crate::wire::frame::FrameCodec;
use crate::wire::request_protocol::RequestProtocol;
use crate::wire::topic::{Topic, Topics, chain_prefix};

pub(crate) type RequestBehaviour = request_response::Behaviour<FrameCodec>;

/// All behaviours. Those that can refuse connections come first.
#[derive(NetworkBehaviour)]
pub(crate) struct Behaviour {
    pub(crate) ip_guard: IpGuard,
    /// Refuses all peers but the sentries, if any are configured.
    pub(crate) allowed: Toggle<allow_block_list::Behaviour<AllowedPeers>>,
    pub(crate) blocked: allow_block_list::Behaviour<BlockedPeers>,
    pub(crate) gossip_filter: GossipFilter,
    pub(crate) hello: RequestBehaviour,
    pub(crate) status: RequestBehaviour,
    pub(crate) voteset: RequestBehaviour,
    pub(crate) block: RequestBehaviour,
    pub(crate) sync: RequestBehaviour,
    pub(crate) blob: RequestBehaviour,
    pub(crate) peers: RequestBehaviour,
    pub(crate) snapshot: RequestBehaviour,
    pub(crate) input: RequestBehaviour,
    pub(crate) output: RequestBehaviour,
    pub(crate) repair: RequestBehaviour,
    pub(crate) statements: RequestBehaviour,
}

/// Why the behaviours could not be set up. All causes are wrong constants in this crate.
#[derive(Debug, Error)]
pub(crate) enum BehaviourError {
    #[error(transparent)]
    Config(#[from] gossipsub::ConfigBuilderError),
    #[error("gossip: {0}")]
    Gossip(String),
    #[error(transparent)]
    Subscription(#[from] gossipsub::SubscriptionError),
}

impl Behaviour {
    pub(crate) fn new(
        config: &NetConfig,
        latest_upgrade: LatestUpgrade,
        topics: &Topics,
        metrics: &Metrics,
    ) -> Result<Self, BehaviourError> {
        let prefix = chain_prefix(&config.chain);
        let requests = |protocol| request_behaviour(protocol, &prefix);
        Ok(Self {
            ip_guard: IpGuard::new(
                config.ip_guard,
                config.connections.pending_in,
                config.ip_exempt.clone(),
                latest_upgrade,
                &config.clock,
            ),
            allowed: allowed_peers(config).into(),
            blocked: allow_block_list::Behaviour::default(),
            gossip_filter: gossip_filter(config, topics, metrics)?,
            hello: requests(RequestProtocol::Hello),
            status: requests(RequestProtocol::Status),
            voteset: requests(RequestProtocol::Voteset),
            block: requests(RequestProtocol::Block),
            sync: requests(RequestProtocol::Sync),
            blob: requests(RequestProtocol::Blob),
            peers: requests(RequestProtocol::Peers),
            snapshot: requests(RequestProtocol::Snapshot),
            input: requests(RequestProtocol::Input),
            output: requests(RequestProtocol::Output),
            repair: requests(RequestProtocol::Repair),
            statements: requests(RequestProtocol::Statements),
        })
    }

    pub(crate) fn requests(&mut self, protocol: RequestProtocol) -> &mut RequestBehaviour {
        match protocol {
            RequestProtocol::Hello => &mut self.hello,
            RequestProtocol::Status => &mut self.status,
            RequestProtocol::Voteset => &mut self.voteset,
            RequestProtocol::Block => &mut self.block,
            RequestProtocol::Sync => &mut self.sync,
            RequestProtocol::Blob => &mut self.blob,
            RequestProtocol::Peers => &mut self.peers,
            RequestProtocol::Snapshot => &mut self.snapshot,
            RequestProtocol::Input => &mut self.input,
            RequestProtocol::Output => &mut self.output,
            RequestProtocol::Repair => &mut self.repair,
            RequestProtocol::Statements => &mut self.statements,
        }
    }
}

/// The allow list of a validator behind sentries; `None` if this node may connect to any peer.
fn allowed_peers(config: &NetConfig) -> Option<allow_block_list::Behaviour<AllowedPeers>> {
    let mut allowed = allow_block_list::Behaviour::<AllowedPeers>::default();
    for sentry in &config.sentries {
        allowed.allow_peer(*sentry);
    }
    (!config.sentries.is_empty()).then_some(allowed)
}

/// Builds gossipsub with the settings of [`gossip_settings`], subscribes to the topics, and wraps it
/// in a [`GossipFilter`].
fn gossip_filter(
    config: &NetConfig,
    topics: &Topics,
    metrics: &Metrics,
) -> Result<GossipFilter, BehaviourError> {
    let mut gossip = gossipsub::Behaviour::new_with_subscription_filter(
        gossipsub::MessageAuthenticity::Anonymous,
        gossip_settings::config()?,
        gossip_settings::subscription_filter(topics),
    )
    .map_err(|reason| BehaviourError::Gossip(reason.to_owned()))?;
    let (params, thresholds) = gossip_settings::score_params(topics);
    gossip.with_peer_score(params, thresholds).map_err(BehaviourError::Gossip)?;
    // Seeds only hand out addresses and take no part in gossip.
    let subscribed = Topic::ALL.iter().filter(|_| config.role != Role::Seed);
    for topic in subscribed {
        gossip.subscribe(topics.ident(*topic))?;
    }
    Ok(GossipFilter::new(gossip, topics.clone(), config, metrics.clone()))
}

fn request_behaviour(protocol: RequestProtocol, prefix: &str) -> RequestBehaviour {
    let name = format!("/palisade/{prefix}/{}/1", protocol.name());
    // Names are valid if they start with a slash, so the fallback is never used.
    let name = StreamProtocol::try_from_owned(name)
        .unwrap_or_else(|_| StreamProtocol::new("/palisade/invalid"));
    let config = request_response::Config::default()
        .with_request_timeout(protocol.timeout())
        // Doubled, because libp2p counts inbound and outbound streams together.
        .with_max_concurrent_streams(2 * protocol.streams_max());
    RequestBehaviour::with_codec(FrameCodec(protocol), [(name, ProtocolSupport::Full)], config)
}

#[cfg(test)]
mod tests {
    use libp2p::PeerId;
    use palisade_protocol::digest::ChainId;

    use super::*;
    use crate::identity::node_key::NodeKey;

    #[test]
    fn a_flood_of_first_copies_is_read_slowly() {
        let chain = ChainId::of_genesis(b"copies");
        let peer = PeerId::random();
        let config = NetConfig::new(chain, NodeKey::from_bytes([1; 32]).unwrap(), Role::Client);
        let metrics = Metrics::new(&palisade_metrics::Registry::new()).unwrap();
        let mut filter = gossip_filter(&config, &Topics::new(&chain), &metrics).unwrap();
        filter.throttle.lock().limit(peer);
        let paused_after = (0..10_000_u32).find(|id| {
            assert!(filter.record_copy(&peer, &id.to_be_bytes(), 32 << 10));
            filter.throttle.lock().pause_of(&peer).is_some()
        });
        assert!(paused_after >= Some(240), "8 MB pass at once: {paused_after:?}");
    }
}
