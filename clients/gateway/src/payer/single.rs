//! [`Single`]: a request for one job, whose caller sets the terms and gets the proof.

use std::sync::OnceLock;

use palisade_api::printable;
use palisade_proof::Proof;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::units::Amount;
use palisade_sdk::{PriorityFee, SentJob};

use super::record::Origin;
use super::run::{Planned, Run};
use super::{Attempt, Job, Payer, Salt};
use crate::catalog::Served;
use crate::error::Result;
use crate::receipt::{Attester, Receipt};

/// What a caller may choose, within the gateway's limits.
#[derive(Clone, Copy)]
pub(crate) struct Terms {
    pub(crate) max_price: Option<Amount>,
    /// `None` stands for the gateway's `--priority-fee`.
    pub(crate) priority_fee: Option<PriorityFee>,
}

/// A job whose end is proven, with the costs that its statement does not have.
pub(crate) struct Finished {
    pub(crate) proof: Proof,
    /// Of the job's transaction.
    pub(super) fee: Amount,
    /// Of the attempts that ran out of fuel.
    pub(super) earlier_cost: Amount,
    pub(super) rent: Amount,
}

pub(crate) struct Single<'a> {
    payer: &'a Payer,
    attempt: &'a Attempt,
    served: &'a Served,
    origin: Origin,
    job: Job,
    terms: Terms,
}

impl Finished {
    pub(crate) fn of(proof: Proof) -> Self {
        Self { proof, fee: Amount::ZERO, earlier_cost: Amount::ZERO, rent: Amount::ZERO }
    }
}

impl<'a> Single<'a> {
    /// Begins the request, or joins it. `plan` is as for [`Payer::run`].
    pub(crate) fn begin(
        payer: &'a Payer,
        attempt: &'a Attempt,
        served: &'a Served,
        terms: Terms,
        plan: impl FnOnce(&Salt) -> Job,
    ) -> Result<Self> {
        let origin = attempt.begin(payer.limits.retention)?;
        Ok(Self { payer, attempt, served, origin, job: plan(&origin.salt), terms })
    }

    /// Whether an earlier attempt has signed the job.
    pub(crate) fn is_signed(&self) -> bool {
        self.attempt.earlier(self.planned().part).is_some()
    }

    /// Pays for the job. A later attempt at the same request gets its result.
    pub(crate) fn send(self) -> Result<SentJob> {
        self.attempt.leave_open();
        let job = self.planned();
        self.start(&job, &|_| Ok(()))?.send(&job)
    }

    /// Pays for the job unless that is done, and waits for its outputs. `reserve_outputs` is as for
    /// [`Payer::run_reserving`].
    pub(crate) fn run(
        self,
        reserve_outputs: &(dyn Fn(u64) -> Result<()> + Sync),
    ) -> Result<Finished> {
        let job = self.planned();
        self.start(&job, reserve_outputs)?.one(&job)
    }

    fn planned(&self) -> Planned<'_> {
        let mut job = self.payer.order(self.served, &self.job);
        let spent = self.attempt.exhausted_cost();
        job.order.max_price = self.terms.max_price.map(|limit| limit.saturating_sub(spent));
        job.order.priority_fee = self.terms.priority_fee.unwrap_or(job.order.priority_fee);
        job
    }

    fn start<'r>(
        &'r self,
        job: &Planned<'_>,
        reserve_outputs: &'r (dyn Fn(u64) -> Result<()> + Sync),
    ) -> Result<Run<'r>> {
        let Self { payer, attempt, origin, .. } = *self;
        let reservation = payer.reserve(attempt, std::slice::from_ref(job))?;
        Ok(Run { payer, attempt, origin, reservation, reserve_outputs, rent_fee: OnceLock::new() })
    }
}

impl Payer {
    pub(crate) fn receipt(&self, finished: Finished) -> Receipt {
        let proof = finished.proof.without_input();
        let (statement, genesis) = (proof.statement(), self.client.genesis());
        let attester = |id: ValidatorId| {
            let known = genesis.validators.iter().find(|it| it.id(&genesis.chain_id) == id);
            let name = known.map(|it| printable(&it.moniker)).unwrap_or_default();
            Attester { id: id.to_text(), name }
        };
        Receipt {
            job: statement.job.to_string(),
            height: statement.height.0,
            outcome: printable(&statement.outcome),
            fuel: statement.run.map_or(0, |run| run.fuel.0),
            cost: statement.cost_max.saturating_add(finished.fee).0,
            earlier_cost: finished.earlier_cost.0,
            rent: finished.rent.0,
            validators: statement.attesters.iter().map(|it| attester(it.validator)).collect(),
            is_contested: statement.is_contested,
            checkpoint: proof.checkpoint().to_string(),
            proof: String::from_utf8(proof.to_bytes()).expect("a proof file is JSON"),
        }
    }
}
