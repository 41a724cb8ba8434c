//! [`JobFiles`]: what a node needs besides the transaction of a job.

use std::sync::Arc;

use palisade_api::delivery::OnShortage;
use palisade_protocol::digest::JobId;

use crate::client::Client;
use crate::error::Result;
use crate::journal::NewJob;
use crate::models::{JobInput, ModelHandle};
use crate::transport::Transport;
use crate::wallet::Wallet;

/// The files of a job, and the key that may upload them.
#[derive(Clone, Debug)]
pub(crate) struct JobFiles<'a> {
    pub(crate) wallet: &'a Wallet,
    pub(crate) model: &'a ModelHandle,
    /// With the secret of this job.
    pub(crate) input: Arc<JobInput>,
    pub(crate) on_shortage: OnShortage,
    /// The position of each request in its order.
    pub(crate) positions: Arc<[usize]>,
    /// `None` if this is the first job of its order.
    pub(crate) first_job: Option<JobId>,
}

impl JobFiles<'_> {
    pub(crate) fn to_new_job(&self, id: JobId) -> NewJob<'_> {
        NewJob {
            id,
            model: self.model.root(),
            first_job: self.first_job.unwrap_or(id),
            input: &self.input.bundle,
            positions: &self.positions,
        }
    }
}

impl Client {
    pub(crate) fn upload_large_input(&self, node: &Transport, files: &JobFiles<'_>) -> Result<()> {
        if files.input.is_small() {
            return Ok(());
        }
        files.input.upload(&node.signed_by(files.wallet, self.genesis.chain_id))
    }
}
