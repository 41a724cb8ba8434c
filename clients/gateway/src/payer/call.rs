//! [`Call`]: one call of an API, which becomes requests, and those become the orders of the SDK.
//!
//! ```text
//! check all requests -> reserve memory -> split into orders -> reserve money -> run
//! ```
//! Everything that can be refused is refused before the first job is paid.

use std::slice;

use palisade_protocol::job::JobSecret;
use palisade_protocol::tx::fee_for;
use palisade_protocol::units::{Amount, Fuel};
use palisade_requests::{Request, Response, Task};
use palisade_sdk::{JobOrder, PriorityFee, SentJob, TrialRun};

use super::output_memory::OutputMemory;
use super::record::{Origin, Part};
use super::run::{Planned, Run};
use super::spending::Reservation;
use super::{Retention, Salt};
use crate::Gateway;
use crate::catalog::Served;
use crate::error::Result;
use crate::fields::Fields;
use crate::receipt::Finished;
use crate::request::HttpRequest;
use crate::request_id::RequestId;

/// An upper bound on the bytes of a job's transaction.
const TX_BYTES: usize = 512;

pub(crate) struct Call<'a> {
    gateway: &'a Gateway,
    http: &'a HttpRequest,
    served: &'a Served,
    fields: Fields<'a>,
    origin: Origin,
    terms: Terms,
}

/// What the caller of a single request may choose, within the gateway's limits.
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
        let (run, orders) = self.start(requests)?;
        let answers = run.all(&orders)?;
        let ids: Vec<RequestId> = answers.iter().map(|answer| answer.id).collect();
        self.gateway.payer.proofs.add_call(&ids, self.origin.retention)?;
        Ok(answers)
    }

    /// As [`Self::run`], for a caller that gets the proof and the costs.
    pub(crate) fn prove(&self, request: &Request) -> Result<Finished> {
        let (run, orders) = self.start(slice::from_ref(request))?;
        Ok(run.one(&orders[0], |finished, _| finished)?.remove(0))
    }

    /// Pays for a request. A later attempt at the same call gets its result.
    pub(crate) fn send(&self, request: &Request) -> Result<SentJob> {
        self.http.attempt().leave_open();
        let (run, orders) = self.start(slice::from_ref(request))?;
        run.send(&orders[0])
    }

    /// Whether an earlier attempt has signed a job for this request.
    pub(crate) fn is_signed(&self, request: &Request) -> bool {
        self.http.attempt().earlier(self.plan(0, slice::from_ref(request)).part).is_some()
    }

    fn start<'r>(&'r self, requests: &'r [Request]) -> Result<(Run<'r>, Vec<Planned<'r>>)> {
        let Self { gateway: Gateway { payer, checks, .. }, http, served, fields, origin, .. } =
            *self;
        for (at, request) in requests.iter().enumerate() {
            checks.check(served, request, at, fields)?;
        }
        let memory = OutputMemory::expect(http, served.card.as_ref(), requests)?;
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
        let (attempt, reservation) = (http.attempt(), self.reserve(&orders)?);
        let rent_fee = std::sync::OnceLock::new();
        Ok((Run { payer, attempt, origin, reservation, memory, fields, rent_fee }, orders))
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
        Planned { part: Part::of(&order, &secret), order, secret, first }
    }

    /// Sets aside the price of the orders that no earlier attempt has signed. Returns `None` for the
    /// replay of a call that has ended.
    fn reserve(&self, orders: &[Planned<'_>]) -> Result<Option<Reservation<'a>>> {
        let (payer, attempt) = (&self.gateway.payer, self.http.attempt());
        if attempt.is_replay(orders.iter().map(|planned| planned.part))? {
            return Ok(None);
        }
        let mut total = Amount::ZERO;
        for planned in orders.iter().filter(|planned| attempt.earlier(planned.part).is_none()) {
            let quote =
                payer.client.quote(&planned.order).map_err(|problem| payer.explain(problem))?;
            total = total.saturating_add(quote.price).saturating_add(fee_for(TX_BYTES, 1));
        }
        payer.spending.reserve(total, payer.limits.request).map(Some)
    }
}
