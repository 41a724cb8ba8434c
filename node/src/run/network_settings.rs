//! Builds the settings and rate limits of the peer-to-peer network (`palisade_net::NetConfig`) from the node's
//! configuration and the chain's genesis.

use std::collections::HashSet;
use std::time::Duration;

use palisade_actors::node::StartError;
use palisade_actors::supervisor::{Fatal, HaltReason};
use palisade_home::ChainGenesis;
use palisade_net::NodeKey;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::params::{Access, BASE_BLOCK_INTERVAL};
use palisade_protocol::units::TimeMs;

use crate::config::{Config, LimitsSection, NodeRole};

/// Shortest time without a new block after which a node looks for other peers.
const STALL_LIMIT_MIN: Duration = Duration::from_secs(5);
/// The same limit in block intervals of an idle chain, whose pauses must not count as a stall.
const STALL_IDLE_INTERVALS: u32 = 3;

/// Builds the network settings. `peer_key` is the node's libp2p identity.
pub(super) fn net_config(
    config: &Config,
    chain: &ChainGenesis,
    peer_key: &SecretKey,
) -> Result<palisade_net::NetConfig, StartError> {
    let node_key = NodeKey::from_secret(peer_key)
        .map_err(|error| Fatal::new(HaltReason::Configuration, error.to_string()))?;
    let role = match config.node.role {
        NodeRole::Validator => palisade_net::Role::Validator,
        NodeRole::Sentry => palisade_net::Role::Sentry,
        NodeRole::Full => palisade_net::Role::Full,
        NodeRole::Client => palisade_net::Role::Client,
        NodeRole::Seed if chain.genesis.params.access == Access::Members => {
            let detail = "node.role: a seed does not follow the chain, so it cannot know the members: set \
                          node.role = \"full\"";
            return Err(Fatal::new(HaltReason::Configuration, detail.to_owned()).into());
        }
        NodeRole::Seed => palisade_net::Role::Seed,
    };
    let invalid = |text: &str, error: &dyn std::fmt::Display| {
        let detail = format!("[net] {text}: {error}");
        StartError::Fatal(Fatal::new(HaltReason::Configuration, detail))
    };
    let addresses = |texts: &[String]| -> Result<Vec<palisade_net::Multiaddr>, StartError> {
        texts.iter().map(|text| text.parse().map_err(|error| invalid(text, &error))).collect()
    };
    let mut settings = palisade_net::NetConfig::new(chain.id, node_key, role);
    settings.agent = format!(
        "palisade/{} protocol/{}",
        env!("CARGO_PKG_VERSION"),
        palisade_ledger::PROTOCOL_VERSION
    );
    settings.listen = addresses(&config.net.listen)?;
    settings.static_peers = addresses(&config.net.persistent)?;
    let announce = config.net.announce.as_deref().map(addresses);
    settings.announce = announce.transpose()?;
    settings.allow_private = config.allows_private_addresses(&chain.genesis);
    settings.static_peers.extend(addresses(&config.net.sentries)?);
    // The last component of a sentry's address (`…/p2p/PEER_ID`) is its peer id. The check of the
    // configuration has already rejected addresses without one.
    let sentry_addresses = config.net.sentries.iter();
    settings.sentries =
        sentry_addresses.filter_map(|text| text.rsplit('/').next()?.parse().ok()).collect();
    let private: Result<HashSet<palisade_net::PeerId>, _> = config
        .net
        .private_peer_ids
        .iter()
        .map(|text| text.parse().map_err(|error| invalid(text, &error)))
        .collect();
    settings.private_peers = private?;
    let exempt: Result<HashSet<std::net::IpAddr>, _> = config
        .net
        .exempt
        .iter()
        .map(|text| text.parse().map_err(|error| invalid(text, &error)))
        .collect();
    settings.ip_exempt = exempt?;
    settings.uplink_bytes_per_second = u32::try_from(config.net.uplink.0).unwrap_or(u32::MAX);
    let idle = Duration::from_millis(chain.genesis.params.idle_block_interval_ms.0);
    settings.stall_limit = Some(STALL_LIMIT_MIN.max(idle.saturating_mul(STALL_IDLE_INTERVALS)));
    let interval = chain.genesis.params.block_interval_ms;
    settings.limits = net_limits(&config.limits, interval);
    Ok(settings)
}

/// Returns the rate limits for peers, multiplied by the configured factors. The default limits for
/// consensus messages, blocks and reports assume one block every 500 ms and are raised for a shorter block
/// interval. All topics share the limit on signature checks, which is multiplied by the larger
/// factor. It does not depend on the interval, because it protects the CPU of this host.
fn net_limits(factors: &LimitsSection, interval: TimeMs) -> palisade_net::RateLimits {
    let mut limits = palisade_net::RateLimits::default();
    let tx = factors.tx_factor;
    let consensus = factors.consensus_factor;
    // Rounded up, so that the limits never fall short of the rate of blocks. A slower chain keeps
    // the defaults.
    let scale = BASE_BLOCK_INTERVAL.0.div_ceil(interval.0.max(1));
    let scale = u32::try_from(scale).unwrap_or(u32::MAX);
    let scaled = consensus.saturating_mul(scale);
    limits.block.requests = limits.block.requests.times(scale);
    limits.sync.requests = limits.sync.requests.times(scale);
    limits.validator_tx.peer_messages = limits.validator_tx.peer_messages.times(scale);
    limits.validator_tx.signer_messages = limits.validator_tx.signer_messages.times(scale);
    for (topic, factor) in [(&mut limits.tx, tx), (&mut limits.consensus, scaled)] {
        for rate in [&mut topic.peer_messages, &mut topic.peer_bytes, &mut topic.signer_messages] {
            *rate = rate.times(factor);
        }
    }
    let checks = limits.verify_checks_per_second;
    limits.verify_checks_per_second = checks.saturating_mul(tx.max(consensus));
    limits
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: regular votes and proposals stay within the rate limits for every block interval.
    #[test]
    fn vote_limits_scale_with_the_block_interval() {
        let factors = LimitsSection::default();
        for interval in [1_u64, 50, 100, 400, 500, 2_000] {
            let limits = net_limits(&factors, TimeMs(interval));
            let signer = limits.consensus.signer_messages;
            assert_eq!(signer.per, std::time::Duration::from_secs(1));
            // Allow for two votes and a proposal of one signer per height, with a margin.
            let heights_per_second = 1_000 / interval;
            assert!(u64::from(signer.count) >= 4 * heights_per_second, "{interval} ms: {signer:?}");
            // A full node may have to request the body of every block.
            assert!(
                u64::from(limits.block.requests.count) >= 2 * heights_per_second,
                "{interval} ms"
            );
            // A node may forward a proposal, and two votes or reports of each member of any set.
            let per_height = 2 * palisade_protocol::limits::VALIDATORS_MAX as u64 + 1;
            for topic in [limits.consensus, limits.validator_tx] {
                let sent = topic.peer_messages.for_sender();
                let per_second = u64::from(sent.count) / sent.per.as_secs();
                assert!(per_second * interval >= per_height * 1_000, "{interval} ms: {sent:?}");
            }
        }
        let usual = net_limits(&factors, TimeMs(500));
        assert_eq!(usual, palisade_net::RateLimits::default());
    }
}
