//! The queue in which the costly requests of unstaked peers wait for their turn.
//!
//! An attacker can create any number of peer ids, so a limit for each peer is not enough. All
//! unstaked peers together therefore get a fixed share of the uplink. A request is charged before
//! any work is done for it, with the size of its largest response, and the excess is refunded when
//! the response is known.
//!
//! Full nodes and validators that are catching up are unstaked peers too. Waiting peers earn equal
//! credit, and the one with the most left after its request goes first (fair queueing). So a flood
//! slows them down to an equal share, but does not stop them.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use libp2p::PeerId;

use crate::wire::request_protocol::RequestProtocol;

/// How far unstaked peers may be ahead of their rate. It exceeds the interval of the event loop's ticks.
const BURST: Duration = Duration::from_millis(250);
/// Maximal number of waiting requests of one peer. An honest one has streams for fewer.
const WAITING_PER_PEER_MAX: usize = 24;
/// A request costs at least its largest response divided by this, for the work that it causes.
const LEAST_COST_DIVISOR: i64 = 16;
/// Bound of a peer's credit, and of its debt: the cost of the most expensive request.
const CREDIT_MAX: i64 = cost(RequestProtocol::Sync);

const fn cost(protocol: RequestProtocol) -> i64 {
    protocol.response_bytes_max() as i64
}

#[derive(Debug)]
struct UnstakedRequester<T> {
    /// In bytes. It is negative if the peer has got more than its share.
    credit: i64,
    waiting: VecDeque<(RequestProtocol, T)>,
}

#[derive(Debug)]
pub(super) struct UnstakedQueue<T> {
    bytes_per_second: u64,
    /// When all that was charged so far has been sent at that rate.
    busy_until: Duration,
    /// The bytes that were charged since the last tick, less the refunds.
    charged: i64,
    requesters: HashMap<PeerId, UnstakedRequester<T>>,
}

impl<T> UnstakedQueue<T> {
    pub(super) fn new(bytes_per_second: u32) -> Self {
        Self {
            bytes_per_second: bytes_per_second.max(1).into(),
            busy_until: Duration::ZERO,
            charged: 0,
            requesters: HashMap::new(),
        }
    }

    /// Adds a request. Returns `false`, and drops it, if too many of this peer wait.
    pub(super) fn push(&mut self, peer: PeerId, protocol: RequestProtocol, request: T) -> bool {
        let new = || UnstakedRequester { credit: 0, waiting: VecDeque::new() };
        let waiting = &mut self.requesters.entry(peer).or_insert_with(new).waiting;
        let has_capacity = waiting.len() < WAITING_PER_PEER_MAX;
        if has_capacity {
            waiting.push_back((protocol, request));
        }
        has_capacity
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
        let ready = self.requesters.values_mut().filter_map(|requester| {
            let (protocol, _) = requester.waiting.front().filter(|(next, _)| may_start(*next))?;
            Some((requester.credit - cost(*protocol), requester))
        });
        let (credit_left, requester) = ready.max_by_key(|(credit_left, _)| *credit_left)?;
        let (protocol, request) = requester.waiting.pop_front()?;
        requester.credit = credit_left;
        self.charged += cost(protocol);
        self.busy_until = self.busy_until.max(now) + self.time_of(cost(protocol));
        Some(request)
    }

    /// Refunds what [`Self::pop`] has charged beyond a response of this length.
    pub(super) fn refund(&mut self, peer: &PeerId, protocol: RequestProtocol, length: usize) {
        let charged = cost(protocol);
        let length = i64::try_from(length).unwrap_or(i64::MAX);
        let excess = charged - length.clamp(charged / LEAST_COST_DIVISOR, charged);
        self.charged -= excess;
        self.busy_until = self.busy_until.saturating_sub(self.time_of(excess));
        if let Some(requester) = self.requesters.get_mut(peer) {
            requester.credit += excess;
        }
    }

    /// Drops the peers and requests for which nobody waits any more. Credits the peers that still wait
    /// with equal parts of what was served. A peer keeps its credit if its request times out.
    pub(super) fn on_tick(
        &mut self,
        is_connected: impl Fn(&PeerId) -> bool,
        is_awaited: impl Fn(&T) -> bool,
    ) {
        self.requesters.retain(|peer, _| is_connected(peer));
        let mut waiting = 0;
        for requester in self.requesters.values_mut() {
            requester.waiting.retain(|(_, request)| is_awaited(request));
            waiting += i64::from(!requester.waiting.is_empty());
        }
        let Some(part) = std::mem::take(&mut self.charged).checked_div(waiting) else {
            return self.requesters.clear();
        };
        for requester in self.requesters.values_mut() {
            // A peer that does not wait only pays off its debt.
            let max =
                if requester.waiting.is_empty() { requester.credit.max(0) } else { CREDIT_MAX };
            requester.credit = (requester.credit + part).clamp(-CREDIT_MAX, max);
        }
    }

    fn time_of(&self, bytes: i64) -> Duration {
        Duration::from_nanos(bytes.unsigned_abs() * 1_000_000_000 / self.bytes_per_second)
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
        let mut queue = UnstakedQueue::new(RATE);
        let honest_peer = PeerId::random();
        let mut flooded = 0;
        let mut served = 0;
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
    fn a_hundred_unstaked_peers_share_one_rate_and_starve_nobody() {
        let peers: Vec<_> = (0..100).map(|_| PeerId::random()).collect();
        for protocol in [Blob, Sync, Output] {
            for (honest, served_min) in
                [((Output, 100), 100), ((Sync, 100), 5), ((Sync, 4 << 20), 1)]
            {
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
        let mut queue = UnstakedQueue::new(RATE);
        let peer = PeerId::random();
        let queued = (0..100).filter(|number| queue.push(peer, Sync, *number)).count();
        assert_eq!(queued, WAITING_PER_PEER_MAX);
        queue.on_tick(|_| true, |number| *number >= 20);
        assert_eq!(queue.pop(Duration::ZERO, |protocol| protocol != Sync), None);
        assert_eq!(queue.pop(Duration::ZERO, |_| true), Some(20));
        queue.on_tick(|_| false, |_| true);
        assert!(queue.requesters.is_empty());
    }
}
