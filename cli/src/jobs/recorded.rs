//! What `job watch` and an erasure take from the database about a job that another command has submitted.

use std::collections::BTreeSet;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem};
use palisade_home::ChainGenesis;
use palisade_protocol::digest::JobId;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::Tx;
use palisade_records::access_log::AccessAction;
use palisade_records::{Database, Filter, RecordId};
use palisade_sdk::proof::Proof;
use palisade_sdk::{JobEnding, JobResult, ProvenJob};

use crate::client::node_client::NodeClient;
use crate::client::user::actor;
use crate::context::Context;

/// A job, which the user's database may or may not have.
pub(crate) struct RecordedJob<'a> {
    node: &'a NodeClient,
    chain: &'a ChainGenesis,
    id: JobId,
    /// `None` if the user has none. Looking at a job does not create one.
    database: Option<Database>,
}

impl<'a> RecordedJob<'a> {
    pub(crate) fn find(node: &'a NodeClient, chain: &'a ChainGenesis, id: JobId) -> Result<Self> {
        let database = node.database()?;
        let database = match database.require_existing() {
            Err(problem) if problem.code == ErrorCode::RecordsMissing => None,
            checked => checked.map(|()| Some(database))?,
        };
        Ok(Self { node, chain, id, database })
    }

    /// If the job is open, waits until a block has its transaction. Its sender may have stopped before any
    /// node got that, so the same bytes are sent again.
    pub(crate) fn wait_for_block(&self) -> Result<()> {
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
            self.refuse_unanswered()?;
        }
        Ok(included.map(drop)?)
    }

    /// Records how the job has ended, if it is open and this user has the key that has paid for it.
    pub(crate) fn close(&self) -> Result<()> {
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

    /// Records answers that a node has sent after the job was given up.
    pub(crate) fn add_late_answers(&self, result: &JobResult) -> Result<()> {
        if let Some(database) = &self.database
            && database.count_unanswered(self.id)? > 0
        {
            database
                .journal(&self.chain.genesis)
                .close_job(&self.id, JobEnding::Answered(result))?;
        }
        Ok(())
    }

    /// The result of a job whose output nodes no longer have: from its records, or else computed here.
    pub(crate) fn result(&self, proven: &ProvenJob) -> Result<Option<JobResult>> {
        let Some(database) = &self.database else { return Ok(None) };
        database.answer_job(&self.node.client(self.chain), self.id)?;
        self.refuse_unanswered()?;
        Ok(database.recorded_result(proven)?)
    }

    /// Fails if the job's requests are recorded as unanswered.
    pub(crate) fn refuse_unanswered(&self) -> Result<()> {
        let count = self.database.as_ref().map(|database| database.count_unanswered(self.id));
        let Some(count @ 1..) = count.transpose()? else { return Ok(()) };
        let text = format!(
            "nobody has collected job {} in time, so {count} of its requests are recorded as unanswered",
            self.id
        );
        let hint = "Send them again with palisade run. With the model's file, that first tries to compute \
                    the lost answers, and pays only for the cases that still have none.";
        Err(Problem::new(ErrorCode::RequestFailed, text).hint(hint).into())
    }

    /// The recorded proof of each of these requests, if there is one. The access log gets an entry.
    pub(crate) fn proofs(&self, indices: impl Iterator<Item = u32>) -> Result<Vec<Option<Proof>>> {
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

/// Closes the open jobs that have ended and have a matching request, and answers such unanswered ones. Once one of
/// their requests is erased, the answers to the others can no longer be computed. An erasure needs neither a node
/// nor a key, so a failure is only a warning.
pub(crate) fn close_before_erasure(
    context: &Context,
    database: &Database,
    filter: &Filter,
) -> Result<()> {
    let jobs: BTreeSet<JobId> = database.open_requests(filter)?.iter().map(|id| id.job).collect();
    let unanswered = database.answerable_jobs(filter)?;
    if jobs.is_empty() && unanswered.is_empty() {
        return Ok(());
    }
    let close = || -> Result<()> {
        let node = context.node_client()?;
        let chain = node.chain()?;
        let client = node.client(&chain);
        // Any other job would be sent again, which no erasure should cause.
        let has_ended = |job: &JobId| client.proven_job(job).is_ok();
        let close = |id| {
            RecordedJob { node: &node, chain: &chain, id, database: Some(database.clone()) }.close()
        };
        // One job that fails must not keep the others open.
        let mut results = Vec::from_iter(jobs.iter().copied().filter(has_ended).map(close));
        let answer = |id: &JobId| Ok(database.answer_job(&client, *id).map(drop)?);
        results.extend(unanswered.iter().map(answer));
        results.into_iter().collect()
    };
    if let Err(error) = close() {
        context.output.notice(&format!("warning: a job is not collected first: {error:#}"));
    }
    Ok(())
}
