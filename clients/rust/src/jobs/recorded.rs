//! Jobs that are paid once, even if the program is killed and repeats its order.

use std::sync::Arc;
use std::sync::mpsc::channel;

use palisade_api::txs::TransactionStatus;
use palisade_api::{ErrorCode, refuse};
use palisade_protocol::digest::JobId;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Tx, TxBody};
use palisade_protocol::units::Amount;

use super::pending::{JobEnd, PendingJob};
use super::prepare::PreparedJob;
use super::{JobFiles, JobOrder};
use crate::payments::Payment;
use crate::{Client, Input, ProvenJob, Result, SignedTx, Wallet};

/// A job that is about to be sent.
#[derive(Clone, Copy, Debug)]
pub struct SignedJob<'a> {
    pub id: JobId,
    pub tx: &'a SignedTx,
    /// The most that the job and its transaction can cost.
    pub cost_max: Amount,
}

impl Client {
    /// Runs a job to its end, and verifies that. Unlike [`Self::run`], this uses the secret of
    /// the order's input, which must be unpredictable and belong to this order alone.
    ///
    /// `record` is called before each transaction is sent, and must store its bytes durably. If it
    /// fails, nothing is sent. A call that repeats the order passes the last recorded bytes as
    /// `earlier`. That job is then awaited, and another is signed only with proof that the chain
    /// can never include it.
    ///
    /// # Errors
    /// As [`Self::run`], and `usage` if `earlier` is not a job of this wallet for this order.
    pub fn run_recorded(
        &self,
        wallet: &Wallet,
        order: &JobOrder<'_>,
        earlier: Option<&[u8]>,
        record: impl FnMut(SignedJob<'_>) -> Result<()>,
    ) -> Result<ProvenJob> {
        let input = Arc::new(order.input.clone());
        let files = JobFiles { wallet, model: order.model, input, is_secret_drawn: false };
        if let Some(bytes) = earlier
            && let JobEnd::Proven(proven) = self.await_earlier(bytes, &files)?
        {
            return Ok(*proven);
        }
        self.run_prepared(&self.prepare_files(files, order)?, record).map(|(job, _)| job)
    }

    /// Pays for a job and waits for its end. Returns the input with the job's secret too.
    pub(super) fn run_prepared(
        &self,
        prepared: &PreparedJob<'_>,
        mut record: impl FnMut(SignedJob<'_>) -> Result<()>,
    ) -> Result<(ProvenJob, Arc<Input>)> {
        let (wake, woken) = channel();
        loop {
            let mut pending = None;
            let sent = self.send_one(prepared.files.wallet, |slot| {
                let (id, payment) = prepared.sign(self, slot);
                let cost_max = prepared.max_price().saturating_add(payment.tx.fee);
                record(SignedJob { id, tx: &payment.tx, cost_max })?;
                pending = Some(PendingJob::new(self, id, Some(payment.clone()), &wake));
                Ok(payment)
            });
            let sent = sent.inspect_err(|_| self.forget_prices())?;
            let Some(mut job) = pending else {
                refuse!(ErrorCode::Internal, "a job was sent without being signed");
            };
            if !sent.is_accepted {
                job.check_at_once();
            }
            let end = job.wait(self, &woken, |_| {}).map_err(|problem| job.explain(problem))?;
            match end {
                JobEnd::Proven(proven) => return Ok((*proven, prepared.input_of(&sent.payment))),
                JobEnd::Expired(problem) => return Err(problem),
                JobEnd::Replaced => {}
            }
        }
    }

    /// Waits for a job that may or may not have been sent.
    fn await_earlier(&self, bytes: &[u8], files: &JobFiles<'_>) -> Result<JobEnd> {
        let Some((id, tx)) = self.decode_job(bytes, files) else {
            refuse!(ErrorCode::Usage, "the recorded transaction is not a job for this order");
        };
        let payment = Payment::of_job(tx, files.clone());
        // The wait would repeat a rejected transaction until its timeout.
        let found = self.transport.tx(&payment.tx.id.to_string());
        if found.is_ok_and(|found| found.status == TransactionStatus::Unknown) {
            self.send_again(&payment)?;
        }
        let (wake, woken) = channel();
        let mut job = PendingJob::new(self, id, Some(payment), &wake);
        job.check_at_once();
        job.wait(self, &woken, |_| {}).map_err(|problem| job.explain(problem))
    }

    fn decode_job(&self, bytes: &[u8], files: &JobFiles<'_>) -> Option<(JobId, SignedTx)> {
        let (chain, client) = (&self.genesis.chain_id, files.wallet.address());
        let TxBody::SubmitJob(job) = Signed::<Tx>::from_bytes(bytes).ok()?.message.body else {
            return None;
        };
        let tx = SignedTx::decode(chain, bytes)?;
        let is_of_order = tx.signer.address() == client
            && job.spec.model_root() == files.model.root()
            && job.spec.input_root() == files.input.root();
        is_of_order.then(|| (job.spec.job_id(chain, &client, tx.nonce), tx))
    }
}
