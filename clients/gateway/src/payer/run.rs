//! [`Run`]: pays for the jobs of one call, waits for them and keeps their proofs.

use std::sync::{Mutex, OnceLock};

use palisade_api::amount::format_pal;
use palisade_api::phases::seconds;
use palisade_api::{ErrorCode, Problem};
use palisade_proof::Proof;
use palisade_protocol::job::JobSecret;
use palisade_protocol::params::ModelPrice;
use palisade_protocol::tx::fee_for;
use palisade_protocol::units::Amount;
use palisade_sdk::{Charge, JobOrder, OrderResult, ProvenJob, SentJob, SignedJob};

use super::output_memory::OutputMemory;
use super::record::{JobKey, Line, Origin, RecordedJob};
use super::spending::Reservation;
use super::{Attempt, Payer};
use crate::error::{Code, Refusal, Result};
use crate::lock;
use crate::receipt::Finished;
use crate::timing::OrderClock;

/// The most jobs of one call that run at once.
const CALL_JOBS_MAX: usize = 8;
/// An upper bound on the bytes of a job's transaction.
const TX_BYTES: usize = 512;

type OnCharge<'a> = &'a mut dyn FnMut(Charge<'_>) -> Result<(), Problem>;

/// The requests of a call that share a job. The SDK resubmits those whose limits were too low.
pub(super) struct Planned<'a> {
    pub(super) job_key: JobKey,
    pub(super) order: JobOrder<'a>,
    pub(super) secret: JobSecret,
    /// The position of its first request in the call.
    pub(super) first: usize,
}

pub(super) struct Run<'a> {
    payer: &'a Payer,
    attempt: &'a Attempt,
    origin: Origin,
    /// `None` while a call that has ended is replayed, which must cost nothing.
    reservation: Option<Reservation<'a>>,
    /// `None` for a shared job, whose members have each reserved their part.
    memory: Option<OutputMemory<'a>>,
    /// The fee of the transaction that has registered the model.
    registration_fee: OnceLock<Amount>,
}

impl<'a> Run<'a> {
    /// Sets aside the price of the orders that no earlier attempt has signed.
    pub(super) fn new(
        payer: &'a Payer,
        attempt: &'a Attempt,
        origin: Origin,
        orders: &[Planned<'_>],
        memory: Option<OutputMemory<'a>>,
    ) -> Result<Self> {
        let mut reservation = None;
        if !attempt.is_replay(orders.iter().map(|planned| planned.job_key))? {
            let mut total = Amount::ZERO;
            for planned in
                orders.iter().filter(|planned| attempt.recorded_job(planned.job_key).is_none())
            {
                let quote = payer.quote(&planned.order)?;
                total = total.saturating_add(quote.price).saturating_add(fee_for(TX_BYTES, 1));
            }
            reservation = Some(payer.spending.reserve(total, payer.limits.request)?);
        }
        Ok(Self { payer, attempt, origin, reservation, memory, registration_fee: OnceLock::new() })
    }

    /// Runs the jobs on a few threads, of which this is one. After a failure no further job begins.
    pub(super) fn all<T: Send>(
        &self,
        jobs: &[Planned<'_>],
        take: impl Fn(usize, Finished) -> Result<T> + Sync,
    ) -> Result<Vec<T>> {
        let waiting = Mutex::new(0..jobs.len());
        let results = Mutex::new(Vec::new());
        let next = || lock(&waiting).next();
        let work = || {
            while let Some(at) = next() {
                let result = self.one(&jobs[at], &take);
                if result.is_err() {
                    *lock(&waiting) = 0..0;
                }
                lock(&results).push((at, result));
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..CALL_JOBS_MAX.min(jobs.len()) {
                scope.spawn(work);
            }
            work();
        });
        let mut results = std::mem::take(&mut *lock(&results));
        results.sort_by_key(|(at, _)| *at);
        let answers: Result<Vec<_>> = results.into_iter().map(|(_, result)| result).collect();
        Ok(answers?.into_iter().flatten().collect())
    }

    /// Carries out one order, and returns what `take` keeps of the request at each position of the call.
    pub(super) fn one<T>(
        &self,
        job: &Planned<'_>,
        take: impl Fn(usize, Finished) -> Result<T>,
    ) -> Result<Vec<T>> {
        if let Some(proofs) = self.kept(job)? {
            let finished = self.finished(job, ModelPrice::default());
            return (job.first..)
                .zip(proofs)
                .map(|(at, proof)| take(at, finished(proof)))
                .collect();
        }
        let result = self.run(job).map_err(|refusal| self.naming(job, refusal))?;
        let finished = self.finished(job, model_price_of(&result));
        let answers = (job.first..).zip(result.answers());
        answers.map(|(at, answer)| take(at, finished(answer.proof()?))).collect()
    }

    fn reserve_memory(&self, bytes: usize) -> Result<()> {
        self.memory.as_ref().map_or(Ok(()), |memory| memory.reserve(bytes))
    }

    /// The proofs of an earlier attempt, if its last job has answered all requests and they are still
    /// kept. In all other cases the SDK asks the nodes again.
    fn kept(&self, job: &Planned<'_>) -> Result<Option<Vec<Proof>>> {
        let Some(earlier) = self.attempt.recorded_job(job.job_key) else {
            return self.reservation().map(|_| None);
        };
        self.payer.metrics.joined.inc();
        let kept = self.payer.proofs.of_job(earlier.id());
        if kept.len() != job.order.requests.len() {
            return Ok(None);
        }
        // The caller has sent the requests again, so their part of the proofs is reserved already.
        let inputs: usize = job.order.requests.iter().map(|request| request.to_bytes().len()).sum();
        let decoded = kept.iter().map(|proof| proof.bytes).sum::<usize>() * 3 / 4;
        self.reserve_memory(decoded.saturating_sub(inputs))?;
        kept.iter().map(|proof| Ok(self.payer.proofs.get(proof.id)?)).collect()
    }

    /// Pays for what is not paid yet, fetches the responses and keeps their proofs.
    fn run(&self, job: &Planned<'_>) -> Result<OrderResult> {
        let Payer { client, wallet, places, proofs, .. } = self.payer;
        let has_tensors = job.order.requests.iter().any(|request| !request.tensors().is_empty());
        let result = self.payer.on_any_node(|| {
            let mut place = Some(futures::executor::block_on(places.acquire()));
            self.pay(job, |earlier, on_charge| {
                client.run_recorded(wallet, &job.order, &job.secret, earlier, |charge| {
                    // Tensors may have to wait for memory, which must not keep other jobs from starting.
                    // Texts have theirs already, and may need the place for a resubmission.
                    if has_tensors
                        && matches!(charge, Charge::Ended { job, .. } if job.has_outputs())
                    {
                        drop(place.take());
                    }
                    on_charge(charge)
                })
            })
        })?;
        let last = result.last_job();
        if !last.has_outputs() {
            let receipt =
                self.finished(job, model_price_of(&result))(last.proof().clone()).receipt();
            let refusal = Refusal::of_outcome(
                last.job(),
                &last.statement().outcome,
                Amount(receipt.cost.saturating_add(receipt.earlier_cost)),
            );
            if refusal.is_temporary() && self.reservation.is_some() {
                self.attempt.give_up(job.job_key)?;
            }
            return Err(refusal.with_receipt(last, receipt));
        }
        proofs.add(&result, job.order.requests, self.origin.retention)?;
        if self.reservation.is_some() {
            self.payer.metrics.count_responses(&result);
        }
        Ok(result)
    }

    /// Pays for a job without waiting for its end.
    pub(super) fn send(&self, job: &Planned<'_>) -> Result<SentJob> {
        let payer = self.payer;
        let sent = payer.on_any_node(|| {
            self.pay(job, |earlier, on_charge| {
                payer.client.send_recorded(
                    &payer.wallet,
                    &job.order,
                    &job.secret,
                    earlier,
                    on_charge,
                )
            })
        });
        let sent = sent.map(|sent| SentJob { model_fee: self.with_tx_fee(sent.model_fee), ..sent });
        sent.map_err(|refusal| self.naming(job, refusal))
    }

    /// Adds the id of the last signed job to an error.
    fn naming(&self, job: &Planned<'_>, refusal: Refusal) -> Refusal {
        let signed = self.attempt.recorded_job(job.job_key).map(|signed| signed.id().into());
        Refusal { id: refusal.id.or(signed), ..refusal }
    }

    fn with_tx_fee(&self, model_fee: Amount) -> Amount {
        model_fee.saturating_add(self.registration_fee.get().copied().unwrap_or_default())
    }

    /// Adds the costs of an order to each of its proofs.
    fn finished(&self, job: &Planned<'_>, model: ModelPrice) -> impl Fn(Proof) -> Finished {
        let signed = self.attempt.recorded_job(job.job_key);
        let model_price = ModelPrice { fee: self.with_tx_fee(model.fee), ..model };
        let (fee, before) = signed.map_or((0, 0), |it| (it.fee, it.costs_before.iter().sum()));
        move |proof| Finished { proof, fee: Amount(fee), earlier_cost: Amount(before), model_price }
    }

    fn reservation(&self) -> Result<&Reservation<'_>> {
        self.reservation.as_ref().ok_or_else(|| {
            let text = "this request has ended, and replaying it would need a new job; send it with a \
                        new Idempotency-Key to pay for that";
            Refusal::new(Code::AnswerNotStored, text)
        })
    }

    /// Gives a call of the SDK what it has recorded for the order, and counts what it signs.
    fn pay<T>(
        &self,
        job: &Planned<'_>,
        call: impl FnOnce(Option<&[u8]>, OnCharge<'_>) -> Result<T, Problem>,
    ) -> Result<T> {
        let Self { payer, attempt, .. } = self;
        let (earlier, mut refused, mut costs) =
            (attempt.recorded_job(job.job_key), None, Vec::new());
        let mut clock = OrderClock::start();
        let mut on_charge = |charge: Charge<'_>| {
            clock.note(&charge);
            refused = self.count(job.job_key, &charge, &mut costs).err();
            refused
                .as_ref()
                .map_or(Ok(()), |it| Err(Problem::new(ErrorCode::Internal, &it.message)))
        };
        let earlier = earlier.as_ref().map(|earlier| &earlier.order[..]);
        let paid = call(earlier, &mut on_charge);
        attempt.set_timing(clock.stop());
        paid.map_err(|problem| refused.unwrap_or_else(|| payer.explain(problem)))
    }

    /// Counts a transaction against the limits before it is sent, and a job with its proven cost once
    /// it has ended. `costs` collects those of the order.
    fn count(&self, job_key: JobKey, charge: &Charge<'_>, costs: &mut Vec<u64>) -> Result<()> {
        match *charge {
            Charge::Model { tx, cost_max, deposit_max } => {
                self.reservation()?.hold_model_fee(tx.nonce, cost_max)?;
                self.payer.metrics.model_fees.inc_by(cost_max.0);
                self.payer.metrics.model_deposits.inc_by(deposit_max.0);
                self.registration_fee.get_or_init(|| tx.fee);
            }
            Charge::Job(SignedJob { id, tx, cost_max, record, .. }) => {
                self.reservation()?.hold(tx.nonce, cost_max)?;
                self.payer.metrics.signed.inc();
                let job = RecordedJob {
                    job: *id.as_bytes(),
                    costs_before: costs.clone(),
                    fee: tx.fee.0,
                    order: record.to_vec(),
                };
                self.attempt.commit(Line::Signed { origin: self.origin, job_key, job })?;
            }
            Charge::Ended { job, tx } => {
                let cost = job.cost().saturating_add(tx.fee);
                self.payer.spending.settle(tx.nonce, cost);
                costs.push(cost.0);
                log_finished(job, cost);
                self.reserve_memory(
                    job.statement().run.map_or(0, |run| run.output_bytes as usize),
                )?;
            }
        }
        Ok(())
    }
}

fn model_price_of(result: &OrderResult) -> ModelPrice {
    ModelPrice { fee: result.model_fee(), deposit: result.model_deposit() }
}

/// Logs only what is public on the chain, and so nothing of the job's requests or responses.
fn log_finished(job: &ProvenJob, cost_with_fee: Amount) {
    let (status, reason) = job.status();
    tracing::info!(
        job = %job.job(),
        model = %job.statement().model_root,
        status = status.name(),
        reason = reason.map(|reason| reason.name()),
        seconds = job.phases().map(|phases| seconds(phases.total_ms())),
        phases = job.phases().map(|phases| phases.to_string()),
        cost_with_fee = format_pal(cost_with_fee.0),
        "job_finished"
    );
}
