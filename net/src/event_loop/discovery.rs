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

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use libp2p::{Multiaddr, PeerId};

use super::EventLoop;
use super::outbound_requests::RequestKind;
use crate::connections::peers::Direction;
use crate::discovery::node_address::{NODE_ADDRESSES_MAX, NodeAddress, own_addresses};
use crate::discovery::peer_record::{PeerRecord, RECORD_LIFETIME_MS};
use crate::identity::role::Role;
use crate::requests::messages::{PeersRequest, RECORDS_MAX, encode_records};
use crate::requests::wire::WireError;

const REQUEST_INTERVAL_MIN: Duration = Duration::from_secs(2);
const REQUEST_INTERVAL_MAX: Duration = Duration::from_secs(300);
/// Minimal time between two records of this node, in case its addresses keep changing.
const RECORD_INTERVAL_MS: u64 = 10_000;
/// Maximal number of anchors: connected peers that are stored and dialled first after a restart.
/// They prevent an attacker who has filled the address book from choosing all peers of this node.
const ANCHORS_MAX: usize = 2;
/// Time after which a seed disconnects a peer, to have room for others.
const SEED_CONNECTION_TIME: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Discovery {
    /// The address record of this node; `None` if it must not be announced.
    own_record: Option<PeerRecord>,
    /// The delay that follows the next request to a random peer. It doubles each time.
    interval: Duration,
    next_request_at: Duration,
    /// The last peer id in the latest response. A later request may start at this id.
    cursor: PeerId,
    /// Whether addresses were learned that are not stored yet.
    pub(super) has_unsaved_addresses: bool,
}

impl Discovery {
    pub(super) const fn new(local: PeerId) -> Self {
        Self {
            own_record: None,
            interval: REQUEST_INTERVAL_MIN,
            next_request_at: Duration::ZERO,
            cursor: local,
            has_unsaved_addresses: false,
        }
    }

    /// Schedules the next request within [`REQUEST_INTERVAL_MIN`].
    pub(super) fn request_soon(&mut self, now: Duration) {
        self.interval = REQUEST_INTERVAL_MIN;
        let soon = now.saturating_add(REQUEST_INTERVAL_MIN);
        self.next_request_at = self.next_request_at.min(soon);
    }
}

impl EventLoop {
    /// Renews the record of this node if necessary, and asks a peer for records if that is due.
    pub(super) fn discover_peers(&mut self, now: Duration) {
        self.update_own_record();
        if now < self.discovery.next_request_at {
            return;
        }
        let random = RandomState::new();
        let peers = self.peers.handshaked().into_iter();
        if let Some(peer) = peers.min_by_key(|peer| random.hash_one(peer)) {
            self.discovery.next_request_at = now.saturating_add(self.discovery.interval);
            self.discovery.interval = (self.discovery.interval * 2).min(REQUEST_INTERVAL_MAX);
            self.request_records(peer);
        }
    }

    /// Signs a new record and sends it to all peers, if this node's addresses have changed or the
    /// current record has reached half of its lifetime.
    fn update_own_record(&mut self) {
        let addresses = match &self.config.announce {
            // Clients have no public listener, and validators behind sentries must stay private.
            _ if self.config.role == Role::Client || !self.config.sentries.is_empty() => Vec::new(),
            Some(announce) => {
                let addresses = announce.iter().filter_map(NodeAddress::from_multiaddr);
                addresses.take(NODE_ADDRESSES_MAX).collect()
            }
            None => {
                let observed_ip = self.peers.observed_ip();
                own_addresses(&self.listening, observed_ip, self.config.allow_private)
            }
        };
        let mut issued_ms = self.now_ms();
        if let Some(record) = &self.discovery.own_record {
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
            self.discovery.own_record = None;
            return;
        }
        let announced: Vec<Multiaddr> = addresses.iter().copied().map(Multiaddr::from).collect();
        tracing::info!(event = "addresses_announced", ?announced);
        let (key, chain) = (&self.config.node_key, &self.config.chain);
        let record = PeerRecord::sign(key, chain, issued_ms, addresses);
        self.discovery.own_record = Some(record);
        for peer in self.peers.handshaked() {
            self.request_records(peer);
        }
    }

    /// Sends this node's record to a peer and asks for the records of others.
    ///
    /// The response lists records in the order of peer ids, starting at an id that the request
    /// names. That id is chosen at random among the dial targets that are not connected, the
    /// validators whose addresses are unknown, and the cursor. If it were always the cursor, which
    /// the last response has set, a hostile peer could make this node skip validators.
    pub(super) fn request_records(&mut self, peer: PeerId) {
        let local = *self.swarm.local_peer_id();
        let is_found = |peer: &PeerId| *peer == local || self.peers.is_connected(peer);
        let mut start_ids = self.dial_targets.missing(is_found);
        let validators = self.address_book.missing_validators();
        start_ids.extend(validators.filter(|peer| !is_found(peer)));
        start_ids.push(self.discovery.cursor);
        let random = RandomState::new();
        let first = start_ids.into_iter().min_by_key(|peer| random.hash_one(peer));
        let request =
            PeersRequest { first: first.unwrap_or(local), own: self.discovery.own_record.clone() };
        self.request(peer, request.encode(), RequestKind::Peers);
    }

    /// Stores the record of the requesting peer and returns those of others, this node's own first.
    pub(super) fn serve_records(
        &mut self,
        peer: PeerId,
        request: PeersRequest,
    ) -> Result<Vec<u8>, WireError> {
        if let Some(record) = request.own {
            if record.peer() != peer {
                return Err(WireError::Value("peer of an address record"));
            }
            self.add_record(record)?;
        }
        let known = self.address_book.records_from(request.first, self.now_ms());
        let others = known.filter(|record| record.peer() != peer);
        let records = self.discovery.own_record.iter().chain(others);
        let records: Vec<PeerRecord> = records.take(RECORDS_MAX).cloned().collect();
        Ok(encode_records(&records))
    }

    /// Stores the records that a peer has returned.
    pub(super) fn on_records(&mut self, records: Vec<PeerRecord>) -> Result<(), WireError> {
        if let Some(last) = records.last() {
            self.discovery.cursor = last.peer();
        }
        records.into_iter().try_for_each(|record| self.add_record(record))
    }

    /// Stores a record if it is new, unless it describes this node or a validator behind this
    /// sentry. An invalid signature is an offence of the sender, which should have verified it.
    fn add_record(&mut self, record: PeerRecord) -> Result<(), WireError> {
        let (peer, now_ms) = (record.peer(), self.now_ms());
        let is_private = self.config.private_peers.contains(&peer);
        if is_private || peer == *self.swarm.local_peer_id() {
            return Ok(());
        }
        let book = &mut self.address_book;
        let has_moved = book
            .add_record(record, &self.config.chain, now_ms)
            .map_err(|_| WireError::Value("signature of an address record"))?;
        if has_moved {
            self.discovery.has_unsaved_addresses = true;
            let now = self.now();
            self.discovery.request_soon(now);
        }
        Ok(())
    }

    /// The [`ANCHORS_MAX`] outbound peers that have been connected the longest.
    pub(super) fn anchors(&self) -> Vec<PeerId> {
        let dialled = self.peers.iter().filter(|(_, peer)| {
            let first = peer.connections.first();
            let is_dialled = first.is_some_and(|first| first.direction == Direction::Outbound);
            is_dialled && peer.handshake.is_some()
        });
        let mut anchors: Vec<(Duration, PeerId)> =
            dialled.map(|(id, peer)| (peer.since, *id)).collect();
        anchors.sort_unstable();
        anchors.into_iter().map(|(_, id)| id).take(ANCHORS_MAX).collect()
    }

    /// For seeds: disconnects the peers that have been connected for `SEED_CONNECTION_TIME`.
    pub(super) fn disconnect_old_peers(&mut self, now: Duration) {
        let is_old = |since: Duration| now.saturating_sub(since) >= SEED_CONNECTION_TIME;
        let peers = self.peers.iter().filter(|(_, peer)| is_old(peer.since));
        let old_peers: Vec<PeerId> = peers.map(|(id, _)| *id).collect();
        for peer in old_peers {
            self.disconnect(&peer);
        }
    }
}
