//! Keeps the address book and the dial targets up to date, and reports the dials that are due. DNS
//! names in their addresses are resolved first, without blocking the event loop.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::{Multiaddr, PeerId};
use palisade_protocol::units::Height;
use tokio::sync::watch;

use super::dns;
use crate::environment::Environment;
use crate::identity::peer_record::PeerRecord;
use crate::identity::role::Role;
use crate::interface::store_order::StoreOrder;
use crate::peers::address_book::{AddressBook, KnownPeer, RecordSender};
use crate::peers::dial_targets::{Dial, DialTargets};
use crate::peers::{Direction, Peers};
use crate::rate_limits::Rate;
use crate::rate_limits::token_bucket::{Taken, TokenBuckets};
use crate::wire::WireError;

/// Maximal number of anchors: connected peers that are stored and dialled first after a restart.
/// They prevent an attacker who has filled the address book from choosing all peers of this node.
const ANCHORS_MAX: usize = 2;
const ON_DEMAND_DIALS: Rate = Rate { count: 1, per: Duration::from_secs(5), burst: 1 };

/// The peers that this node knows, and those that it stays connected to.
pub(crate) struct Dialer {
    env: Arc<Environment>,
    address_book: AddressBook,
    targets: DialTargets,
    static_peer_updates: Option<watch::Receiver<Vec<Multiaddr>>>,
    /// Dials whose DNS names are being resolved.
    resolving: FuturesUnordered<BoxFuture<'static, Dial>>,
    /// Whether the address book is to be stored at the next opportunity.
    address_book_changed: bool,
    store_order: StoreOrder,
    /// Whether addresses were learned from peers that are not stored yet.
    has_unsaved_addresses: bool,
    /// The height of this node, and when it was reached or the node last counted as stalled.
    progress: (Height, Duration),
    /// Whether a peer was of no use since discovery last asked all peers for records.
    pub(crate) needs_records: bool,
    /// Limits [`Self::dial_on_demand`]. Only peers of the address book get a bucket.
    pub(super) on_demand: TokenBuckets<PeerId>,
}

impl Dialer {
    pub(super) fn new(env: Arc<Environment>, known: Vec<KnownPeer>) -> Self {
        Self {
            targets: DialTargets::new(&env.config.static_peers, &known),
            static_peer_updates: env.config.static_peer_updates.clone(),
            address_book: AddressBook::new(known, env.config.allow_private),
            resolving: FuturesUnordered::new(),
            address_book_changed: false,
            store_order: StoreOrder::default(),
            has_unsaved_addresses: false,
            needs_records: false,
            progress: (Height::ZERO, env.now()),
            on_demand: TokenBuckets::new(ON_DEMAND_DIALS, &env.config.clock),
            env,
        }
    }

    pub(crate) const fn address_book(&self) -> &AddressBook {
        &self.address_book
    }

    pub(crate) const fn targets(&self) -> &DialTargets {
        &self.targets
    }

    /// Applies the operator's newest list of static peers. Returns whether there was one.
    pub(super) fn update_static_peers(&mut self) -> bool {
        let updates = self.static_peer_updates.as_mut();
        let Some(updates) = updates.filter(|it| it.has_changed().unwrap_or(false)) else {
            return false;
        };
        self.targets.set_static_peers(&updates.borrow_and_update());
        true
    }

    /// Sets the peers that belong to validators.
    pub(crate) fn set_validators(&mut self, validators: BTreeSet<PeerId>) {
        if self.env.config.dials_validators() {
            self.targets.set_validators(self.env.local, &validators);
        }
        self.address_book.set_validators(validators);
    }

    /// Adds a record to the address book. Returns whether it has new addresses.
    pub(crate) fn add_record(
        &mut self,
        record: PeerRecord,
        sender: RecordSender,
    ) -> Result<bool, WireError> {
        // Backups and invitations take these addresses from the store, and a stranger cannot make them change.
        let is_needed_at_once =
            self.env.config.requires_passes() || self.address_book.is_validator(&record.peer());
        let has_moved = self
            .address_book
            .add_record(record, sender, &self.env.config.chain, self.env.now_ms())
            .map_err(|_| WireError::Value("signature of an address record"))?;
        self.has_unsaved_addresses |= has_moved;
        self.address_book_changed |= has_moved && is_needed_at_once;
        Ok(has_moved)
    }

    /// Records a handshake with a peer that this node has dialled at `address`.
    pub(crate) fn on_handshake(&mut self, peer: PeerId, address: &Multiaddr) {
        self.targets.on_connected(peer, address);
        self.address_book_changed |=
            self.address_book.on_connected(peer, address, self.env.now_ms());
    }

    pub(super) fn on_disconnected(&mut self, peer: PeerId, role: Role) {
        self.targets.on_disconnected(peer, role, self.env.now(), &mut self.address_book);
    }

    /// See [`DialTargets::replace`].
    pub(super) fn replace(&mut self, peer: PeerId) -> Option<PeerId> {
        self.needs_records = true;
        self.targets.replace(peer, self.env.now(), &mut self.address_book)
    }

    /// Returns `true` once for each [`crate::NetConfig::stall_limit`] that passes without a new block.
    pub(super) fn take_has_stalled(&mut self, now: Duration) -> bool {
        let config = &self.env.config;
        // A seed does not follow the chain.
        let Some(limit) = config.stall_limit.filter(|_| config.role != Role::Seed) else {
            return false;
        };
        let height = self.env.node.chain.tip().height;
        let (last_height, since) = self.progress;
        let has_stalled = height == last_height && now.saturating_sub(since) >= limit;
        if has_stalled || height != last_height {
            self.progress = (height, now);
        }
        has_stalled
    }

    pub(super) fn on_closed_before_handshake(&mut self, peer: PeerId) {
        self.targets.on_closed_before_handshake(peer, self.env.now());
    }

    pub(super) fn on_wrong_peer(&mut self, peer: PeerId, address: &Multiaddr) {
        self.targets.on_wrong_peer(peer, address);
    }

    /// Returns the dials that are due. Those with DNS names come from [`Self::poll_resolved`] later.
    pub(super) fn take_due_dials(
        &mut self,
        peers: &Peers,
        now: Duration,
        is_banned: impl Fn(&PeerId) -> bool,
    ) -> Vec<Dial> {
        let config = &self.env.config;
        let local = self.env.local;
        let is_connected = |peer: &PeerId| peers.is_connected(peer);
        let is_excluded = |peer: &PeerId| *peer == local || is_connected(peer) || is_banned(peer);
        // Seeds and validators behind sentries do not dial peers from the address book.
        if config.role != Role::Seed && config.sentries.is_empty() {
            self.targets.add_known_peers(now, &mut self.address_book, is_connected, is_excluded);
        }
        let mut ready = Vec::new();
        for dial in self.targets.take_due_dials(now, &self.address_book, is_excluded) {
            if dial.addresses.iter().any(dns::has_name) {
                let server = config.name_server;
                let resolved = async move {
                    Dial { peer: dial.peer, addresses: dns::resolve(dial.addresses, server).await }
                };
                self.resolving.push(resolved.boxed());
            } else {
                ready.push(dial);
            }
        }
        ready
    }

    /// A dial of a peer that the node needs now; `None` if its addresses are unknown, it was dialled
    /// in this way just before, or this node connects only to its sentries.
    pub(crate) fn dial_on_demand(&self, peer: PeerId) -> Option<Dial> {
        let addresses = self.address_book.addresses_of(&peer);
        let may_dial = self.env.config.sentries.is_empty()
            && peer != self.env.local
            && !addresses.is_empty()
            && self.on_demand.take(&peer, 1) == Taken::Yes;
        may_dial.then_some(Dial { peer: Some(peer), addresses })
    }

    /// The next dial whose DNS names have been resolved.
    pub(crate) fn poll_resolved(&mut self, cx: &mut Context<'_>) -> Poll<Option<Dial>> {
        self.resolving.poll_next_unpin(cx)
    }

    /// Options to dial the addresses of a peer. If its peer id is not known, each address has its own:
    /// libp2p accepts several addresses for one dial only together with a peer id.
    pub(super) fn options(&self, dial: &Dial) -> Vec<DialOpts> {
        let addresses = self.targets.addresses_to_dial(dial);
        match dial.peer {
            Some(peer) => vec![
                DialOpts::peer_id(peer)
                    .addresses(addresses)
                    .condition(PeerCondition::DisconnectedAndNotDialing)
                    .build(),
            ],
            None => addresses.into_iter().map(DialOpts::from).collect(),
        }
    }

    /// Includes the addresses learned from peers in the next write. They change often, so they do
    /// not cause a write by themselves.
    pub(crate) fn save_learned_addresses(&mut self) {
        self.address_book_changed |= std::mem::take(&mut self.has_unsaved_addresses);
    }

    pub(super) fn store_changes(&mut self, peers: &Peers) {
        if std::mem::take(&mut self.address_book_changed) {
            drop(tokio::task::spawn_blocking(self.store_task(peers)));
        }
    }

    pub(super) fn store(&mut self, peers: &Peers) {
        self.store_task(peers)();
    }

    /// A blocking task that stores the peers that are known now.
    fn store_task(&mut self, peers: &Peers) -> impl FnOnce() + Send + use<> {
        let store = Arc::clone(&self.env.node.peer_store);
        let known = self.address_book.known_peers(&anchors(peers));
        self.store_order.task(move || {
            if let Err(error) = store.store_peers(&known) {
                tracing::warn!(event = "peers_not_stored", %error);
            }
        })
    }
}

/// The [`ANCHORS_MAX`] outbound peers that have been connected the longest.
fn anchors(peers: &Peers) -> Vec<PeerId> {
    let dialled = peers.iter().filter(|(_, peer)| {
        let first = peer.connections.first();
        let is_dialled = first.is_some_and(|first| first.direction == Direction::Outbound);
        is_dialled && peer.is_mutual()
    });
    let mut anchors: Vec<(Duration, PeerId)> =
        dialled.map(|(id, peer)| (peer.since, *id)).collect();
    anchors.sort_unstable();
    anchors.into_iter().map(|(_, id)| id).take(ANCHORS_MAX).collect()
}
