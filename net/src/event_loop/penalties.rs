//! Consequences of offences: muting, quarantine and bans.
//!
//! A peer that exceeds a gossip rate limit is *muted*: its gossip is dropped for a few seconds.
//! Offences also lower its score ([`crate::penalties::peer_score`]), and can get it banned or *refused*, which
//! is a short ban ([`crate::penalties::bans`]).
//!
//! A peer that belongs to a validator is banned only by the operator, because automatic bans could
//! stop the chain. It is *quarantined* instead: for a while it may gossip only consensus messages.
//! A quarantine continues if the peer reconnects. A mute does not, but the lowered score remains.

use std::time::Duration;

use libp2p::PeerId;

use super::EventLoop;
use crate::connections::ip_guard::{host_prefix, ip_address};
use crate::gossip::filter::DropReason;
use crate::gossip::topic::Topic;
use crate::metrics::INBOUND;
use crate::penalties::bans::{OPERATOR, REFUSAL_DURATION, Sanction};
use crate::penalties::peer_score::Offence;

/// How long gossip of a peer is dropped after it exceeded a rate limit.
const MUTE_DURATION: Duration = Duration::from_secs(10);
/// Length of the quarantine, from the last offence.
const QUARANTINE_DURATION: Duration = Duration::from_secs(60);

impl EventLoop {
    /// Counts messages that the gossip filter has dropped, and penalizes their sender.
    pub(super) fn on_filter_drop(
        &mut self,
        peer: PeerId,
        topic: Option<Topic>,
        reason: DropReason,
        count: u32,
    ) {
        let outcome = match reason {
            DropReason::NoHandshake => "early",
            DropReason::Overflow | DropReason::Quarantined => "overflow",
            DropReason::Malformed => "malformed",
        };
        if let Some(topic) = topic {
            self.metrics.count_messages(topic, INBOUND, outcome, count);
        }
        if topic == Some(Topic::Consensus) && outcome == "overflow" {
            self.mark_next_height_incomplete();
        }
        match reason {
            DropReason::NoHandshake | DropReason::Quarantined => {}
            DropReason::Overflow => self.on_rate_limit_exceeded(peer, "relayer", count),
            DropReason::Malformed => self.penalize(peer, Offence::Malformed, count),
        }
    }

    /// Penalizes a peer that has exceeded a rate limit `count` times. `scope` is the metric label
    /// of the limit: `relayer` for gossip messages, `request` for requests.
    pub(super) fn on_rate_limit_exceeded(&mut self, peer: PeerId, scope: &str, count: u32) {
        self.metrics.count_rate_limited(scope, u64::from(count));
        let now = self.now();
        let Some(entry) = self.peers.get_mut(&peer) else {
            return;
        };
        entry.rate_limited = entry.rate_limited.saturating_add(u64::from(count));
        // A peer that has shown a `PeerProof` is never muted. Other peers that belong to a
        // validator are marked as muted, but can still gossip consensus messages: `penalize`
        // quarantines them below, and a quarantine overrides a mute.
        let has_proof = entry.validator().is_some();
        if !has_proof && scope == "relayer" && entry.muted_until.is_none() {
            entry.muted_until = Some(now + MUTE_DURATION);
            tracing::info!(event = "peer_muted", %peer);
            self.update_standing(peer);
        }
        // Excess requests have been refused already, and are no reason to quarantine a validator.
        if scope == "request" && self.belongs_to_validator(&peer) {
            return;
        }
        self.penalize(peer, Offence::Overflow, count);
    }

    /// Whether a peer belongs to a validator: it has shown a valid [`crate::PeerProof`], a
    /// validator has registered it on the chain, or it is a validator behind this sentry.
    pub(super) fn belongs_to_validator(&self, peer: &PeerId) -> bool {
        let has_proof = self.peers.get(peer).is_some_and(|peer| peer.validator().is_some());
        has_proof
            || self.validator_peers.values().any(|proved| proved == peer)
            || self.registered_peers.contains(peer)
            || self.config.private_peers.contains(peer)
    }

    /// Penalizes a peer for `count` offences. A burst of invalid messages has the effect of one,
    /// because a peer that is refused or banned already is not penalized again.
    pub(super) fn penalize(&mut self, peer: PeerId, offence: Offence, count: u32) {
        if self.belongs_to_validator(&peer) {
            return self.quarantine(peer, offence);
        }
        let (now, now_ms) = (self.now(), self.now_ms());
        if self.bans.is_banned(&peer, now_ms) {
            return;
        }
        let reason = offence.name();
        // The peer may only have relayed an invalid gossip message. It is then refused for a while,
        // but its score and its IP address are not affected.
        let ban = if offence.is_relayed() {
            let duration = self.scores.next_refusal(peer, now);
            self.bans.refuse(peer, reason, now_ms, duration)
        } else {
            match self.scores.charge(peer, offence, count, now) {
                Sanction::None => return,
                Sanction::Refuse => self.bans.refuse(peer, reason, now_ms, REFUSAL_DURATION),
                Sanction::Ban => self.bans.ban(peer, reason, now_ms),
            }
        };
        tracing::warn!(event = "peer_banned", %peer, reason, until_ms = ban.until_ms);
        if !offence.is_relayed() {
            self.count_towards_ip_ban(peer);
        }
        self.enforce_ban(peer, reason);
    }

    /// Quarantines a peer that belongs to a validator: all its gossip except consensus messages is
    /// dropped. Only gossip offences lead to a quarantine. Other offences are just logged, because
    /// an invalid chunk or block may be the fault of another node.
    fn quarantine(&mut self, peer: PeerId, offence: Offence) {
        let until = self.now() + QUARANTINE_DURATION;
        let Some(entry) = self.peers.get_mut(&peer) else {
            return;
        };
        if !(offence.is_relayed() || offence == Offence::Overflow) {
            tracing::debug!(event = "validator_at_fault", %peer, offence = offence.name());
            return;
        }
        if entry.quarantined_until.replace(until).is_none() {
            tracing::warn!(event = "validator_quarantined", %peer, reason = offence.name());
            self.update_standing(peer);
        }
    }

    pub(super) fn end_mutes_and_quarantines(&mut self, now: Duration) {
        let mut changed = Vec::new();
        for (id, peer) in self.peers.iter_mut() {
            for until in [&mut peer.muted_until, &mut peer.quarantined_until] {
                if until.is_some_and(|until| until <= now) {
                    *until = None;
                    changed.push(*id);
                }
            }
        }
        for peer in changed {
            self.update_standing(peer);
        }
    }

    pub(super) fn ban_by_operator(&mut self, peer: PeerId) {
        let now_ms = self.now_ms();
        self.bans.ban(peer, OPERATOR, now_ms);
        self.count_towards_ip_ban(peer);
        self.enforce_ban(peer, OPERATOR);
    }

    /// Lifts the automatic bans of peers that turn out to belong to validators.
    pub(super) fn unban_validators(&mut self) {
        let banned =
            self.bans.automatically_banned(self.now_ms(), |peer| self.belongs_to_validator(peer));
        for peer in banned {
            tracing::info!(event = "validator_unbanned", %peer);
            self.unban(&peer);
        }
    }

    /// Lifts a ban. The peer does not count towards a ban of its IP address any more.
    pub(super) fn unban(&mut self, peer: &PeerId) {
        self.bans_changed |= self.bans.lift(peer);
        self.swarm.behaviour_mut().blocked.unblock_peer(*peer);
        self.refresh_ip_bans();
    }

    /// Counts a banned peer towards a ban of its IP address.
    fn count_towards_ip_ban(&mut self, peer: PeerId) {
        let ip = self
            .peers
            .get(&peer)
            .and_then(|peer| peer.connections.first())
            .and_then(|connection| ip_address(&connection.address))
            .filter(|ip| !self.config.ip_exempt.contains(ip));
        if let Some(ip) = ip {
            self.bans.set_ip(&peer, host_prefix(ip));
        }
    }

    /// Disconnects a banned peer and drops its messages.
    fn enforce_ban(&mut self, peer: PeerId, reason: &str) {
        self.metrics.bans.with_label_values(&[reason]).inc();
        self.bans_changed = true;
        // Closes all connections and refuses new ones in both directions.
        self.swarm.behaviour_mut().blocked.block_peer(peer);
        self.discard_queued(&peer);
        self.refresh_ip_bans();
        self.refresh_view();
    }

    /// Blocks the peers and IP addresses of the stored bans when the network starts.
    pub(super) fn block_banned_peers(&mut self) {
        let now_ms = self.now_ms();
        let banned: Vec<PeerId> = self.bans.active(now_ms).map(|ban| ban.peer).collect();
        for peer in banned {
            self.swarm.behaviour_mut().blocked.block_peer(peer);
        }
        self.refresh_ip_bans();
    }

    /// Unblocks the peers and IP addresses whose bans have expired.
    pub(super) fn expire_bans(&mut self) {
        let now_ms = self.now_ms();
        let expired: Vec<PeerId> = self
            .swarm
            .behaviour()
            .blocked
            .blocked_peers()
            .iter()
            .filter(|peer| !self.bans.is_banned(peer, now_ms))
            .copied()
            .collect();
        for peer in expired {
            self.swarm.behaviour_mut().blocked.unblock_peer(peer);
        }
        self.bans.prune(now_ms);
        self.refresh_ip_bans();
        let banned = self.bans.active(now_ms).count();
        self.metrics.banned_peers.set(i64::try_from(banned).unwrap_or(i64::MAX));
    }

    /// Passes the current set of banned IP addresses to [`crate::connections::ip_guard`].
    fn refresh_ip_bans(&mut self) {
        let banned = self.bans.banned_ips(self.now_ms());
        self.swarm.behaviour_mut().ip_guard.set_banned(banned);
    }
}
