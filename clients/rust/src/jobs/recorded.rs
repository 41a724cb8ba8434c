//! Runs one order. A retry is never charged twice, even if the program was killed in between.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use palisade_api::txs::TransactionStatus;
use palisade_api::{ErrorCode, refuse};
use palisade_protocol::digest::JobId;
use palisade_protocol::job::JobSecret;
use palisade_protocol::tx::{SubmitJob, TxBody};
use palisade_protocol::units::Amount;
use serde::{Deserialize, Serialize};

use super::attempts::{OpenOrder, is_underpriced, other_order};
use super::pending::{JobEnd, PendingJob};
use super::prepare::PreparedJob;
use super::{JobOrder, OrderResult, PriorityFee, SubmittedJob, in_doubt};
use crate::payments::{Payment, Sent, TxOutcome, expired, is_not_admitted, require_applied};
use crate::{Client, Input, ProvenJob, Result, SignedTx, Wallet};

/// A job that is about to be sent.
#[derive(Clone, Copy, Debug)]
pub struct SignedJob<'a> {
    pub id: JobId,
    pub tx: &'a SignedTx,
    /// The most that the job and its transaction can cost.
    pub cost_max: Amount,
    /// The bytes to store so that a retry can resume the order: this transaction and those of the
    /// order's earlier jobs, with the positions of their requests. They contain neither the
    /// requests nor the secret.
    pub record: &'a [u8],
    /// How long the job has waited for its model to be uploaded, registered and fetched by validators.
    pub distribution: Duration,
}

/// An entry of [`SignedJob::record`], which is a list in JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct RecordedJob {
    /// In hex.
    tx: String,
    positions: Vec<usize>,
}

/// A recorded job with its input, which was built again.
struct RestoredJob<'a> {
    id: JobId,
    payment: Payment<'a>,
    input: Arc<Input>,
}

/// A job that a node has accepted. It may not be in a block yet.
#[derive(Clone, Copy, Debug)]
pub struct SentJob {
    pub id: JobId,
    /// As [`ProvenJob::model_fee`].
    pub model_fee: Amount,
    /// As [`ProvenJob::model_deposit`].
    pub model_deposit: Amount,
    /// The order's `max_price` minus the model's fee. Use it as the limit of the call that
    /// continues the order.
    pub max_price: Option<Amount>,
    /// Whether its fuel limit may be far off, so that further jobs should wait to learn from this one.
    pub is_fuel_guessed: bool,
}

/// What [`Client::run_recorded`] tells its caller about money.
#[derive(Clone, Copy, Debug)]
pub enum Charge<'a> {
    /// A registration of the model is about to be sent.
    Model {
        tx: &'a SignedTx,
        /// The most that the model's fee and the transaction can cost.
        cost_max: Amount,
        /// The most that it locks in addition, until the model is removed or dropped.
        deposit_max: Amount,
    },
    /// A job is about to be sent.
    Job(SignedJob<'a>),
    /// A job has ended, and its output is about to be downloaded. A call that repeats the order reports
    /// all its jobs again.
    Ended { job: &'a ProvenJob, tx: &'a SignedTx },
}

pub(crate) type Record<'a> = &'a mut dyn FnMut(Charge<'_>) -> Result<()>;

impl Client {
    /// As [`Self::run`], for a program that may be killed. All jobs of the order have this `secret`, which
    /// must be unpredictable and belong to this order alone.
    ///
    /// `record` is called before each transaction is sent, and must store [`SignedJob::record`] durably.
    /// If it fails, nothing is sent. A call that repeats the order passes the last stored bytes as
    /// `earlier`. It downloads the responses of the recorded jobs again, and counts their cost against
    /// `max_price`. A request gets another job only with proof that the chain can never include its last
    /// one, or that it did not fit. A job that was rejected can also be replaced by one with its nonce and
    /// another price or priority fee.
    ///
    /// # Errors
    /// As [`Self::run`], and `usage` if `earlier` is not a record of this wallet for this order. A job
    /// without an output is no error here, but a failed resubmission is, because the call can be repeated.
    pub fn run_recorded(
        &self,
        wallet: &Wallet,
        order: &JobOrder<'_>,
        secret: &JobSecret,
        earlier: Option<&[u8]>,
        mut record: impl FnMut(Charge<'_>) -> Result<()>,
    ) -> Result<OrderResult> {
        let mut open = OpenOrder { secret: Some(*secret), ..OpenOrder::new(self, wallet, *order)? };
        if let Some(RestoredJob { id, payment, input }) = open.resume(earlier, &mut record)?
            && let JobEnd::Proven(proven) = open.await_earlier(id, &payment, &mut record)?
        {
            open.end_job(&proven, &payment.tx, input, &mut record)?;
            if let Some(result) = open.conclude()? {
                return Ok(result);
            }
        }
        open.run(&mut record)
    }

    /// The first half of [`Self::run_recorded`], which returns as soon as a node has accepted the job.
    /// To get the result, pass the stored record to that method.
    ///
    /// # Errors
    /// As [`Self::submit`], and `usage` if `earlier` is not a record of this wallet for this order.
    pub fn send_recorded(
        &self,
        wallet: &Wallet,
        order: &JobOrder<'_>,
        secret: &JobSecret,
        earlier: Option<&[u8]>,
        mut record: impl FnMut(Charge<'_>) -> Result<()>,
    ) -> Result<SentJob> {
        let mut open = OpenOrder { secret: Some(*secret), ..OpenOrder::new(self, wallet, *order)? };
        if let Some(RestoredJob { id, payment, .. }) = open.resume(earlier, &mut record)?
            && let TxOutcome::Included(found) = open.follow(&payment, &mut record)?
        {
            return require_applied(&found).map(|_| open.sent_job(id));
        }
        let mut prepared = open.prepare(&mut record)?;
        loop {
            let (id, sent) = open.send(&mut prepared, &mut record, |id, _| id)?;
            if !sent.is_accepted {
                match open.follow(&sent.payment, &mut record)? {
                    TxOutcome::Included(found) => drop(require_applied(&found)?),
                    TxOutcome::Expired => return Err(expired(&sent.payment.tx)),
                    TxOutcome::Replaced(_) => continue,
                }
            }
            let is_fuel_guessed = prepared.quote.is_fuel_guessed;
            return Ok(SentJob { is_fuel_guessed, ..open.sent_job(id) });
        }
    }
}

impl<'a> OpenOrder<'a> {
    /// Pays for jobs until one ends the order.
    pub(super) fn run(&mut self, record: Record<'_>) -> Result<OrderResult> {
        let (client, (wake, woken)) = (self.client, channel());
        loop {
            let mut prepared = self.prepare(record)?;
            let subscribe = |id, payment: &Payment<'a>| {
                PendingJob::new(client, id, Some(payment.clone()), &wake)
            };
            let (mut job, sent) = self.send(&mut prepared, record, subscribe)?;
            if !sent.is_accepted {
                job.check_at_once();
            }
            match self.wait(job, &sent.payment, &woken, record)? {
                JobEnd::Proven(proven) => {
                    self.end_job(
                        &proven,
                        &sent.payment.tx,
                        prepared.input_of(&sent.payment),
                        record,
                    )?;
                    if let Some(result) = self.conclude()? {
                        return Ok(result);
                    }
                }
                JobEnd::Expired(problem) => return Err(problem),
                JobEnd::Replaced => {}
            }
        }
    }

    /// Pays for one job, and waits until a block includes it.
    pub(super) fn submit(&mut self) -> Result<SubmittedJob> {
        let record: Record<'_> = &mut |_| Ok(());
        let mut prepared = self.prepare(record)?;
        loop {
            let (id, Sent { payment, .. }) = self.send(&mut prepared, record, |id, _| id)?;
            match self.follow(&payment, record)? {
                TxOutcome::Included(found) => {
                    return Ok(SubmittedJob {
                        id,
                        inclusion: require_applied(&found)
                            .map_err(|it| self.explain_refusal(it))?,
                        input: Input::clone(&prepared.input_of(&payment)),
                        tx: payment.tx,
                        quote: prepared.quote,
                        attempts: self.attempts,
                        positions: self.batch.positions.clone(),
                        responses: self.responses.clone(),
                    });
                }
                TxOutcome::Expired => return Err(expired(&payment.tx)),
                TxOutcome::Replaced(_) => {}
            }
        }
    }

    fn end_job(
        &mut self,
        job: &ProvenJob,
        tx: &SignedTx,
        input: Arc<Input>,
        record: Record<'_>,
    ) -> Result<()> {
        record(Charge::Ended { job, tx })?;
        self.ended.push(self.entry(tx));
        self.collect(job, input)
    }

    fn entry(&self, tx: &SignedTx) -> RecordedJob {
        RecordedJob { tx: hex::encode(&tx.bytes), positions: self.batch.positions.clone() }
    }

    fn sent_job(&self, id: JobId) -> SentJob {
        let model = self.attempts.model_price();
        let fee_max = self.attempts.model_fee_max();
        SentJob {
            id,
            model_fee: model.fee,
            model_deposit: model.deposit,
            max_price: self.order.max_price.map(|limit| limit.saturating_sub(fee_max)),
            is_fuel_guessed: false,
        }
    }

    /// Waits for the outcome of a job's transaction, and sends it again if nodes have dropped it.
    fn follow(&mut self, payment: &Payment<'_>, record: Record<'_>) -> Result<TxOutcome> {
        loop {
            match self.client.follow(payment) {
                Err(problem) if is_not_admitted(&problem) => self.send_again(payment, record)?,
                outcome => return outcome,
            }
        }
    }

    /// As [`Self::sign_and_send`]. If nodes reject the job's price, `prepared` is replaced once by a job
    /// at the current price, within the order's limit. That has the nonce of the rejected job, so at
    /// most one of them is paid for.
    fn send<T>(
        &mut self,
        prepared: &mut PreparedJob<'a>,
        record: Record<'_>,
        before: impl Fn(JobId, &Payment<'a>) -> T,
    ) -> Result<(T, Sent<'a>)> {
        match self.sign_and_send(prepared, record, &before) {
            Err(problem) if is_underpriced(&problem) => {
                // The rejection has cleared the cached prices and parameters.
                *prepared = self.prepare(record)?;
                self.sign_and_send(prepared, record, &before)
            }
            sent => sent,
        }
    }

    /// Signs and sends a job. `before` runs between the two.
    fn sign_and_send<T>(
        &mut self,
        prepared: &PreparedJob<'a>,
        record: Record<'_>,
        before: impl Fn(JobId, &Payment<'a>) -> T,
    ) -> Result<(T, Sent<'a>)> {
        let mut signed = None;
        let mut is_nonce_taken = false;
        let sent = self.client.send_one(self.wallet, |slot| {
            let (id, payment) = prepared.sign(self.client, slot);
            is_nonce_taken = payment.tx.nonce < slot.nonce;
            let cost_max = prepared.quote.price.saturating_add(payment.tx.fee);
            let jobs = [&self.ended[..], &[self.entry(&payment.tx)]].concat();
            let bytes = serde_json::to_vec(&jobs).expect("it has only strings and numbers");
            let (tx, distribution) = (&payment.tx, std::mem::take(&mut self.distribution));
            record(Charge::Job(SignedJob { id, tx, cost_max, record: &bytes, distribution }))?;
            signed = Some((before(id, &payment), payment.clone()));
            Ok(payment)
        });
        match (sent, signed) {
            (Ok(sent), Some((value, _))) => Ok((value, sent)),
            (Err(problem), Some((value, payment))) if is_not_admitted(&problem) => {
                self.send_again(&payment, record)?;
                Ok((value, Sent { payment, is_accepted: false }))
            }
            (Err(problem), Some((value, payment)))
                if is_underpriced(&problem) && is_nonce_taken =>
            {
                self.client.expect_replacement(&payment);
                Ok((value, Sent { payment, is_accepted: false }))
            }
            (Err(problem), _) => Err(self.explain_refusal(problem)),
            (Ok(_), None) => refuse!(ErrorCode::Internal, "a job was sent without being signed"),
        }
    }

    fn send_again(&mut self, payment: &Payment<'_>, record: Record<'_>) -> Result<()> {
        self.readmit(payment, record).map_err(|problem| self.explain_refusal(problem))
    }

    fn wait(
        &mut self,
        mut job: PendingJob<'_>,
        payment: &Payment<'_>,
        woken: &Receiver<Option<JobId>>,
        record: Record<'_>,
    ) -> Result<JobEnd> {
        loop {
            match job.wait(self.client, woken, |_| {}) {
                Err(_) if job.take_refusal() => self.send_again(payment, record)?,
                end => return end.map_err(|problem| job.explain(problem)),
            }
        }
    }

    /// Collects the responses of all recorded jobs but the last, and sends that unless the node knows it.
    ///
    /// Returns `None` if there is none, or if it was rejected and the order now has other terms or a
    /// higher price. Signing then gives the new job the nonce of the rejected one, or else continues with
    /// that one.
    fn resume(
        &mut self,
        earlier: Option<&[u8]>,
        record: Record<'_>,
    ) -> Result<Option<RestoredJob<'a>>> {
        let Some(bytes) = earlier else {
            return Ok(None);
        };
        let jobs: Vec<RecordedJob> = serde_json::from_slice(bytes).map_err(|_| other_order())?;
        let (last, ended) = jobs.split_last().ok_or_else(other_order)?;
        for job in ended {
            let RestoredJob { id, payment, input } = self.restore(job)?;
            let proven = self.client.proven_job(&id).map_err(|problem| in_doubt(&id, problem))?;
            self.end_job(&proven, &payment.tx, input, record)?;
        }
        let job = self.restore(last)?;
        let payment = &job.payment;
        if self.has_other_terms(&payment.tx) && self.client.is_rejected(&payment.tx)? {
            return Ok(None);
        }
        // The wait would repeat a rejected transaction until its timeout.
        let found = self.client.transport.tx(&payment.tx.id.to_string());
        if found.is_ok_and(|found| found.status == TransactionStatus::Unknown) {
            match self.send_again(payment, record) {
                Err(problem) if is_underpriced(&problem) => return Ok(None),
                sent => sent?,
            }
        } else {
            self.client.forget_rejection(&payment.tx)?;
        }
        Ok(Some(job))
    }

    /// Makes a recorded job the current one, and checks that it is for this order.
    fn restore(&mut self, job: &RecordedJob) -> Result<RestoredJob<'a>> {
        let (chain, account) = (&self.client.genesis.chain_id, self.wallet.address());
        let tx = hex::decode(&job.tx)
            .ok()
            .and_then(|bytes| SignedTx::decode(chain, &bytes))
            .ok_or_else(other_order)?;
        let Some(TxBody::SubmitJob(SubmitJob { spec })) = tx.body() else {
            return Err(other_order());
        };
        self.select(&job.positions)?;
        let files = self.files(spec.limits())?;
        if (tx.signer.address(), spec.model_root(), &spec.listing, spec.input_root())
            != (account, files.model.root(), &files.model.listing, files.input.root())
        {
            return Err(other_order());
        }
        let (id, input) = (spec.job_id(chain, &account, tx.nonce), Arc::clone(&files.input));
        Ok(RestoredJob { id, payment: Payment::of_job(tx, files), input })
    }

    fn has_other_terms(&self, tx: &SignedTx) -> bool {
        let Some(TxBody::SubmitJob(job)) = tx.body() else {
            return false;
        };
        let has_other_fee = match self.order.priority_fee {
            PriorityFee::Fixed(fee) => job.spec.priority_fee != fee,
            PriorityFee::Auto => job.spec.priority_fee == Amount::ZERO,
        };
        has_other_fee
            || self.attempts.budget(&self.order).is_some_and(|limit| job.spec.max_price > limit)
    }

    /// Waits for a job that may have ended already.
    fn await_earlier(
        &mut self,
        id: JobId,
        payment: &Payment<'_>,
        record: Record<'_>,
    ) -> Result<JobEnd> {
        let (wake, woken) = channel();
        let mut job = PendingJob::new(self.client, id, Some(payment.clone()), &wake);
        job.check_at_once();
        self.wait(job, payment, &woken, record)
    }
}
