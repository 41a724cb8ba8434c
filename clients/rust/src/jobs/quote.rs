//! Finds what a job would cost, and keeps that within the order's limit. Nothing is paid here.

use std::str::FromStr;
use std::time::Duration;

use palisade_api::amount::{format_pal, parse_amount};
use palisade_api::jobs::{JobPrice, PriceRequest};
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_clock::Deadline;
use palisade_protocol::call_order::first_call_max;
use palisade_protocol::digest::{Address, Digest};
use palisade_protocol::engine::{ENGINE_ONNX, ENGINE_PROBE};
use palisade_protocol::job::{JobParams, JobSpec};
use palisade_protocol::light_client::TrustedHeader;
use palisade_protocol::limits::JOB_EXPIRY_BLOCKS_MAX;
use palisade_protocol::manifest::{ManifestRef, ModelKind};
use palisade_protocol::params::{Access, Lane, Params};
use palisade_protocol::units::{Amount, Fuel, Height};

use super::batch::Batch;
use super::fuel::limit_max;
use super::{EXPIRY_BLOCKS, JobOrder};
use crate::client::Client;
use crate::error::Result;
use crate::outcome::{PriorCosts, PushCost};

/// Time for which a node's price is used for further jobs of the same size.
const PRICE_AGE_MAX: Duration = Duration::from_secs(10);
/// The shortest expiry. It counts from the current height, and a job starts in a later block.
const EXPIRY_BLOCKS_MIN: u64 = 2;

/// What a job pays to start before others. It is refunded only if the job is displaced from the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PriorityFee {
    Fixed(Amount),
    /// What a node suggests to start next. A node can lie, so this is at most what the order's
    /// `max_price` leaves, or without that limit at most the price of the job.
    Auto,
}

impl Default for PriorityFee {
    fn default() -> Self {
        Self::Fixed(Amount::ZERO)
    }
}

impl FromStr for PriorityFee {
    type Err = Problem;

    /// Parses `auto`, or an amount such as `0.01PAL`.
    fn from_str(text: &str) -> Result<Self> {
        match text {
            "auto" => Ok(Self::Auto),
            _ => parse_amount(text)
                .map(|upal| Self::Fixed(Amount(upal)))
                .map_err(|error| Problem::new(ErrorCode::Usage, format!("{error}, or auto"))),
        }
    }
}

/// The terms on which an order would be submitted now.
#[derive(Clone, Copy, Debug)]
pub struct Quote {
    pub fuel_limit: Fuel,
    pub lane: Lane,
    /// The amount that the job locks in escrow, including the model-loading fee and the priority
    /// fee. The unspent part is refunded.
    pub price: Amount,
    pub priority_fee: Amount,
    /// The fee with which the job would start next, as a node says.
    pub suggested_priority_fee: Amount,
    /// The jobs that wait in its lane, as a node says.
    pub queued_jobs: u64,
    /// What pushing the model would cost in addition; zero if the job does not need that.
    pub model_fee: Amount,
    /// What pushing the model would lock, until it is removed or dropped.
    pub model_deposit: Amount,
    /// Whether the fuel limit may be far off, so that further jobs should wait to learn from this one.
    pub is_fuel_guessed: bool,
    pub(super) expiry_blocks: u64,
}

impl Client {
    /// Checks an order, and finds its fuel limit and its cost. Where only members have access, it assumes
    /// that a stored model needs no further deposit; [`Self::quote_for`] checks that.
    ///
    /// # Errors
    /// `job.price_limit` or `model.price_too_high` if it exceeds the order's `max_price`,
    /// `model.not_registered` or `model.no_deposit` if the model would have to be pushed and lacks its file,
    /// `model.needs_upgrade`, and the errors of its trial run and of
    /// [`ModelHandle::check_requests`](crate::ModelHandle::check_requests).
    pub fn quote(&self, order: &JobOrder<'_>) -> Result<Quote> {
        self.quote_next(None, order, &Batch::first(order)?, &PriorCosts::default())
    }

    /// As [`Self::quote`], for an order that this account will pay for.
    pub fn quote_for(&self, account: Address, order: &JobOrder<'_>) -> Result<Quote> {
        self.quote_next(Some(account), order, &Batch::first(order)?, &PriorCosts::default())
    }

    pub(super) fn quote_next(
        &self,
        account: Option<Address>,
        order: &JobOrder<'_>,
        batch: &Batch<'_>,
        prior_costs: &PriorCosts,
    ) -> Result<Quote> {
        let params = self.params()?;
        check(order, &params)?;
        self.check_protocol(&order.model.manifest)?;
        batch.check_size(&params)?;
        let limit = self.preparations.fuel.limit(order, batch, &params)?;
        let spec = spec_of(batch, limit.fuel, &params);
        let offer = self.node_price(&spec, &params)?;
        let mut priority_fee = match order.priority_fee {
            PriorityFee::Fixed(fee) => fee,
            // It is chosen below, from what the job and the model leave of the limit.
            PriorityFee::Auto => Amount::ZERO,
        };
        let mut base = with_spare_seat(offer.max_price, &spec, &params);
        if let Some(budget) = prior_costs.budget(order)
            && base.saturating_add(priority_fee) > budget
        {
            // With too high a price, one node could stop a job that the others would accept.
            base = base.min(price_min(&self.catch_up()?, &spec, &params));
            let price = base.saturating_add(priority_fee);
            if price > budget {
                let price = format_pal(price.0);
                let budget = format_pal(budget.0);
                refuse!(
                    ErrorCode::JobPriceLimit,
                    "this job may cost up to {price}, but the limit leaves {budget}"
                );
            }
        }
        let push = match prior_costs.push {
            // An order pushes its model at most once.
            Some(_) => PushCost::default(),
            None => {
                let purpose = prior_costs.push_for(order, base.saturating_add(priority_fee));
                self.model_cost(account, order.model, purpose)?
            }
        };
        if order.priority_fee == PriorityFee::Auto {
            let others = base.saturating_add(push.max.fee);
            // The suggestion is not proven, so it is capped.
            let most =
                prior_costs.budget(order).map_or(base, |budget| budget.saturating_sub(others));
            priority_fee = offer.priority_fee.min(most);
        }
        Ok(Quote {
            fuel_limit: limit.fuel,
            lane: params.lane_of(&spec),
            price: base.saturating_add(priority_fee),
            priority_fee,
            suggested_priority_fee: offer.priority_fee,
            queued_jobs: offer.queued_jobs,
            model_fee: push.expected.fee,
            model_deposit: push.expected.deposit,
            is_fuel_guessed: limit.is_guess,
            expiry_blocks: order
                .expiry_blocks
                .unwrap_or(expiry_with_queue(&self.genesis.params, offer.queue_blocks)),
        })
    }

    /// The price depends on the number of validators that a first call needs, so a node is asked. Its
    /// answer is kept within what the parameters allow for the trusted and for the largest set.
    fn node_price(&self, spec: &JobSpec, params: &Params) -> Result<JobPrice> {
        let prices = &self.preparations.prices;
        let model_bytes = spec.model.file_bytes;
        let input_bytes = spec.input.file_bytes;
        let key = (spec.fuel_limit, spec.model_root(), input_bytes);
        if let Some((price, _)) = prices.lock().get(&key).filter(|(_, until)| !until.passed()) {
            return Ok(price.clone());
        }
        let output_bytes = Some(spec.params.out_bytes);
        let request = PriceRequest {
            fuel_limit: spec.fuel_limit,
            model_bytes,
            input_bytes,
            output_bytes,
            model_root: Some(spec.model_root()),
        };
        let mut price = self.transport.on_any_ready_node(|node| node.job_price(&request))?;
        // With too low a price, one node could make all the others reject the job.
        let least = |header: TrustedHeader| price_min(&header, spec, params);
        if price.max_price < least(self.trusted()?) {
            price.max_price = price.max_price.max(least(self.catch_up()?));
        }
        // With too high a price, one node could lock any amount in escrow.
        price.max_price = price.max_price.min(params.price_min(spec, seats_max(params)));
        let mut prices = prices.lock();
        prices.retain(|_, (_, until)| !until.passed());
        prices.insert(key, (price.clone(), Deadline::after(PRICE_AGE_MAX)));
        Ok(price)
    }

    /// Makes the next job ask for its price again. A rejected job may have had an outdated one.
    pub(crate) fn forget_prices(&self) {
        self.preparations.prices.lock().clear();
        *self.params.last.lock() = None;
    }
}

/// The least price with which the validators of this header accept a job.
fn price_min(header: &TrustedHeader, spec: &JobSpec, params: &Params) -> Amount {
    params.price_min(spec, first_call_max(header.set(), params.access))
}

fn seats_max(params: &Params) -> u16 {
    u16::try_from(params.validators_max).unwrap_or(u16::MAX)
}

/// Adds the price of one seat where only members validate. Two of three newcomers there raise the number of
/// seats that a job needs, which would fail the jobs that were signed just before. The unused part is refunded.
fn with_spare_seat(price: Amount, spec: &JobSpec, params: &Params) -> Amount {
    match params.access {
        Access::Open => price,
        Access::Members => {
            let mut prices = (1..=seats_max(params)).map(|seats| params.price_min(spec, seats));
            prices.find(|next| *next > price).unwrap_or(price)
        }
    }
}

/// Rejects what the ledger would reject only after the model's fee is paid.
fn check(order: &JobOrder<'_>, params: &Params) -> Result<()> {
    order.model.check_size(params)?;
    for (name, value, min, max) in [
        ("fuel limit", order.fuel_limit.map(|fuel| fuel.0), 1, limit_max(params).0),
        (
            "expiry",
            order.expiry_blocks,
            EXPIRY_BLOCKS_MIN,
            params.scaled_blocks(JOB_EXPIRY_BLOCKS_MAX),
        ),
    ] {
        if let Some(value) = value.filter(|value| !(min..=max).contains(value)) {
            let text = format!("{name} {value}: {min} to {max} allowed");
            return Err(Problem::new(ErrorCode::Usage, text).hint("palisade run --help"));
        }
    }
    Ok(())
}

/// The specification of a job, without what depends on its client, its secret, its price or the height.
pub(super) fn spec_of(batch: &Batch<'_>, fuel_limit: Fuel, params: &Params) -> JobSpec {
    JobSpec {
        model: batch.model.manifest.reference(),
        engine: match batch.model.manifest.kind {
            ModelKind::Onnx => ENGINE_ONNX,
            ModelKind::Probe => ENGINE_PROBE,
        },
        input: ManifestRef::new(batch.input_bytes, Digest::ZERO),
        input_proof: Digest::ZERO,
        params: JobParams::of(params),
        fuel_limit,
        max_price: Amount::ZERO,
        priority_fee: Amount::ZERO,
        expiry: Height::ZERO,
        listing: batch.model.listing.clone(),
    }
}

fn expiry_with_queue(params: &Params, queue_blocks: u64) -> u64 {
    let blocks = params.scaled_blocks(EXPIRY_BLOCKS).saturating_add(queue_blocks);
    blocks.min(params.scaled_blocks(JOB_EXPIRY_BLOCKS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_extends_the_expiry_up_to_the_ledgers_limit() {
        for (queue, expiry) in [(0, 500), (60, 560), (u64::MAX, JOB_EXPIRY_BLOCKS_MAX)] {
            assert_eq!(expiry_with_queue(&Params::network(), queue), expiry, "{queue}");
        }
        let fast = Params::network().with_block_interval(Access::Members.block_interval());
        for (queue, expiry) in [(0, 2_500), (60, 2_560), (u64::MAX, 50_000)] {
            assert_eq!(expiry_with_queue(&fast, queue), expiry, "{queue}");
        }
    }
}
