//! Layout of block events in the state database.
//!
//! The encoded events of a block can exceed the maximum size of a database value, so they are split
//! into chunks with the keys `[0xF1][1][height][chunk index]`. `StateStore::events` concatenates
//! the chunks again.

use protocol::limits::STATE_VALUE_BYTES_MAX;
use protocol::units::Height;

use crate::kv::{Batch, StoreError};

/// Key prefix of all event chunks.
const EVENTS: [u8; 2] = [0xF1, 1];
/// Maximum number of chunks for one block. The events of a valid block need fewer.
const EVENT_CHUNKS_MAX: usize = 2_048;

pub(super) fn event_prefix(height: Height) -> Vec<u8> {
    let mut key = EVENTS.to_vec();
    key.extend_from_slice(&height.0.to_be_bytes());
    key
}

pub(super) fn put_events(
    batch: &mut Batch,
    height: Height,
    events: &[u8],
) -> Result<(), StoreError> {
    if events.len() > EVENT_CHUNKS_MAX * STATE_VALUE_BYTES_MAX {
        return Err(StoreError::Content("events of one block too long"));
    }
    // A block without events gets one empty chunk, to distinguish it from a pruned height.
    let chunks = events.chunks(STATE_VALUE_BYTES_MAX).chain(events.is_empty().then_some(&[][..]));
    for (index, chunk) in (0_u16..).zip(chunks) {
        let mut key = event_prefix(height);
        key.extend_from_slice(&index.to_be_bytes());
        batch.put(key, chunk.to_vec())?;
    }
    Ok(())
}
