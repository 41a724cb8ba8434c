//! What a node asks of its peers when it joins the chain without replaying its blocks.
//!
//! The joining node trusts one checkpoint. The state root of a snapshot is in the header of the block
//! after the snapshot's. If the checkpoint covers that block, hashes prove the header. Otherwise the
//! node verifies it as a [light client](crate::light_client) that starts at the checkpoint. Once it
//! runs, the node fetches the [tiles](crate::tiles) of the blocks that it has skipped.

use bincode::{Decode, Encode};
use thiserror::Error;

use super::{SnapshotError, SnapshotManifest};
use crate::codec::Canonical;
use crate::digest::{ChainId, Digest};
use crate::history::{Checkpoint, block_leaf};
use crate::light_client::{CheckpointBlock, LightBlock, TrustError};
use crate::merkle::{PATH_BYTES_MAX, root_of_path};
use crate::tiles::{TILE_BYTES_MAX, Tile};
use crate::units::Height;

/// Maximum number of tiles in one request.
pub const REQUEST_TILES_MAX: usize = 64;

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum SnapshotRequest {
    /// The newest snapshot, for a node whose checkpoint ends with the block of this height.
    Offer(Height),
    LightBlock(Height),
    Tiles(Vec<Tile>),
}

impl Canonical for SnapshotRequest {
    // The tag, the length of the list, and level, index and width of each tile.
    const BYTES_MAX: usize = 4 + 8 + REQUEST_TILES_MAX * (1 + 8 + 2);
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub enum SnapshotResponse {
    /// The peer has no snapshot, or has not reached the requested height.
    #[default]
    Unavailable,
    /// The peer keeps only blocks above the requested height.
    Pruned,
    Offer(Box<SnapshotOffer>),
    LightBlock(Box<LightBlock>),
    /// The bytes of each requested tile; `None` if the peer lacks it.
    Tiles(Vec<Option<Vec<u8>>>),
}

impl Canonical for SnapshotResponse {
    // An offer is the longest response.
    const BYTES_MAX: usize = 4
        + CheckpointBlock::BYTES_MAX
        + SnapshotManifest::BYTES_MAX
        + LightBlock::BYTES_MAX
        + (1 + 32 + PATH_BYTES_MAX);
}

const _: () =
    assert!(4 + 8 + REQUEST_TILES_MAX * (1 + 8 + TILE_BYTES_MAX) <= SnapshotResponse::BYTES_MAX);

/// A snapshot, with what links it to a checkpoint. Its size does not depend on how often the
/// validator set has changed.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct SnapshotOffer {
    pub checkpoint_block: CheckpointBlock,
    pub manifest: SnapshotManifest,
    /// The block after the snapshot's, because a header holds its parent's state root.
    pub next: LightBlock,
    /// Required if the checkpoint covers `next`.
    pub inclusion: Option<BlockInclusion>,
}

/// The way from a block's id to a checkpoint.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct BlockInclusion {
    pub results_root: Digest,
    /// From the block's leaf upwards.
    pub siblings: Vec<Digest>,
}

/// Why an offered snapshot is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum OfferError {
    #[error(transparent)]
    Manifest(#[from] SnapshotError),
    #[error(transparent)]
    Header(#[from] TrustError),
    #[error("height, parent or state root of the next header does not match the snapshot")]
    OtherState,
    #[error("the next header is not in the history of the checkpoint")]
    NotIncluded,
}

impl SnapshotOffer {
    /// Checks that the header of `next` names the manifest's state and the attached validator set.
    /// The caller must prove that header, and check that the downloaded leaves have its state root.
    ///
    /// # Errors
    /// [`OfferError`] for the first check that fails.
    pub fn check(&self, chain: &ChainId) -> Result<(), OfferError> {
        let manifest = &self.manifest;
        let header = &self.next.header;
        manifest.check(chain)?;
        if self.next.next_set.digest() != header.next_set {
            return Err(TrustError::NextSet.into());
        }
        let is_next = header.height == manifest.height.next() && header.parent == manifest.block.0;
        (is_next && header.state_root == manifest.root).then_some(()).ok_or(OfferError::OtherState)
    }

    /// Proves the header of `next` by hashes alone.
    ///
    /// # Errors
    /// [`OfferError::NotIncluded`] unless its block is the one of its height in the checkpoint's
    /// history. The blocks of a predecessor chain are in that history too, at other places.
    pub fn verify_inclusion(
        &self,
        genesis_size: u64,
        checkpoint: &Checkpoint,
    ) -> Result<(), OfferError> {
        let root = self.inclusion.as_ref().and_then(|BlockInclusion { results_root, siblings }| {
            let leaf = block_leaf(&self.next.header.id(), results_root);
            let index = genesis_size.checked_add(self.next.header.height.0.checked_sub(1)?)?;
            root_of_path(leaf, index, checkpoint.size, siblings)
        });
        (root == Some(checkpoint.root)).then_some(()).ok_or(OfferError::NotIncluded)
    }
}
