//! What `job watch` takes from the database about a job that another command has submitted.

use anyhow::Result;
use palisade_api::ErrorCode;
use palisade_home::ChainGenesis;
use palisade_protocol::digest::JobId;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::Tx;
use palisade_records::access_log::AccessAction;
use palisade_records::{Database, RecordId};
use palisade_sdk::proof::Proof;

use crate::client::node_client::NodeClient;
use crate::cmd::decisions::actor;

/// A job, which the user's database may or may not have.
pub(super) struct RecordedJob<'a> {
    node: &'a NodeClient,
    chain: &'a ChainGenesis,
    id: JobId,
    /// `None` if the user has none. Looking at a job does not create one.
    database: Option<Database>,
}

impl<'a> RecordedJob<'a> {
    pub(super) fn find(node: &'a NodeClient, chain: &'a ChainGenesis, id: JobId) -> Result<Self> {
        let database = node.database()?;
        let database = match database.require_existing() {
            Err(problem) if problem.code == ErrorCode::RecordsMissing => None,
            checked => checked.map(|()| Some(database))?,
        };
        Ok(Self { node, chain, id, database })
    }

    /// If the job is open, waits until a block has its transaction. Its sender may have stopped before any
    /// node got that, so the same bytes are sent again.
    pub(super) fn wait_for_block(&self) -> Result<()> {
        let open =
            self.database.as_ref().map(|database| database.open_job(&self.id)).transpose()?;
        let Some(open) = open.flatten().filter(|open| !open.is_rejected) else {
            return Ok(());
        };
        if self.node.transport.job(&self.id.to_string()).is_ok() {
            return Ok(());
        }
        let tx = Signed::<Tx>::from_bytes(&open.tx)?.tx_id(&self.chain.id);
        let included = self.node.client_with_journal(self.chain)?.resume(&tx.to_string());
        if included.is_err() {
            // A job that can never run must not stay open. The first error is the one that says why.
            drop(self.close());
        }
        Ok(included.map(drop)?)
    }

    /// Records how the job has ended, if it is open and this user has the key that has paid for it.
    pub(super) fn close(&self) -> Result<()> {
        let open =
            self.database.as_ref().map(|database| database.open_job(&self.id)).transpose()?;
        let Some(open) = open.flatten() else {
            return Ok(());
        };
        let payer = Signed::<Tx>::from_bytes(&open.tx)?.message.signer.address();
        if let Some(wallet) = self.node.client_key(self.chain, payer)? {
            self.node.client_with_journal(self.chain)?.recover_job(&wallet, &open)?;
        }
        Ok(())
    }

    /// The recorded proof of each of these requests, if there is one. The access log gets an entry.
    pub(super) fn proofs(&self, indices: impl Iterator<Item = u32>) -> Result<Vec<Option<Proof>>> {
        let Some(database) = &self.database else {
            return Ok(indices.map(|_| None).collect());
        };
        let found = indices.map(|index| database.proof(RecordId { job: self.id, index }));
        let found = found.collect::<Result<Vec<_>, _>>()?;
        let ids: Vec<_> = found.iter().flatten().map(|(record, _)| record.id).collect();
        if !ids.is_empty() {
            database.log_access(&actor(), AccessAction::Read, &ids)?;
        }
        Ok(found.into_iter().map(|stored| stored.map(|(_, proof)| proof)).collect())
    }
}
