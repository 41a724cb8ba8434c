//! Blocks of the current and the next height while they are fetched and validated. The handlers in
//! `handle/block.rs` move each block through these states:
//!
//! ```text
//! Missing -> New -> Validating -----------------------> Validated
//!                       `--> Postponed (too early) ---^
//! ```
//! A block is kept only if a verified proposal, a polka or a commit certificate names it.
//! Malachite's core accepts two values per round, so unsolicited blocks could otherwise displace
//! the proposed block.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use arc_malachitebft_core_types::Validity;
use palisade_protocol::digest::BlockId;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::{Height, Round};

use crate::input::Peer;
use crate::limits::{BLOCK_IDS_PER_HEIGHT, BLOCKS_PER_HEIGHT};

/// Limit of the peers remembered as announcers of one block. A peer announces a block by relaying a
/// proposal, vote or certificate for it.
const PEERS_PER_BLOCK_MAX: usize = 16;
/// After this many requests for a block, a wrong answer no longer causes an immediate retry.
const IMMEDIATE_REQUESTS_MAX: usize = 3;

/// The proposal that named a block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ProposalInfo {
    pub(crate) round: Round,
    pub(crate) pol_round: Option<Round>,
    pub(crate) proposer: PublicKey,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BlockStatus {
    /// The id is known, the bytes are not.
    Missing,
    /// The bytes have arrived, and validation has not been requested yet.
    New,
    Validating,
    /// Valid, but with a timestamp too far in the future to vote for it yet.
    Postponed,
    Validated(Validity),
}

#[derive(Debug)]
pub(crate) struct PendingBlock {
    pub(crate) proposal: Option<ProposalInfo>,
    /// A round in which the block had a polka: prevotes of more than two thirds of the power. The
    /// polka may also be inferred from precommits (`Machine::mark_block_with_precommits`).
    pub(crate) polka_round: Option<Round>,
    /// The round of the block's commit certificate.
    pub(crate) commit_round: Option<Round>,
    pub(crate) block: Option<Arc<[u8]>>,
    pub(crate) status: BlockStatus,
    /// Whether the write-ahead log holds the block.
    pub(crate) is_logged: bool,
    /// Peers that announced the block, in the order in which they are asked for it.
    peers: VecDeque<Peer>,
    request_count: usize,
    /// Sequence number of this entry. The lowest is evicted first.
    insertion: u64,
}

impl PendingBlock {
    /// Whether the block has a polka or a commit certificate. Such a block is neither evicted nor
    /// postponed.
    pub(crate) const fn has_quorum(&self) -> bool {
        self.polka_round.is_some() || self.commit_round.is_some()
    }
}

type Key = (Height, BlockId);

#[derive(Debug, Default)]
pub(crate) struct PendingBlocks {
    blocks: BTreeMap<Key, PendingBlock>,
    /// Number of entries created so far, the source of `PendingBlock::insertion`.
    insertions: u64,
}

impl PendingBlocks {
    /// The entry of a block, created if it is new. `None` if the height is full of blocks that have a quorum.
    pub(crate) fn entry(&mut self, height: Height, id: BlockId) -> Option<&mut PendingBlock> {
        if !self.blocks.contains_key(&(height, id)) {
            self.evict(height, BLOCK_IDS_PER_HEIGHT, |_| true)?;
            self.insertions = self.insertions.saturating_add(1);
            let pending = PendingBlock {
                proposal: None,
                polka_round: None,
                commit_round: None,
                block: None,
                status: BlockStatus::Missing,
                is_logged: false,
                peers: VecDeque::new(),
                request_count: 0,
                insertion: self.insertions,
            };
            self.blocks.insert((height, id), pending);
        }
        self.blocks.get_mut(&(height, id))
    }

    /// Frees a place for one more entry. If a height has `max` entries for which `is_counted` is true,
    /// evicts the oldest of them that has no quorum. Returns `None` if all of them have a quorum.
    fn evict(
        &mut self,
        height: Height,
        max: usize,
        is_counted: fn(&PendingBlock) -> bool,
    ) -> Option<()> {
        let range = (height, BlockId::ZERO)..(height.next(), BlockId::ZERO);
        let counted =
            || self.blocks.range(range.clone()).filter(|(_, pending)| is_counted(pending));
        if counted().count() < max {
            return Some(());
        }
        let oldest = counted()
            .filter(|(_, pending)| !pending.has_quorum())
            .min_by_key(|(_, pending)| pending.insertion);
        let key = *oldest?.0;
        self.blocks.remove(&key).map(|_| ())
    }

    pub(crate) fn get(&self, height: Height, id: BlockId) -> Option<&PendingBlock> {
        self.blocks.get(&(height, id))
    }

    pub(crate) fn get_mut(&mut self, height: Height, id: BlockId) -> Option<&mut PendingBlock> {
        self.blocks.get_mut(&(height, id))
    }

    /// Stores the bytes of a missing block. The caller has checked that they match the id. If the
    /// height already has [`BLOCKS_PER_HEIGHT`] blocks with bytes, the oldest without a quorum is
    /// evicted. Returns `None` if all of them have a quorum, or if `id` has no entry.
    pub(crate) fn store_bytes(
        &mut self,
        height: Height,
        id: BlockId,
        block: Arc<[u8]>,
    ) -> Option<&mut PendingBlock> {
        if self.get(height, id)?.status == BlockStatus::Missing {
            self.evict(height, BLOCKS_PER_HEIGHT, |pending| pending.block.is_some())?;
            let pending = self.blocks.get_mut(&(height, id))?;
            pending.block = Some(block);
            pending.status = BlockStatus::New;
        }
        self.blocks.get_mut(&(height, id))
    }

    /// Records that a peer announced a block, and so may have it.
    pub(crate) fn add_peer(&mut self, height: Height, id: BlockId, peer: &Peer) {
        if let Some(pending) = self.blocks.get_mut(&(height, id))
            && pending.peers.len() < PEERS_PER_BLOCK_MAX
            && !pending.peers.contains(peer)
        {
            pending.peers.push_back(peer.clone());
        }
    }

    /// Whether the retry after a wrong answer waits for the retry timer.
    pub(crate) fn must_delay_request(&self, height: Height, id: BlockId) -> bool {
        let pending = self.get(height, id);
        pending.is_some_and(|pending| pending.request_count >= IMMEDIATE_REQUESTS_MAX)
    }

    /// Counts a request and returns the number of earlier ones.
    pub(crate) fn count_request(&mut self, height: Height, id: BlockId) -> usize {
        self.blocks.get_mut(&(height, id)).map_or(0, |pending| {
            let before = pending.request_count;
            pending.request_count = before.saturating_add(1);
            before
        })
    }

    /// The next peer to request a block from, round-robin.
    pub(crate) fn next_peer(&mut self, height: Height, id: BlockId) -> Option<Peer> {
        let pending = self.blocks.get_mut(&(height, id))?;
        let peer = pending.peers.pop_front()?;
        pending.peers.push_back(peer.clone());
        Some(peer)
    }

    /// Ids of the blocks of one height with this status.
    pub(crate) fn with_status(&self, height: Height, status: BlockStatus) -> Vec<BlockId> {
        let range = (height, BlockId::ZERO)..(height.next(), BlockId::ZERO);
        let matching = self.blocks.range(range).filter(|(_, pending)| pending.status == status);
        matching.map(|((_, id), _)| *id).collect()
    }

    /// All blocks whose bytes are here, to serve them to peers.
    pub(crate) fn available(&self) -> BTreeMap<BlockId, Arc<[u8]>> {
        let available =
            self.blocks.iter().filter_map(|((_, id), pending)| Some((*id, pending.block.clone()?)));
        available.collect()
    }

    /// Marks the blocks of a height as neither validated nor logged, because the height restarts.
    pub(crate) fn reset_validation(&mut self, height: Height) {
        let range = (height, BlockId::ZERO)..(height.next(), BlockId::ZERO);
        for (_, pending) in self.blocks.range_mut(range) {
            pending.is_logged = false;
            if pending.block.is_some() {
                pending.status = BlockStatus::New;
            }
        }
    }

    /// Returns the largest number of entries at any height, and the largest number with bytes.
    pub(crate) fn max_per_height(&self) -> (usize, usize) {
        let mut ids_max = 0;
        let mut blocks_max = 0;
        let mut counted: Option<(Height, usize, usize)> = None;
        for ((height, _), pending) in &self.blocks {
            let (mut ids, mut blocks) = match counted {
                Some((last, ids, blocks)) if last == *height => (ids, blocks),
                _ => (0, 0),
            };
            ids = ids.saturating_add(1);
            blocks = blocks.saturating_add(usize::from(pending.block.is_some()));
            counted = Some((*height, ids, blocks));
            ids_max = ids.max(ids_max);
            blocks_max = blocks.max(blocks_max);
        }
        (ids_max, blocks_max)
    }

    /// Removes the blocks of all heights below this one.
    pub(crate) fn prune(&mut self, height: Height) {
        self.blocks = self.blocks.split_off(&(height, BlockId::ZERO));
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::sha256;

    use super::*;

    fn id(n: usize) -> BlockId {
        BlockId(sha256(&n.to_be_bytes()))
    }

    #[test]
    fn a_flood_of_blocks_never_evicts_one_with_a_quorum() {
        let mut blocks = PendingBlocks::default();
        let height = Height(1);
        blocks.entry(height, id(0)).unwrap().polka_round = Some(Round(0));
        blocks.store_bytes(height, id(0), Arc::from([0_u8].as_slice()));
        for n in 1..200 {
            blocks.entry(height, id(n));
            blocks.store_bytes(height, id(n), Arc::from([1_u8].as_slice()));
        }
        assert!(blocks.get(height, id(0)).unwrap().block.is_some());
        assert_eq!(blocks.available().len(), BLOCKS_PER_HEIGHT);
        assert!(blocks.blocks.len() <= BLOCK_IDS_PER_HEIGHT);
    }

    #[test]
    fn bytes_of_an_unknown_block_id_are_not_kept() {
        let mut blocks = PendingBlocks::default();
        assert!(blocks.store_bytes(Height(1), id(1), Arc::from([1_u8].as_slice())).is_none());
        assert!(blocks.available().is_empty());
    }
}
