//! [`Run`]: pays for the jobs of one call, waits for them and keeps their proofs.

use std::sync::{Mutex, OnceLock};

use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Problem};
use palisade_proof::Proof;
use palisade_protocol::job::JobSecret;
use palisade_protocol::units::Amount;
use palisade_requests::Response;
use palisade_sdk::{Charge, JobOrder, OrderResult, SentJob, SignedJob};

use super::output_memory::OutputMemory;
use super::record::{Earlier, Line, Origin, Part};
use super::spending::Reservation;
use super::{Answer, Attempt, Payer};
use crate::error::{Code, Refusal, Result};
use crate::fields::Fields;
use crate::lock;
use crate::receipt::Finished;
use crate::request_id::RequestId;

/// The most jobs of one call that run at once.
const CALL_JOBS_MAX: usize = 8;

type OnCharge<'a> = &'a mut dyn FnMut(Charge<'_>) -> Result<(), Problem>;

/// The requests of a call that share a job. The SDK resubmits those whose limits were too low.
pub(super) struct Planned<'a> {
    pub(super) part: Part,
    pub(super) order: JobOrder<'a>,
    pub(super) secret: JobSecret,
    /// The position of its first request in the call.
    pub(super) first: usize,
}

pub(super) struct Run<'a> {
    pub(super) payer: &'a Payer,
    pub(super) attempt: &'a Attempt,
    pub(super) origin: Origin,
    /// `None` while a call that has ended is replayed, which must cost nothing.
    pub(super) reservation: Option<Reservation<'a>>,
    pub(super) memory: OutputMemory<'a>,
    pub(super) fields: Fields<'a>,
    /// The fee of the transaction that has registered the model.
    pub(super) rent_fee: OnceLock<Amount>,
}

impl Run<'_> {
    /// Runs the jobs on a few threads, of which this is one. After a failure no further job begins.
    pub(super) fn all(&self, jobs: &[Planned<'_>]) -> Result<Vec<Answer>> {
        let waiting = Mutex::new(0..jobs.len());
        let results = Mutex::new(Vec::new());
        let next = || lock(&waiting).next();
        let work = || {
            while let Some(at) = next() {
                let result = self.one(&jobs[at], |finished, response| Answer {
                    id: RequestId::of(&finished.proof),
                    response,
                });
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

    /// Carries out one order, and returns what `take` keeps of each answer.
    pub(super) fn one<T>(
        &self,
        job: &Planned<'_>,
        take: fn(Finished, Response) -> T,
    ) -> Result<Vec<T>> {
        let read = |at: usize, finished: Finished| {
            let response =
                finished.answer(job.first + at, self.fields, self.payer.client.genesis())?;
            Ok(take(finished, response))
        };
        if let Some(proofs) = self.kept(job)? {
            let finished = proofs.into_iter().map(|proof| self.finished(job, proof, Amount::ZERO));
            return finished.enumerate().map(|(at, finished)| read(at, finished)).collect();
        }
        let result = self.run(job).map_err(|refusal| self.naming(job, refusal))?;
        let answers = result.answers().enumerate();
        answers
            .map(|(at, answer)| read(at, self.finished(job, answer.proof()?, result.rent())))
            .collect()
    }

    /// The proofs of an earlier attempt, if its last job has answered all requests and they are still
    /// kept. In all other cases the SDK asks the nodes again.
    fn kept(&self, job: &Planned<'_>) -> Result<Option<Vec<Proof>>> {
        let Some(earlier) = self.attempt.earlier(job.part) else {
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
        self.memory.reserve(decoded.saturating_sub(inputs))?;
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
                self.finished(job, last.proof().clone(), result.rent()).receipt(client.genesis());
            let refusal = Refusal::of_outcome(last.job(), &receipt.outcome, Amount(receipt.cost));
            if refusal.is_temporary() && self.reservation.is_some() {
                self.attempt.commit(Line::Refunded(job.part))?;
            }
            return Err(refusal.with_receipt(last, receipt));
        }
        proofs.add(&result, self.origin.retention)?;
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
        let sent = sent.map(|sent| SentJob { rent: self.with_rent_fee(sent.rent), ..sent });
        sent.map_err(|refusal| self.naming(job, refusal))
    }

    /// Adds the last job that was signed.
    fn naming(&self, job: &Planned<'_>, refusal: Refusal) -> Refusal {
        let signed = self.attempt.earlier(job.part).map(|signed| signed.id().into());
        Refusal { id: refusal.id.or(signed), ..refusal }
    }

    fn with_rent_fee(&self, rent: Amount) -> Amount {
        rent.saturating_add(self.rent_fee.get().copied().unwrap_or_default())
    }

    fn finished(&self, job: &Planned<'_>, proof: Proof, rent: Amount) -> Finished {
        let signed = self.attempt.earlier(job.part);
        let (fee, before) = signed.map_or((0, 0), |it| (it.fee, it.costs_before.iter().sum()));
        Finished {
            proof,
            fee: Amount(fee),
            earlier_cost: Amount(before),
            rent: self.with_rent_fee(rent),
        }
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
        let (earlier, mut refused, mut costs) = (attempt.earlier(job.part), None, Vec::new());
        // The SDK continues after a refused renewal, so only the last refusal can be its error.
        let mut on_charge = |charge: Charge<'_>| {
            refused = self.count(job.part, &charge, &mut costs).err();
            refused
                .as_ref()
                .map_or(Ok(()), |it| Err(Problem::new(ErrorCode::Internal, &it.message)))
        };
        let earlier = earlier.as_ref().map(|earlier| &earlier.order[..]);
        let paid = call(earlier, &mut on_charge);
        paid.map_err(|problem| refused.unwrap_or_else(|| payer.explain(problem)))
    }

    /// Counts a transaction against the limits before it is sent, and a job with its proven cost once
    /// it has ended. `costs` collects those of the order.
    fn count(&self, part: Part, charge: &Charge<'_>, costs: &mut Vec<u64>) -> Result<()> {
        match *charge {
            Charge::Rent { tx, cost_max } => {
                self.reservation()?.hold_rent(tx.nonce, cost_max)?;
                self.payer.metrics.rent.inc_by(cost_max.0);
                self.rent_fee.get_or_init(|| tx.fee);
            }
            Charge::Job(SignedJob { id, tx, cost_max, record }) => {
                self.reservation()?.hold(tx.nonce, cost_max)?;
                self.payer.metrics.signed.inc();
                let job = Earlier {
                    job: *id.as_bytes(),
                    costs_before: costs.clone(),
                    fee: tx.fee.0,
                    order: record.to_vec(),
                };
                self.attempt.commit(Line::Signed { origin: self.origin, part, job })?;
            }
            Charge::Ended { job, tx } => {
                let cost = job.cost().saturating_add(tx.fee);
                self.payer.spending.settle(tx.nonce, cost);
                costs.push(cost.0);
                tracing::info!(job = %job.job(), cost_with_fee = format_pal(cost.0), "verified");
                self.memory
                    .reserve(job.statement().run.map_or(0, |run| run.output_bytes as usize))?;
            }
        }
        Ok(())
    }
}
