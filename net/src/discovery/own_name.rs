//! Follows the DNS name under which a node announces itself. An address record has only IP addresses, so that
//! no peer can make others resolve names. The node therefore resolves its own.

use std::net::SocketAddr;
use std::time::Duration;

use futures::FutureExt as _;
use libp2p::Multiaddr;
use tokio::task::JoinHandle;

use crate::config::NetConfig;
use crate::connections::dns;

/// Peers that have the name itself resolve it for each dial, and do not wait for this.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct OwnName {
    announce: Vec<Multiaddr>,
    name_server: Option<SocketAddr>,
    /// `None` until the first lookup has ended.
    resolved: Option<Vec<Multiaddr>>,
    lookup: Option<JoinHandle<Vec<Multiaddr>>>,
    next_lookup_at: Duration,
}

impl OwnName {
    /// `None` if the node announces no name.
    pub(super) fn of(config: &NetConfig) -> Option<Self> {
        let announce = config.announce.clone().filter(|it| it.iter().any(dns::has_name))?;
        Some(Self {
            announce,
            name_server: config.name_server,
            resolved: None,
            lookup: None,
            next_lookup_at: Duration::ZERO,
        })
    }

    /// The addresses to announce with IP addresses for their names, or `None` during the first lookup. Starts
    /// the next lookup if that is due.
    pub(super) fn addresses(&mut self, now: Duration) -> Option<&[Multiaddr]> {
        if let Some(found) = self.lookup.as_mut().and_then(|lookup| lookup.now_or_never()) {
            self.lookup = None;
            let found = found.unwrap_or_default();
            // A name server that fails does not mean that the host has moved.
            if !found.is_empty() || self.resolved.is_none() {
                self.resolved = Some(found);
            }
        }
        if self.lookup.is_none() && now >= self.next_lookup_at {
            self.next_lookup_at = now.saturating_add(LOOKUP_INTERVAL);
            self.lookup = Some(tokio::spawn(dns::resolve(self.announce.clone(), self.name_server)));
        }
        self.resolved.as_deref()
    }
}
