//! Fetches the genesis and a peer id from an existing node, over its peer-to-peer port. A new node
//! does this before it has a home directory.
//!
//! Nothing that it says has to be trusted. The caller knows the hash of the genesis, which is the chain's id.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_clock::Deadline;
use palisade_metrics::Registry;
use palisade_net::{
    Ban, BlobChunk, BlobRequest, CHUNK_BYTES, ConsensusEvent, EventQueues, KnownPeer, NetHandle,
    NodeInterface, NodeKey, PassIssuers, PassKey, PassRefusal, PeerId, PeerStore, PeerTip, Role,
};
use palisade_protocol::digest::ChainId;
use palisade_protocol::limits::GENESIS_BYTES_MAX;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::config::values::parse_multiaddr;

/// Time limit for a connection, and for each chunk with its retries.
const PATIENCE: Duration = Duration::from_secs(30);
/// Lets the peer's rate limit recover.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How long the node at the first address may take to answer after another has.
const FIRST_CHOICE_WAIT: Duration = Duration::from_secs(2);

/// The IP addresses of multiaddresses, for which DNS names are resolved as for a dial. An unknown name has none.
pub fn resolve(addresses: &[String]) -> Result<Vec<IpAddr>> {
    let addresses = addresses.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let resolved = runtime.block_on(palisade_net::resolve(addresses, None));
    let sockets = resolved.iter().filter_map(|address| parse_multiaddr(&address.to_string()));
    Ok(sockets.map(|(socket, _)| socket.ip()).collect())
}

/// A connection to one node, made with a key that is never used again.
#[derive(Debug)]
pub struct BootstrapConnection {
    runtime: Runtime,
    net: NetHandle,
    queues: EventQueues,
    chain: ChainId,
    peer: PeerId,
    tip: PeerTip,
}

impl BootstrapConnection {
    /// Connects to a node of the chain at one of these multiaddresses, if possible at the first. An address
    /// need not end in a peer id. On a members' chain, it gets only the genesis without an `invitation`.
    pub fn open(
        chain: ChainId,
        addresses: &[String],
        invitation: Option<&PassKey>,
    ) -> Result<Self> {
        let key = NodeKey::from_bytes(palisade_keystore::format::random()?)?;
        let mut config = palisade_net::NetConfig::new(chain, key, Role::Client);
        let own_id = config.node_key.peer_id();
        config
            .passes
            .own
            .extend(invitation.map(|key| key.sign(&chain, own_id, palisade_clock::wall().0)));
        // Only a node that requires passes takes note of refusals.
        config.pass_issuers = Some(PassIssuers::default());
        config.static_peers =
            addresses.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
        let runtime = Builder::new_current_thread().enable_time().build()?;
        let interface = NodeInterface::without_chain(Arc::new(NoStore));
        let metrics = palisade_net::Metrics::new(&Registry::new())?;
        let (net, mut queues) = palisade_net::start(config, interface, metrics)?;
        let mut next_peer = async || loop {
            if let ConsensusEvent::PeerUp { peer, tip, .. } = queues.consensus.recv().await? {
                return Some((peer, tip));
            }
        };
        // An invitation names its sender first, and only the sender can tell for certain that it has ended.
        let first_choice: Option<PeerId> =
            addresses.first().and_then(|first| first.rsplit_once("/p2p/")?.1.parse().ok());
        let best_peer = async {
            let mut best = timeout(PATIENCE, next_peer()).await.ok()??;
            let deadline = Deadline::after(FIRST_CHOICE_WAIT);
            while first_choice.is_some_and(|peer| peer != best.0)
                && let Ok(Some(next)) = timeout(deadline.remaining(), next_peer()).await
            {
                best = next;
            }
            Some(best)
        };
        let Some((peer, tip)) = runtime.block_on(best_peer) else {
            let text =
                format!("no node of the chain {chain} answers at {}", addresses.join(" or "));
            let hint = "Ask its operator whether the node runs at that address, and whether the firewalls let \
                        you reach that port by UDP or TCP. Check the hash too: a node of another chain does not answer.";
            return Err(Problem::new(ErrorCode::ApiUnreachable, text).hint(hint).into());
        };
        Ok(Self { runtime, net, queues, chain, peer, tip })
    }

    pub const fn peer_id(&self) -> PeerId {
        self.peer
    }

    /// The blocks that the node claims to have.
    pub const fn tip(&self) -> PeerTip {
        self.tip
    }

    /// Why the node would give nothing but the genesis. It is known once that has arrived.
    pub fn refusal(&self) -> Option<PassRefusal> {
        let view = self.net.view();
        view.refusals.iter().find(|(peer, _)| *peer == self.peer).map(|(_, refusal)| *refusal)
    }

    /// Downloads the genesis file, and checks its hash.
    pub fn genesis(&mut self) -> Result<Vec<u8>> {
        let chain = self.chain;
        let peer = self.peer;
        let bytes = join_chunks(|offset| self.chunk(offset))?;
        if ChainId::of_genesis(&bytes) != chain {
            refuse!(ErrorCode::ConfigChain, "{peer} has sent a genesis whose hash is not {chain}");
        }
        Ok(bytes)
    }

    fn chunk(&mut self, offset: u64) -> Result<BlobChunk> {
        let request = BlobRequest { key: self.chain.0, offset };
        let deadline = Deadline::after(PATIENCE);
        while !deadline.passed() {
            self.net.fetch_chunk(self.peer, request)?;
            let response = async { timeout(deadline.remaining(), self.queues.bulk.recv()).await };
            let Ok(event) = self.runtime.block_on(response) else { break };
            if let Ok(chunk) = event.context("the network has ended")?.outcome {
                return Ok(chunk);
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
        let text = format!("{} does not send the genesis", self.peer);
        let hint =
            "Try again, or ask its operator for the file: palisade init --chain genesis.toml.";
        Err(Problem::new(ErrorCode::ApiTimeout, text).hint(hint).into())
    }
}

impl Drop for BootstrapConnection {
    fn drop(&mut self) {
        self.net.shutdown();
    }
}

/// Puts a file together from the chunks at each offset. Memory grows only with the bytes that have arrived,
/// and a sender cannot prolong the download with short chunks, or by changing the length of the file.
fn join_chunks(mut chunk_at: impl FnMut(u64) -> Result<BlobChunk>) -> Result<Vec<u8>> {
    let mut file = Vec::new();
    let mut announced = None;
    loop {
        let offset = file.len() as u64;
        let BlobChunk { size, bytes } = chunk_at(offset)?;
        let expected = size.saturating_sub(offset).min(CHUNK_BYTES as u64);
        let is_same_file = size == *announced.get_or_insert(size);
        if size > GENESIS_BYTES_MAX || !is_same_file || bytes.len() as u64 != expected {
            refuse!(ErrorCode::ConfigChain, "the node has sent a genesis with a false length");
        }
        file.extend(bytes);
        if offset + expected == size {
            return Ok(file);
        }
    }
}

struct NoStore;

impl PeerStore for NoStore {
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

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: u64 = CHUNK_BYTES as u64;

    /// The length of the file that these chunks make, each given as the announced size and its own length.
    fn joined(chunks: &[(u64, usize)]) -> Option<usize> {
        let mut chunks = chunks.iter();
        let file = join_chunks(|_| {
            let &(size, length) = chunks.next().expect("a request after the end");
            Ok(BlobChunk { size, bytes: vec![0; length] })
        });
        file.ok().map(|file| file.len())
    }

    #[test]
    fn chunks_must_fit_the_announced_length() {
        assert_eq!(joined(&[(5, 5)]), Some(5));
        assert_eq!(joined(&[(FULL, CHUNK_BYTES)]), Some(CHUNK_BYTES));
        assert_eq!(joined(&[(FULL + 1, CHUNK_BYTES), (FULL + 1, 1)]), Some(CHUNK_BYTES + 1));
        assert_eq!(joined(&[(5, 6)]), None);
        assert_eq!(joined(&[(FULL + 1, 0)]), None);
        assert_eq!(joined(&[(FULL + 1, CHUNK_BYTES), (FULL + 2, 2)]), None);
        assert_eq!(joined(&[(GENESIS_BYTES_MAX + 1, CHUNK_BYTES)]), None);
    }
}
