//! The block log: committed blocks, each in one record with its certificate.
//!
//! ```text
//! payload: [height u64][block id 32][block length u32][block = header ‖ body][certificate]
//! ```
//! One thread appends, and any number of threads read through [`BlockReader`].
//!
//! The log is split into segment files. At start-up a damaged segment is *set aside* (moved out of
//! the log). Its blocks are fetched from peers and appended again, so heights need not ascend in
//! the log. The oldest blocks are absent if the node joined from a snapshot or has pruned them.

mod check;
mod first_height;
mod heights;
mod index;
mod log;
mod reader;
mod removal;
mod retention;

use std::io;
use std::path::{Path, PathBuf};

use palisade_protocol::block::HEADER_BYTES_MIN;
use palisade_protocol::digest::{BlockId, ChainId, Digest};
use palisade_protocol::limits::{BLOCK_BYTES_MAX, CERTIFICATE_BYTES_MAX};
use palisade_protocol::units::Height;

use crate::exit::ExitKind;
use crate::record::format::{RecordFileIdentity, RecordFileKind, take_array};
use crate::record::log::{LogConfig, LogError, OnDamage};

pub(crate) use check::undamaged_tip;
pub use log::BlockLog;
pub use reader::BlockReader;
pub use retention::BlockRetention;

/// Maximum length of a record's payload: a block plus space for the prefix and the certificate.
pub(crate) const BLOCK_RECORD_BYTES_MAX: usize = BLOCK_BYTES_MAX + (64 << 10);
/// The only kind of record in the block log.
const RECORD_BLOCK: u8 = 1;
/// Length of the fields before the block: height, block id and block length.
const PREFIX_BYTES: usize = 8 + 32 + 4;
const _: () = assert!(
    PREFIX_BYTES + HEADER_BYTES_MIN + BLOCK_BYTES_MAX + CERTIFICATE_BYTES_MAX
        <= BLOCK_RECORD_BYTES_MAX
);

/// A committed block with its commit certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedBlock {
    pub height: Height,
    pub id: BlockId,
    /// Canonical bytes of header and body.
    pub block: Vec<u8>,
    /// Canonical bytes of the commit certificate.
    pub certificate: Vec<u8>,
}

/// The header of a committed block with the commit certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertifiedHeader {
    /// Canonical bytes of the header.
    pub header: Vec<u8>,
    /// Canonical bytes of the commit certificate.
    pub certificate: Vec<u8>,
}

/// Height and id of the highest committed block. Inside this crate, the type is also used for the
/// height and id of any other block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tip {
    pub height: Height,
    pub id: BlockId,
}

/// A range of heights whose blocks are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockGap {
    /// The lowest missing height.
    pub first: Height,
    /// The highest missing height.
    pub last: Height,
}

/// Why a block cannot be committed or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BlockLogError {
    /// The log holds another block at this height.
    #[error("height {height} holds block {held}, not {offered}")]
    OtherBlock { height: Height, held: BlockId, offered: BlockId },
    /// The record at this height is damaged. The block is unreadable until the next start sets its
    /// segment aside and the block is fetched again.
    #[error("block record of height {height} is damaged")]
    Damaged { height: Height },
    /// The record file failed.
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("read block {height}: {source}")]
    Io { height: Height, source: io::Error },
}

impl BlockLogError {
    /// The kind of process exit that this error requires; `None` if only the request fails.
    #[must_use]
    pub const fn exit(&self) -> Option<ExitKind> {
        match self {
            Self::Log(error) => error.exit(),
            _ => None,
        }
    }
}

/// Result of opening the block log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BlockLogReport {
    /// Whether a torn write at the end of the log, which was never acknowledged, was zeroed.
    pub tail_zeroed: bool,
    /// Damaged segments that were set aside. Their blocks must be fetched again.
    pub set_aside: Vec<PathBuf>,
    /// Number of segments that were read whole: the last ones, and those that changed after they were closed.
    pub segments_read: usize,
}

/// The file kind, chain and payload limit of the block log's segment files.
#[must_use]
pub const fn identity(chain: ChainId) -> RecordFileIdentity {
    RecordFileIdentity {
        kind: RecordFileKind::Blocks,
        genesis: chain.0,
        payload_bytes_max: BLOCK_RECORD_BYTES_MAX,
    }
}

pub(crate) fn log_config(dir: &Path, chain: ChainId, segment_bytes: u64) -> LogConfig {
    LogConfig {
        identity: identity(chain),
        dir: dir.to_path_buf(),
        segment_bytes,
        on_damage: OnDamage::SetAside,
    }
}

/// Decodes the height and id of the block in a record's payload.
pub(crate) fn decode_prefix(mut payload: &[u8]) -> Option<Tip> {
    take_tip(&mut payload)
}

/// Reads the height and id of a block from the start of `rest`, and advances `rest` past them.
fn take_tip(rest: &mut &[u8]) -> Option<Tip> {
    let height = Height(u64::from_be_bytes(take_array(rest)?));
    let id = BlockId(Digest(take_array(rest)?));
    Some(Tip { height, id })
}

impl CommittedBlock {
    /// Encodes the payload of its record, for [`CommittedBlock::decode`].
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let length = u32::try_from(self.block.len()).unwrap_or(u32::MAX);
        let bytes = PREFIX_BYTES + self.block.len() + self.certificate.len();
        let mut out = Vec::with_capacity(bytes);
        out.extend_from_slice(&self.height.0.to_be_bytes());
        out.extend_from_slice(self.id.as_bytes());
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(&self.block);
        out.extend_from_slice(&self.certificate);
        out
    }

    /// Decodes a block from the payload of its record.
    #[must_use]
    pub fn decode(mut payload: &[u8]) -> Option<Self> {
        let Tip { height, id } = take_tip(&mut payload)?;
        let length = u32::from_be_bytes(take_array(&mut payload)?);
        let (block, certificate) = payload.split_at_checked(usize::try_from(length).ok()?)?;
        Some(Self { height, id, block: block.to_vec(), certificate: certificate.to_vec() })
    }
}
