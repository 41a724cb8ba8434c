//! Checks the copy of a block log.

use std::path::Path;

use palisade_protocol::digest::ChainId;
use palisade_protocol::units::Height;

use super::heights::HeightSet;
use super::{BlockGap, decode_prefix, first_height, identity};
use crate::record::{Damage, read_undamaged};

/// The height of the last block, if all records are intact and no block before it is missing. It is zero if the
/// log has none.
pub(crate) fn undamaged_tip(dir: &Path, chain: ChainId) -> Result<Height, Damage> {
    let mut heights = HeightSet::default();
    read_undamaged(dir, identity(chain), |record| {
        if let Some(block) = decode_prefix(record.payload) {
            heights.insert(block.height);
        }
    })?;
    let tip = heights.highest().unwrap_or_default();
    match heights.gaps_between(first_height::read(dir), tip).first() {
        Some(&BlockGap { first, last }) => Err(Damage::Blocks { first, last }),
        None => Ok(tip),
    }
}
