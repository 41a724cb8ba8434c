//! Records of the consensus write-ahead log. The machine emits them in `Effect::Wal`, and replays
//! them after a restart to reach the state that it had before.
//!
//! ```text
//! Input, Own: version (u8, 1) ‖ tag (u8) ‖ payload
//!             tags: 1 vote, 2 proposal, 3 timeout, 4 verdict, 5 polka
//! Block:      header ‖ body
//! ```
//! The log holds received inputs, the messages of this node, and validated blocks. A
//! verdict is the result of validating a block. Votes and proposals are stored in their wire format
//! (`palisade_protocol::envelope`). The encoder is in `core_record.rs`.

use std::sync::Arc;

use palisade_protocol::digest::BlockId;
use palisade_protocol::signing::SignMark;
use palisade_protocol::units::Height;

/// One record, opaque to storage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConsensusRecord {
    /// An input of Malachite's core: a vote, proposal, timeout, verdict or polka certificate.
    Input {
        /// The height it belongs to.
        height: Height,
        bytes: Vec<u8>,
    },
    /// A message that this node is about to have signed, with zeros for its signature. A signed vote
    /// follows as an `Input`.
    Own { mark: SignMark, bytes: Vec<u8> },
    /// A proposed block. It is logged before its verdict. Otherwise a cluster that loses power
    /// between precommit and commit would be locked on a block that no node has.
    Block {
        /// The height it belongs to.
        height: Height,
        id: BlockId,
        /// Canonical bytes of header and body.
        block: Arc<[u8]>,
    },
}

impl ConsensusRecord {
    /// The height of the record. The record is not needed once that height is committed.
    #[must_use]
    pub const fn height(&self) -> Height {
        match self {
            Self::Input { height, .. } | Self::Block { height, .. } => *height,
            Self::Own { mark, .. } => mark.point.height,
        }
    }
}
