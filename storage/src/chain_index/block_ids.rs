//! The part of the chain index that maps the id of a block to its height. Its entries are stored in
//! sorted runs (`super::runs`).

use bincode::{Decode, Encode};
use palisade_protocol::digest::BlockId;
use palisade_protocol::units::Height;

use super::kind;
use super::runs::RunEntry;

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct BlockEntry {
    pub(super) id: BlockId,
    pub(super) height: Height,
}

impl RunEntry for BlockEntry {
    const KIND: u8 = kind::BLOCK;
    /// A block adds only one, but a step of a merge should move whole rows.
    const BLOCK_ENTRIES: usize = 512;
    type Key = BlockId;

    fn key(&self) -> BlockId {
        self.id
    }

    fn byte_len(&self) -> usize {
        size_of::<Self>()
    }
}
