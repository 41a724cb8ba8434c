//! Byzantine profile `empty-blocks`: tries to make honest validators miss their seats. It serves files
//! as `slow-files` does, so that they report late, and proposes blocks without any transaction, so that
//! their reports are included later still. None of this is provable, and so none of it is slashed.

use std::time::Duration;

use palisade_actors::byzantine::{ByzantineContext, ByzantineProfile};
use palisade_protocol::block::Block;

use super::slow_files::SlowFiles;

#[derive(Debug, Default)]
pub(super) struct EmptyBlocks(SlowFiles);

impl ByzantineProfile for EmptyBlocks {
    fn name(&self) -> &'static str {
        "empty-blocks"
    }

    fn block(&self, mut block: Block, context: &ByzantineContext) -> Block {
        block.body.0.clear();
        block.header.body_hash = block.body.hash();
        context.signed(block)
    }

    fn file_delay(&self) -> Duration {
        self.0.file_delay()
    }
}
