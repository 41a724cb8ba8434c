//! [`Trust`]: the header that a client trusts, and where it has come from.

use std::path::PathBuf;

use palisade_protocol::history::Checkpoint;
use palisade_protocol::light_client::TrustedHeader;
use parking_lot::Mutex;

use crate::sources::CheckpointSource;

pub(crate) const TRUSTED_DIR: &str = "trusted";

#[derive(Debug)]
pub(crate) struct Trust {
    pub(crate) state_dir: PathBuf,
    pub(crate) source: Option<CheckpointSource>,
    /// `None` until it is first needed.
    pub(crate) header: Mutex<Option<TrustedHeader>>,
}

impl Trust {
    pub(crate) fn new(state_dir: PathBuf, source: Option<CheckpointSource>) -> Self {
        Self { state_dir, source, header: Mutex::default() }
    }

    /// The checkpoint that takes the place of the genesis.
    pub(crate) fn origin(&self) -> Option<Checkpoint> {
        self.source.as_ref()?.literal()
    }
}
