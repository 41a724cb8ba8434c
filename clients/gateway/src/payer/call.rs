//! [`Call`]: one call of an API, which becomes requests, and those become the orders of the SDK.
//!
//! ```text
//! check all requests -> reserve memory -> split into orders -> gather, or reserve money -> run
//! ```
//! Everything that can be refused is refused before the first job is paid.

use palisade_protocol::job::JobSecret;
use palisade_protocol::units::{Amount, Fuel};
use palisade_requests::{Request, Response, Task};
use palisade_sdk::{JobOrder, PriorityFee, SentJob, TrialRun};

use super::output_memory::OutputMemory;
use super::record::{JobKey, Origin};
use super::run::{Planned, Run};
use super::shared_job::Fate;
use super::{Retention, Salt};
use crate::Gateway;
use crate::catalog::Served;
use crate::error::{Refusal, Result};
use crate::faults::Fault;
use crate::fields::Fields;
use crate::metadata::with_header_reference;
use crate::receipt::Finished;
use crate::request::HttpRequest;
use crate::request_id::RequestId;

pub(crate) struct Call<'a> {
    gateway: &'a Gateway,
    http: &'a HttpRequest,
    served: &'a Served,
    fields: Fields<'a>,
    origin: Origin,
    terms: Terms,
}

/// What the caller may choose for each job, within the gateway's limits.
#[derive(Clone, Copy, Default)]
pub(crate) struct Terms {
    /// `None` leaves it to the SDK.
    pub(crate) fuel_limit: Option<Fuel>,
    pub(crate) max_price: Option<Amount>,
    /// `None` stands for the gateway's `--priority-fee`.
    pub(crate) priority_fee: Option<PriorityFee>,
}

/// A verified response, which is not an error.
pub(crate) struct Answer {
    pub(crate) id: RequestId,
    pub(crate) response: Response,
}

impl<'a> Call<'a> {
    /// Begins a call, or joins it if this is a retry. `store` is the caller's field of that name.
    pub(crate) fn begin(
        gateway: &'a Gateway,
        http: &'a HttpRequest,
        served: &'a Served,
        store: Option<bool>,
        fields: Fields<'a>,
    ) -> Result<Self> {
        let retention =
            if gateway.payer.stores(store) { Retention::Disk } else { Retention::Memory };
        let origin = http.attempt().begin(retention)?;
        Ok(Self { gateway, http, served, fields, origin, terms: Terms::default() })
    }

    pub(crate) fn with_terms(self, terms: Terms) -> Self {
        Self { terms, ..self }
    }

    /// A retry gets the same salt, and must make the same requests of it.
    pub(crate) fn salt(&self) -> &Salt {
        &self.origin.salt
    }

    /// Returns an answer for each request, in the same order. It pays for no job that an earlier
    /// attempt has signed.
    pub(crate) fn run(&self, requests: &[Request]) -> Result<Vec<Answer>> {
        let Self { gateway: Gateway { payer, .. }, http, served, fields, origin, .. } = *self;
        let requests = with_header_reference(http, requests)?;
        let (orders, memory) = self.prepare(&requests)?;
        self.inject_fault(&orders, |_| true)?;
        let read = |at, finished: Finished| {
            let response = finished.answer(at, fields)?;
            Ok(Answer { id: RequestId::of(&finished.proof), response })
        };
        let fate = match &orders[..] {
            [order] if self.terms.fuel_limit.is_none() => {
                payer.gather(http.attempt(), origin, served, order)?
            }
            _ => Fate::ALONE,
        };
        let answers = match fate {
            Fate::Answered(all) => {
                all.into_iter().enumerate().map(|(at, one)| read(at, one)).collect::<Result<_>>()?
            }
            Fate::Alone { superseded, _running } => {
                let answers = self.start(&orders, memory).and_then(|run| run.all(&orders, read));
                if answers.as_ref().err().is_none_or(Refusal::is_paid_failure) {
                    superseded.into_iter().try_for_each(|id| payer.proofs.delete(id))?;
                }
                answers?
            }
        };
        let ids: Vec<RequestId> = answers.iter().map(|answer| answer.id).collect();
        payer.proofs.add_call(&ids, origin.retention)?;
        Ok(answers)
    }

    /// As [`Self::run`], for a caller that gets the proofs and the costs, and therefore jobs of its own.
    /// A response may be an error.
    pub(crate) fn prove(&self, requests: &[Request]) -> Result<Vec<Finished>> {
        let (orders, memory) = self.prepare(requests)?;
        self.inject_fault(&orders, |_| true)?;
        self.start(&orders, memory)?.all(&orders, |_, finished| Ok(finished))
    }

    /// What the jobs with these proofs have cost, with their fees and the attempts before them.
    pub(crate) fn cost(&self, all: &[Finished]) -> Amount {
        let cost = |job| {
            let last = all.iter().find(|one| one.proof.statement().job == job)?;
            Some(
                last.proof
                    .statement()
                    .cost_max
                    .saturating_add(last.fee)
                    .saturating_add(last.earlier_cost),
            )
        };
        self.http
            .attempt()
            .last_jobs()
            .into_iter()
            .filter_map(cost)
            .fold(Amount::ZERO, Amount::saturating_add)
    }

    /// Pays for the first job. A later attempt at the same call gets the results.
    pub(crate) fn send(&self, requests: &[Request]) -> Result<SentJob> {
        self.http.attempt().leave_open();
        let (orders, memory) = self.prepare(requests)?;
        self.inject_fault(&orders, |fault| !fault.concerns_result())?;
        self.start(&orders, memory)?.send(&orders[0])
    }

    /// Whether an earlier attempt has signed a job for these requests.
    pub(crate) fn is_signed(&self, requests: &[Request]) -> Result<bool> {
        Ok(self.http.attempt().recorded_job(self.split(requests)?[0].job_key).is_some())
    }

    /// Fails if a test has asked for a fault that `applies` to this call.
    fn inject_fault(&self, orders: &[Planned<'_>], applies: fn(&Fault) -> bool) -> Result<()> {
        let (Gateway { payer, faults, .. }, attempt) = (self.gateway, self.http.attempt());
        let fault = *self.http.fault.get_or_init(|| faults.take(applies));
        let (Some(fault), Some(first)) = (fault, orders.first()) else { return Ok(()) };
        payer.inject(fault, attempt, first, || {
            let run = Run::new(payer, attempt, self.origin, orders, None)?;
            Ok(run.all(orders, |_, finished| Ok(finished))?.remove(0))
        })
    }

    fn prepare<'r>(
        &'r self,
        requests: &'r [Request],
    ) -> Result<(Vec<Planned<'r>>, OutputMemory<'a>)> {
        self.gateway.checks.check_all(self.served, requests, self.fields)?;
        let memory = OutputMemory::expect(self.http, self.served.card.as_ref(), requests)?;
        Ok((self.split(requests)?, memory))
    }

    fn start(&self, orders: &[Planned<'_>], memory: OutputMemory<'a>) -> Result<Run<'a>> {
        Run::new(&self.gateway.payer, self.http.attempt(), self.origin, orders, Some(memory))
    }

    fn split<'r>(&'r self, requests: &'r [Request]) -> Result<Vec<Planned<'r>>> {
        let (payer, served) = (&self.gateway.payer, self.served);
        // The requests of a job run in turn, and generating takes long.
        let groups = if requests.len() == 1 || served.task() == Task::Generation {
            requests.chunks(1).collect()
        } else {
            payer.client.split(&served.model, requests).map_err(|problem| payer.explain(problem))?
        };
        let (mut orders, mut first) = (Vec::new(), 0);
        for group in groups {
            orders.push(self.plan(first, group));
            first += group.len();
        }
        Ok(orders)
    }

    fn plan<'r>(&'r self, first: usize, requests: &'r [Request]) -> Planned<'r> {
        let Gateway { payer, trials, .. } = self.gateway;
        let mut order = JobOrder::new(&self.served.model, requests);
        order.fuel_limit = self.terms.fuel_limit;
        // The reservation enforces the gateway's own limits. As `max_price`, a lying node could claim
        // all of them as the priority fee.
        order.max_price = self.terms.max_price;
        order.priority_fee = self.terms.priority_fee.unwrap_or(payer.limits.priority_fee);
        order.trial = self.served.has_trials.then_some(trials as &dyn TrialRun);
        let secret = JobSecret(self.salt().derive(&format!("job {first}")));
        Planned { job_key: JobKey::of(&order, &secret), order, secret, first }
    }
}
