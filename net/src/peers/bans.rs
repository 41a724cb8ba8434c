//! Bans of peers, and refusals: short bans that do not raise the level of later bans. Both survive
//! restarts ([`crate::PeerStore`]).
//!
//! |cause|consequence|
//! |---|---|
//! |score of -20 or less ([`crate::peers::peer_score`])|refused for 1 minute|
//! |score of -50 or less, or the operator's command|banned for 15 minutes, four times as long for each further ban, at most a day|
//! |3 peers at one IP banned or refused|the IP is refused while these bans last|
//!
//! Peers that belong to a validator are banned only by the operator, and never refused. IPs of
//! validators and static peers are never banned. `crate::penalties` applies the rules.

use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;
use std::time::Duration;

use libp2p::PeerId;

/// Score at which a peer is refused for [`REFUSAL_DURATION`].
const REFUSE_SCORE: f64 = -20.0;
/// Score at which a peer is banned.
const BAN_SCORE: f64 = -50.0;
/// Number of banned peers at which their IP address is banned. It is more than one, because
/// unrelated peers may share the address of a router.
const BANNED_PEERS_PER_IP: usize = 3;
const REFUSAL_DURATION: Duration = Duration::from_secs(60);
/// Each further ban of a peer is this many times as long as the one before.
const BAN_DURATION_FACTOR: u32 = 4;
/// Length of the first ban.
const BAN_DURATION_MIN: Duration = Duration::from_secs(15 * 60);
const BAN_DURATION_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// [`Ban::level`] falls by one for each such period after the peer's last ban or refusal ends.
const LEVEL_LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);
/// The [`Ban::reason`] of bans by the operator.
pub(crate) const OPERATOR: &str = "operator";
/// Maximum number of stored bans; the oldest are removed first.
pub(crate) const BANS_MAX: usize = 10_000;

/// The consequence of a peer's score after an offence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sanction {
    None,
    /// Disconnect and refuse for [`REFUSAL_DURATION`].
    Refuse,
    Ban,
}

impl Sanction {
    pub(crate) fn for_score(score: f64) -> Self {
        if score > REFUSE_SCORE {
            Self::None
        } else if score > BAN_SCORE {
            Self::Refuse
        } else {
            Self::Ban
        }
    }
}

/// A ban or refusal of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ban {
    pub peer: PeerId,
    /// Number of the peer's recent bans, not counting refusals. Determines the length of the next
    /// ban.
    pub level: u32,
    /// Name of an [`crate::Offence`], or `operator`.
    pub reason: String,
    /// Start, in milliseconds since 1970.
    pub since_ms: u64,
    /// End, in milliseconds since 1970.
    pub until_ms: u64,
    /// The peer's IP address (for IPv6 the /64), if this ban counts towards banning that address.
    pub ip: Option<IpAddr>,
}

/// The banned IP addresses (for IPv6 the /64): those with at least `BANNED_PEERS_PER_IP` banned
/// peers. Maps each address to the end of its ban in milliseconds since 1970, which is when the
/// number of its banned peers falls below that threshold.
#[must_use]
pub fn banned_addresses<'a>(
    bans: impl IntoIterator<Item = &'a Ban>,
    now_ms: u64,
) -> BTreeMap<IpAddr, u64> {
    let mut ends: BTreeMap<IpAddr, Vec<u64>> = BTreeMap::new();
    for ban in bans.into_iter().filter(|ban| ban.until_ms > now_ms) {
        if let Some(ip) = ban.ip {
            ends.entry(ip).or_default().push(ban.until_ms);
        }
    }
    let banned = ends.into_iter().filter_map(|(ip, mut ends)| {
        // Latest first, so the end at this index is the one after which too few bans are left.
        ends.sort_unstable_by(|a, b| b.cmp(a));
        Some((ip, *ends.get(BANNED_PEERS_PER_IP - 1)?))
    });
    banned.collect()
}

/// All bans, including past ones whose level still counts.
#[derive(Debug, Default)]
pub(crate) struct BanTable {
    bans: BTreeMap<PeerId, Ban>,
}

impl BanTable {
    pub(crate) fn restore(bans: Vec<Ban>) -> Self {
        let mut table = Self::default();
        for ban in bans.into_iter().take(BANS_MAX) {
            table.bans.insert(ban.peer, ban);
        }
        table
    }

    /// Refuses a peer for a while. Unlike a ban this does not raise [`Ban::level`], but it restarts
    /// the [`LEVEL_LIFETIME`] after which the level falls.
    pub(crate) fn refuse(&mut self, peer: PeerId, reason: &str, now_ms: u64) -> &Ban {
        let level = self.level(&peer, now_ms);
        self.insert(peer, level, reason, now_ms, REFUSAL_DURATION)
    }

    /// Bans a peer and raises its level, so that its next ban is longer.
    pub(crate) fn ban(&mut self, peer: PeerId, reason: &str, now_ms: u64) -> &Ban {
        let level = self.level(&peer, now_ms);
        let duration = BAN_DURATION_MIN
            .saturating_mul(BAN_DURATION_FACTOR.saturating_pow(level))
            .min(BAN_DURATION_MAX);
        self.insert(peer, level.saturating_add(1), reason, now_ms, duration)
    }

    /// Makes the ban of `peer` count towards banning the address `ip`.
    pub(crate) fn set_ip(&mut self, peer: &PeerId, ip: IpAddr) {
        if let Some(ban) = self.bans.get_mut(peer) {
            ban.ip = Some(ip);
        }
    }

    /// Lifts the bans of these IP addresses; their peers stay banned. Returns whether any ban was
    /// changed.
    pub(crate) fn release_ips(&mut self, ips: &HashSet<IpAddr>) -> bool {
        let mut released = false;
        for ban in self.bans.values_mut() {
            released |= ban.ip.take_if(|ip| ips.contains(&*ip)).is_some();
        }
        released
    }

    /// The addresses of [`banned_addresses`].
    pub(crate) fn banned_ips(&self, now_ms: u64) -> HashSet<IpAddr> {
        let banned = banned_addresses(self.bans.values(), now_ms);
        banned.into_keys().collect()
    }

    /// Peers that satisfy the condition and are refused or banned now, but not by the operator.
    pub(crate) fn automatically_banned(
        &self,
        now_ms: u64,
        condition: impl Fn(&PeerId) -> bool,
    ) -> Vec<PeerId> {
        self.active(now_ms)
            .filter(|ban| ban.reason != OPERATOR)
            .map(|ban| ban.peer)
            .filter(condition)
            .collect()
    }

    /// Lifts a ban and forgets its level. Returns whether the table had an entry for the peer.
    pub(crate) fn lift(&mut self, peer: &PeerId) -> bool {
        self.bans.remove(peer).is_some()
    }

    /// Whether a peer is refused or banned now.
    pub(crate) fn is_banned(&self, peer: &PeerId, now_ms: u64) -> bool {
        self.bans.get(peer).is_some_and(|ban| ban.until_ms > now_ms)
    }

    /// Bans and refusals that have not ended yet.
    pub(crate) fn active(&self, now_ms: u64) -> impl Iterator<Item = &Ban> {
        self.bans.values().filter(move |ban| ban.until_ms > now_ms)
    }

    pub(crate) fn all(&self) -> Vec<Ban> {
        self.bans.values().cloned().collect()
    }

    /// Removes past bans whose level does not count any more.
    pub(crate) fn prune(&mut self, now_ms: u64) {
        self.bans.retain(|_, ban| ban.until_ms > now_ms || current_level(ban, now_ms) > 0);
    }

    fn level(&self, peer: &PeerId, now_ms: u64) -> u32 {
        let ban = self.bans.get(peer);
        ban.map_or(0, |ban| current_level(ban, now_ms))
    }

    /// Stores a ban or refusal. It never ends before the previous one of the peer.
    fn insert(
        &mut self,
        peer: PeerId,
        level: u32,
        reason: &str,
        now_ms: u64,
        duration: Duration,
    ) -> &Ban {
        self.ensure_capacity_for(&peer);
        let duration_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let until_ms = now_ms.saturating_add(duration_ms);
        // Only a ban that still lasts passes on its address. After one has ended, the peer may have
        // moved.
        let previous = self.bans.get(&peer).filter(|ban| ban.until_ms > now_ms);
        let (previous_until_ms, ip) = previous.map_or((0, None), |ban| (ban.until_ms, ban.ip));
        let ban = Ban {
            peer,
            level,
            reason: reason.to_owned(),
            since_ms: now_ms,
            until_ms: until_ms.max(previous_until_ms),
            ip,
        };
        let stored = self.bans.entry(peer).or_insert_with(|| ban.clone());
        *stored = ban;
        stored
    }

    /// Removes the oldest ban if the table is full and has no entry for `peer`.
    fn ensure_capacity_for(&mut self, peer: &PeerId) {
        if self.bans.len() < BANS_MAX || self.bans.contains_key(peer) {
            return;
        }
        // The operator's bans go last. Otherwise a banned peer could free itself with enough throwaway identities.
        let oldest = self.bans.values().min_by_key(|ban| (ban.reason == OPERATOR, ban.since_ms));
        let oldest = oldest.map(|ban| ban.peer);
        if let Some(oldest) = oldest {
            self.bans.remove(&oldest);
        }
    }
}

/// The level of a ban, reduced by one for each [`LEVEL_LIFETIME`] since its end.
fn current_level(ban: &Ban, now_ms: u64) -> u32 {
    let lifetime_ms = u64::try_from(LEVEL_LIFETIME.as_millis()).unwrap_or(u64::MAX);
    // Zero while the ban lasts, and rounded down, so a level falls only after a whole period.
    let elapsed_periods = now_ms.saturating_sub(ban.until_ms) / lifetime_ms;
    ban.level.saturating_sub(u32::try_from(elapsed_periods).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: u64 = 60_000;
    const DAY_MS: u64 = 24 * 60 * MINUTE_MS;

    #[test]
    fn bans_grow_fourfold_up_to_a_day() {
        let mut table = BanTable::default();
        let peer = PeerId::random();
        let mut now = DAY_MS;
        let mut minutes = Vec::new();
        for _ in 0..6 {
            let until = table.ban(peer, "malformed", now).until_ms;
            minutes.push((until - now) / MINUTE_MS);
            now = until + 1;
        }
        assert_eq!(minutes, [15, 60, 240, 960, 1_440, 1_440]);
    }

    #[test]
    fn a_level_falls_by_one_each_day() {
        let mut table = BanTable::default();
        let peer = PeerId::random();
        table.ban(peer, "malformed", 0);
        let until = table.ban(peer, "malformed", 20 * MINUTE_MS).until_ms;
        let next = table.ban(peer, "malformed", until + DAY_MS).until_ms;
        assert_eq!(next - until - DAY_MS, 60 * MINUTE_MS, "one of two levels is left");
        table.prune(next + 3 * DAY_MS);
        assert!(table.all().is_empty());
    }

    #[test]
    fn a_refusal_never_shortens_a_ban() {
        let mut table = BanTable::default();
        let peer = PeerId::random();
        let until = table.ban(peer, "malformed", 0).until_ms;
        assert_eq!(table.refuse(peer, "overflow", 1).until_ms, until);
        assert!(table.is_banned(&peer, until - 1));
        assert!(!table.is_banned(&peer, until));
    }

    #[test]
    fn three_restored_bans_of_an_address_ban_it() {
        let mut table = BanTable::default();
        let ip = IpAddr::from([192, 0, 2, 1]);
        let peers = [(); 3].map(|()| PeerId::random());
        for peer in &peers {
            table.ban(*peer, "malformed", 0);
            table.set_ip(peer, ip);
        }
        let mut table = BanTable::restore(table.all());
        assert_eq!(table.banned_ips(1), HashSet::from([ip]));
        table.lift(&peers[0]);
        assert_eq!(table.banned_ips(1), HashSet::new());
    }

    /// Goal: the ban of an address ends when fewer than three of its peers remain banned.
    #[test]
    fn an_address_is_banned_while_three_of_its_peers_are_banned() {
        let mut table = BanTable::default();
        let ip = IpAddr::from([192, 0, 2, 1]);
        for since in [0, MINUTE_MS, 2 * MINUTE_MS, 3 * MINUTE_MS] {
            let peer = PeerId::random();
            table.ban(peer, "malformed", since);
            table.set_ip(&peer, ip);
        }
        let bans = table.all();
        let banned = BTreeMap::from([(ip, 16 * MINUTE_MS)]);
        assert_eq!(banned_addresses(&bans, 4 * MINUTE_MS), banned);
        assert_eq!(banned_addresses(&bans, 16 * MINUTE_MS), BTreeMap::new());
        // The address is exempt once a validator uses it.
        assert!(table.release_ips(&HashSet::from([ip])));
        assert_eq!(table.banned_ips(4 * MINUTE_MS), HashSet::new());
        assert!(!table.release_ips(&HashSet::from([ip])));
    }

    #[test]
    fn a_full_table_replaces_the_oldest_bans() {
        let mut table = BanTable::default();
        let first = PeerId::random();
        table.refuse(first, "overflow", 1);
        let banned_by_operator = PeerId::random();
        table.ban(banned_by_operator, OPERATOR, 0);
        for since in 0..BANS_MAX as u64 {
            table.refuse(PeerId::random(), "overflow", 2 + since);
        }
        assert_eq!(table.all().len(), BANS_MAX);
        assert!(!table.is_banned(&first, 2));
        assert!(table.is_banned(&banned_by_operator, 2));
    }
}
