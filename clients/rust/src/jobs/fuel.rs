//! Chooses the fuel limit of a job whose order names none.
//!
//! Validators reserve the whole limit, so a generous one keeps other jobs from starting, while a job
//! with too low a limit is paid for and has to be repeated.
//!
//! For texts, the limit follows from the model's card and the number of tokens. That is estimated from bytes,
//! and raised if recent responses had more. For tensors, it comes from the first of these:
//!
//! 1. an earlier job whose inputs had the same shapes;
//! 2. a [`TrialRun`], if the program contains the engine;
//! 3. the earlier jobs whose inputs were nearest in size;
//! 4. the largest limit with which the job is short.
//!
//! `tests/data/fuel_limits.json` has examples of these rules.

use std::cmp::Reverse;
use std::fmt;

use palisade_protocol::limits::FUEL_STEP;
use palisade_protocol::params::Params;
use palisade_protocol::units::Fuel;
use palisade_requests::{Card, Request, RequestBody, Response};

use super::JobOrder;
use super::batch::Batch;
use crate::error::Result;
use crate::known::fuel::{FuelHistory, FuelPolicy, Shapes};
use crate::models::ModelHandle;
use crate::outcome::JobResult;

/// The most models whose fuel is remembered, and the most shapes of each. The oldest is dropped first.
const MODELS_MAX: usize = 64;
const SHAPES_MAX: usize = 1_024;
/// The factor by which a limit grows after it was too low. All failed attempts together then use at
/// most a third of the last limit.
pub(super) const GROWTH: u64 = 4;
/// The most that is added to an estimate of tokens. No text has much more than one token for each byte.
const EXTRA_TOKENS_PERCENT_MAX: u64 = 200;
/// English text has fewer tokens than this part of its estimate.
const LIKELY_TOKENS_PERCENT: u64 = 75;
/// The margin on measured fuel or tokens is this part of them: a quarter.
const MARGIN_DIVISOR: u64 = 4;
/// The percentage of the extra tokens that remains after each job whose texts had fewer.
const EXTRA_TOKENS_KEPT_PERCENT: u64 = 75;
/// An estimate from an input of another size is a guess if the larger exceeds this percentage of the smaller.
const NEAR_SIZE_PERCENT_MAX: u128 = 125;

/// Runs a job on this machine, in a program that contains the engine.
pub trait TrialRun: Sync {
    /// The fuel of a job with these requests, which are tensors.
    ///
    /// # Errors
    /// If a request would have no answer. The job is then not submitted.
    fn fuel(&self, model: &ModelHandle, requests: &[Request], params: &Params) -> Result<Fuel>;
}

impl fmt::Debug for dyn TrialRun + '_ {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TrialRun")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FuelLimit {
    pub(super) fuel: Fuel,
    /// Whether it may be far off, so that further jobs should wait to learn from this one.
    pub(super) is_guess: bool,
}

/// The largest limit with which a job is short, and the largest of all.
#[derive(Clone, Copy, Debug)]
struct FuelBounds {
    short: Fuel,
    max: Fuel,
}

impl FuelPolicy {
    /// The limit for the next job of an order.
    pub(super) fn limit(
        &self,
        order: &JobOrder<'_>,
        batch: &Batch<'_>,
        params: &Params,
    ) -> Result<FuelLimit> {
        let known = |fuel| Ok(FuelLimit { fuel, is_guess: false });
        if let Some(given) = order.fuel_limit {
            return known(given.rounded_up());
        }
        let bounds = FuelBounds::of(batch, params);
        let exhausted = batch.exhausted();
        match (&batch.card, exhausted) {
            (_, None) if batch.is_resubmission => known(bounds.fit(batch.fuel())),
            (Some(_), Some(limit)) => known(bounds.after(limit)),
            (Some(card), None) => known(self.limit_of_texts(batch, card, bounds)),
            (None, _) => self.limit_of_tensors(batch, order.trial, params),
        }
    }

    /// A job stays short if that is likely to suffice. A miss is cheap, because validators count the
    /// tokens before they run the model.
    fn limit_of_texts(&self, batch: &Batch<'_>, card: &Card, bounds: FuelBounds) -> Fuel {
        let fuel_at = |percent: u64| {
            let scale = |tokens: u32| {
                u32::try_from((u64::from(tokens) * percent).div_ceil(100))
                    .unwrap_or(u32::MAX)
                    .min(card.tokens_max)
            };
            let fuel = batch.requests.chunk_by(Request::has_limits_of).map(|alike| {
                let tokens: Vec<_> =
                    alike[0].estimate_tokens(card).into_iter().map(scale).collect();
                Fuel(alike[0].fuel(card, &tokens).0.saturating_mul(alike.len() as u64))
            });
            fuel.fold(batch.setup(), Fuel::saturating_add)
        };
        bounds.fit(match self.with(batch, |history| history.extra_tokens_percent) {
            0 if fuel_at(LIKELY_TOKENS_PERCENT) <= bounds.short => batch.fuel().min(bounds.short),
            extra => fuel_at(100 + extra),
        })
    }

    fn limit_of_tensors(
        &self,
        batch: &Batch<'_>,
        trial: Option<&dyn TrialRun>,
        params: &Params,
    ) -> Result<FuelLimit> {
        let known = |fuel| Ok(FuelLimit { fuel, is_guess: false });
        let bounds = FuelBounds::of(batch, params);
        let shapes = shapes_of(batch);
        let exhausted = batch.exhausted();
        if let Some(trial) = trial {
            let may_suffice = |fuel: &Fuel| exhausted.is_none_or(|limit| *fuel > limit);
            // The limit is public, so it must not tell more than the rounded fuel does.
            let run = || trial.fuel(batch.model, &batch.requests, params).map(Fuel::rounded_up);
            let same = self.with(batch, |history| history.fuel_of(&shapes));
            let used = same.filter(may_suffice).map_or_else(run, Ok)?;
            self.with(batch, |history| history.record(shapes.clone(), used));
            if may_suffice(&used) {
                return known(bounds.with_margin(used));
            }
        }
        match exhausted {
            Some(limit) => known(bounds.after(limit)),
            None => Ok(self.with(batch, |history| history.estimate(&shapes, bounds))),
        }
    }

    /// Learns from the responses of a job.
    pub(super) fn learn(&self, batch: &Batch<'_>, result: &JobResult) {
        let is_error = |response: &Response| matches!(response, Response::Error(_));
        if let Some(card) = &batch.card {
            let percents =
                batch.requests.iter().zip(&*result.responses).filter_map(|(request, response)| {
                    let estimate = request.estimate_tokens(card).into_iter().map(u64::from).sum();
                    (100 * u64::from(response.input()?.tokens)).checked_div(estimate)
                });
            if let Some(percent) = percents.max() {
                self.with(batch, |history| history.record_tokens(percent));
            }
        } else if let Some(run) = result.statement().run
            && !result.responses.iter().any(is_error)
        {
            // A request with an error may have stopped early, so its job would teach too low a figure.
            self.with(batch, |history| history.record(shapes_of(batch), run.fuel));
        }
    }

    fn with<T>(&self, batch: &Batch<'_>, action: impl FnOnce(&mut FuelHistory) -> T) -> T {
        let outputs = match batch.requests.first().map(|request| &request.body) {
            Some(RequestBody::Tensors { outputs, .. }) => outputs.clone(),
            _ => Vec::new(),
        };
        let key = (batch.model.root(), outputs);
        let mut models = self.0.lock();
        let position = models.iter().position(|(other, _)| *other == key).unwrap_or_else(|| {
            models.truncate(MODELS_MAX - 1);
            models.push_front((key, FuelHistory::default()));
            0
        });
        action(&mut models[position].1)
    }
}

impl FuelHistory {
    /// Notes that a text had this part of its estimated tokens. The effect of one odd text fades, so that it
    /// cannot make all later jobs reserve too much.
    fn record_tokens(&mut self, percent: u64) {
        let extra = if percent > 100 { percent + percent / MARGIN_DIVISOR - 100 } else { 0 };
        let faded = self.extra_tokens_percent * EXTRA_TOKENS_KEPT_PERCENT / 100;
        self.extra_tokens_percent = extra.min(EXTRA_TOKENS_PERCENT_MAX).max(faded);
    }

    fn fuel_of(&self, shapes: &Shapes) -> Option<Fuel> {
        self.used.iter().find(|(other, _)| other == shapes).map(|(_, fuel)| *fuel)
    }

    /// Keeps the highest fuel, because that of some models depends on the values of the input.
    fn record(&mut self, shapes: Shapes, fuel: Fuel) {
        if let Some((_, known)) = self.used.iter_mut().find(|(other, _)| *other == shapes) {
            *known = fuel.max(*known);
        } else {
            self.used.truncate(SHAPES_MAX - 1);
            self.used.push_front((shapes, fuel));
        }
    }

    fn estimate(&self, shapes: &Shapes, bounds: FuelBounds) -> FuelLimit {
        let same = self.fuel_of(shapes).map(|fuel| FuelLimit { fuel, is_guess: false });
        match same.or_else(|| self.nearest(elements(shapes))) {
            Some(found) => FuelLimit { fuel: bounds.with_margin(found.fuel), ..found },
            None => FuelLimit { fuel: bounds.fit(bounds.short), is_guess: true },
        }
    }

    /// The fuel for inputs with `size` elements. Fuel usually grows linearly or, with attention, a
    /// little faster, so the line between two known points is an upper bound.
    fn nearest(&self, size: u128) -> Option<FuelLimit> {
        let points = self.used.iter().map(|(shapes, fuel)| (elements(shapes), u128::from(fuel.0)));
        let below = points.clone().filter(|(other, _)| *other <= size).max();
        let above = points.filter(|(other, _)| *other >= size);
        let above = above.min_by_key(|&(other, fuel)| (other, Reverse(fuel)));
        let are_far = |smaller: u128, larger: u128| 100 * larger > NEAR_SIZE_PERCENT_MAX * smaller;
        let (fuel, is_guess) = match (below, above) {
            (Some((low, low_fuel)), Some((high, high_fuel))) if low < high => {
                ((low_fuel * (high - size) + high_fuel * (size - low)) / (high - low), false)
            }
            (_, Some((high, fuel))) => (fuel, are_far(size, high)),
            // Beyond the largest known input, fuel is assumed to grow with the square of the size up to
            // twice that size, and linearly from there.
            (Some((low, fuel)), None) => {
                ((fuel * size / low).saturating_mul(size.min(2 * low)) / low, are_far(low, size))
            }
            (None, None) => return None,
        };
        Some(FuelLimit { fuel: Fuel(u64::try_from(fuel).unwrap_or(u64::MAX)), is_guess })
    }
}

impl FuelBounds {
    fn of(batch: &Batch<'_>, params: &Params) -> Self {
        let short = params.short_fuel_max(batch.input_bytes);
        Self { short: short.unwrap_or(params.short_work_max), max: limit_max(params) }
    }

    fn fit(self, fuel: Fuel) -> Fuel {
        fuel.max(Fuel(1)).min(self.max).rounded_up()
    }

    /// Adds a quarter, but never so much that a short job becomes a long one.
    fn with_margin(self, fuel: Fuel) -> Fuel {
        let limit = fuel.saturating_add(Fuel(fuel.0 / MARGIN_DIVISOR));
        self.fit(if fuel <= self.short { limit.min(self.short) } else { limit })
    }

    fn after(self, exhausted: Fuel) -> Fuel {
        self.fit(Fuel(exhausted.0.saturating_mul(GROWTH)).max(self.short))
    }
}

/// The largest limit that the ledger accepts.
pub(super) const fn limit_max(params: &Params) -> Fuel {
    Fuel(params.job_fuel_max.0 / FUEL_STEP * FUEL_STEP)
}

fn shapes_of(batch: &Batch<'_>) -> Shapes {
    let count = [batch.requests.len() as u64];
    let shapes = |request: &Request| {
        request.tensors().iter().map(|tensor| [&count, &tensor.dims[..]].concat()).collect()
    };
    batch.requests.iter().map(shapes).max_by_key(elements).unwrap_or_default()
}

fn elements(shapes: &Shapes) -> u128 {
    let counts = shapes.iter().map(|dims| dims.iter().copied().fold(1, u64::saturating_mul));
    counts.fold(0, u64::saturating_add).max(1).into()
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    /// The most jobs with a guessed limit that a bulk call should have to wait for.
    const GUESSES_MAX: usize = 32;

    #[derive(Deserialize)]
    struct Vectors {
        short: u64,
        max: u64,
        first: Vec<First>,
        next: Vec<(u64, u64)>,
    }

    #[derive(Deserialize)]
    struct First {
        case: String,
        known: Vec<(Shapes, u64)>,
        shapes: Shapes,
        limit: u64,
        is_guess: bool,
    }

    #[test]
    fn limits_match_the_vectors() {
        let Vectors { short, max, first, next } =
            serde_json::from_str(include_str!("../../tests/data/fuel_limits.json")).unwrap();
        let bounds = FuelBounds { short: Fuel(short), max: Fuel(max) };
        for First { case, known, shapes, limit, is_guess } in first {
            let mut history = FuelHistory::default();
            known.into_iter().for_each(|(shapes, fuel)| history.record(shapes, Fuel(fuel)));
            let expected = FuelLimit { fuel: Fuel(limit), is_guess };
            assert_eq!(history.estimate(&shapes, bounds), expected, "{case}");
        }
        for (exhausted, limit) in next {
            assert_eq!(bounds.after(Fuel(exhausted)), Fuel(limit));
        }
    }

    /// The fuel has the form of a text encoder's. As in a bulk call, only guesses are learnt from.
    #[test]
    fn texts_of_all_lengths_reserve_less_than_twice_their_fuel_in_any_order() {
        let needed = |tokens: u64| 3_000_000 + 1_200_000 * tokens + 700 * tokens * tokens;
        let bounds = FuelBounds { short: Fuel(499_000_000), max: Fuel(60_000_000_000) };
        for (start, stride) in [(0, 1), (508, 508), (200, 191)] {
            let mut history = FuelHistory::default();
            let mut guesses = 0;
            for tokens in (0..509).map(|step| 4 + (start + step * stride) % 509) {
                let shapes = vec![vec![1, tokens]; 3];
                let needed = needed(tokens);
                let limit = history.estimate(&shapes, bounds);
                if limit.is_guess {
                    guesses += 1;
                    history.record(shapes, Fuel(needed).rounded_up());
                } else {
                    assert!((needed..2 * needed).contains(&limit.fuel.0), "{tokens}: {limit:?}");
                }
            }
            assert!(guesses <= GUESSES_MAX, "{guesses}");
        }
    }
}
