//! [`Run`]: pays for the jobs of one request, waits for them and keeps their proofs.

use std::sync::{Mutex, OnceLock};

use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Problem};
use palisade_proof::{Note, Proof};
use palisade_protocol::units::Amount;
use palisade_sdk::{Charge, JobOrder, ProvenJob, SentJob, SignedJob, not_proven};

use super::record::{Earlier, Line, Origin, Part};
use super::spending::Reservation;
use super::{Attempt, Finished, Payer, Proven};
use crate::error::{Code, Refusal, Result};
use crate::lock;

/// The most jobs of one request that run at once.
const REQUEST_JOBS_MAX: usize = 8;

type OnCharge<'a> = &'a mut dyn FnMut(Charge<'_>) -> Result<(), Problem>;

/// A job of a request, in the form that the SDK takes.
pub(super) struct Planned<'a> {
    pub(super) part: Part,
    pub(super) order: JobOrder<'a>,
    pub(super) note: Option<&'a Note>,
}

pub(super) struct Run<'a> {
    pub(super) payer: &'a Payer,
    pub(super) attempt: &'a Attempt,
    pub(super) origin: Origin,
    /// `None` while a request that has ended is replayed, which must cost nothing.
    pub(super) reservation: Option<Reservation<'a>>,
    pub(super) reserve_outputs: &'a (dyn Fn(u64) -> Result<()> + Sync),
    /// The fee of the transaction that has registered the model.
    pub(super) rent_fee: OnceLock<Amount>,
}

impl Run<'_> {
    /// Runs the jobs on a few threads, of which this is one. After a failure no further job begins.
    pub(super) fn all(&self, jobs: &[Planned<'_>]) -> Result<Vec<Proven>> {
        let waiting = Mutex::new(0..jobs.len());
        let results = Mutex::new(Vec::new());
        let next = || lock(&waiting).next();
        let work = || {
            while let Some(at) = next() {
                let result = self.one(&jobs[at]).map(|Finished { proof, .. }| Proven {
                    id: proof.statement().job,
                    outputs: proof.outputs().unwrap_or_default().to_vec(),
                });
                if result.is_err() {
                    *lock(&waiting) = 0..0;
                }
                lock(&results).push((at, result));
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..REQUEST_JOBS_MAX.min(jobs.len()) {
                scope.spawn(work);
            }
            work();
        });
        let mut results = std::mem::take(&mut *lock(&results));
        results.sort_by_key(|(at, _)| *at);
        results.into_iter().map(|(_, result)| result).collect()
    }

    pub(super) fn one(&self, job: &Planned<'_>) -> Result<Finished> {
        let Self { payer, attempt, .. } = self;
        let last_signed = || attempt.earlier(job.part).map(|earlier| earlier.id());
        if let Some(id) = last_signed() {
            payer.metrics.joined.inc();
            (self.reserve_outputs)(payer.proofs.find(id).map_or(0, |kept| kept.bytes as u64))?;
            if let Some(proof) = payer.proofs.get(id)?.filter(|proof| proof.outputs().is_some()) {
                return Ok(self.finished(job.part, proof));
            }
        } else {
            self.reservation()?;
        }
        let place = futures::executor::block_on(payer.places.acquire());
        let paid = payer.on_any_node(|| {
            self.pay(job, |earlier, on_charge| {
                payer.client.run_recorded(&payer.wallet, &job.order, earlier, on_charge)
            })
        });
        // A job that waits for memory must not keep others from starting.
        drop(place);
        let proven = paid.and_then(|paid| self.keep(job, &paid));
        proven.map_err(|refusal| Refusal { job: refusal.job.or_else(last_signed), ..refusal })
    }

    /// Pays for a job without waiting for its end.
    pub(super) fn send(&self, job: &Planned<'_>) -> Result<SentJob> {
        let Self { payer, attempt, .. } = self;
        let sent = payer.on_any_node(|| {
            self.pay(job, |earlier, on_charge| {
                payer.client.send_recorded(&payer.wallet, &job.order, earlier, on_charge)
            })
        });
        let sent = sent.map(|sent| SentJob { rent: self.with_rent_fee(sent.rent), ..sent });
        sent.map_err(|refusal| Refusal {
            job: attempt.earlier(job.part).map(|it| it.id()),
            ..refusal
        })
    }

    fn with_rent_fee(&self, rent: Amount) -> Amount {
        rent.saturating_add(self.rent_fee.get().copied().unwrap_or_default())
    }

    fn finished(&self, part: Part, proof: Proof) -> Finished {
        let fee = Amount(self.attempt.earlier(part).map_or(0, |signed| signed.fee));
        Finished { fee, earlier_cost: self.attempt.exhausted_cost(), ..Finished::of(proof) }
    }

    fn reservation(&self) -> Result<&Reservation<'_>> {
        self.reservation.as_ref().ok_or_else(|| {
            let text = "this request has ended, and replaying it would need a new job; send it with a \
                        new Idempotency-Key to pay for that";
            Refusal::new(Code::AnswerNotStored, text)
        })
    }

    /// Gives a call of the SDK the job's last transaction, and counts what it signs.
    fn pay<T>(
        &self,
        job: &Planned<'_>,
        call: impl FnOnce(Option<&[u8]>, OnCharge<'_>) -> Result<T, Problem>,
    ) -> Result<T> {
        let Self { payer, attempt, .. } = self;
        let (earlier, mut refused) = (attempt.earlier(job.part), None);
        // The SDK continues after a refused renewal, so only the last refusal can be its error.
        let mut on_charge = |charge: Charge<'_>| {
            refused = self.count(job.part, &charge).err();
            refused
                .as_ref()
                .map_or(Ok(()), |it| Err(Problem::new(ErrorCode::Internal, &it.message)))
        };
        let earlier = earlier.as_ref().map(|earlier| &earlier.tx[..]);
        let paid = call(earlier, &mut on_charge);
        paid.map_err(|problem| refused.unwrap_or_else(|| payer.explain(problem)))
    }

    /// Counts a transaction against the limits before it is sent.
    fn count(&self, part: Part, charge: &Charge<'_>) -> Result<()> {
        match *charge {
            Charge::Rent { tx, cost_max } => {
                self.reservation()?.hold_rent(tx.nonce, cost_max)?;
                self.payer.metrics.rent.inc_by(cost_max.0);
                self.rent_fee.get_or_init(|| tx.fee);
            }
            Charge::Job(SignedJob { id, tx, cost_max }) => {
                self.reservation()?.hold(tx.nonce, cost_max)?;
                self.payer.metrics.signed.inc();
                let job = Earlier {
                    job: *id.as_bytes(),
                    nonce: tx.nonce,
                    fee: tx.fee.0,
                    tx: tx.bytes.clone(),
                };
                self.attempt.commit(Line::Signed { origin: self.origin, part, job })?;
            }
            Charge::Exhausted(proven) => {
                let (job, upal) = (*proven.job().as_bytes(), self.settle(part, proven).0);
                self.attempt.commit(Line::Exhausted { job, upal })?;
            }
        }
        Ok(())
    }

    /// Lets the last job of a part count with its proven cost and its transaction's fee, and returns that.
    fn settle(&self, part: Part, proven: &ProvenJob) -> Amount {
        let mut cost = proven.cost();
        if let Some(signed) = self.attempt.earlier(part) {
            cost = cost.saturating_add(Amount(signed.fee));
            self.payer.spending.settle(signed.nonce, cost);
        }
        tracing::info!(job = %proven.job(), cost_with_fee = format_pal(cost.0), "verified");
        cost
    }

    /// Settles a proven job, fetches its outputs and keeps the proof.
    fn keep(&self, job: &Planned<'_>, proven: &ProvenJob) -> Result<Finished> {
        let (payer, id, cost) = (self.payer, proven.job(), self.settle(job.part, proven));
        let finished = Finished {
            rent: self.with_rent_fee(proven.rent()),
            ..self.finished(job.part, proven.proof().clone())
        };
        if !proven.has_outputs() {
            let refusal = Refusal::of_outcome(id, &proven.statement().outcome, cost);
            if refusal.is_temporary() && self.reservation.is_some() {
                self.attempt.commit(Line::Refunded(job.part))?;
            }
            return Err(refusal.with_receipt(proven, payer.receipt(finished)));
        }
        (self.reserve_outputs)(proven.statement().run.map_or(0, |run| run.output_bytes.into()))?;
        let result = payer.client.result(proven, &payer.wallet)?;
        let mut proof = result.proof_with_input(job.order.input)?;
        if let Some(note) = job.note {
            proof = proof.with_note(note.clone()).map_err(not_proven)?;
        }
        payer.proofs.add(id, &proof, self.origin.retention)?;
        Ok(Finished { proof, ..finished })
    }
}
