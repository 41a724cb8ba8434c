//! Penalties for peers that misbehave. An *offence* is a message that is invalid at every height,
//! so nobody can trick an honest peer into one. A message that is invalid only in this node's
//! current state is ignored without a penalty.
//!
//! Offences lower a peer's [score](crate::peers::peer_score), and can get it
//! [banned](crate::peers::bans). A peer that exceeds a gossip rate limit is also *muted*: its gossip
//! is dropped for a few seconds.
//!
//! The offences of a peer that belongs to a validator are only counted, because muting or banning it
//! could stop the chain. Rate limits and the budget of failed signature checks bound what it costs.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;

use crate::connections::Connections;
use crate::connections::validator_peers::ValidatorPeers;
use crate::environment::Environment;
use crate::identity::node_address::host_prefix;
use crate::interface::store_order::StoreOrder;
use crate::peers::ConnectedPeer;
use crate::peers::bans::{Ban, BanTable, OPERATOR, Sanction};
use crate::peers::peer_score::{Offence, PeerScores, Violation};
use crate::rate_limits::Rate;
use crate::rate_limits::token_bucket::{Taken, TokenBuckets};

/// How long gossip of a peer is dropped after it exceeded a rate limit.
const MUTE_DURATION: Duration = Duration::from_secs(10);
/// Log lines about one offence of one validator's peer. A flood neither fills the log nor hides another peer.
const LOG_RATE: Rate = Rate { count: 1, per: Duration::from_secs(60), burst: 4 };

/// Whether a penalty has banned the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum Penalty {
    NewBan,
    NoNewBan,
}

/// Scores and bans of peers, and the peers that are protected from bans and limits.
pub(crate) struct Penalties {
    env: Arc<Environment>,
    scores: PeerScores,
    log_limits: TokenBuckets<(PeerId, Offence)>,
    bans: BanTable,
    /// Whether the bans have changed since they were last stored.
    bans_changed: bool,
    store_order: StoreOrder,
    /// Last IP addresses of the peers that are exempt from the connection limits.
    protected_ips: HashMap<PeerId, IpAddr>,
}

impl Penalties {
    pub(crate) fn new(env: Arc<Environment>, bans: Vec<Ban>) -> Self {
        Self {
            log_limits: TokenBuckets::new(LOG_RATE, &env.config.clock),
            env,
            scores: PeerScores::default(),
            bans: BanTable::restore(bans),
            bans_changed: false,
            store_order: StoreOrder::default(),
            protected_ips: HashMap::new(),
        }
    }

    pub(crate) fn is_banned(&self, peer: &PeerId) -> bool {
        self.bans.is_banned(peer, self.env.now_ms())
    }

    pub(crate) fn active_bans(&self) -> Vec<Ban> {
        self.bans.active(self.env.now_ms()).cloned().collect()
    }

    pub(crate) fn score(&self, peer: &PeerId, now: Duration) -> f64 {
        self.scores.score(peer, now)
    }

    /// Mutes a peer that has exceeded a limit on its gossip, unless it belongs to a validator.
    pub(crate) fn mute(
        &self,
        connections: &mut Connections,
        validators: &ValidatorPeers,
        peer: PeerId,
    ) {
        if !validators.belongs_to_validator(connections.peers(), &peer)
            && let Some(entry) = connections.peers_mut().get_mut(&peer)
            && entry.muted_until.is_none()
        {
            entry.muted_until = Some(self.env.now() + MUTE_DURATION);
            tracing::info!(event = "peer_muted", %peer);
            connections.update_standing(peer);
        }
    }

    /// Penalizes a peer for `count` offences. A burst of invalid messages has the effect of one,
    /// because a peer that is refused or banned already is not penalized again.
    pub(crate) fn penalize(
        &mut self,
        connections: &mut Connections,
        validators: &ValidatorPeers,
        peer: PeerId,
        violation: Violation,
        count: u32,
    ) -> Penalty {
        let Violation { offence, detail } = violation;
        if validators.belongs_to_validator(connections.peers(), &peer) {
            self.env.metrics.validator_penalties.with_label_values(&[offence.name()]).inc();
            if self.log_limits.take(&(peer, offence), 1) == Taken::Yes {
                tracing::warn!(event = "validator_at_fault", %peer, offence = offence.name(), detail);
            }
            return Penalty::NoNewBan;
        }
        let now = self.env.now();
        let now_ms = self.env.now_ms();
        if self.bans.is_banned(&peer, now_ms) {
            return Penalty::NoNewBan;
        }
        let reason = offence.name();
        tracing::debug!(event = "peer_penalized", %peer, reason, detail);
        let ban = match self.scores.charge(peer, offence, count, now) {
            Sanction::None => return Penalty::NoNewBan,
            Sanction::Refuse => self.bans.refuse(peer, reason, now_ms),
            Sanction::Ban => self.bans.ban(peer, reason, now_ms),
        };
        tracing::warn!(event = "peer_banned", %peer, reason, detail, until_ms = ban.until_ms);
        self.enforce_ban(connections, peer, reason);
        Penalty::NewBan
    }

    pub(crate) fn ban_by_operator(&mut self, connections: &mut Connections, peer: PeerId) {
        self.bans.ban(peer, OPERATOR, self.env.now_ms());
        self.enforce_ban(connections, peer, OPERATOR);
    }

    /// Disconnects a banned peer, and counts it towards a ban of its IP address.
    fn enforce_ban(&mut self, connections: &mut Connections, peer: PeerId, reason: &str) {
        let ip = connections.peers().get(&peer).and_then(ConnectedPeer::ip);
        if let Some(ip) = ip.filter(|ip| !self.env.config.ip_exempt.contains(ip)) {
            self.bans.set_ip(&peer, host_prefix(ip));
        }
        self.env.metrics.bans.with_label_values(&[reason]).inc();
        self.bans_changed = true;
        // Closes all connections and refuses new ones in both directions.
        connections.behaviour_mut().blocked.block_peer(peer);
        self.refresh_ip_bans(connections);
    }

    /// Lifts a ban. The peer does not count towards a ban of its IP address any more.
    pub(crate) fn unban(&mut self, connections: &mut Connections, peer: &PeerId) {
        self.bans_changed |= self.bans.lift(peer);
        connections.behaviour_mut().blocked.unblock_peer(*peer);
        self.refresh_ip_bans(connections);
    }

    /// Lifts the automatic bans of peers that turn out to belong to validators.
    pub(crate) fn unban_validators(
        &mut self,
        connections: &mut Connections,
        validators: &ValidatorPeers,
    ) {
        let banned = self.bans.automatically_banned(self.env.now_ms(), |peer| {
            validators.belongs_to_validator(connections.peers(), peer)
        });
        for peer in banned {
            tracing::info!(event = "validator_unbanned", %peer);
            self.unban(connections, &peer);
        }
    }

    /// Updates the peers and IP addresses that connection limits do not apply to.
    pub(crate) fn update_protected_peers(
        &mut self,
        connections: &mut Connections,
        validators: &ValidatorPeers,
    ) {
        let mut protected = connections.dialer().targets().static_peers();
        protected.extend(validators.known());
        protected.extend(connections.peers().validators());
        protected.extend(&self.env.config.private_peers);
        for peer in &protected {
            let entry = connections.peers().get(peer).filter(|entry| entry.handshake.is_some());
            if let Some(ip) = entry.and_then(ConnectedPeer::ip) {
                self.protected_ips.insert(*peer, host_prefix(ip));
            }
        }
        // An address stays protected while its peer is disconnected, so that others at that address
        // cannot get it banned before the peer is back.
        self.protected_ips.retain(|peer, _| protected.contains(peer));
        let mut ips: HashSet<IpAddr> = self.protected_ips.values().copied().collect();
        ips.extend(connections.dialer().targets().static_ips());
        ips.extend(connections.dialer().address_book().reached_ips(&protected));
        // Exempting protected addresses in `ip_guard` is not enough: a firewall may also enforce
        // the stored bans, so the addresses are removed from the ban table too.
        self.bans_changed |= self.bans.release_ips(&ips);
        connections.protected = protected;
        connections.behaviour_mut().ip_guard.set_protected(ips);
    }

    /// Blocks the peers and IP addresses of the stored bans when the network starts.
    pub(crate) fn block_banned_peers(&self, connections: &mut Connections) {
        let now_ms = self.env.now_ms();
        let banned: Vec<PeerId> = self.bans.active(now_ms).map(|ban| ban.peer).collect();
        for peer in banned {
            connections.behaviour_mut().blocked.block_peer(peer);
        }
        self.refresh_ip_bans(connections);
    }

    /// Unblocks the peers and IP addresses whose bans have expired.
    pub(crate) fn expire_bans(&mut self, connections: &mut Connections) {
        let now_ms = self.env.now_ms();
        let expired: Vec<PeerId> = connections
            .behaviour()
            .blocked
            .blocked_peers()
            .iter()
            .filter(|peer| !self.bans.is_banned(peer, now_ms))
            .copied()
            .collect();
        for peer in expired {
            connections.behaviour_mut().blocked.unblock_peer(peer);
        }
        self.bans.prune(now_ms);
        self.refresh_ip_bans(connections);
        let banned = self.bans.active(now_ms).count();
        self.env.metrics.banned_peers.set(i64::try_from(banned).unwrap_or(i64::MAX));
    }

    /// Passes the current set of banned IP addresses to [`crate::swarm::ip_guard`].
    fn refresh_ip_bans(&self, connections: &mut Connections) {
        let banned = self.bans.banned_ips(self.env.now_ms());
        connections.behaviour_mut().ip_guard.set_banned(banned);
    }

    /// Forgets the scores that have become negligible.
    pub(crate) fn prune(&mut self, now: Duration) {
        self.scores.prune(now);
        self.log_limits.prune();
    }

    /// Stores the bans on a blocking thread if they have changed.
    pub(crate) fn store_changes(&mut self) {
        if std::mem::take(&mut self.bans_changed) {
            drop(tokio::task::spawn_blocking(self.store_task()));
        }
    }

    /// Stores the bans. Blocks the thread.
    pub(crate) fn store(&mut self) {
        self.store_task()();
    }

    /// A blocking task that stores the bans as they are now.
    fn store_task(&mut self) -> impl FnOnce() + Send + use<> {
        let store = Arc::clone(&self.env.node.peer_store);
        let bans = self.bans.all();
        self.store_order.task(move || {
            if let Err(error) = store.store_bans(&bans) {
                tracing::warn!(event = "bans_not_stored", %error);
            }
        })
    }
}

/// Ends the mutes whose time is over.
pub(crate) fn end_mutes(connections: &mut Connections, now: Duration) {
    let mut changed = Vec::new();
    for (id, peer) in connections.peers_mut().iter_mut() {
        if peer.muted_until.take_if(|until| *until <= now).is_some() {
            changed.push(*id);
        }
    }
    for peer in changed {
        connections.update_standing(peer);
    }
}
