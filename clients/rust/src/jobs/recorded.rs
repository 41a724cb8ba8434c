//! Carries out one order. It is paid once, even if the program is killed and repeats it.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

use palisade_api::txs::TransactionStatus;
use palisade_api::{ErrorCode, refuse};
use palisade_protocol::digest::JobId;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Tx, TxBody};
use palisade_protocol::units::Amount;

use super::attempts::OpenOrder;
use super::pending::{JobEnd, PendingJob};
use super::prepare::PreparedJob;
use super::{JobFiles, JobOrder, PriorityFee, SubmittedJob};
use crate::payments::{Payment, Sent, TxOutcome, expired, is_not_admitted, require_applied};
use crate::{Client, Input, ProvenJob, Result, SignedTx, Wallet};

/// A job that is about to be sent.
#[derive(Clone, Copy, Debug)]
pub struct SignedJob<'a> {
    pub id: JobId,
    pub tx: &'a SignedTx,
    /// The most that the job and its transaction can cost.
    pub cost_max: Amount,
}

/// A job that a node has accepted. It may not be in a block yet.
#[derive(Clone, Copy, Debug)]
pub struct SentJob {
    pub id: JobId,
    /// The rent that the call has paid, computed from a node's figures.
    pub rent: Amount,
    /// What the rent has left of the order's `max_price`. The call that continues the order uses this.
    pub max_price: Option<Amount>,
    /// Whether its fuel limit may be far off, so that further jobs should wait to learn from this one.
    pub is_fuel_guessed: bool,
}

/// What [`Client::run_recorded`] tells its caller about money.
#[derive(Clone, Copy, Debug)]
pub enum Charge<'a> {
    /// A registration of the model is about to be sent. `cost_max` includes the transaction's fee.
    Rent { tx: &'a SignedTx, cost_max: Amount },
    /// A job is about to be sent.
    Job(SignedJob<'a>),
    /// The last recorded job has run out of fuel, and another is to follow.
    Exhausted(&'a ProvenJob),
}

pub(crate) type Record<'a> = &'a mut dyn FnMut(Charge<'_>) -> Result<()>;

impl Client {
    /// Runs a job to its end, and verifies that. Unlike [`Self::run`], this uses the secret of
    /// the order's input, which must be unpredictable and belong to this order alone.
    ///
    /// `record` is called before each transaction is sent, and must store those of jobs durably.
    /// If it fails, nothing is sent. A call that repeats the order passes the last recorded bytes as
    /// `earlier`. That job is then awaited, and another is signed only with proof that the chain
    /// can never include it, or that it has run out of fuel. A job that was rejected can also be replaced
    /// by one with its nonce and another priority fee.
    ///
    /// # Errors
    /// As [`Self::run`], and `usage` if `earlier` is not a job of this wallet for this order.
    pub fn run_recorded(
        &self,
        wallet: &Wallet,
        order: &JobOrder<'_>,
        earlier: Option<&[u8]>,
        mut record: impl FnMut(Charge<'_>) -> Result<()>,
    ) -> Result<ProvenJob> {
        let input = Arc::new(order.input.clone());
        let files = JobFiles { wallet, model: order.model, input, is_secret_drawn: false };
        let mut open = OpenOrder::new(self, wallet, *order);
        if let Some((id, payment)) = open.resend_earlier(earlier, &files, &mut record)?
            && let JobEnd::Proven(proven) = open.await_earlier(id, payment, &mut record)?
        {
            match open.conclude(&proven) {
                Some(last) => return Ok(last),
                None => record(Charge::Exhausted(&proven))?,
            }
        }
        open.run(|_| Ok(files.clone()), &mut record).map(|(job, _)| job)
    }

    /// The first half of [`Self::run_recorded`], which returns as soon as a node has accepted the job.
    /// To get the result, pass the recorded transaction to that method.
    ///
    /// # Errors
    /// As [`Self::submit`], and `usage` if `earlier` is not a job of this wallet for this order.
    pub fn send_recorded(
        &self,
        wallet: &Wallet,
        order: &JobOrder<'_>,
        earlier: Option<&[u8]>,
        mut record: impl FnMut(Charge<'_>) -> Result<()>,
    ) -> Result<SentJob> {
        let input = Arc::new(order.input.clone());
        let files = JobFiles { wallet, model: order.model, input, is_secret_drawn: false };
        let mut open = OpenOrder::new(self, wallet, *order);
        if let Some((id, payment)) = open.resend_earlier(earlier, &files, &mut record)?
            && let TxOutcome::Included(found) = open.follow(&payment, &mut record)?
        {
            return require_applied(&found).map(|_| open.sent_job(id));
        }
        let prepared = open.prepare(files, &mut record)?;
        loop {
            let (id, sent) = open.send(&prepared, &mut record, |id, _| id)?;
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

impl<'a> OpenOrder<'a> {
    /// Pays for jobs until one ends the order. Returns the input with that job's secret too.
    pub(super) fn run(
        &mut self,
        files: impl Fn(&Self) -> Result<JobFiles<'a>>,
        record: Record<'_>,
    ) -> Result<(ProvenJob, Arc<Input>)> {
        let (client, (wake, woken)) = (self.client, channel());
        loop {
            let prepared = self.prepare(files(self)?, record)?;
            let subscribe = |id, payment: &Payment<'a>| {
                PendingJob::new(client, id, Some(payment.clone()), &wake)
            };
            let (mut job, sent) = self.send(&prepared, record, subscribe)?;
            if !sent.is_accepted {
                job.check_at_once();
            }
            match self.wait(job, &sent.payment, &woken, record)? {
                JobEnd::Proven(proven) => match self.conclude(&proven) {
                    Some(last) => return Ok((last, prepared.input_of(&sent.payment))),
                    None => record(Charge::Exhausted(&proven))?,
                },
                JobEnd::Expired(problem) => return Err(problem),
                JobEnd::Replaced => {}
            }
        }
    }

    /// Pays for one job, and waits until a block includes it.
    pub(super) fn submit(&mut self) -> Result<SubmittedJob> {
        let record: Record<'_> = &mut |_| Ok(());
        let prepared = self.prepare(self.fresh_files()?, record)?;
        loop {
            let (id, Sent { payment, .. }) = self.send(&prepared, record, |id, _| id)?;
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
                    });
                }
                TxOutcome::Expired => return Err(expired(&payment.tx)),
                TxOutcome::Replaced(_) => {}
            }
        }
    }

    fn sent_job(&self, id: JobId) -> SentJob {
        let (rent, max_price) = (self.attempts.rent.expected, self.attempts.budget(&self.order));
        SentJob { id, rent, max_price, is_fuel_guessed: false }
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

    /// Signs and sends a job. `before` runs between the two.
    fn send<T>(
        &mut self,
        prepared: &PreparedJob<'a>,
        record: Record<'_>,
        before: impl Fn(JobId, &Payment<'a>) -> T,
    ) -> Result<(T, Sent<'a>)> {
        let mut signed = None;
        let sent = self.client.send_one(self.wallet, |slot| {
            let (id, payment) = prepared.sign(self.client, slot);
            let cost_max = prepared.quote.price.saturating_add(payment.tx.fee);
            record(Charge::Job(SignedJob { id, tx: &payment.tx, cost_max }))?;
            signed = Some((before(id, &payment), payment.clone()));
            Ok(payment)
        });
        match (sent, signed) {
            (Ok(sent), Some((value, _))) => Ok((value, sent)),
            (Err(problem), Some((value, payment))) if is_not_admitted(&problem) => {
                self.send_again(&payment, record)?;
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

    /// Decodes a recorded job, and sends it unless the node knows it.
    ///
    /// Returns `None` if there is none, or if it was rejected and the order now has other terms. Signing
    /// then gives the new job the nonce of the rejected one, or else continues with that one.
    fn resend_earlier<'f>(
        &mut self,
        earlier: Option<&[u8]>,
        files: &JobFiles<'f>,
        record: Record<'_>,
    ) -> Result<Option<(JobId, Payment<'f>)>> {
        let Some(bytes) = earlier else {
            return Ok(None);
        };
        let Some((id, tx)) = self.client.decode_job(bytes, files) else {
            refuse!(ErrorCode::Usage, "the recorded transaction is not a job for this order");
        };
        if self.has_other_terms(&tx) && self.client.is_rejected(&tx)? {
            return Ok(None);
        }
        let payment = Payment::of_job(tx, files.clone());
        // The wait would repeat a rejected transaction until its timeout.
        let found = self.client.transport.tx(&payment.tx.id.to_string());
        if found.is_ok_and(|found| found.status == TransactionStatus::Unknown) {
            self.send_again(&payment, record)?;
        } else {
            self.client.forget_rejection(&payment.tx)?;
        }
        Ok(Some((id, payment)))
    }

    fn has_other_terms(&self, tx: &SignedTx) -> bool {
        let Some(TxBody::SubmitJob(job)) = tx.body() else {
            return false;
        };
        let has_other_fee = match self.order.priority_fee {
            PriorityFee::Fixed(fee) => job.spec.priority_fee != fee,
            PriorityFee::Auto => job.spec.priority_fee == Amount::ZERO,
        };
        has_other_fee || self.order.max_price.is_some_and(|limit| job.spec.max_price > limit)
    }

    /// Waits for a job that may have ended already.
    fn await_earlier(
        &mut self,
        id: JobId,
        payment: Payment<'_>,
        record: Record<'_>,
    ) -> Result<JobEnd> {
        let (wake, woken) = channel();
        let mut job = PendingJob::new(self.client, id, Some(payment.clone()), &wake);
        job.check_at_once();
        self.wait(job, &payment, &woken, record)
    }
}
