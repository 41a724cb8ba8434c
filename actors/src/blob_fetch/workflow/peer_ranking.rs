//! Ranks peers by their response times, so that the blob fetcher asks fast peers first. Pure.
//!
//! Each peer has a penalty score, its *slowness*. A response that takes longer than
//! `pending_requests::SLOW_AFTER` raises the score, and a prompt response lowers it. Slow peers get
//! requests only if no faster peer is available.

use std::collections::BTreeMap;

use palisade_net::PeerId;

/// Added to a peer's slowness for a slow response. A prompt one subtracts 1, so eight of them make up for a slow one.
const SLOW_PENALTY: u32 = 8;
/// With this limit, any peer counts as prompt again after 64 prompt responses.
const SLOWNESS_MAX: u32 = 8 * SLOW_PENALTY;
/// Number of remembered peers above which disconnected ones are removed.
const REMEMBERED_MAX: usize = 1_024;

#[derive(Clone, Debug, Default)]
pub(super) struct PeerRanking {
    /// Connected peers, ordered by slowness, the slowest last.
    peers: Vec<PeerId>,
    /// Penalty points of slow peers. Prompt peers have no entry.
    slowness: BTreeMap<PeerId, u32>,
}

impl PeerRanking {
    pub(super) fn set_peers(&mut self, peers: Vec<PeerId>) {
        self.peers = peers;
        if self.slowness.len() > REMEMBERED_MAX {
            let peers = &self.peers;
            self.slowness.retain(|peer, _| peers.contains(peer));
        }
        self.sort();
    }

    pub(super) fn peers(&self) -> &[PeerId] {
        &self.peers
    }

    /// Called for a request that has become late, and for
    /// a slow response, whatever its result. A late request that is then answered counts twice.
    pub(super) fn record_slow(&mut self, peer: PeerId) {
        let slowness = self.slowness.entry(peer).or_default();
        *slowness = slowness.saturating_add(SLOW_PENALTY).min(SLOWNESS_MAX);
        self.sort();
    }

    /// Records a prompt response that carries data.
    pub(super) fn record_prompt(&mut self, peer: PeerId) {
        if let Some(slowness) = self.slowness.get_mut(&peer) {
            *slowness = slowness.saturating_sub(1);
            if *slowness == 0 {
                self.slowness.remove(&peer);
            }
            self.sort();
        }
    }

    /// Returns the best peer for which `can_serve` is true: one that has already served a piece of
    /// the artifact and is not slow, or else the least slow holder, or else the least slow peer.
    pub(super) fn choose(
        &self,
        has_served: impl Fn(&PeerId) -> bool,
        is_holder: impl Fn(&PeerId) -> bool,
        can_serve: impl Fn(&PeerId) -> bool,
    ) -> Option<PeerId> {
        let is_preferred = |peer: &&PeerId| has_served(peer) && !self.slowness.contains_key(*peer);
        let mut preferred = self.peers.iter().filter(is_preferred);
        let first = preferred.find(|peer| can_serve(peer));
        let holder = || self.peers.iter().find(|peer| is_holder(peer) && can_serve(peer));
        first.or_else(holder).or_else(|| self.peers.iter().find(|peer| can_serve(peer))).copied()
    }

    fn sort(&mut self) {
        let slowness = &self.slowness;
        self.peers.sort_by_key(|peer| slowness.get(peer).copied().unwrap_or_default());
    }
}
