//! What an order does when its first try is not enough: it sends a job again that nodes did not
//! admit, and follows a job that ran out of fuel with another. All of that shares one price limit.

use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Problem};
use palisade_clock::Deadline;
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::{Amount, Fuel};

use super::fuel::limit_max;
use super::{JobOrder, ProvenJob, Record};
use crate::payments::{Payment, is_not_admitted};
use crate::registry::{Rent, Tenancy};
use crate::transport::POLL_INTERVAL;
use crate::{Client, LeaseOrder, Result, Wallet};

/// What an order has spent before its current job.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Attempts {
    pub(super) rent: Rent,
    /// The proven cost of the jobs that ran out of fuel.
    pub(super) cost: Amount,
    /// The fuel limit of the last of them.
    pub(super) exhausted: Option<Fuel>,
}

impl Attempts {
    pub(super) fn spent(&self) -> Amount {
        self.cost.saturating_add(self.rent.expected)
    }

    /// What is left of the order's limit. The rent is not proven, so its maximum counts.
    pub(super) fn budget(&self, order: &JobOrder<'_>) -> Option<Amount> {
        order.max_price.map(|limit| limit.saturating_sub(self.cost).saturating_sub(self.rent.max))
    }

    pub(super) fn lease_order(&self, order: &JobOrder<'_>, job_price: Amount) -> LeaseOrder {
        let max_rent = self.budget(order).map(|budget| budget.saturating_sub(job_price));
        LeaseOrder { duration: None, max_rent }
    }
}

/// An order that is being carried out.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenOrder<'a> {
    pub(super) client: &'a Client,
    pub(super) wallet: &'a Wallet,
    pub(super) order: JobOrder<'a>,
    pub(super) attempts: Attempts,
}

impl<'a> OpenOrder<'a> {
    pub(super) fn new(client: &'a Client, wallet: &'a Wallet, order: JobOrder<'a>) -> Self {
        Self { client, wallet, order, attempts: Attempts::default() }
    }

    pub(super) fn make_ready(&mut self, job_price: Amount, record: Record<'_>) -> Result<()> {
        let order = self.attempts.lease_order(&self.order, job_price);
        let tenancy = Tenancy { wallet: self.wallet, model: self.order.model, order, job_price };
        let (paid, rent) = (self.client.make_ready(tenancy, record)?, &mut self.attempts.rent);
        rent.expected = rent.expected.saturating_add(paid.expected);
        rent.max = rent.max.saturating_add(paid.max);
        Ok(())
    }

    /// Sends a signed job again, and makes its model ready if nodes say that it is not.
    ///
    /// A node that has refused the job could still have it included, so it is never signed anew here.
    /// If the registration takes its nonce, the wait for the job finds the proof of that.
    pub(super) fn readmit(&mut self, payment: &Payment<'_>, record: Record<'_>) -> Result<()> {
        let (client, rent) = (self.client, self.attempts.rent);
        let job_price = match payment.tx.body() {
            Some(TxBody::SubmitJob(job)) => job.spec.max_price,
            _ => Amount::ZERO,
        };
        let lacks_model = |it: &Problem| is_not_admitted(it) && it.code != ErrorCode::JobQueueFull;
        let mut deadline = None::<Deadline>;
        loop {
            match client.send_again(payment) {
                Err(problem)
                    if lacks_model(&problem) && !deadline.is_some_and(|it| it.passed()) => {}
                sent => return sent,
            }
            if deadline.is_some() {
                // This node calls the model ready and refuses the job all the same.
                client.transport.leave();
                std::thread::sleep(POLL_INTERVAL);
            }
            if self.attempts.rent == rent {
                client.forget_lease(self.order.model);
                self.make_ready(job_price, record)?;
            }
            deadline.get_or_insert(Deadline::after(client.transport.timeouts().retry));
        }
    }

    /// Adds to the error of a refused job what was spent before, and the fee that a full queue asks for.
    pub(super) fn explain_refusal(&self, mut problem: Problem) -> Problem {
        self.client.forget_prices();
        if self.attempts.spent() > Amount::ZERO {
            let spent = format_pal(self.attempts.spent().0);
            problem.detail += &format!("; rent and earlier attempts have cost {spent}");
        }
        if problem.code == ErrorCode::JobQueueFull
            && let Ok(quote) = self.client.quote_next(&self.order, &self.attempts)
        {
            // All queued jobs lack holders then, and this one would have displaced them if it did not.
            if quote.suggested_priority_fee == Amount::ZERO && quote.queued_jobs > 0 {
                return problem.hint(
                    "This job was not charged. No fee would start it, because too few validators are \
                     available: palisade chain validators",
                );
            }
            let fee = format_pal(quote.suggested_priority_fee.0);
            problem.detail += &format!("; the node suggests a priority fee of {fee}");
            return problem.hint(
                "This job was not charged. Try again later, or outbid the queue: \
                 palisade job submit --priority-fee auto",
            );
        }
        problem
    }

    /// Learns from the end of the current job. Returns it with the costs of the whole order, or `None`
    /// if another job with more fuel is to follow.
    pub(super) fn conclude(&mut self, job: &ProvenJob) -> Option<ProvenJob> {
        let (client, order) = (self.client, &self.order);
        client.preparations.fuel.learn(order, job);
        if let Some(limit) = job.exhausted_limit().filter(|_| order.fuel_limit.is_none())
            && client.params().is_ok_and(|params| limit < limit_max(&params))
        {
            let cost = self.attempts.cost.saturating_add(job.cost());
            let next = Attempts { cost, exhausted: Some(limit), ..self.attempts };
            let text = format!("job {} ran out of its {limit} fuel", job.job());
            match client.quote_next(order, &next) {
                Ok(quote) => {
                    client.transport.progress(&format!("{text}: trying {}", quote.fuel_limit));
                    self.attempts = next;
                    return None;
                }
                Err(problem) => client.transport.progress(&format!("{text}; no retry: {problem}")),
            }
        }
        Some(job.clone().after(self.attempts))
    }
}
