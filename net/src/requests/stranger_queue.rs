//! The queue in which the costly requests of strangers wait for their turn.
//!
//! Identities are free, so a limit for each peer bounds nothing. All strangers together therefore get
//! a fixed share of the uplink. A request is charged before any work is done for it, with the size
//! of its largest response, and the excess is refunded when the response is known.
//!
//! Full nodes and validators that are catching up are strangers too. The peer that has used the
//! least lately goes first, so a flood slows them down to an equal share, but does not stop them.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use libp2p::PeerId;

use super::request_protocol::RequestProtocol;

/// How far strangers may be ahead of their rate. It exceeds the interval of the event loop's ticks.
const BURST: Duration = Duration::from_millis(250);
/// Maximal number of waiting requests of one peer. An honest one has streams for fewer.
const WAITING_PER_PEER_MAX: usize = 24;
/// The usage with which a peer starts, so that new identities do not overtake modest peers.
const FIRST_USAGE: u64 = 256 << 10;
/// A request costs at least its largest response divided by this, for the work that it causes.
const LEAST_COST_DIVISOR: u64 = 16;
/// Each tick forgets this fraction of a peer's usage, which halves it in about a second.
const DECAY_DIVISOR: u64 = 16;

#[derive(Debug)]
struct Stranger<T> {
    /// The bytes that it was charged lately.
    usage: u64,
    waiting: VecDeque<(RequestProtocol, T)>,
}

#[derive(Debug)]
pub(super) struct StrangerQueue<T> {
    bytes_per_second: u64,
    /// When all that was charged so far has been sent at that rate.
    busy_until: Duration,
    strangers: HashMap<PeerId, Stranger<T>>,
}

impl<T> StrangerQueue<T> {
    pub(super) fn new(bytes_per_second: u32) -> Self {
        Self {
            bytes_per_second: bytes_per_second.max(1).into(),
            busy_until: Duration::ZERO,
            strangers: HashMap::new(),
        }
    }

    /// Adds a request. Returns `false`, and drops it, if too many of this peer wait.
    pub(super) fn push(&mut self, peer: PeerId, protocol: RequestProtocol, request: T) -> bool {
        let new = || Stranger { usage: FIRST_USAGE, waiting: VecDeque::new() };
        let waiting = &mut self.strangers.entry(peer).or_insert_with(new).waiting;
        let has_room = waiting.len() < WAITING_PER_PEER_MAX;
        if has_room {
            waiting.push_back((protocol, request));
        }
        has_room
    }

    /// Removes and charges the next request, if the rate allows one. A peer whose oldest request
    /// fails `may_start` is passed over.
    pub(super) fn pop(
        &mut self,
        now: Duration,
        may_start: impl Fn(RequestProtocol) -> bool,
    ) -> Option<T> {
        if self.busy_until > now + BURST {
            return None;
        }
        let is_ready = |stranger: &&mut Stranger<T>| {
            stranger.waiting.front().is_some_and(|(protocol, _)| may_start(*protocol))
        };
        let ready = self.strangers.values_mut().filter(is_ready);
        let stranger = ready.min_by_key(|stranger| stranger.usage)?;
        let (protocol, request) = stranger.waiting.pop_front()?;
        let cost = protocol.response_bytes_max() as u64;
        stranger.usage += cost;
        self.busy_until = self.busy_until.max(now) + self.time_of(cost);
        Some(request)
    }

    /// Refunds what [`Self::pop`] has charged beyond a response of this length.
    pub(super) fn refund(&mut self, peer: &PeerId, protocol: RequestProtocol, length: usize) {
        let charged = protocol.response_bytes_max() as u64;
        let excess = charged.saturating_sub((length as u64).max(charged / LEAST_COST_DIVISOR));
        self.busy_until = self.busy_until.saturating_sub(self.time_of(excess));
        if let Some(stranger) = self.strangers.get_mut(peer) {
            stranger.usage = stranger.usage.saturating_sub(excess);
        }
    }

    /// Lets the usage decay, and drops the peers and requests for which nobody waits any more.
    pub(super) fn on_tick(
        &mut self,
        is_connected: impl Fn(&PeerId) -> bool,
        is_awaited: impl Fn(&T) -> bool,
    ) {
        self.strangers.retain(|peer, stranger| {
            stranger.usage -= stranger.usage / DECAY_DIVISOR;
            stranger.waiting.retain(|(_, request)| is_awaited(request));
            is_connected(peer)
        });
    }

    fn time_of(&self, bytes: u64) -> Duration {
        Duration::from_nanos(bytes.saturating_mul(1_000_000_000) / self.bytes_per_second)
    }
}

#[cfg(test)]
mod tests {
    use super::RequestProtocol::{Blob, Output, Sync};
    use super::*;

    const RATE: u32 = 20 << 20;
    const TICK: Duration = Duration::from_millis(100);

    /// Runs a flood for 30 s. `flooder` names the sender of each of a hundred requests in a tick.
    /// An honest peer always has one request waiting. Returns the bytes served to the flooders, and
    /// the number of requests served to the honest peer.
    fn flood(
        protocol: RequestProtocol,
        honest: (RequestProtocol, usize),
        mut flooder: impl FnMut(usize) -> PeerId,
    ) -> (usize, usize) {
        let (mut queue, honest_peer) = (StrangerQueue::new(RATE), PeerId::random());
        let (mut flooded, mut served) = (0, 0);
        queue.push(honest_peer, honest.0, honest_peer);
        for tick in 0..300 {
            let flooders: Vec<_> = (0..100).map(&mut flooder).collect();
            for peer in &flooders {
                queue.push(*peer, protocol, *peer);
            }
            while let Some(peer) = queue.pop(TICK * tick, |_| true) {
                if peer == honest_peer {
                    served += 1;
                    queue.refund(&peer, honest.0, honest.1);
                    queue.push(peer, honest.0, peer);
                } else {
                    flooded += protocol.response_bytes_max();
                }
            }
            queue.on_tick(|peer| *peer == honest_peer || flooders.contains(peer), |_| true);
        }
        (flooded, served)
    }

    #[test]
    fn a_hundred_strangers_share_one_rate_and_starve_nobody() {
        let peers: Vec<_> = (0..100).map(|_| PeerId::random()).collect();
        for protocol in [Blob, Sync, Output] {
            for (honest, served_min) in [((Output, 100), 100), ((Sync, 4 << 20), 1)] {
                let lasting = flood(protocol, honest, |index| peers[index]);
                let renamed = flood(protocol, honest, |_| PeerId::random());
                for (flooded, served) in [lasting, renamed] {
                    assert!(flooded <= 31 * RATE as usize, "{protocol:?}: {flooded}");
                    assert!(served >= served_min, "{protocol:?}, {honest:?}: {served}");
                }
            }
        }
    }

    #[test]
    fn waiting_requests_are_bounded_and_abandoned_ones_cost_nothing() {
        let (mut queue, peer) = (StrangerQueue::new(RATE), PeerId::random());
        let queued = (0..100).filter(|number| queue.push(peer, Sync, *number)).count();
        assert_eq!(queued, WAITING_PER_PEER_MAX);
        queue.on_tick(|_| true, |number| *number >= 20);
        assert_eq!(queue.pop(Duration::ZERO, |protocol| protocol != Sync), None);
        assert_eq!(queue.pop(Duration::ZERO, |_| true), Some(20));
        queue.on_tick(|_| false, |_| true);
        assert!(queue.strangers.is_empty());
    }
}
