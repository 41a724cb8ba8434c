//! Limits on what the connections of unstaked peers cost. The gossip filter and the
//! [connections](super::muxer) share them.
//!
//! **Receiving.** Discarding gossip saves memory, but not the work of receiving it. So the node
//! pauses reading from a peer that sends too much useless traffic. Flow control then slows it down.
//!
//! **Sending.** Gossipsub limits its send queues only by their number of messages, and does not show
//! them. A peer's *backlog* is an upper bound: all that this node has gossiped since the stream to that
//! peer last took everything.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// How much time a peer may owe before its connections are paused.
const DEBT_FREE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// All peers together may send 8 MB of useless bytes a second.
const BYTE_TIME: Duration = Duration::from_nanos(120);
/// Bytes that a peer may send before their use is known: a few RPCs, or one request.
const UNEXPLAINED_BYTES_MAX: usize = 256 << 10;
/// Limit on the sum of all backlogs.
const BACKLOG_BYTES_MAX: usize = 16 << 20;
/// Number of ticks for which peers can request a message from gossipsub's cache.
const CACHE_TICKS: usize = 31;

/// The time that is charged for this many useless bytes.
pub(super) fn time_of(bytes: usize) -> Duration {
    BYTE_TIME * u32::try_from(bytes).unwrap_or(u32::MAX)
}

#[derive(Debug, Default)]
struct ThrottledPeer {
    in_debt_until: Option<Instant>,
    unexplained_bytes: usize,
    is_gossip_flowing: bool,
    /// `None` until the peer subscribes.
    backlog: Option<usize>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Throttle(Arc<Mutex<ThrottledPeers>>);

impl Throttle {
    pub(crate) fn lock(&self) -> MutexGuard<'_, ThrottledPeers> {
        self.0.lock()
    }
}

#[derive(Debug, Default)]
pub(crate) struct ThrottledPeers {
    /// The peers that are unstaked or have sent no `Hello`. Others are not limited.
    limited: HashMap<PeerId, ThrottledPeer>,
    /// The bytes gossiped in each of the last ticks, newest first.
    gossiped: [usize; CACHE_TICKS],
}

impl ThrottledPeers {
    pub(super) fn limit(&mut self, peer: PeerId) {
        self.limited.entry(peer).or_default();
    }

    pub(super) fn forget(&mut self, peer: &PeerId) {
        self.limited.remove(peer);
    }

    fn update(&mut self, peer: &PeerId, change: impl FnOnce(&mut ThrottledPeer)) {
        if let Some(link) = self.limited.get_mut(peer) {
            change(link);
        }
    }

    /// The peers in debt share the time equally, so that more of them cause no more work.
    pub(super) fn charge(&mut self, peer: &PeerId, time: Duration) {
        let now = Instant::now();
        let debtors = self.limited.values().filter(|link| link.in_debt_until > Some(now)).count();
        let time = time * u32::try_from(debtors.max(1)).unwrap_or(u32::MAX);
        self.update(peer, |link| {
            let start = link.in_debt_until.map_or(now, |until| until.max(now));
            link.in_debt_until = Some((start + time).min(now + DEBT_FREE + PAUSE_MAX));
        });
    }

    pub(super) fn pause_of(&self, peer: &PeerId) -> Option<Duration> {
        let until = self.limited.get(peer)?.in_debt_until?;
        until.saturating_duration_since(Instant::now()).checked_sub(DEBT_FREE)
    }

    /// Bytes are useless unless [`Self::on_used`] says otherwise, so padding cannot hide anywhere.
    pub(super) fn on_read(&mut self, peer: &PeerId, bytes: usize) {
        let Some(link) = self.limited.get_mut(peer) else { return };
        let total = link.unexplained_bytes + bytes;
        link.unexplained_bytes = total.min(UNEXPLAINED_BYTES_MAX);
        if let useless @ 1.. = total - link.unexplained_bytes {
            self.charge(peer, time_of(useless));
        }
    }

    pub(crate) fn on_used(&mut self, peer: &PeerId, bytes: usize) {
        self.update(peer, |link| {
            link.unexplained_bytes = link.unexplained_bytes.saturating_sub(bytes)
        });
    }

    pub(super) fn on_gossip_stream<T>(&mut self, peer: &PeerId, progress: &std::task::Poll<T>) {
        self.update(peer, |link| link.is_gossip_flowing = progress.is_ready());
    }

    pub(super) fn on_subscribed(&mut self, peer: &PeerId) {
        self.update(peer, |link| link.backlog = link.backlog.or(Some(0)));
    }

    pub(crate) fn on_gossiped(&mut self, bytes: usize) {
        self.gossiped[0] += bytes;
        for backlog in self.limited.values_mut().filter_map(|link| link.backlog.as_mut()) {
            *backlog += bytes;
        }
    }

    fn is_full(&self) -> bool {
        self.limited.values().filter_map(|link| link.backlog).sum::<usize>() > BACKLOG_BYTES_MAX
    }

    /// Whether a peer may request cached messages. It could request all of them, each once.
    pub(super) fn admit_iwant(&mut self, peer: &PeerId) -> bool {
        let is_admitted = !self.is_full();
        let cached = self.gossiped.iter().sum();
        if is_admitted {
            self.update(peer, |link| link.backlog = link.backlog.max(Some(cached)));
        }
        is_admitted
    }

    /// Returns the peers that must be disconnected to free their send queues, longest backlog first.
    pub(crate) fn on_tick(&mut self) -> Vec<PeerId> {
        self.gossiped.rotate_right(1);
        self.gossiped[0] = 0;
        for link in self.limited.values_mut().filter(|link| link.is_gossip_flowing) {
            link.backlog = link.backlog.and(Some(0));
        }
        let mut slow = Vec::new();
        while self.is_full()
            && let Some((peer, link)) = self.limited.iter_mut().max_by_key(|(_, link)| link.backlog)
        {
            link.backlog = None;
            slow.push(*peer);
        }
        slow
    }
}
