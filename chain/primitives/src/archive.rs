//! The archive: what a node keeps of each block after it has pruned the block itself.
//!
//! A block's id and statements give its leaf in the [history](crate::history). Whoever has them for a
//! range of blocks can compare that range with a checkpoint, and then knows every job that those blocks
//! have decided. A leaf has no time, so some blocks also keep their header.

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};

use crate::codec::Canonical;
use crate::digest::{BlockId, Digest, Tag, tagged_hash};
use crate::history::{Checkpoint, HistoryPath, block_leaf, results_root};
use crate::merkle::Frontier;
use crate::statement::Statement;
use crate::units::TimeMs;

/// Number of blocks in a page. Without statements they take about 2 MiB.
pub const PAGE_BLOCKS_MAX: usize = 1 << 16;
/// A node adds no further block to a page whose blocks have this many bytes.
pub const PAGE_BYTES_TARGET: usize = 4 << 20;
/// Length of a block in the archive: enough for 30,000 statements of the usual size.
const BLOCK_BYTES_MAX: usize = 20 << 20;

/// The layouts of headers in which [`EncodedHeader::time_ms`] can find the time.
const HEADER_VERSIONS: [u8; 2] = [1, 2];
/// The time follows the version and the height.
const HEADER_TIME_OFFSET: usize = 1 + 8;

/// The bits of the byte that follows a block's id, and says which parts follow.
const HAS_HEADER: u8 = 1;
const HAS_STATEMENTS: u8 = 2;

/// The canonical bytes of a block's header, whose type is in `protocol` because it has a signature.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct EncodedHeader(pub Vec<u8>);

impl EncodedHeader {
    /// The id of its block.
    #[must_use]
    pub fn id(&self) -> BlockId {
        BlockId(tagged_hash(Tag::Block, &[&self.0]))
    }

    /// The time of its block; `None` if the header has an unknown layout.
    #[must_use]
    pub fn time_ms(&self) -> Option<TimeMs> {
        let time = self.0.get(HEADER_TIME_OFFSET..)?.first_chunk()?;
        let is_known = HEADER_VERSIONS.contains(self.0.first()?);
        is_known.then_some(TimeMs(u64::from_be_bytes(*time)))
    }
}

/// One block of the archive. With neither header nor statements, its encoding has 33 bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ArchivedBlock {
    pub id: BlockId,
    /// The leaf does not cover whether it is present, so a reader must compare it with `id`.
    pub header: Option<EncodedHeader>,
    /// All statements of the block, in the order of their tree.
    pub statements: Vec<Statement>,
}

impl ArchivedBlock {
    /// The hash of its leaf in the history.
    #[must_use]
    pub fn leaf(&self) -> Digest {
        block_leaf(&self.id, &results_root(&self.statements))
    }

    /// The time that its statements or its header give; `None` if it has neither.
    #[must_use]
    pub fn time_ms(&self) -> Option<TimeMs> {
        let of_statement = self.statements.first().map(|statement| statement.time_ms);
        of_statement.or_else(|| self.header.as_ref()?.time_ms())
    }
}

impl Encode for ArchivedBlock {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let header_bit = if self.header.is_some() { HAS_HEADER } else { 0 };
        let statements_bit = if self.statements.is_empty() { 0 } else { HAS_STATEMENTS };
        self.id.encode(encoder)?;
        (header_bit | statements_bit).encode(encoder)?;
        if let Some(header) = &self.header {
            header.encode(encoder)?;
        }
        if !self.statements.is_empty() {
            self.statements.encode(encoder)?;
        }
        Ok(())
    }
}

impl<Context> Decode<Context> for ArchivedBlock {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let mut block = Self { id: Decode::decode(decoder)?, header: None, statements: Vec::new() };
        let parts = u8::decode(decoder)?;
        if parts & HAS_HEADER != 0 {
            block.header = Some(Decode::decode(decoder)?);
        }
        if parts & HAS_STATEMENTS != 0 {
            block.statements = Decode::decode(decoder)?;
        }
        Ok(block)
    }
}

bincode::impl_borrow_decode!(ArchivedBlock);

impl Canonical for ArchivedBlock {
    const BYTES_MAX: usize = BLOCK_BYTES_MAX;
}

/// Consecutive blocks of the archive, with all that links them to a checkpoint. Each page is checked by
/// itself, so a reader can take the next one from another node.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ArchivePage {
    /// The history before the first block. Its size is that block's index.
    pub before: Frontier,
    /// 1 to [`PAGE_BLOCKS_MAX`] blocks.
    pub blocks: Vec<ArchivedBlock>,
    /// From the last block to the checkpoint that the reader has named.
    pub path: HistoryPath,
}

impl Canonical for ArchivePage {
    const BYTES_MAX: usize =
        Frontier::BYTES_MAX + 8 + PAGE_BYTES_TARGET + BLOCK_BYTES_MAX + HistoryPath::BYTES_MAX;
}

impl ArchivePage {
    /// Whether the history of `trusted` has exactly these blocks at this place, each with all its
    /// statements and with no header but its own.
    ///
    /// `before` needs no trust: only the true hashes lead to the root of a prefix of that history.
    #[must_use]
    pub fn is_part_of(&self, trusted: &Checkpoint) -> bool {
        let mut history = self.before.clone();
        for block in &self.blocks {
            if block.header.as_ref().is_some_and(|header| header.id() != block.id) {
                return false;
            }
            history.push(block.leaf());
        }
        !self.blocks.is_empty() && self.path.prefix_of(trusted) == Some(Checkpoint::of(&history))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{CodecError, decode_canonical, encode};

    fn empty_block() -> ArchivedBlock {
        ArchivedBlock { id: BlockId::ZERO, header: None, statements: Vec::new() }
    }

    #[test]
    fn a_block_has_one_encoding() {
        let id = [0; 32].as_slice();
        assert_eq!(encode(&empty_block()), [id, &[0]].concat());
        let with_header = ArchivedBlock { header: Some(EncodedHeader(vec![7])), ..empty_block() };
        assert_eq!(decode_canonical(&encode(&with_header)), Ok(with_header));

        let unknown_part = [id, &[4]].concat();
        let no_statements = [id, &[HAS_STATEMENTS], &[0; 8]].concat();
        for bytes in [unknown_part, no_statements] {
            assert_eq!(decode_canonical::<ArchivedBlock>(&bytes), Err(CodecError::NotCanonical));
        }
    }

    /// The decoder also limits memory, of which an empty block takes more than of a page.
    #[test]
    fn the_longest_page_of_empty_blocks_decodes() {
        let page = ArchivePage {
            before: Frontier::new(),
            blocks: vec![empty_block(); PAGE_BLOCKS_MAX],
            path: HistoryPath { index: 0, size: 1, leaf: Digest::ZERO, siblings: Vec::new() },
        };
        assert!(decode_canonical(&encode(&page)) == Ok(page));
    }

    #[test]
    fn only_a_header_of_the_known_layout_has_a_time() {
        let header = |version: u8| [[version].as_slice(), &[0; 8], &77_u64.to_be_bytes()].concat();
        assert_eq!(EncodedHeader(header(1)).time_ms(), Some(TimeMs(77)));
        assert_eq!(EncodedHeader(header(3)).time_ms(), None);
        assert_eq!(EncodedHeader(vec![1; 16]).time_ms(), None);
    }
}
