//! Reads kept blocks in the forms that a [light client](palisade_protocol::light_client) verifies: from the
//! block log the header and its certificate, and from the chain index the rest.

use std::time::Duration;

use palisade_protocol::block::Header;
use palisade_protocol::codec::{CodecError, decode_canonical};
use palisade_protocol::light_client::{CheckpointBlock, LightBlock};
use palisade_protocol::units::Height;

use crate::blocks::BlockLogError;
use crate::chain_index::{BlockResults, ChainIndex};
use crate::handle::StorageHandle;
use crate::kv::StoreError;

/// Timeout for the chain index to reach a height. The index is a few blocks behind the block log.
pub(crate) const INDEX_WAIT_MAX: Duration = Duration::from_secs(5);

/// Why a block cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LightBlockError {
    #[error("the chain index has not reached height {height}")]
    IndexBehind { height: Height },
    /// The block is pruned or not stored yet, or the index began after it with a snapshot.
    #[error("block {height} is missing")]
    BlockMissing { height: Height },
    #[error(transparent)]
    Block(#[from] BlockLogError),
    #[error(transparent)]
    Index(#[from] StoreError),
    #[error("header or certificate of height {height}: {error}")]
    Codec { height: Height, error: CodecError },
}

/// The header of a height with its certificate and the validator set of the next height. Waits for the
/// chain index only if it lacks that set yet.
///
/// # Errors
/// When the block log or the chain index lacks them.
pub fn light_block(storage: &StorageHandle, height: Height) -> Result<LightBlock, LightBlockError> {
    let stored = storage.blocks().header(height)?.filter(|_| height >= storage.blocks().first());
    let stored = stored.ok_or(LightBlockError::BlockMissing { height })?;
    let malformed = |error| LightBlockError::Codec { height, error };
    let header: Header = decode_canonical(&stored.header).map_err(malformed)?;
    let certificate = decode_canonical(&stored.certificate).map_err(malformed)?;
    // An index that is behind answers with an earlier set, which a client would take for a forgery.
    let next_set = read_indexed(storage.index(), height, |index| {
        Ok(index.validator_set(height.next())?.filter(|set| set.digest() == header.next_set))
    })?;
    Ok(LightBlock { header, certificate, next_set })
}

/// The block of a height, as the last one of a checkpoint. Waits for the chain index to reach it.
///
/// # Errors
/// As [`light_block`].
pub fn checkpoint_block(
    storage: &StorageHandle,
    height: Height,
) -> Result<CheckpointBlock, LightBlockError> {
    let LightBlock { header, next_set, .. } = light_block(storage, height)?;
    let BlockResults { results_root, before, .. } =
        read_indexed(storage.index(), height, |index| index.block_results(height))?;
    Ok(CheckpointBlock { header, results_root, before, next_set })
}

/// If `read` finds nothing, tries again when the index has reached `height`.
fn read_indexed<T>(
    index: &ChainIndex,
    height: Height,
    read: impl Fn(&ChainIndex) -> Result<Option<T>, StoreError>,
) -> Result<T, LightBlockError> {
    if let Some(found) = read(index)? {
        return Ok(found);
    }
    if !index.wait_for(height, INDEX_WAIT_MAX) {
        return Err(LightBlockError::IndexBehind { height });
    }
    read(index)?.ok_or(LightBlockError::BlockMissing { height })
}
