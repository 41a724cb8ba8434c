//! Checks that the section `[net]` of `node.toml` suits the role of the node. Also produces
//! warnings about valid settings that expose the node to attacks or isolate it from its peers.

use std::net::IpAddr;

use palisade_net::PeerId;
use palisade_protocol::genesis::Genesis;

use super::check::{CheckResult, InvalidValue, check_each, check_static_peer};
use super::values::parse_multiaddr;
use super::{Config, NetSection, NodeRole};

/// Maximum number of sentries. A peer accepts at most this many nodes on behalf of one validator.
const SENTRIES_MAX: usize = 4;

impl Config {
    /// Whether the node may have peers in `net.persistent`. Seeds and validators behind sentries may not.
    pub fn takes_persistent_peers(&self) -> bool {
        self.node.role != NodeRole::Seed && self.net.sentries.is_empty()
    }

    /// Whether the node announces private addresses, and dials those that its peers announce.
    pub fn allows_private_addresses(&self, genesis: &Genesis) -> bool {
        self.net.allow_private || genesis.is_local()
    }

    /// Checks the values that depend on the role. `palisade init` skips this check, because
    /// sentries and their peer ids are often not known yet when a home is created.
    pub(super) fn check_role(&self) -> CheckResult {
        let net = &self.net;
        check_each("net.sentries", &net.sentries, check_static_peer)?;
        check_each("net.private_peer_ids", &net.private_peer_ids, |text| {
            let parsed: Result<PeerId, _> = text.parse();
            parsed
                .map(drop)
                .map_err(|_| format!("{text:?} is not a peer id: see palisade keys list"))
        })?;
        if self.node.role == NodeRole::Seed && self.node.checkpoint.is_some() {
            let text =
                "a seed does not follow the chain: remove this line, or set node.role = \"full\"";
            return Err(InvalidValue::new("node.checkpoint", text.to_owned()));
        }
        if self.node.role != NodeRole::Validator && self.workers.is_some() {
            let text =
                "only validators run jobs: remove [workers], or set node.role = \"validator\"";
            return Err(InvalidValue::new("workers.broker", text.to_owned()));
        }
        match contradiction(self.node.role, net) {
            None => Ok(()),
            Some((key, text)) => Err(InvalidValue::new(key, text.to_owned())),
        }
    }

    /// Returns warnings about valid but risky settings, each naming the key to change. The warning
    /// about an isolated node needs the `genesis`.
    pub fn warnings(&self, genesis: Option<&Genesis>) -> Vec<&'static str> {
        let mut warnings = Vec::new();
        if cannot_reach_peers(&self.net) {
            warnings.push(
                "the node listens on loopback only and cannot reach its peers on other hosts: set net.listen in \
                 node.toml, or use palisade init --listen",
            );
        }
        // Clients are exempt: other hosts cannot reach them, and their home may serve only the CLI.
        let is_client = self.node.role == NodeRole::Client;
        if !is_client && is_isolated(&self.net) && genesis.is_some_and(has_other_hosts) {
            warnings.push(
                "no other host can reach this node, and it has no peers: set net.listen and net.persistent in \
                 node.toml, or use palisade init --listen and --peer",
            );
        }
        if !is_client && cannot_find_peers(&self.net) && genesis.is_some_and(has_other_hosts) {
            warnings.push(
                "all peers of this node have private addresses, but it dials no others of that kind, so the \
                 jobs that it accepts can fail at their clients' cost: if the chain runs in a private \
                 network, set net.allow_private = true on all its nodes",
            );
        }
        let is_exposed = self.net.listen.iter().any(|text| is_public(text));
        if self.node.role == NodeRole::Validator && is_exposed {
            warnings.push(match self.net.sentries.is_empty() {
                true => {
                    "this validator is publicly reachable and open to attacks: put sentries in front of it \
                     and list them in net.sentries"
                }
                // The handshake shows the peer id before the node can refuse a peer.
                false => {
                    "anyone who connects to this address learns which validator it is: leave net.listen \
                     empty; the validator dials its sentries and needs no listener"
                }
            });
        }
        warnings
    }
}

/// Returns the first key whose value contradicts the role, with the error message.
fn contradiction(role: NodeRole, net: &NetSection) -> Option<(&'static str, &'static str)> {
    // A client may keep the default listeners, which are on loopback.
    let is_reachable = net.listen.iter().any(|text| !is_loopback(text));
    // Each row is (rule is violated, key, error message).
    let rows = [
        (
            role != NodeRole::Validator && !net.sentries.is_empty(),
            "net.sentries",
            "only validators have sentries: set node.role = \"validator\", or leave this list empty",
        ),
        (
            !net.sentries.is_empty() && !net.persistent.is_empty(),
            "net.persistent",
            "a validator with sentries connects to nobody else: move these peers to its sentries",
        ),
        (net.sentries.len() > SENTRIES_MAX, "net.sentries", "a validator has 4 sentries at most"),
        (
            role == NodeRole::Sentry && net.private_peer_ids.is_empty(),
            "net.private_peer_ids",
            "a sentry needs the peer id of each validator behind it: run palisade keys list on the validator",
        ),
        (
            role != NodeRole::Sentry && !net.private_peer_ids.is_empty(),
            "net.private_peer_ids",
            "only sentries have validators behind them: set node.role = \"sentry\", or leave this list empty",
        ),
        (
            role == NodeRole::Seed && !net.persistent.is_empty(),
            "net.persistent",
            "a seed dials nobody: leave this list empty, or set node.role = \"full\"",
        ),
        (
            matches!(role, NodeRole::Sentry | NodeRole::Seed) && net.listen.is_empty(),
            "net.listen",
            "sentries and seeds need a listen address, such as /ip4/0.0.0.0/udp/8640/quic-v1",
        ),
        (
            role == NodeRole::Client && is_reachable,
            "net.listen",
            "a client accepts no connections: leave this list empty, or set node.role = \"full\"",
        ),
    ];
    let found = rows.into_iter().find(|(is_violated, ..)| *is_violated);
    found.map(|(_, key, text)| (key, text))
}

/// Whether the node has peers on other hosts, but listens on loopback only. Outgoing QUIC
/// connections use the listener's socket, which then cannot reach other hosts. A node without any
/// listener is not affected, because it opens a separate socket for them.
fn cannot_reach_peers(net: &NetSection) -> bool {
    let mut peers = net.persistent.iter().chain(&net.sentries);
    let is_loopback_only = net.listen.iter().all(|text| is_loopback(text));
    !net.listen.is_empty() && is_loopback_only && peers.any(|text| !is_loopback(text))
}

/// Whether the node seems to be in a private network, whose addresses it would neither learn nor dial.
fn cannot_find_peers(net: &NetSection) -> bool {
    let is_private = |text: &String| parse_multiaddr(text).is_some() && !is_public(text);
    !net.allow_private && !net.persistent.is_empty() && net.persistent.iter().all(is_private)
}

/// Whether the node has no configured peers and accepts no connections from other hosts.
fn is_isolated(net: &NetSection) -> bool {
    let has_peers = !net.persistent.is_empty() || !net.sentries.is_empty();
    !has_peers && net.listen.iter().all(|text| is_loopback(text))
}

/// Whether the chain runs on several hosts: it is not a development chain and has more than one
/// validator.
fn has_other_hosts(genesis: &Genesis) -> bool {
    !genesis.is_local() && genesis.validators.len() > 1
}

fn is_loopback(address: &str) -> bool {
    parse_multiaddr(address).is_some_and(|(socket, _)| socket.ip().is_loopback())
}

/// Whether hosts of other networks can connect to an address.
fn is_public(address: &str) -> bool {
    parse_multiaddr(address).is_some_and(|(socket, _)| match socket.ip() {
        IpAddr::V4(ip) => !ip.is_loopback() && !ip.is_private(),
        IpAddr::V6(ip) => !ip.is_loopback() && !ip.is_unique_local(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load::merge;

    const PEER_ID: &str = "12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp";

    fn parse(role: &str, net: &str) -> Config {
        let peer = format!("\"/ip4/10.0.0.9/tcp/1/p2p/{PEER_ID}\"");
        let net = net.replace("PEER", &peer).replace("ID", &format!("\"{PEER_ID}\""));
        let text = format!("[node]\nrole = \"{role}\"\n[net]\n{net}");
        merge(&text, "f", &[]).unwrap().0
    }

    /// Goal: settings that contradict the role are refused, and the error names their key.
    #[test]
    fn contradicting_roles_are_refused() {
        for (role, net, key) in [
            ("full", "sentries = [PEER]", "net.sentries"),
            ("validator", "sentries = [PEER]\npersistent = [PEER]", "net.persistent"),
            ("validator", "sentries = [PEER, PEER, PEER, PEER, PEER]", "net.sentries"),
            ("validator", "sentries = [\"me\"]", "net.sentries[0]"),
            ("validator", "private_peer_ids = [ID]", "net.private_peer_ids"),
            ("sentry", "", "net.private_peer_ids"),
            ("sentry", "private_peer_ids = [\"me\"]", "net.private_peer_ids[0]"),
            ("sentry", "private_peer_ids = [ID]\nlisten = []", "net.listen"),
            ("seed", "persistent = [PEER]", "net.persistent"),
            ("client", "listen = [\"/ip4/0.0.0.0/tcp/1\"]", "net.listen"),
        ] {
            let refused = parse(role, net).check_role().unwrap_err();
            assert_eq!(refused.key, key, "{role}: {net}");
        }
        let mut seed = parse("seed", "");
        seed.node.checkpoint = Some(format!("9:{}", "ab".repeat(32)));
        assert_eq!(seed.check_role().unwrap_err().key, "node.checkpoint");
    }

    #[test]
    fn fitting_roles_are_accepted() {
        for (role, net) in [
            ("validator", ""),
            ("validator", "sentries = [PEER]"),
            ("sentry", "private_peer_ids = [ID]\npersistent = [PEER]"),
            ("full", "persistent = [PEER]"),
            ("seed", ""),
            ("client", "persistent = [PEER]"),
        ] {
            assert_eq!(parse(role, net).check_role(), Ok(()), "{role}: {net}");
        }
    }

    #[test]
    fn exposed_and_isolated_nodes_are_warned() {
        let warnings = |net: &str| parse("validator", net).warnings(None).join("\n");
        assert_eq!(warnings(""), "");
        assert!(warnings("persistent = [PEER]").contains("net.listen"));
        assert!(warnings("sentries = [PEER]").contains("net.listen"));
        let private = "listen = [\"/ip4/10.0.0.1/tcp/1\"]\n";
        assert_eq!(warnings(&format!("{private}persistent = [PEER]")), "");
        let public = "listen = [\"/ip4/0.0.0.0/tcp/1\"]\n";
        assert!(warnings(public).contains("net.sentries"));
        let with_sentries = warnings(&format!("{public}sentries = [PEER]"));
        assert!(with_sentries.contains("leave net.listen empty"));
        assert_eq!(warnings("listen = []\nsentries = [PEER]"), "");
    }

    #[test]
    fn nodes_without_peers_are_warned_if_their_chain_needs_some() {
        let genesis = |name: &str| {
            let text = include_str!("../../../clients/rust/tests/data/genesis.toml");
            let text = text.replacen("palisade-local-demo", name, 1);
            Genesis::parse(text.as_bytes()).unwrap()
        };
        let warnings = |net: &str, genesis: &Genesis| {
            let config = parse("full", net);
            config.warnings(Some(genesis)).join("\n")
        };
        assert_eq!(warnings("", &genesis("palisade-local-1")), "");
        let mut public = genesis("aurora-1");
        assert!(warnings("", &public).contains("net.persistent"));
        assert!(parse("client", "").warnings(Some(&public)).is_empty());
        assert_eq!(warnings("listen = [\"/ip4/0.0.0.0/tcp/1\"]", &public), "");
        let private = "listen = []\npersistent = [PEER]\n";
        assert!(warnings(private, &public).contains("net.allow_private"));
        assert_eq!(warnings(&format!("{private}allow_private = true"), &public), "");
        public.validators.truncate(1);
        assert_eq!(warnings("", &public), "");
    }
}
