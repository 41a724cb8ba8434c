//! What clients pay: for seats, for a place in the queue, and for a place in the registry of models.

use bincode::{Decode, Encode};

use super::{Params, counted_bytes, scale_up};
use crate::attestation::Answer;
use crate::engine::load_work;
use crate::job::{Blame, JobSpec};
use crate::units::{Amount, Fuel};

const MILLION: u64 = 1_000_000;
/// Fuel that a job has reserved and not used costs its price divided by this.
const RESERVATION_DIVISOR: u64 = 10;
/// The protocol's fee, in percent of what the seats of a job are paid.
const PROTOCOL_FEE_PERCENT: u64 = 2;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// What it costs to push a model.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ModelPrice {
    /// Pays for sending the file to all validators. It is never refunded.
    pub fee: Amount,
    /// Stays locked for as long as the model is stored for its depositor.
    pub deposit: Amount,
}

impl ModelPrice {
    /// What the depositor's balance must cover.
    #[must_use]
    pub const fn total(self) -> Amount {
        self.fee.saturating_add(self.deposit)
    }
}

/// The parameters that determine the price of a seat. A job keeps the prices that applied when it
/// was submitted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Prices {
    seat_base: Amount,
    fuel_price_per_million: Amount,
    byte_price_per_mib: Amount,
}

impl Params {
    #[must_use]
    pub const fn prices(&self) -> Prices {
        let Self { seat_base, fuel_price_per_million, byte_price_per_mib, .. } = *self;
        Prices { seat_base, fuel_price_per_million, byte_price_per_mib }
    }

    #[must_use]
    pub const fn with_prices(&self, prices: Prices) -> Self {
        let Prices { seat_base, fuel_price_per_million, byte_price_per_mib } = prices;
        Self { seat_base, fuel_price_per_million, byte_price_per_mib, ..*self }
    }

    /// The price of one seat that uses this fuel, and this many bytes of input and output.
    #[must_use]
    pub fn seat_price(&self, fuel: Fuel, bytes: u64) -> Amount {
        // Both parts are rounded up, so splitting work into small jobs never makes it cheaper.
        let fuel = scale_up(fuel.0, self.fuel_price_per_million.0, MILLION);
        let bytes = scale_up(bytes, self.byte_price_per_mib.0, MIB);
        self.seat_base.saturating_add(Amount(fuel)).saturating_add(Amount(bytes))
    }

    /// The reward of a seat that has attested this final answer. `load` is the [`load_work`] of the model if
    /// the job pays for that, and otherwise zero.
    #[must_use]
    pub fn seat_reward(&self, spec: &JobSpec, answer: &Answer, load: Fuel) -> Amount {
        let bytes = spec.input.file_bytes.saturating_add(answer.output_bytes.into());
        self.seat_price(answer.fuel.saturating_add(load), bytes)
    }

    /// What a job with this final answer pays for the fuel that it has reserved on `seats` hosts and not used:
    /// a tenth of its price, rounded down for each seat.
    #[must_use]
    pub fn reservation_fee(&self, spec: &JobSpec, answer: &Answer, seats: u16) -> Amount {
        let unused = spec.fuel_limit.saturating_sub(answer.fuel);
        // The escrow covers the whole fuel limit at the full price, so it covers this fee too.
        times(self.fuel_price_per_million.share(unused.0, MILLION * RESERVATION_DIVISOR), seats)
    }

    /// The penalty for a job that failed through its own fault, such as a missing input. `seats` is
    /// the number of validators that it started with.
    #[must_use]
    pub fn blame_price(&self, spec: &JobSpec, blame: Blame, seats: u16) -> Amount {
        let fuel = match blame {
            Blame::Input => Fuel(spec.fuel_limit.0 / RESERVATION_DIVISOR),
            Blame::Run => self.work_with_load(spec),
        };
        times(self.seat_price(fuel, spec.input.file_bytes), seats)
    }

    fn work_with_load(&self, spec: &JobSpec) -> Fuel {
        self.work_of(spec).saturating_add(load_work(spec.model.file_bytes))
    }

    /// The most that one seat of this job can cost: with all of its work, the loading of its model,
    /// its input and the largest output that it allows.
    #[must_use]
    pub fn seat_price_max(&self, spec: &JobSpec) -> Amount {
        let bytes = spec.input.file_bytes.saturating_add(spec.params.out_bytes);
        self.seat_price(self.work_with_load(spec), bytes)
    }

    /// The least `max_price` that covers the job's priority fee and a first call of this many seats. The field
    /// `max_price` of `spec` is not read.
    #[must_use]
    pub fn price_min(&self, spec: &JobSpec, seats: u16) -> Amount {
        price_with_fee(self.seat_price_max(spec), seats).saturating_add(spec.priority_fee)
    }

    /// [`Self::price_min`] of the largest possible job without a priority fee.
    #[must_use]
    pub fn largest_price(&self, seats: u16) -> Amount {
        let bytes = self.input_bytes_max.saturating_add(self.output_bytes_max);
        let work = self.largest_work().saturating_add(load_work(self.model_bytes_max));
        price_with_fee(self.seat_price(work, bytes), seats)
    }

    /// The price of pushing a model to this many `validators`, whose registry has `other_bytes` of other
    /// models. `None` if the model does not fit.
    ///
    /// The fee is what an input of the model's size would earn each validator, so that pushing and removing
    /// models over and over costs more than it costs them.
    ///
    /// With `u` of `C` bytes taken, a byte counts `(C / (C − u))²` times, for fee and deposit alike. The
    /// mean of that factor over the bytes from `a` to `b` is `C / (C − a) · C / (C − b)`. So splitting a
    /// model into several saves nothing, and no amount of money takes the last byte. Each step is rounded up.
    #[must_use]
    pub fn model_price(
        &self,
        other_bytes: u64,
        model_bytes: u64,
        validators: usize,
    ) -> Option<ModelPrice> {
        let total = self.registry_bytes_max;
        let bytes = counted_bytes(model_bytes);
        let free_before = total.checked_sub(other_bytes)?;
        let free_after = free_before.checked_sub(bytes).filter(|free| *free > 0)?;
        let weighted = scale_up(scale_up(bytes, total, free_before), total, free_after);
        let one_transfer = Amount(scale_up(weighted, self.byte_price_per_mib.0, MIB));
        Some(ModelPrice {
            fee: times(one_transfer, u16::try_from(validators).unwrap_or(u16::MAX)),
            deposit: Amount(scale_up(weighted, self.deposit_per_gib.0, GIB)),
        })
    }
}

/// The priority in the queue that a fee buys for this much work: whole upal for each million of it.
///
/// Fractions do not count. Otherwise a fee of one upal would put a flood ahead of all clients that pay none.
#[must_use]
pub fn priority(fee: Amount, work: Fuel) -> u64 {
    fee.share(MILLION, work.0).0
}

/// The least fee that buys this [`priority`] for this much work.
#[must_use]
pub fn priority_fee_for(priority: u64, work: Fuel) -> Amount {
    // Rounded up, because `priority` rounds down.
    Amount(scale_up(priority, work.0, MILLION))
}

/// The protocol's fee on what the seats of a job are paid: two percent, rounded down.
#[must_use]
pub fn protocol_fee(paid: Amount) -> Amount {
    paid.share(PROTOCOL_FEE_PERCENT, 100)
}

/// What a client pays for this many seats at this price each, with the [`protocol_fee`].
#[must_use]
pub fn price_with_fee(seat_price: Amount, seats: u16) -> Amount {
    let paid = times(seat_price, seats);
    paid.saturating_add(protocol_fee(paid))
}

fn times(price: Amount, seats: u16) -> Amount {
    Amount(price.0.saturating_mul(seats.into()))
}
