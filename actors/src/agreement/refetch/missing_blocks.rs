//! Tracks missing blocks, chooses the peers to request them from, and checks responses.
//! `Refetch` sends the requests and stores the blocks; this module only reads the block log.
//!
//! ```text
//!  block log:   1 2 3 _ _ _ _ 8 9 __     state of height 10
//!  fetched:           4 5 6 7     10     in descending order
//! ```
//! The header of each block contains the id of its parent, and the state contains the id of the last
//! block. So the id of every fetched block is known in advance, and its sender need not be trusted. Its
//! certificate must name its height and id; the caller decides whether the signatures are valid.

use std::collections::VecDeque;

use palisade_net::{EncodedDecision, PeerId};
use palisade_protocol::block::{Block, Header};
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::BlockId;
use palisade_protocol::units::Height;
use palisade_protocol::vote::CommitCertificate;
use palisade_storage::blocks::{BlockGap, BlockReader, CommittedBlock, Tip};

/// Maximum number of peers that are asked in turn. It is above the limit on connections without
/// stake, so that the peers that connect first cannot keep others out.
const PEERS_MAX: usize = 256;
/// Maximum number of blocks taken from one response, so that checking them does not delay
/// consensus.
const SPAN_MAX: u64 = 16;

/// Placeholder for an unknown id; no block has it.
const UNKNOWN_ID: BlockId = BlockId::ZERO;

/// A peer sent a block with an unexpected id, or with an invalid certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct InvalidResponse;

#[derive(Debug)]
pub(crate) struct MissingBlocks {
    /// Ranges of missing heights, ascending. The last one is fetched first.
    gaps: Vec<BlockGap>,
    /// The id of the highest block of the last gap. If the stored block above that gap is
    /// unreadable, it stays `UNKNOWN_ID`, and neither this gap nor the lower ones are fetched.
    expected_id: BlockId,
    peers: VecDeque<PeerId>,
    /// Number of blocks at the top of the last gap that the next request is for. A request names
    /// only its first height; blocks of the response that are above the gap are ignored.
    span: u64,
}

impl MissingBlocks {
    /// Finds the blocks that are missing up to the state's height.
    pub(crate) fn new(blocks: &BlockReader, head: Tip) -> Self {
        let mut missing = Self {
            gaps: blocks.gaps_through(head.height),
            expected_id: UNKNOWN_ID,
            peers: VecDeque::new(),
            span: SPAN_MAX,
        };
        let last = missing.gaps.last().map(|gap| gap.last);
        missing.expected_id = match last {
            Some(last) if last == head.height => head.id,
            Some(last) => parent_of(blocks, last.next()),
            None => UNKNOWN_ID,
        };
        missing
    }

    pub(crate) fn count(&self) -> u64 {
        self.gaps.iter().map(|gap| gap.last.0 - gap.first.0 + 1).sum()
    }

    pub(super) fn add_peer(&mut self, peer: PeerId) {
        if !self.gaps.is_empty() && self.peers.len() < PEERS_MAX && !self.peers.contains(&peer) {
            self.peers.push_back(peer);
        }
    }

    /// Removes a peer that disconnected or sent wrong data.
    pub(super) fn remove_peer(&mut self, peer: &PeerId) {
        self.peers.retain(|known| known != peer);
    }

    /// Returns the peer for the next request, and the first height to request.
    pub(super) fn next_request(&mut self) -> Option<(PeerId, Height)> {
        // Without the id no response could be checked, and honest peers would be reported.
        let gap = self.gaps.last().filter(|_| self.expected_id != UNKNOWN_ID)?;
        let from = gap.last.minus(self.span.saturating_sub(1)).max(gap.first);
        // Move on to the next peer. Rotating an empty deque by one would panic.
        self.peers.rotate_left(usize::from(!self.peers.is_empty()));
        Some((*self.peers.front()?, from))
    }

    /// Whether a response that starts at this height belongs to a request of this module. The
    /// consensus machine requests only heights that are not committed yet.
    pub(super) fn is_requested(&self, from: Height) -> bool {
        self.gaps.last().is_some_and(|gap| from <= gap.last)
    }

    /// Returns the next block of a response to restore; `None` if the response contains no further one.
    ///
    /// # Errors
    /// [`InvalidResponse`] if the block has an unexpected id or an invalid certificate.
    pub(super) fn next_block(
        &mut self,
        from: Height,
        blocks: &[EncodedDecision],
        is_valid: &dyn Fn(&CommitCertificate) -> bool,
    ) -> Result<Option<CommittedBlock>, InvalidResponse> {
        let Some(height) = self.gaps.last().map(|gap| gap.last) else {
            return Ok(None);
        };
        let index = height.0.checked_sub(from.0);
        let index = index.and_then(|index| usize::try_from(index).ok());
        let Some(candidate) = index.and_then(|index| blocks.get(index)) else {
            // The blocks are so large that the response ended before the expected one.
            if !blocks.is_empty() && index.is_some() {
                self.span = (self.span / 2).max(1);
            }
            return Ok(None);
        };
        let block = Block::from_bytes(&candidate.block).map_err(|_| InvalidResponse)?;
        let id = block.header.id();
        let certificate = decode_canonical::<CommitCertificate>(&candidate.certificate);
        let is_certified = certificate.is_ok_and(|certificate| {
            (certificate.height, certificate.block) == (height, id) && is_valid(&certificate)
        });
        if id != self.expected_id || !is_certified {
            return Err(InvalidResponse);
        }
        Ok(Some(CommittedBlock {
            height,
            id,
            block: candidate.block.clone(),
            certificate: candidate.certificate.clone(),
        }))
    }

    /// Removes a block from its gap once storage has accepted it. The next expected block is its
    /// parent, or the highest block of the next lower gap.
    pub(super) fn mark_restored(&mut self, block: &CommittedBlock, blocks: &BlockReader) {
        let Some(gap) = self.gaps.last_mut() else {
            return;
        };
        // Increase `span` again, because large blocks may have been an exception.
        self.span = self.span.saturating_add(1).min(SPAN_MAX);
        if gap.first < gap.last {
            gap.last = gap.last.previous();
            self.expected_id = Header::of_block(&block.block).map_or(UNKNOWN_ID, parent_id);
            return;
        }
        self.gaps.pop();
        self.expected_id = match self.gaps.last() {
            Some(gap) => parent_of(blocks, gap.last.next()),
            None => UNKNOWN_ID,
        };
    }
}

fn parent_id(header: Header) -> BlockId {
    BlockId(header.parent)
}

/// The parent id in the stored block at `height`. Returns `UNKNOWN_ID` if the block is unreadable.
fn parent_of(blocks: &BlockReader, height: Height) -> BlockId {
    let stored = blocks.block(height).ok().flatten();
    let header = stored.and_then(|stored| Header::of_block(&stored.block));
    header.map_or(UNKNOWN_ID, parent_id)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use palisade_net::NodeKey;
    use palisade_protocol::block::Body;
    use palisade_protocol::codec::encode;
    use palisade_protocol::digest::{ChainId, Digest};
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::units::{Round, TimeMs};
    use palisade_storage::blocks::BlockLog;
    use palisade_storage::file_system::OsFileSystem;

    use super::*;

    const SEGMENT_BYTES: u64 = 4 << 20;

    /// A chain of blocks, lowest first.
    fn chain(length: u64) -> Vec<CommittedBlock> {
        let mut parent = Digest::ZERO;
        (1..=length)
            .map(|height| {
                let body = Body(vec![height.to_be_bytes().to_vec()]);
                let header = Header {
                    height: Height(height),
                    time_ms: TimeMs(height),
                    parent,
                    body_hash: body.hash(),
                    ..Header::ZERO
                };
                let height = header.height;
                let id = header.id();
                parent = id.0;
                let certificate = CommitCertificate {
                    height,
                    round: Round::ZERO,
                    block: id,
                    signatures: Vec::new(),
                };
                CommittedBlock {
                    height,
                    id,
                    block: Block { header, body }.to_bytes(),
                    certificate: encode(&certificate),
                }
            })
            .collect()
    }

    /// A log that holds these heights of the chain.
    fn log_of(chain: &[CommittedBlock], held: &[u64]) -> (tempfile::TempDir, BlockReader) {
        let dir = tempfile::tempdir().unwrap();
        let id = ChainId::of_genesis(b"palisade-local");
        let (mut log, _) =
            BlockLog::open(Arc::new(OsFileSystem), dir.path(), id, SEGMENT_BYTES).unwrap();
        for block in chain.iter().filter(|block| held.contains(&block.height.0)) {
            log.append(block).unwrap();
        }
        log.sync().unwrap();
        (dir, log.reader())
    }

    fn missing(
        chain: &[CommittedBlock],
        held: &[u64],
    ) -> (MissingBlocks, BlockReader, tempfile::TempDir) {
        let (dir, reader) = log_of(chain, held);
        let last = chain.last().unwrap();
        let height = last.height;
        let id = last.id;
        (MissingBlocks::new(&reader, Tip { height, id }), reader, dir)
    }

    fn peer(seed: u8) -> PeerId {
        let secret = SecretKey::from_bytes(&[seed; 32]).unwrap();
        NodeKey::from_secret(&secret).unwrap().peer_id()
    }

    /// The response of an honest peer with at most `max_blocks` blocks.
    fn response(chain: &[CommittedBlock], from: Height, max_blocks: usize) -> Vec<EncodedDecision> {
        let rest = chain.iter().filter(|block| block.height >= from);
        rest.take(max_blocks)
            .map(|block| EncodedDecision {
                block: block.block.clone(),
                certificate: block.certificate.clone(),
            })
            .collect()
    }

    fn accept_all(_: &CommitCertificate) -> bool {
        true
    }

    /// Requests blocks until none is missing and returns their heights in order.
    fn fetch_all(
        missing: &mut MissingBlocks,
        reader: &BlockReader,
        chain: &[CommittedBlock],
        max_blocks: usize,
    ) -> Vec<u64> {
        let mut restored = Vec::new();
        for _ in 0..200 {
            let Some((_, from)) = missing.next_request() else {
                break;
            };
            let response = response(chain, from, max_blocks);
            while let Some(block) = missing.next_block(from, &response, &accept_all).unwrap() {
                assert_eq!(block, chain[usize::try_from(block.height.0).unwrap() - 1]);
                restored.push(block.height.0);
                missing.mark_restored(&block, reader);
            }
        }
        restored
    }

    /// Goal: every gap is filled, from the top, also when the state's own block is missing.
    #[test]
    fn all_gaps_are_filled_from_the_top() {
        let chain = chain(40);
        let held: &[u64] = &[1, 2, 3, 30, 31];
        let (mut missing, reader, _dir) = missing(&chain, held);
        assert_eq!(missing.count(), 35);
        assert_eq!(missing.next_request(), None, "no peer is connected");
        missing.add_peer(peer(1));
        let restored = fetch_all(&mut missing, &reader, &chain, 64);
        let expected: Vec<u64> = (32..=40).rev().chain((4..=29).rev()).collect();
        assert_eq!(restored, expected);
        assert_eq!((missing.count(), missing.next_request()), (0, None));
        assert!(!missing.is_requested(Height(1)));
    }

    /// Goal: blocks arrive even if they are so large that a response contains only two.
    #[test]
    fn truncated_responses_lead_to_smaller_requests() {
        let chain = chain(30);
        let (mut missing, reader, _dir) = missing(&chain, &[]);
        missing.add_peer(peer(1));
        assert_eq!(fetch_all(&mut missing, &reader, &chain, 2).len(), 30);
    }

    /// Goal: a block is rejected if its id is not the expected one, or if its certificate is
    /// invalid or belongs to a different block.
    #[test]
    fn wrong_blocks_and_certificates_are_rejected() {
        let chain = chain(5);
        let (mut missing, _reader, _dir) = missing(&chain, &[1]);
        missing.add_peer(peer(1));
        let from = missing.next_request().unwrap().1;
        assert_eq!(from, Height(2));
        let valid = response(&chain, from, 64);
        let mut swapped = valid.clone();
        swapped[3] = valid[2].clone();
        let mut uncertified = valid.clone();
        uncertified[3].certificate = valid[2].certificate.clone();
        let mut truncated = valid.clone();
        truncated[3].block.truncate(20);
        for wrong in [swapped, uncertified, truncated] {
            assert_eq!(missing.next_block(from, &wrong, &accept_all), Err(InvalidResponse));
        }
        assert_eq!(missing.next_block(from, &valid, &|_| false), Err(InvalidResponse));
        assert_eq!(missing.next_block(from, &[], &accept_all), Ok(None));
        assert_eq!(missing.next_block(from, &valid, &accept_all), Ok(Some(chain[4].clone())));
    }

    #[test]
    fn no_peer_is_asked_if_the_block_above_the_gap_is_unreadable() {
        let mut chain = chain(3);
        chain[2].block.truncate(20);
        let (mut missing, _reader, _dir) = missing(&chain, &[1, 3]);
        missing.add_peer(peer(1));
        assert_eq!((missing.count(), missing.next_request()), (1, None));
    }

    /// Goal: peers are asked in turn, and at most `PEERS_MAX` are remembered.
    #[test]
    fn peers_are_asked_in_turn() {
        let chain = chain(3);
        let (mut missing, _reader, _dir) = missing(&chain, &[]);
        (0..2 * PEERS_MAX).for_each(|_| missing.add_peer(PeerId::random()));
        assert_eq!(missing.peers.len(), PEERS_MAX);
        let first = missing.next_request().unwrap().0;
        let second = missing.next_request().unwrap().0;
        assert_ne!(first, second);
        missing.remove_peer(&second);
        assert!((0..PEERS_MAX).all(|_| missing.next_request().unwrap().0 != second));
    }
}
