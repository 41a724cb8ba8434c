//! Decides which requests share a job, and divides the job's limits among them.
//!
//! The limits of requests are part of a job's input. A retry must build that input again
//! to recognise a rejected job. So nothing here depends on what a client has learnt: the
//! input follows from the requests, the model's card, the order's earlier responses and the job's limits.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::iter::repeat_n;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::job::JobSecret;
use palisade_protocol::job_files::{RESPONSE_BYTES_MIN, RequestLimits, input_len};
use palisade_protocol::limits::REQUESTS_MAX;
use palisade_protocol::params::Params;
use palisade_protocol::statement::JobLimits;
use palisade_protocol::units::Fuel;
use palisade_requests::{Card, Request, RequestError, Response, Task};

use super::JobOrder;
use super::fuel::{GROWTH, limit_max};
use crate::client::Client;
use crate::error::Result;
use crate::models::{JobInput, ModelHandle, count_of};

/// The estimated fuel at which [`Client::split`] begins another job: about eight seconds. A job's base
/// price is negligible by then, and separate jobs can run at the same time.
const SPLIT_FUEL: Fuel = Fuel(8_000_000_000);
/// So many prompts stay in one job even beyond that, because validators read the weights once for a token of each.
const PROMPTS_TOGETHER: usize = 8;

/// What a request needs, as far as that is known.
#[derive(Clone, Copy, Debug)]
pub(super) struct Need {
    fuel: FuelNeed,
    response_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
enum FuelNeed {
    Enough(Fuel),
    MoreThan(Fuel),
}

/// The requests of an order that did not fit their limits, by their positions.
pub(super) type Needs = BTreeMap<usize, Need>;

/// The requests of one job.
#[derive(Debug)]
pub(super) struct Batch<'a> {
    pub(super) model: &'a ModelHandle,
    /// The position of each request in its order.
    pub(super) positions: Vec<usize>,
    pub(super) requests: Cow<'a, [Request]>,
    /// `None` if the order has tensors, whose fuel a card does not tell.
    pub(super) card: Option<Card>,
    pub(super) is_resubmission: bool,
    pub(super) input_bytes: u64,
    needs: Vec<Need>,
}

impl Client {
    /// Divides requests into consecutive parts that each fit one job. The parts
    /// depend only on the requests, the model and the chain's parameters.
    ///
    /// # Errors
    /// As [`ModelHandle::check_requests`] and [`Self::params`].
    pub fn split<'r>(
        &self,
        model: &ModelHandle,
        requests: &'r [Request],
    ) -> Result<Vec<&'r [Request]>> {
        model.check_requests(requests)?;
        Ok(model.split(requests, &self.params()?))
    }
}

impl ModelHandle {
    /// As [`Client::split`], for requests that are checked. It asks no node.
    #[must_use]
    pub fn split<'r>(&self, mut requests: &'r [Request], params: &Params) -> Vec<&'r [Request]> {
        let card = text_card(self, requests);
        let mut parts = Vec::new();
        let fuel_max = request_fuel_max(card.as_ref(), params);
        let generates = card.as_ref().is_some_and(|card| card.task == Task::Generation);
        let together = if generates { PROMPTS_TOGETHER } else { 0 };
        let needs = Need::estimate_all(requests, card.as_ref());
        while !requests.is_empty() {
            let left = requests.iter().zip(needs[needs.len() - requests.len()..].iter().copied());
            let prompts =
                count_fitting(left.clone().take(together), card.as_ref(), fuel_max, params);
            let count = count_fitting(left, card.as_ref(), SPLIT_FUEL.min(fuel_max), params);
            // A request that fits no job gets a part of its own, so the loop always advances.
            let count = count.max(prompts).max(1);
            parts.extend(requests.split_off(..count));
        }
        parts
    }
}

impl Need {
    fn estimate_all(requests: &[Request], card: Option<&Card>) -> Vec<Self> {
        let alike = requests.chunk_by(Request::has_limits_of);
        alike.flat_map(|alike| repeat_n(Self::estimate(&alike[0], card), alike.len())).collect()
    }

    fn estimate(request: &Request, card: Option<&Card>) -> Self {
        let (fuel, response_bytes) = card.map_or((Fuel(1), RESPONSE_BYTES_MIN), |card| {
            let tokens = request.estimate_tokens(card);
            (request.fuel(card, &tokens), request.response_bytes(card, &tokens))
        });
        Self { fuel: FuelNeed::Enough(fuel), response_bytes }
    }

    /// `None` if higher limits would not change the response. Otherwise one need exceeds its limit, so an
    /// order ends whatever validators answer.
    fn after(self, response: &Response, limits: RequestLimits) -> Option<Self> {
        match *response {
            Response::Error(RequestError::FuelExhausted { needed }) => {
                let needed = needed.map(Fuel).filter(|needed| *needed > limits.fuel);
                Some(self.with_fuel(
                    needed.map_or(FuelNeed::MoreThan(limits.fuel), FuelNeed::Enough),
                    limits,
                ))
            }
            Response::Error(RequestError::ResponseTooLarge { bytes })
                if bytes > limits.response_bytes =>
            {
                Some(Self { fuel: FuelNeed::Enough(limits.fuel), response_bytes: bytes })
            }
            _ => None,
        }
    }

    /// An estimate of the response may be more than any job allows, which must not prevent a resubmission.
    fn with_fuel(self, fuel: FuelNeed, limits: RequestLimits) -> Self {
        Self { fuel, response_bytes: self.response_bytes.min(limits.response_bytes) }
    }

    /// The fuel that the request should get.
    fn fuel(self) -> Fuel {
        match self.fuel {
            FuelNeed::Enough(fuel) => fuel,
            FuelNeed::MoreThan(fuel) => Fuel(fuel.0.saturating_mul(GROWTH)),
        }
        .max(Fuel(1))
    }

    fn may_fit_alone(self, fuel_max: Fuel, params: &Params) -> bool {
        let has_fuel = match self.fuel {
            FuelNeed::Enough(fuel) => fuel <= fuel_max,
            FuelNeed::MoreThan(fuel) => fuel < fuel_max,
        };
        has_fuel && self.response_bytes <= response_share(1, params)
    }
}

impl<'a> Batch<'a> {
    /// All requests of an order.
    pub(super) fn first(order: &JobOrder<'a>) -> Result<Self> {
        order.model.check_requests(order.requests)?;
        let card = text_card(order.model, order.requests);
        Ok(Self {
            model: order.model,
            positions: (0..order.requests.len()).collect(),
            requests: order.requests.into(),
            needs: Need::estimate_all(order.requests, card.as_ref()),
            input_bytes: input_bytes(order.requests, card.as_ref()),
            card,
            is_resubmission: false,
        })
    }

    /// As many of the requests that did not fit as one job takes; `None` if no job can answer any.
    pub(super) fn next(order: &JobOrder<'a>, needs: &Needs, params: &Params) -> Option<Self> {
        let card = text_card(order.model, order.requests);
        let fuel = request_fuel_max(card.as_ref(), params);
        let possible = needs.iter().filter(|(_, need)| need.may_fit_alone(fuel, params));
        let requests =
            possible.clone().map_while(|(at, need)| Some((order.requests.get(*at)?, *need)));
        let count = count_fitting(requests, card.as_ref(), fuel, params).max(1);
        Self::resubmission(order, needs, possible.take(count).map(|(at, _)| *at).collect())
    }

    /// `None` unless the positions are those of some requests that did not fit.
    pub(super) fn resubmission(
        order: &JobOrder<'a>,
        needs: &Needs,
        positions: Vec<usize>,
    ) -> Option<Self> {
        let entry = |at: &usize| Some((order.requests.get(*at)?.clone(), *needs.get(at)?));
        let (requests, needs): (Vec<_>, Vec<_>) =
            positions.iter().map(entry).collect::<Option<_>>()?;
        let card = text_card(order.model, order.requests);
        (!requests.is_empty()).then(|| Self {
            model: order.model,
            positions,
            input_bytes: input_bytes(&requests, card.as_ref()),
            requests: requests.into(),
            card,
            is_resubmission: true,
            needs,
        })
    }

    /// Rejects more requests or bytes than a job of this chain can have.
    pub(super) fn check_size(&self, params: &Params) -> Result<()> {
        let count = count_of(&self.requests);
        let bytes = self.input_bytes;
        let max = params.input_bytes_max;
        let text = if bytes > max {
            format!("{bytes} bytes of inputs, this chain allows {max}")
        } else if count > REQUESTS_MAX || response_share(count, params) < RESPONSE_BYTES_MIN {
            format!("{count} requests are too many for one job")
        } else {
            return Ok(());
        };
        Err(Problem::new(ErrorCode::InputRefused, text)
            .hint("Send several smaller jobs. In Rust, Client::split divides a list of requests."))
    }

    /// The fuel for opening the model, according to its card.
    pub(super) fn setup(&self) -> Fuel {
        setup(self.card.as_ref())
    }

    /// The fuel limit with which each request gets what it needs.
    pub(super) fn fuel(&self) -> Fuel {
        self.needs.iter().map(|need| need.fuel()).fold(self.setup(), Fuel::saturating_add)
    }

    /// The fuel that was too little, if nothing more is known about any of the requests.
    pub(super) fn exhausted(&self) -> Option<Fuel> {
        self.needs.iter().try_fold(self.setup(), |sum, need| match need.fuel {
            FuelNeed::MoreThan(fuel) => Some(sum.saturating_add(fuel)),
            FuelNeed::Enough(_) => None,
        })
    }

    /// Each request gets fuel in proportion to its need, and an equal share of the output.
    fn limits(&self, job: JobLimits) -> impl Iterator<Item = RequestLimits> {
        let equal = RequestLimits::share_of(job, count_of(&self.requests));
        let available = u128::from(job.fuel.saturating_sub(self.setup()).0);
        let needs = self.needs.iter().map(|need| u128::from(need.fuel().0));
        let total: u128 = needs.clone().sum();
        needs.map(move |need| {
            // This rounds down, so the shares never exceed the job's limit together. No need is zero, so
            // neither is `total`.
            let fuel = Fuel(u64::try_from(available * need / total).unwrap_or(u64::MAX));
            RequestLimits { fuel, ..equal }
        })
    }

    pub(super) fn input(&self, secret: &JobSecret, job: JobLimits) -> Result<JobInput> {
        JobInput::with_limits(secret, &self.requests, self.limits(job), self.input_bytes)
    }

    /// Updates `needs` with the responses of this batch's job.
    pub(super) fn note_responses(&self, job: JobLimits, responses: &[Response], needs: &mut Needs) {
        for (index, (limits, response)) in self.limits(job).zip(responses).enumerate() {
            match self.needs[index].after(response, limits) {
                Some(need) => needs.insert(self.positions[index], need),
                None => needs.remove(&self.positions[index]),
            };
        }
    }

    /// Updates `needs` after the whole job has run out of fuel.
    pub(super) fn note_exhaustion(&self, job: JobLimits, needs: &mut Needs) {
        for ((position, need), limits) in
            self.positions.iter().zip(&self.needs).zip(self.limits(job))
        {
            needs.insert(*position, need.with_fuel(FuelNeed::MoreThan(limits.fuel), limits));
        }
    }
}

/// How many of the first requests fit one job, if they may have `fuel_max` together.
fn count_fitting<'r>(
    requests: impl Iterator<Item = (&'r Request, Need)>,
    card: Option<&Card>,
    fuel_max: Fuel,
    params: &Params,
) -> usize {
    let mut fuel = Fuel::ZERO;
    let mut bytes = 0;
    let mut response_bytes = RESPONSE_BYTES_MIN;
    let fitting = requests.zip(1..=REQUESTS_MAX).take_while(|((request, need), count)| {
        fuel = fuel.saturating_add(need.fuel());
        bytes += request_bytes(request, card);
        response_bytes = response_bytes.max(need.response_bytes);
        fuel <= fuel_max
            && input_len(*count, bytes) <= params.input_bytes_max
            && response_bytes <= response_share(*count, params)
    });
    fitting.count()
}

fn text_card(model: &ModelHandle, requests: &[Request]) -> Option<Card> {
    model.card().filter(|_| requests.iter().all(|request| request.body.task() != Task::Tensors))
}

fn setup(card: Option<&Card>) -> Fuel {
    Fuel(card.map_or(0, |card| card.fuel.setup))
}

fn request_fuel_max(card: Option<&Card>, params: &Params) -> Fuel {
    limit_max(params).saturating_sub(setup(card))
}

fn response_share(count: u32, params: &Params) -> u64 {
    let job =
        JobLimits { fuel: Fuel::ZERO, output_bytes: params.output_bytes_max, memory_bytes: 0 };
    RequestLimits::share_of(job, count).response_bytes
}

fn input_bytes(requests: &[Request], card: Option<&Card>) -> u64 {
    input_len(count_of(requests), requests.iter().map(|one| request_bytes(one, card)).sum())
}

/// What a request adds to the input, with the padding that hides the values of a row.
fn request_bytes(request: &Request, card: Option<&Card>) -> u64 {
    let padded = card.map_or(0, |card| request.padded_bytes(card));
    padded.max(request.encoded_len() as u64)
}
