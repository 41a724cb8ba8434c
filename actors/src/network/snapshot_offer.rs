//! Answers the requests of nodes that join by a snapshot, or that lack tiles of the history.

use palisade_protocol::snapshot::{
    BlockInclusion, SnapshotOffer, SnapshotRequest, SnapshotResponse,
};
use palisade_protocol::units::Height;
use palisade_storage::handle::StorageHandle;
use palisade_storage::light_blocks::{checkpoint_block, light_block};

pub(crate) fn respond(storage: &StorageHandle, request: &SnapshotRequest) -> SnapshotResponse {
    let (height, response) = match *request {
        SnapshotRequest::Tiles(ref tiles) => {
            let read = tiles.iter().map(|tile| storage.history().tile(*tile).ok());
            return SnapshotResponse::Tiles(read.collect());
        }
        SnapshotRequest::Offer(height) => {
            (height, offer(storage, height).map(Box::new).map(SnapshotResponse::Offer))
        }
        SnapshotRequest::LightBlock(height) => {
            let block = light_block(storage, height).ok();
            (height, block.map(Box::new).map(SnapshotResponse::LightBlock))
        }
    };
    response.unwrap_or_else(|| match storage.index().complete_from(storage.blocks().first()) {
        Ok(oldest) if height < oldest => SnapshotResponse::Pruned,
        _ => SnapshotResponse::Unavailable,
    })
}

/// Offers the newest snapshot whose next block is committed, for the checkpoint that ends at `height`.
fn offer(storage: &StorageHandle, height: Height) -> Option<SnapshotOffer> {
    let checkpoint_block = checkpoint_block(storage, height).ok()?;
    let manifests = storage.snapshots().manifests();
    let (manifest, next) = manifests.iter().find_map(|manifest| {
        Some((manifest.as_ref().clone(), light_block(storage, manifest.height.next()).ok()?))
    })?;
    let mut inclusion = None;
    if next.header.height <= height {
        let results = storage.index().block_results(next.header.height).ok()??;
        let size = checkpoint_block.checkpoint().size;
        let siblings = storage.history().path(results.before.size(), size).ok()?.siblings;
        inclusion = Some(BlockInclusion { results_root: results.results_root, siblings });
    }
    Some(SnapshotOffer { checkpoint_block, manifest, next, inclusion })
}
