//! State of block sync: ranks the peers from which `handle/catch_up.rs` requests decided blocks,
//! and queues the blocks that arrive for later heights.
//!
//! A peer can claim any height, so a claim only makes it a candidate. Candidates are ranked by the
//! number of blocks that they claim, discounted by their strikes. A peer gets a strike for an
//! answer that is late or shorter than its claim. A *full* answer, which holds as many blocks as
//! fit, removes a strike if it comes in time. Ties are broken by a secret of this process, because
//! a peer can choose its own id.
//!
//! The machine has no clock, so time is counted in ticks of [`BlockSync::tick_length`], which pass
//! while a requested block is missing. An answer after two ticks is late, even if it is correct.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::units::Height;
use palisade_protocol::vote::CommitCertificate;

use crate::input::{CertifiedBlock, Peer};
use crate::limits::{
    SYNC_ANSWER_BYTES_MAX, SYNC_BLOCKS_AHEAD_MAX, SYNC_BLOCKS_PER_ANSWER, SYNC_BYTES_PER_MS,
    SYNC_DOUBLINGS_MAX, SYNC_FULL_BYTES, SYNC_INITIAL_REQUESTS, SYNC_LATE_TICKS,
    SYNC_LOST_PER_DOUBLING, SYNC_LOST_TICKS, SYNC_PEERS_MAX, SYNC_TICK_MS,
};

/// Limit of a peer's strikes. Four strikes reduce the score of any claim to zero.
const STRIKES_MAX: u32 = 4;

/// A request that was not answered yet.
#[derive(Clone, Copy, Debug)]
struct PendingSyncRequest {
    from: Height,
    /// Ticks since the request was sent.
    ticks: u32,
}

/// The sync state of one peer.
#[derive(Clone, Debug)]
struct PeerSyncState {
    /// The last committed height that the peer claims.
    claimed_tip: Height,
    /// Number of late or short answers, minus one for each full answer in time. An invalid answer
    /// sets it to [`STRIKES_MAX`].
    strikes: u32,
    /// Whether the peer has given a full answer in time and has no strikes.
    is_reliable: bool,
    pending: Option<PendingSyncRequest>,
    /// Sequence number of the last request sent to the peer.
    last_request: u64,
    /// Hash of the peer's id with the secret of this process.
    tie_breaker: Digest,
}

impl PeerSyncState {
    /// Number of blocks that the peer claims to have for a request that starts at `from`.
    fn expected_blocks(&self, from: Height) -> u64 {
        let claimed = self.claimed_tip.next().0.saturating_sub(from.0);
        claimed.min(SYNC_BLOCKS_PER_ANSWER)
    }

    /// The expected number of blocks, divided by four for each strike.
    fn score(&self, from: Height) -> u64 {
        let shift = self.strikes.saturating_mul(2);
        self.expected_blocks(from).checked_shr(shift).unwrap_or(0)
    }

    fn add_strike(&mut self) {
        self.strikes = self.strikes.saturating_add(1).min(STRIKES_MAX);
        self.is_reliable = false;
    }

    /// Whether the peer may be asked for the blocks starting at `from`: it has no pending request,
    /// or that request is lost or covers only lower heights.
    fn can_request(&self, from: Height) -> bool {
        self.pending.is_none_or(|request| {
            let is_lost =
                request.ticks >= SYNC_LOST_TICKS && !InjectedFault::SingleSyncSource.is_active();
            is_lost || request.from.plus(SYNC_BLOCKS_PER_ANSWER) <= from
        })
    }

    /// Whether a request younger than `ticks` may still deliver this height.
    fn has_pending_request(&self, height: Height, ticks: u32) -> bool {
        self.pending.is_some_and(|request| {
            let end = request.from.plus(SYNC_BLOCKS_PER_ANSWER);
            request.from <= height && height < end && request.ticks < ticks
        })
    }
}

/// A decided block that a peer sent. Its certificate is not verified yet.
#[derive(Clone, Debug)]
pub(crate) struct SyncedBlock {
    pub(crate) peer: Peer,
    pub(crate) block: Arc<[u8]>,
    pub(crate) certificate: CommitCertificate,
}

#[derive(Debug)]
pub(crate) struct BlockSync {
    /// Secret that orders peers of equal rank.
    peer_order: u64,
    peers: BTreeMap<Peer, PeerSyncState>,
    /// Blocks received for heights after the current one.
    queued_blocks: BTreeMap<Height, SyncedBlock>,
    requests_sent: u64,
    /// The last height for which a peer delivered a valid block. Peers may have later blocks too.
    last_delivered: Option<Height>,
    /// Length of the block at `last_delivered`.
    last_delivered_bytes: usize,
    /// Requests lost since the last delivery. They lengthen the tick, to adapt to slow links.
    lost_requests: u32,
}

impl BlockSync {
    pub(crate) const fn new(peer_order: u64) -> Self {
        Self {
            peer_order,
            peers: BTreeMap::new(),
            queued_blocks: BTreeMap::new(),
            requests_sent: 0,
            last_delivered: None,
            last_delivered_bytes: 0,
            lost_requests: 0,
        }
    }

    /// Records that a peer delivered the block of this height with a valid certificate.
    pub(crate) fn record_delivery(&mut self, height: Height, block: &[u8]) {
        self.last_delivered = Some(height);
        self.last_delivered_bytes = block.len();
        self.lost_requests = 0;
    }

    /// Whether the last block delivered by a peer was that of this height.
    pub(crate) fn was_delivered(&self, height: Height) -> bool {
        self.last_delivered == Some(height)
    }

    /// Length of a tick: enough to transfer a full answer of blocks like the last one, doubled for
    /// every few requests lost since.
    pub(crate) fn tick_length(&self) -> Duration {
        let bytes = u64::try_from(self.last_delivered_bytes)
            .unwrap_or(u64::MAX)
            .saturating_mul(SYNC_BLOCKS_PER_ANSWER)
            .min(SYNC_ANSWER_BYTES_MAX);
        let transfer_ms = bytes.checked_div(SYNC_BYTES_PER_MS).unwrap_or(0);
        let doublings = self
            .lost_requests
            .checked_div(SYNC_LOST_PER_DOUBLING)
            .unwrap_or(0)
            .min(SYNC_DOUBLINGS_MAX);
        let length = SYNC_TICK_MS.saturating_add(transfer_ms);
        Duration::from_millis(length.saturating_mul(1 << doublings))
    }

    /// Records a peer's claim to have committed this height. If the table of peers is full, a new
    /// peer replaces the worst one.
    pub(crate) fn record_tip(&mut self, peer: &Peer, committed: Height) {
        if !self.peers.contains_key(peer) && self.peers.len() >= SYNC_PEERS_MAX {
            let worst = self.peers.iter().max_by_key(|(_, record)| {
                (record.strikes, !record.is_reliable, record.tie_breaker)
            });
            let Some(worst) = worst.map(|(peer, _)| peer.clone()) else {
                return;
            };
            self.peers.remove(&worst);
        }
        let peer_order = self.peer_order.to_be_bytes();
        let new_record = || PeerSyncState {
            claimed_tip: Height::ZERO,
            strikes: 0,
            is_reliable: false,
            pending: None,
            last_request: 0,
            tie_breaker: sha256(&[peer_order.as_slice(), peer.as_bytes()].concat()),
        };
        let record = self.peers.entry(peer.clone()).or_insert_with(new_record);
        // A message that a peer forwards late must not lower what it has claimed before.
        record.claimed_tip = record.claimed_tip.max(committed);
    }

    /// Whether any peer has reported its height.
    pub(crate) fn has_peers(&self) -> bool {
        !self.peers.is_empty()
    }

    /// Removes a disconnected peer. A peer can thus clear its strikes by reconnecting, but it then
    /// ranks below the reliable peers of the same score, like any new peer.
    pub(crate) fn remove_peer(&mut self, peer: &Peer) {
        self.peers.remove(peer);
    }

    /// Drops all blocks of a peer that sent an invalid one, and ranks it last. It gets no
    /// further sync request until it claims a height again.
    pub(crate) fn distrust_peer(&mut self, peer: &Peer) {
        if let Some(record) = self.peers.get_mut(peer) {
            record.claimed_tip = Height::ZERO;
            record.strikes = STRIKES_MAX;
            record.is_reliable = false;
        }
        self.queued_blocks.retain(|_, synced| synced.peer != *peer);
    }

    /// Whether any peer claims this height.
    pub(crate) fn is_claimed(&self, height: Height) -> bool {
        self.peers.values().any(|record| record.claimed_tip >= height)
    }

    /// The best available peer that claims the height `from`: by score, then fewest strikes, then
    /// reliability, then least recently asked.
    fn best_peer(&self, from: Height) -> Option<(&Peer, &PeerSyncState)> {
        let needed = if InjectedFault::LateSync.is_active() { from.next() } else { from };
        let candidates = self
            .peers
            .iter()
            .filter(|(_, record)| record.claimed_tip >= needed && record.can_request(from));
        candidates.max_by_key(|(_, record)| {
            (
                record.score(from),
                Reverse(record.strikes),
                record.is_reliable,
                Reverse(record.last_request),
                record.tie_breaker,
            )
        })
    }

    /// Picks the best peer to request blocks from this height on, and records the request.
    pub(crate) fn start_request(&mut self, from: Height) -> Option<Peer> {
        let peer = self.best_peer(from)?.0.clone();
        self.requests_sent = self.requests_sent.saturating_add(1);
        let record = self.peers.get_mut(&peer)?;
        record.last_request = self.requests_sent;
        record.pending = Some(PendingSyncRequest { from, ticks: 0 });
        Some(peer)
    }

    /// Number of further requests to send for this height. It is zero while a request to a reliable
    /// peer is pending and not late, and one if the best available peer is reliable. Otherwise it
    /// brings the requests that are not late up to [`SYNC_INITIAL_REQUESTS`].
    pub(crate) fn additional_requests(&self, height: Height) -> usize {
        let in_time = self
            .peers
            .values()
            .filter(|record| record.has_pending_request(height, SYNC_LATE_TICKS));
        let (count, any_reliable) = in_time.fold((0_usize, false), |(count, reliable), record| {
            (count.saturating_add(1), reliable || record.is_reliable)
        });
        match self.best_peer(height) {
            _ if any_reliable => 0,
            Some((_, record)) if record.is_reliable => 1,
            _ => SYNC_INITIAL_REQUESTS.saturating_sub(count),
        }
    }

    /// Number of pending requests that may deliver this height, and how many of them are not late.
    pub(crate) fn pending_requests(&self, height: Height) -> (usize, usize) {
        let count = |ticks: u32| {
            let records = self.peers.values();
            records.filter(|record| record.has_pending_request(height, ticks)).count()
        };
        (count(SYNC_LOST_TICKS), count(SYNC_LATE_TICKS))
    }

    /// Counts a tick for every pending request.
    pub(crate) fn tick(&mut self) {
        for record in self.peers.values_mut() {
            let Some(request) = record.pending.as_mut() else {
                continue;
            };
            request.ticks = request.ticks.saturating_add(1);
            // Equality, so that each request is counted once, however long it stays pending.
            if request.ticks == SYNC_LATE_TICKS {
                record.add_strike();
            } else if request.ticks == SYNC_LOST_TICKS {
                self.lost_requests = self.lost_requests.saturating_add(1);
            }
        }
    }

    /// Ends the request that an answer belongs to, and rates the peer by the answer. False if there
    /// was no such request.
    pub(crate) fn finish_request(
        &mut self,
        peer: &Peer,
        from: Height,
        blocks: &[CertifiedBlock],
    ) -> bool {
        let Some(record) = self.peers.get_mut(peer) else {
            return false;
        };
        let Some(request) = record.pending.take_if(|request| request.from == from) else {
            return false;
        };
        let expected = record.expected_blocks(from);
        let count = u64::try_from(blocks.len()).unwrap_or(u64::MAX);
        let bytes =
            blocks.iter().fold(0, |sum: usize, decided| sum.saturating_add(decided.block.len()));
        if count >= SYNC_BLOCKS_PER_ANSWER || bytes >= SYNC_FULL_BYTES {
            if request.ticks < SYNC_LATE_TICKS {
                record.strikes = record.strikes.saturating_sub(1);
                record.is_reliable = record.strikes == 0;
            }
        } else if count < expected && expected > 1 {
            // A peer gets no strike if only one block was expected. A message of height h+1 counts
            // as a claim to have block h, although the peer may only have forwarded the message.
            record.add_strike();
        }
        // A peer that sent no blocks is not asked again until it claims a height again.
        if count == 0 {
            record.claimed_tip = Height::ZERO;
        }
        true
    }

    /// Queues a block for a later height, unless one is queued for it or it is too far ahead.
    pub(crate) fn queue_block(&mut self, current: Height, synced: SyncedBlock) {
        let height = synced.certificate.height;
        if height > current && height <= current.plus(SYNC_BLOCKS_AHEAD_MAX) {
            self.queued_blocks.entry(height).or_insert(synced);
        }
    }

    pub(crate) fn queued_block(&self, height: Height) -> Option<&SyncedBlock> {
        self.queued_blocks.get(&height)
    }

    /// Takes the block queued for this height and drops those of lower heights.
    pub(crate) fn take_block(&mut self, height: Height) -> Option<SyncedBlock> {
        let synced = self.queued_blocks.remove(&height);
        self.queued_blocks = self.queued_blocks.split_off(&height);
        synced
    }

    /// Number of peers and of queued blocks.
    pub(crate) fn sizes(&self) -> (usize, usize) {
        (self.peers.len(), self.queued_blocks.len())
    }

    /// Picks a peer to ask for a single block by its id (`handle/block.rs`), regardless of claims
    /// and strikes. `turn` is the number of earlier requests: successive values cycle through all
    /// peers, in a secret order.
    pub(crate) fn any_peer(&self, turn: usize) -> Option<Peer> {
        let mut peers: Vec<(&Digest, &Peer)> =
            self.peers.iter().map(|(peer, record)| (&record.tie_breaker, peer)).collect();
        peers.sort_unstable();
        let index = turn.checked_rem(peers.len())?;
        peers.get(index).map(|(_, peer)| (*peer).clone())
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::BlockId;
    use palisade_protocol::units::Round;

    use super::*;

    fn peer(name: &str) -> Peer {
        Peer::new(name.as_bytes())
    }

    /// An answer of `count` blocks, whose content these tests ignore.
    fn blocks(count: usize) -> Vec<CertifiedBlock> {
        let certificate = CommitCertificate {
            height: Height(0),
            round: Round(0),
            block: BlockId::ZERO,
            signatures: Vec::new(),
        };
        let block = Arc::from([0_u8].as_slice());
        vec![CertifiedBlock { block, certificate }; count]
    }

    /// Sends requests until no peer is left, and returns the peers in their order.
    fn request_from_all(sync: &mut BlockSync, from: Height) -> Vec<Peer> {
        std::iter::from_fn(|| sync.start_request(from)).collect()
    }

    #[test]
    fn only_peers_that_claim_the_height_are_asked() {
        let mut sync = BlockSync::new(0);
        sync.record_tip(&peer("a"), Height(4));
        assert_eq!(sync.start_request(Height(5)), None);
        assert_eq!(sync.start_request(Height(4)), Some(peer("a")));
        assert_eq!(sync.start_request(Height(4)), None, "a peer has at most one pending request");
    }

    /// Goal: a peer whose answer is late, short or empty is ranked below a peer that answers in full
    /// and in time.
    #[test]
    fn peers_are_ranked_by_what_they_delivered() {
        type PeerReaction = fn(&mut BlockSync, Height);
        let bad_answers: [PeerReaction; 3] = [
            |sync, from| {
                (0..SYNC_LATE_TICKS).for_each(|_| sync.tick());
                assert!(sync.finish_request(&peer("slow"), from, &blocks(64)));
            },
            |sync, from| assert!(sync.finish_request(&peer("slow"), from, &blocks(1))),
            |sync, from| assert!(sync.finish_request(&peer("slow"), from, &[])),
        ];
        for answer in bad_answers {
            let mut sync = BlockSync::new(0);
            let from = Height(10);
            sync.record_tip(&peer("slow"), Height(5_000));
            assert_eq!(sync.start_request(from), Some(peer("slow")));
            answer(&mut sync, from);
            for name in ["slow", "good"] {
                sync.record_tip(&peer(name), Height(5_000));
            }
            assert_eq!(sync.start_request(from), Some(peer("good")));
            assert!(sync.finish_request(&peer("good"), from, &blocks(64)));
            assert_eq!(sync.additional_requests(from), 1, "one reliable peer is enough");
            assert_eq!(sync.start_request(from), Some(peer("good")));
            assert_eq!(sync.additional_requests(from), 0);
        }
    }

    /// Goal: no peer can choose an id that is always asked first. Method: vary the secret that breaks
    /// ties between peers, which differs at each start of a node.
    #[test]
    fn no_peer_id_always_comes_first() {
        let names: Vec<Peer> = (0..4_u8).map(|n| Peer::new(&[n])).collect();
        let first = |secret: u64| {
            let mut sync = BlockSync::new(secret);
            names.iter().for_each(|name| sync.record_tip(name, Height(9)));
            request_from_all(&mut sync, Height(1)).first().cloned()
        };
        for name in &names {
            assert!((0..200).any(|secret| first(secret).as_ref() == Some(name)));
        }
    }

    /// Goal: a peer whose answer was lost is asked again later.
    #[test]
    fn a_lost_request_does_not_block_the_next() {
        let mut sync = BlockSync::new(0);
        sync.record_tip(&peer("a"), Height(9));
        assert_eq!(sync.start_request(Height(1)), Some(peer("a")));
        (1..SYNC_LOST_TICKS).for_each(|_| sync.tick());
        assert_eq!(sync.start_request(Height(1)), None);
        sync.tick();
        assert_eq!(sync.start_request(Height(1)), Some(peer("a")));
    }

    #[test]
    fn peer_records_are_bounded() {
        let mut sync = BlockSync::new(0);
        (0..10_000_u32).for_each(|n| sync.record_tip(&Peer::new(&n.to_be_bytes()), Height(9)));
        assert_eq!(sync.peers.len(), SYNC_PEERS_MAX);
        sync.remove_peer(&sync.any_peer(3).unwrap());
        assert_eq!(sync.peers.len(), SYNC_PEERS_MAX - 1);
    }
}
