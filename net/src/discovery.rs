//! Peer discovery: nodes announce their address records and ask for those of others.
//!
//! A `peers` request does both: it carries this node's record, and the response carries those of
//! other nodes. This node sends the request:
//! - to each peer that it has dialled;
//! - to all peers when it has signed a new record;
//! - to a random peer, at intervals that double from 2 s to 5 min. The interval is reset when a new
//!   address is learned or a peer disconnects.
//!
//! Records are only used to dial: the identity of the node at an address is verified on connecting.

pub(crate) mod address_book;
pub(crate) mod node_address;
pub(crate) mod peer_record;

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use libp2p::{Multiaddr, PeerId};

use self::node_address::{NODE_ADDRESSES_MAX, NodeAddress, own_addresses};
use self::peer_record::{PeerRecord, RECORD_LIFETIME_MS};
use crate::connections::Connections;
use crate::environment::Environment;
use crate::identity::role::Role;
use crate::requests::messages::{PeersRequest, RECORDS_MAX, encode_records};
use crate::requests::outbound::{OutboundRequests, RequestKind};
use crate::requests::wire::WireError;

const REQUEST_INTERVAL_MIN: Duration = Duration::from_secs(2);
const REQUEST_INTERVAL_MAX: Duration = Duration::from_secs(300);
/// Minimal time between two records of this node, in case its addresses keep changing.
const RECORD_INTERVAL_MS: u64 = 10_000;

/// This node's address record, and the schedule of its requests for those of others.
pub(crate) struct Discovery {
    env: Arc<Environment>,
    /// The address record of this node; `None` if it must not be announced.
    own_record: Option<PeerRecord>,
    /// The delay that follows the next request to a random peer. It doubles each time.
    interval: Duration,
    next_request_at: Duration,
    /// The last peer id in the latest response. A later request may start at this id.
    cursor: PeerId,
}

impl Discovery {
    pub(crate) fn new(env: Arc<Environment>) -> Self {
        Self {
            own_record: None,
            interval: REQUEST_INTERVAL_MIN,
            next_request_at: Duration::ZERO,
            cursor: env.local,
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
        if now < self.next_request_at {
            return;
        }
        let random = RandomState::new();
        let peers = connections.peers().handshaked().into_iter();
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
        let addresses = match &self.env.config.announce {
            // Clients have no public listener, and validators behind sentries must stay private.
            _ if self.env.config.role == Role::Client || !self.env.config.sentries.is_empty() => {
                Vec::new()
            }
            Some(announce) => announce
                .iter()
                .filter_map(NodeAddress::from_multiaddr)
                .take(NODE_ADDRESSES_MAX)
                .collect(),
            None => {
                let observed_ip = connections.peers().observed_ip();
                own_addresses(connections.listening(), observed_ip, self.env.config.allow_private)
            }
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
        let (key, chain) = (&self.env.config.node_key, &self.env.config.chain);
        let record = PeerRecord::sign(key, chain, issued_ms, addresses);
        self.own_record = Some(record);
        for peer in connections.peers().handshaked() {
            self.request_records(connections, outbound, peer);
        }
    }

    /// Sends this node's record to a peer and asks for the records of others.
    ///
    /// The response lists records in the order of peer ids, starting at an id that the request
    /// names. That id is chosen at random among the dial targets that are not connected, the
    /// validators whose addresses are unknown, and the cursor. If it were always the cursor, which
    /// the last response has set, a hostile peer could make this node skip validators.
    pub(crate) fn request_records(
        &self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        peer: PeerId,
    ) {
        let local = self.env.local;
        let is_found = |peer: &PeerId| *peer == local || connections.peers().is_connected(peer);
        let mut start_ids = connections.dialer().targets().missing(is_found);
        let validators = connections.dialer().address_book().missing_validators();
        start_ids.extend(validators.filter(|peer| !is_found(peer)));
        start_ids.push(self.cursor);
        let random = RandomState::new();
        let first = start_ids.into_iter().min_by_key(|peer| random.hash_one(peer));
        let request = PeersRequest { first: first.unwrap_or(local), own: self.own_record.clone() };
        outbound.request(connections, peer, request.encode(), RequestKind::Peers);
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
            self.add_record(connections, record)?;
        }
        let known =
            connections.dialer().address_book().records_from(request.first, self.env.now_ms());
        let others = known.filter(|record| record.peer() != peer);
        let records: Vec<PeerRecord> =
            self.own_record.iter().chain(others).take(RECORDS_MAX).cloned().collect();
        Ok(encode_records(&records))
    }

    /// Stores the records that a peer has returned.
    pub(crate) fn on_records(
        &mut self,
        connections: &mut Connections,
        records: Vec<PeerRecord>,
    ) -> Result<(), WireError> {
        if let Some(last) = records.last() {
            self.cursor = last.peer();
        }
        records.into_iter().try_for_each(|record| self.add_record(connections, record))
    }

    /// Stores a record if it is new, unless it describes this node or a validator behind this
    /// sentry. An invalid signature is an offence of the sender, which should have verified it.
    fn add_record(
        &mut self,
        connections: &mut Connections,
        record: PeerRecord,
    ) -> Result<(), WireError> {
        let peer = record.peer();
        if self.env.config.private_peers.contains(&peer) || peer == self.env.local {
            return Ok(());
        }
        if connections.dialer_mut().add_record(record)? {
            self.request_soon();
        }
        Ok(())
    }
}
