//! Byzantine profile `empty-blocks`: tries to make honest validators miss their seats. It serves files
//! as `slow-files` does, so that they report late, and proposes blocks without any transaction, so that
//! their reports are included later still. None of this is provable, and so none of it is slashed.

use std::time::Duration;

use palisade_actors::byzantine::{ByzantineContext, ByzantineProfile, CommitEvent};
use palisade_ledger::State;
use palisade_protocol::block::{Block, Body, Header};
use parking_lot::Mutex;

use super::slow_files::SlowFiles;

#[derive(Debug, Default)]
pub(super) struct EmptyBlocks {
    files: SlowFiles,
    /// The state after the last block. A header states the results of its own body.
    state: Mutex<Option<State>>,
}

impl ByzantineProfile for EmptyBlocks {
    fn name(&self) -> &'static str {
        "empty-blocks"
    }

    fn block(&self, block: Block, context: &ByzantineContext) -> Block {
        let state = self.state.lock();
        let Some((state, builder)) = state.as_ref().zip(context.builder()) else { return block };
        let Header { build_round, time_ms, .. } = block.header;
        let body = Body::default();
        Block { header: state.header_for(&body, &[], (builder, build_round), time_ms), body }
    }

    fn committed(&self, commit: &CommitEvent, _: &ByzantineContext) {
        *self.state.lock() = Some(commit.state.clone());
    }

    fn file_delay(&self) -> Duration {
        self.files.file_delay()
    }
}
