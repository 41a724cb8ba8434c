//! Finishes the jobs that a journal has as open, although their sender may be gone.

use std::sync::Arc;

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_protocol::digest::TxId;

use super::in_doubt;
use crate::client::Client;
use crate::error::Result;
use crate::journal::{JobEnding, OpenJob};
use crate::models::JobInput;
use crate::outcome::{JobResult, ProvenJob};
use crate::payments::{Payment, ProvenState};
use crate::signed_tx::SignedTx;
use crate::transport::{Transport, most_informative};
use crate::wallet::Wallet;

impl Client {
    /// Takes an open job of the journal one step further, and returns whether it is closed now. A job that
    /// has ended, or is proven never to run, is closed. One that nodes lack is sent again with the same
    /// bytes. This signs no transaction and waits for no job, and is safe while the job's sender still runs.
    ///
    /// If validators have deleted the output, it is [computed again](Self::with_local_models), which takes as long
    /// as the job did. Otherwise the job is closed as [`JobEnding::Unanswered`]: once the chain is a day past
    /// it, or if all nodes lack the output. A single node is believed only after a day by this machine's clock.
    ///
    /// # Errors
    /// `auth.role` if `wallet` has not signed the job, `job.in_doubt` or `proof.false` if it is in a block
    /// and no node gives its statement or output, and those of nodes and the journal. The job stays open.
    pub fn recover_job(&self, wallet: &Wallet, job: &OpenJob) -> Result<bool> {
        let id = job.id;
        let chain = &self.genesis.chain_id;
        // The id is computed again, so that a damaged row cannot make the client send or close another job.
        let Some(tx) = SignedTx::decode(chain, &job.tx).filter(|tx| tx.job_id(chain) == Some(id))
        else {
            refuse!(ErrorCode::RecordsDamaged, "the stored transaction of job {id} is damaged");
        };
        let account = tx.signer.address();
        if wallet.address() != account {
            refuse!(ErrorCode::AuthRole, "only its client {account} can finish job {id}");
        }
        let input = || job.input.clone().map(|bundle| Arc::new(JobInput::from_bundle(bundle)));
        // The statement is tried first, because it needs no old block, which nodes may have pruned.
        let prove = || self.ask_each(|node| self.proven_at(node, &id));
        let refusals = match prove() {
            Ok(proven) => return self.close_ended(wallet, &proven, input()).map(|()| true),
            Err(refusals) => refusals,
        };
        if self.is_running_everywhere(job) {
            return Ok(false);
        }
        let close_unknown = || match self.find_in_archives(id, &tx) {
            Some(proven) => self.close_ended(wallet, &proven, input()).map(|()| true),
            None => self.journal.close_job(&id, JobEnding::Unanswered(None)).map(|()| true),
        };
        let state = match self.proven_state(&tx) {
            Err(_) if self.is_pruned(&tx, &refusals) => return close_unknown(),
            state => state?,
        };
        match state {
            ProvenState::Undecided => {
                // The sender may have been told of a rejection since the caller has read the job.
                if !job.is_rejected && self.holds_nonce(&tx)? {
                    self.resend(wallet, tx, input());
                }
                Ok(false)
            }
            ProvenState::Expired => self.close_void(job, &tx, None),
            ProvenState::Replaced(other) => self.close_void(job, &tx, Some(other)),
            // No block records that the ledger has refused a transaction, so two nodes must say so.
            ProvenState::Included if self.is_failure_confirmed(&tx) => {
                self.close_void(job, &tx, None)
            }
            // Its sender may have sent it only after the first question, so that is asked again.
            ProvenState::Included => match prove() {
                Ok(proven) => self.close_ended(wallet, &proven, input()).map(|()| true),
                Err(errors) if self.is_long_unknown(&tx, &errors) => close_unknown(),
                Err(errors) => {
                    let cause = most_informative(errors.into_iter().map(|(_, problem)| problem));
                    self.expect_statement(job, cause).map(|()| false)
                }
            },
        }
    }

    fn close_ended(
        &self,
        wallet: &Wallet,
        proven: &ProvenJob,
        input: Option<Arc<JobInput>>,
    ) -> Result<()> {
        let id = proven.job();
        let proven = self.with_found_model(proven)?;
        if !proven.has_outputs() {
            return self.journal.close_job(&id, JobEnding::Failed(&proven));
        }
        let grant = self.output_grant(id, wallet);
        let result = match self.ask_each(|node| proven.with_output(node.job_output(&id, &grant)?)) {
            Ok(result) => Some(result),
            Err(refusals) => self.without_download(&proven, input.as_deref(), refusals)?,
        };
        let Some(mut result) = result else {
            return self.journal.close_job(&id, JobEnding::Unanswered(Some(&proven)));
        };
        if let Some(input) = input {
            result = result.with_requests(input)?;
        }
        self.journal.close_job(&id, JobEnding::Answered(&result))
    }

    /// The result of a job whose output no node has sent; `None` if it is lost.
    fn without_download(
        &self,
        proven: &ProvenJob,
        input: Option<&JobInput>,
        refusals: Vec<(Transport, Problem)>,
    ) -> Result<Option<JobResult>> {
        let id = proven.job();
        let is_lost = self.is_output_lost(proven.statement(), &refusals);
        // The statement verifies what is computed, so a node that lies here only costs time.
        let is_missing = refusals.iter().any(|(_, problem)| problem.code == ErrorCode::BlobMissing);
        if let Some(input) = input.filter(|_| is_lost || is_missing) {
            match self.recompute(proven.statement(), &input.bundle) {
                Ok(Some(output)) => return proven.with_output(output).map(Some),
                Ok(None) => {}
                Err(problem) => self.transport.progress(&format!(
                    "warning: cannot compute the answers of job {id}: {}",
                    problem.detail
                )),
            }
        }
        if is_lost {
            return Ok(None);
        }
        Err(in_doubt(&id, most_informative(refusals.into_iter().map(|(_, problem)| problem))))
    }

    fn close_void(&self, job: &OpenJob, tx: &SignedTx, replaced_by: Option<TxId>) -> Result<bool> {
        self.journal.close_job(&job.id, JobEnding::Void { replaced_by })?;
        // Otherwise an order with equal requests could be taken for its retry.
        self.forget_tx(tx);
        Ok(true)
    }

    /// Whether all nodes that answer say so. That saves reading blocks, and one liar cannot stall the job.
    fn is_running_everywhere(&self, job: &OpenJob) -> bool {
        let mut is_running = false;
        for node in self.transport.each_node() {
            match node.with_short_timeout().job(&job.id.to_string()) {
                Ok(report) if !report.status.is_finished() => is_running = true,
                Err(problem) if problem.code == ErrorCode::ApiUnreachable => {}
                _ => return false,
            }
        }
        is_running
    }

    /// Fails unless the statement of an included job may still come.
    fn expect_statement(&self, job: &OpenJob, no_statement: Problem) -> Result<()> {
        let is_known = || self.ask_each(|node| node.job(&job.id.to_string())).is_ok();
        if no_statement.code == ErrorCode::JobNotDecided && is_known() {
            return Ok(());
        }
        Err(in_doubt(&job.id, no_statement))
    }

    /// Sends a job to each node, because any one of them may withhold it. A refusal changes nothing: the
    /// job stays open until blocks prove that it has expired or lost its nonce.
    fn resend(&self, wallet: &Wallet, tx: SignedTx, input: Option<Arc<JobInput>>) {
        let small_input = input.clone().filter(|input| input.is_small());
        let large_input = input.filter(|input| !input.is_small());
        let payment = Payment::of(SignedTx { input: small_input, ..tx });
        for node in self.transport.each_node() {
            if let Err(problem) = self.send_to(&node, &payment)
                && problem.code == ErrorCode::JobBlobMissing
                && let Some(input) = &large_input
                && input.upload(&node.signed_by(wallet, self.genesis.chain_id)).is_ok()
            {
                drop(self.send_to(&node, &payment));
            }
        }
    }
}
