//! [`Run`]: pays for the jobs of one request, waits for them and keeps their proofs.

use std::sync::Mutex;

use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Problem};
use palisade_proof::{Note, Proof};
use palisade_protocol::units::Amount;
use palisade_sdk::{Charge, JobOrder, ProvenJob, SignedJob, not_proven};

use super::record::{Earlier, Line, Origin, Part};
use super::spending::Reservation;
use super::{Attempt, Payer, Proven};
use crate::error::{Code, Refusal, Result};
use crate::lock;

/// The most jobs of one request that run at once.
const REQUEST_JOBS_MAX: usize = 8;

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
}

impl Run<'_> {
    /// Runs the jobs on a few threads, of which this is one. After a failure no further job begins.
    pub(super) fn all(&self, jobs: &[Planned<'_>]) -> Result<Vec<Proven>> {
        let waiting = Mutex::new(0..jobs.len());
        let results = Mutex::new(Vec::new());
        let next = || lock(&waiting).next();
        let work = || {
            while let Some(at) = next() {
                let result = self.one(&jobs[at]);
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

    fn one(&self, job: &Planned<'_>) -> Result<Proven> {
        let Self { payer, attempt, .. } = self;
        let last_signed = || attempt.earlier(job.part).map(|earlier| earlier.id());
        if let Some(id) = last_signed() {
            payer.metrics.joined.inc();
            (self.reserve_outputs)(payer.proofs.find(id).map_or(0, |kept| kept.bytes as u64))?;
            if let Some(outputs) = payer.proofs.get(id)?.as_ref().and_then(Proof::outputs) {
                return Ok(Proven { id, outputs: outputs.to_vec() });
            }
        } else {
            self.reservation()?;
        }
        let place = futures::executor::block_on(payer.places.acquire());
        let paid = payer.on_any_node(|| self.pay(job));
        // A job that waits for memory must not keep others from starting.
        drop(place);
        let proven = paid.and_then(|paid| self.keep(job, &paid));
        proven.map_err(|refusal| Refusal { job: refusal.job.or_else(last_signed), ..refusal })
    }

    fn reservation(&self) -> Result<&Reservation<'_>> {
        self.reservation.as_ref().ok_or_else(|| {
            let text = "this request has ended, and replaying it would need a new job; send it with a \
                        new Idempotency-Key to pay for that";
            Refusal::new(Code::AnswerNotStored, text)
        })
    }

    fn pay(&self, job: &Planned<'_>) -> Result<ProvenJob> {
        let Self { payer, attempt, .. } = self;
        let (earlier, mut refused) = (attempt.earlier(job.part), None);
        // The SDK continues after a refused renewal, so only the last refusal can be its error.
        let on_charge = |charge: Charge<'_>| {
            refused = self.count(job.part, &charge).err();
            refused
                .as_ref()
                .map_or(Ok(()), |it| Err(Problem::new(ErrorCode::Internal, &it.message)))
        };
        let earlier = earlier.as_ref().map(|earlier| &earlier.tx[..]);
        let proven = payer.client.run_recorded(&payer.wallet, &job.order, earlier, on_charge);
        proven.map_err(|problem| refused.unwrap_or_else(|| payer.explain(problem)))
    }

    /// Counts a transaction against the limits before it is sent.
    fn count(&self, part: Part, charge: &Charge<'_>) -> Result<()> {
        match *charge {
            Charge::Rent { tx, cost_max } => {
                self.reservation()?.hold_rent(tx.nonce, cost_max)?;
                self.payer.metrics.rent.inc_by(cost_max.0);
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
                self.settle(part, proven);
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
    fn keep(&self, job: &Planned<'_>, proven: &ProvenJob) -> Result<Proven> {
        let (payer, id, cost) = (self.payer, proven.job(), self.settle(job.part, proven));
        if !proven.has_outputs() {
            let refusal = Refusal::of_outcome(id, &proven.statement().outcome, cost);
            if refusal.is_temporary() && self.reservation.is_some() {
                self.attempt.commit(Line::Refunded(job.part))?;
            }
            return Err(refusal);
        }
        (self.reserve_outputs)(proven.statement().run.map_or(0, |run| run.output_bytes.into()))?;
        let result = payer.client.result(proven, &payer.wallet)?;
        let mut proof = result.proof_with_input(job.order.input)?;
        if let Some(note) = job.note {
            proof = proof.with_note(note.clone()).map_err(not_proven)?;
        }
        payer.proofs.add(id, &proof, self.origin.retention)?;
        Ok(Proven { id, outputs: result.outputs().to_vec() })
    }
}
