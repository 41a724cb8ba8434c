//! A peer without stake that publishes many more transactions than the rate limits allow.
//!
//! `palisade demo` uses it to check that the nodes ban such a peer.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context, Result};
use palisade_net::{
    Ban, EventQueues, KnownPeer, Metrics, NetConfig, NetHandle, NodeInterface, NodeKey, PeerStore,
    Rate, Role, Topic,
};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{ChainId, Tag, tagged_hash};
use palisade_protocol::envelope::{EnvelopeKind, seal_tx};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::signed::Signed;

use crate::byzantine::{FLOOD_RATE, flood_transfer, repeat_at_rate};
use crate::net::Net;
use crate::setup::P2P_PORT;

/// Third byte of the flooder's address, `127.<slot>.200.1`. Nodes have their number in this byte,
/// so the flooder shares its address, and thus the limits per IP address, with no node.
const HOST: u8 = 200;

/// A flooding peer that is connected to all nodes of a testnet.
#[derive(Debug)]
pub(crate) struct Flooder {
    handle: NetHandle,
    key: SecretKey,
    chain: ChainId,
    /// Receivers of network events. They stay open, but the flooder never reads them.
    _queues: EventQueues,
}

impl Flooder {
    /// Starts to dial all nodes as a client, without waiting for the connections.
    ///
    /// # Errors
    /// If the network cannot be started.
    pub(crate) fn start(net: &Net) -> Result<Self> {
        let chain: ChainId = net.plan.chain_id.parse()?;
        let seed = tagged_hash(Tag::DevKey, &[b"flooder"]);
        let key = SecretKey::from_bytes(seed.as_bytes())?;
        let mut config = NetConfig::new(chain, NodeKey::from_secret(&key)?, Role::Client);
        config.listen =
            vec![format!("/ip4/127.{}.{HOST}.1/udp/{P2P_PORT}/quic-v1", net.plan.slot).parse()?];
        // Remove the limits that an honest peer applies to its own messages.
        let unlimited = Rate { count: u32::MAX, per: Duration::from_secs(1), burst: u32::MAX };
        config.limits.tx.peer_messages = unlimited;
        config.limits.tx.peer_bytes = unlimited;
        for node in &net.plan.nodes {
            config.static_peers.push(node.p2p.parse().context("a node's address")?);
        }
        let node = NodeInterface::without_chain(Arc::new(NullPeerStore));
        let metrics = Metrics::new(&palisade_metrics::Registry::new())?;
        let (handle, queues) = palisade_net::start(config, node, metrics)?;
        Ok(Self { handle, key, chain, _queues: queues })
    }

    #[must_use]
    pub(crate) fn peer_id(&self) -> String {
        self.handle.peer_id().to_string()
    }

    /// Number of nodes that the flooder is connected to.
    #[must_use]
    pub(crate) fn connections(&self) -> usize {
        self.handle.view().peers.len()
    }

    /// Publishes transactions until `stop` is set or `duration` has passed. Returns their number.
    #[must_use]
    pub(crate) fn flood(&self, duration: Duration, stop: &AtomicBool) -> u32 {
        let mut sent = 0;
        let Signed { message: mut tx, signature } = flood_transfer(&self.key, &self.chain);
        repeat_at_rate(FLOOD_RATE, duration, stop, |number| {
            tx.nonce = number.into();
            let envelope =
                seal_tx(EnvelopeKind::Tx, &encode(&tx), tx.signer, tx.valid_until, &signature);
            sent += u32::from(self.handle.publish(Topic::Tx, envelope).is_ok());
        });
        sent
    }
}

impl Drop for Flooder {
    fn drop(&mut self) {
        self.handle.shutdown();
    }
}

/// Stores neither bans nor peers.
struct NullPeerStore;

impl PeerStore for NullPeerStore {
    fn load_bans(&self) -> io::Result<Vec<Ban>> {
        Ok(Vec::new())
    }

    fn store_bans(&self, _: &[Ban]) -> io::Result<()> {
        Ok(())
    }

    fn load_peers(&self) -> io::Result<Vec<KnownPeer>> {
        Ok(Vec::new())
    }

    fn store_peers(&self, _: &[KnownPeer]) -> io::Result<()> {
        Ok(())
    }
}
