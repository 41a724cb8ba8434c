//! Peer discovery: nodes announce their address records and ask for those of others.
//!
//! A `peers` request does both: it carries this node's record, and the response carries those of
//! other nodes. This node sends the request:
//! - to each peer that it has dialled;
//! - to all peers when it has signed a new record, or is replacing peers that are of no use;
//! - to a random peer, at intervals that double from 2 s to 5 min. The interval is reset when a new
//!   address is learned or a peer disconnects.
//!
//! Records are only used to dial: the identity of the node at an address is verified on connecting.

mod own_name;

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use libp2p::{Multiaddr, PeerId};
use palisade_protocol::codec::encode;

use self::own_name::OwnName;
use crate::connections::Connections;
use crate::environment::Environment;
use crate::identity::node_address::{
    NODE_ADDRESSES_MAX, NodeAddress, named_addresses, own_addresses,
};
use crate::identity::node_key::WirePeerId;
use crate::identity::peer_record::{PeerRecord, RECORD_LIFETIME_MS};
use crate::identity::role::Role;
use crate::peers::ConnectedPeer;
use crate::peers::address_book::RecordSender;
use crate::requests::outbound::{OutboundRequests, RequestKind};
use crate::wire::WireError;
use crate::wire::messages::{PeersRequest, PeersResponse};

const REQUEST_INTERVAL_MIN: Duration = Duration::from_secs(2);
const REQUEST_INTERVAL_MAX: Duration = Duration::from_secs(300);
/// Minimal time between two records of this node, in case its addresses keep changing.
const RECORD_INTERVAL_MS: u64 = 10_000;

/// This node's address record, and the schedule of its requests for those of others.
pub(crate) struct Discovery {
    env: Arc<Environment>,
    /// The address record of this node; `None` if it must not be announced.
    own_record: Option<PeerRecord>,
    /// `None` unless a DNS name is among the addresses to announce.
    own_name: Option<OwnName>,
    /// The delay that follows the next request to a random peer. It doubles each time.
    interval: Duration,
    next_request_at: Duration,
    /// Earliest time at which all peers are asked again.
    next_round_at: Duration,
}

impl Discovery {
    pub(crate) fn new(env: Arc<Environment>) -> Self {
        Self {
            own_record: None,
            own_name: OwnName::of(&env.config),
            interval: REQUEST_INTERVAL_MIN,
            next_request_at: Duration::ZERO,
            next_round_at: Duration::ZERO,
            env,
        }
    }

    /// Schedules the next request within [`REQUEST_INTERVAL_MIN`].
    pub(crate) fn request_soon(&mut self) {
        self.interval = REQUEST_INTERVAL_MIN;
        let soon = self.env.now().saturating_add(REQUEST_INTERVAL_MIN);
        self.next_request_at = self.next_request_at.min(soon);
    }

    /// Renews the record of this node if necessary, and asks a peer for records if that is due.
    pub(crate) fn discover_peers(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        now: Duration,
    ) {
        self.update_own_record(connections, outbound);
        // A random peer would probably be one of the useless ones.
        if now >= self.next_round_at && std::mem::take(&mut connections.dialer_mut().needs_records)
        {
            self.next_round_at = now.saturating_add(REQUEST_INTERVAL_MIN);
            for peer in connections.peers().mutual() {
                self.request_records(connections, outbound, peer);
            }
        }
        if now < self.next_request_at {
            return;
        }
        let random = RandomState::new();
        let peers = connections.peers().mutual().into_iter();
        if let Some(peer) = peers.min_by_key(|peer| random.hash_one(peer)) {
            self.next_request_at = now.saturating_add(self.interval);
            self.interval = (self.interval * 2).min(REQUEST_INTERVAL_MAX);
            self.request_records(connections, outbound, peer);
        }
    }

    /// Signs a new record and sends it to all peers, if this node's addresses have changed or the
    /// current record has reached half of its lifetime.
    fn update_own_record(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
    ) {
        let config = &self.env.config;
        let listening = connections.listening();
        let observed_ip = connections.peers().observed_ip();
        let addresses = match (&mut self.own_name, &config.announce) {
            // Clients have no public listener, and validators behind sentries must stay private.
            _ if config.role == Role::Client || !config.sentries.is_empty() => Vec::new(),
            (Some(name), _) => {
                let Some(resolved) = name.addresses(self.env.now()) else { return };
                named_addresses(resolved, listening, observed_ip, config.allow_private)
            }
            (None, Some(announce)) => announce
                .iter()
                .filter_map(NodeAddress::from_multiaddr)
                .take(NODE_ADDRESSES_MAX)
                .collect(),
            (None, None) => own_addresses(listening, observed_ip, config.allow_private),
        };
        let mut issued_ms = self.env.now_ms();
        if let Some(record) = &self.own_record {
            let age_ms = issued_ms.saturating_sub(record.issued_ms());
            let has_moved = record.addresses() != addresses && age_ms >= RECORD_INTERVAL_MS;
            if !has_moved && age_ms < RECORD_LIFETIME_MS / 2 {
                return;
            }
            // Peers store only newer records, so the time must increase even if the clock was set
            // back.
            issued_ms = issued_ms.max(record.issued_ms().saturating_add(1));
        }
        if addresses.is_empty() {
            self.own_record = None;
            return;
        }
        let announced: Vec<Multiaddr> = addresses.iter().copied().map(Multiaddr::from).collect();
        tracing::info!(event = "addresses_announced", ?announced);
        let key = &self.env.config.node_key;
        let chain = &self.env.config.chain;
        let record = PeerRecord::sign(key, chain, issued_ms, addresses);
        self.own_record = Some(record);
        for peer in connections.peers().mutual() {
            self.request_records(connections, outbound, peer);
        }
    }

    /// Sends this node's record to a peer and asks for the records of others.
    ///
    /// The request names one peer whose record is wanted. It is chosen at random among the dial
    /// targets that are not connected and the validators whose addresses are unknown.
    pub(crate) fn request_records(
        &self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        peer: PeerId,
    ) {
        let local = self.env.local;
        let is_found = |peer: &PeerId| *peer == local || connections.peers().is_connected(peer);
        let mut missing = connections.dialer().targets().missing(is_found);
        let validators = connections.dialer().address_book().missing_validators();
        missing.extend(validators.filter(|peer| !is_found(peer)));
        let random = RandomState::new();
        let wanted = missing.into_iter().min_by_key(|peer| random.hash_one(peer));
        let request = PeersRequest {
            wanted: WirePeerId(wanted.unwrap_or(local)),
            own: self.own_record.clone(),
        };
        outbound.request(connections, peer, encode(&request), RequestKind::Peers);
    }

    /// Stores the record of the requesting peer and returns those of others, this node's own first.
    pub(crate) fn serve_records(
        &mut self,
        connections: &mut Connections,
        peer: PeerId,
        request: PeersRequest,
    ) -> Result<Vec<u8>, WireError> {
        if let Some(record) = request.own {
            if record.peer() != peer {
                return Err(WireError::Value("peer of an address record"));
            }
            self.add_record(connections, peer, record)?;
        }
        let book = connections.dialer().address_book();
        let others = book.records_to_share(peer, request.wanted.0, self.env.now_ms());
        let records: PeersResponse = self.own_record.iter().chain(others).cloned().collect();
        Ok(encode(&records))
    }

    /// Stores the records that a peer has returned.
    pub(crate) fn on_records(
        &mut self,
        connections: &mut Connections,
        peer: PeerId,
        records: Vec<PeerRecord>,
    ) -> Result<(), WireError> {
        records.into_iter().try_for_each(|record| self.add_record(connections, peer, record))
    }

    /// Stores a record if it is new, unless it describes this node or a validator behind this
    /// sentry. An invalid signature is an offence of the sender, which should have verified it.
    fn add_record(
        &mut self,
        connections: &mut Connections,
        sender: PeerId,
        record: PeerRecord,
    ) -> Result<(), WireError> {
        let peer = record.peer();
        if self.env.config.private_peers.contains(&peer) || peer == self.env.local {
            return Ok(());
        }
        let Some(ip) = connections.peers().get(&sender).and_then(ConnectedPeer::ip) else {
            return Ok(());
        };
        if connections.dialer_mut().add_record(record, RecordSender { peer: sender, ip })? {
            self.request_soon();
        }
        Ok(())
    }
}
