//! [`Client`]: nodes together with the genesis against which their answers are verified.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api::status::Status;
use api::{ErrorCode, Problem, refuse};
use protocol::block::Block;
use protocol::genesis::Genesis;
use protocol::units::Height;

use crate::jobs::{Notices, Preparations};
use crate::payments::SentDir;
use crate::receipt::VerifiedHeaders;
use crate::{Result, Transport};

/// Sends payments and jobs to a chain, and verifies their results.
///
/// Several clients, threads and processes of one user can pay from the same account at the same
/// time: they share a record of sent transactions on disk.
///
/// Keep one client for many jobs. It and its clones share open connections, an event stream, the
/// count of nonces, and what they know about prices, uploaded models and verified headers.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) transport: Transport,
    pub(crate) genesis: Genesis,
    /// This user's record of sent transactions that may not be in a block yet.
    pub(crate) sent: SentDir,
    pub(crate) notices: Arc<Notices>,
    pub(crate) preparations: Arc<Preparations>,
    pub(crate) headers: Arc<VerifiedHeaders>,
}

impl Client {
    /// A client for the chain with this genesis. The genesis is all that the client trusts, so it
    /// must not come from the nodes that `transport` talks to.
    #[must_use]
    pub fn new(transport: Transport, genesis: Genesis) -> Self {
        Self {
            transport,
            genesis,
            sent: SentDir::of_user(),
            notices: Arc::default(),
            preparations: Arc::default(),
            headers: Arc::default(),
        }
    }

    /// Keeps the record of sent transactions in `dir` instead of `$XDG_STATE_HOME/palisade/sent`.
    #[must_use]
    pub fn with_sent_dir(self, dir: &Path) -> Self {
        Self { sent: SentDir::at(dir), ..self }
    }

    /// The transport, for single requests whose answers are not verified.
    #[must_use]
    pub fn transport(&self) -> &Transport {
        &self.transport
    }

    /// The genesis that this client trusts.
    #[must_use]
    pub fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    /// The height that the current node reports.
    ///
    /// # Errors
    /// `chain.other` if the node is on another chain.
    pub fn height(&self) -> Result<Height> {
        self.height_in(&self.transport.status()?)
    }

    pub(crate) fn height_in(&self, status: &Status) -> Result<Height> {
        let (theirs, ours) = (status.chain_id, self.genesis.chain_id);
        if theirs != ours {
            refuse!(
                ErrorCode::ChainOther,
                "the node is on chain {theirs}, this command is for {ours}"
            );
        }
        Ok(status.height)
    }

    /// The least time that `count` blocks take.
    pub(crate) fn time_of_blocks(&self, count: u64) -> Duration {
        Duration::from_millis(self.genesis.params.block_interval_ms.0.saturating_mul(count))
    }

    /// Verifies that the chain's validators have committed a block.
    ///
    /// # Errors
    /// `receipt.false` if the node's proof does not show that.
    pub fn check_certified(&self, block: &Block) -> Result<()> {
        let height = block.header.height;
        let header =
            self.transport.block_proof(height)?.verify(&self.genesis).map_err(|error| {
                Problem::new(ErrorCode::ReceiptFalse, format!("block {height}: {error}"))
            })?;
        if header.id() != block.id() {
            refuse!(ErrorCode::ReceiptFalse, "block {height}: the proof is for another block");
        }
        Ok(())
    }
}
