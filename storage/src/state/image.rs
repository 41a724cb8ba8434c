//! Reads the state database into a [`StateImage`] when the store is opened, and encodes the
//! meta record, which identifies the last applied block. The parent module shows the key layout.

use palisade_protocol::digest::{BlockId, Digest};
use palisade_protocol::snapshot::Leaf;
use palisade_protocol::units::Height;

use super::{ActorId, META, MODULE_RESERVED, PROCESSED_HEIGHTS, StateImage, StateMeta};
use crate::chain_index::{self, IndexHeader};
use crate::kv::{Kv, ScanFlow, StoreError};
use crate::record::format::{array_at, take_array};

/// Version of the database layout, stored in the meta record. Other versions are rejected.
const SCHEMA: u16 = 1;

/// Reads everything except the chain index, which grows with the chain: only its header is read.
/// `leaves` are those that are not in the database.
pub(super) fn read_image(
    kv: &dyn Kv,
    leaves: Vec<Leaf>,
) -> Result<(StateImage, IndexHeader), StoreError> {
    let mut image = StateImage { leaves, ..StateImage::default() };
    let mut index = IndexHeader::default();
    let mut corruption = None;
    kv.scan(&[], &mut |key, value| match key.first() {
        Some(&module) if module < MODULE_RESERVED => {
            image.leaves.push((key.to_vec(), value.to_vec()));
            ScanFlow::Continue(())
        }
        _ if key == META => match decode_meta(value) {
            Some(meta) => {
                image.meta = Some(meta);
                ScanFlow::Continue(())
            }
            None => {
                corruption = Some("meta record");
                ScanFlow::Break(())
            }
        },
        // The chain index sorts last and begins with its header, so the scan can end here.
        Some(&chain_index::MODULE) => {
            if key == chain_index::HEADER_KEY {
                match IndexHeader::read(value) {
                    Some(header) => index = header,
                    None => corruption = Some("header of the chain index"),
                }
            }
            ScanFlow::Break(())
        }
        // The remaining rows of interest are processed heights. A malformed one is
        // skipped; its actor then processes recent events again.
        _ => {
            if let (Some(actor), Some(height)) =
                (key.strip_prefix(&PROCESSED_HEIGHTS), array_at(value, 0))
                && let [actor] = actor
            {
                image.processed_heights.insert(ActorId(*actor), Height(u64::from_be_bytes(height)));
            }
            ScanFlow::Continue(())
        }
    })?;
    image.leaves.sort_unstable();
    if image.meta.is_none() && !image.leaves.is_empty() {
        corruption = corruption.or(Some("leaves without meta record"));
    }
    corruption.map_or(Ok((image, index)), |why| Err(StoreError::Content(why)))
}

pub(super) fn encode_meta(meta: &StateMeta) -> Vec<u8> {
    let mut out = SCHEMA.to_be_bytes().to_vec();
    out.extend_from_slice(&meta.height.0.to_be_bytes());
    out.extend_from_slice(meta.block.as_bytes());
    out.extend_from_slice(meta.root.as_bytes());
    out
}

fn decode_meta(mut bytes: &[u8]) -> Option<StateMeta> {
    let schema = u16::from_be_bytes(take_array(&mut bytes)?);
    let height = Height(u64::from_be_bytes(take_array(&mut bytes)?));
    let block = BlockId(Digest(take_array(&mut bytes)?));
    let root = Digest(take_array(&mut bytes)?);
    (schema == SCHEMA && bytes.is_empty()).then_some(StateMeta { height, block, root })
}
