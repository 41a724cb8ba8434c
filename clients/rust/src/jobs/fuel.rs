//! Chooses the fuel limit of a job whose order names none.
//!
//! Validators reserve the whole limit, so a generous one keeps other jobs from starting, while a job
//! with too low a limit is paid for and has no outputs. The limit comes from the first of these:
//!
//! 1. the formula in the model's card;
//! 2. an earlier job whose inputs had the same shapes;
//! 3. a [`TrialRun`], if the program contains the engine;
//! 4. the earlier jobs whose inputs were nearest in size;
//! 5. the largest limit with which the job is short.
//!
//! `tests/data/fuel_limits.json` has examples of these rules.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Mutex;

use palisade_proof::Card;
use palisade_protocol::digest::Digest;
use palisade_protocol::limits::FUEL_STEP;
use palisade_protocol::params::Params;
use palisade_protocol::units::Fuel;

use super::{JobOrder, ProvenJob};
use crate::{Result, lock};

/// The most models whose fuel is remembered, and the most shapes of each. The oldest is dropped first.
const MODELS_MAX: usize = 64;
const SHAPES_MAX: usize = 1_024;
/// The factor by which a limit grows after it was too low. All failed attempts together then use at
/// most a third of the last limit.
const GROWTH: u64 = 4;

/// Runs a job on this machine, in a program that contains the engine.
pub trait TrialRun: Sync {
    /// The fuel that the order needs.
    ///
    /// # Errors
    /// If the job would have no outputs. It is then not submitted.
    fn fuel(&self, order: &JobOrder<'_>, params: &Params) -> Result<Fuel>;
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

/// The dimensions of each input.
type Shapes = Vec<Vec<u64>>;
/// The root of a model, and the chosen outputs.
type ModelKey = (Digest, Vec<String>);

/// What a client has learnt about the fuel of its models.
#[derive(Debug, Default)]
pub(super) struct FuelPolicy(Mutex<VecDeque<(ModelKey, History)>>);

#[derive(Debug, Default)]
struct History {
    used: VecDeque<(Shapes, Fuel)>,
    is_card_too_low: bool,
}

/// The largest limit with which a job is short, and the largest of all.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    short: Fuel,
    max: Fuel,
}

impl FuelPolicy {
    /// The limit for an order. `exhausted` is that of its last attempt, which was too low.
    pub(super) fn limit(
        &self,
        order: &JobOrder<'_>,
        exhausted: Option<Fuel>,
        params: &Params,
    ) -> Result<FuelLimit> {
        let known = |fuel| Ok(FuelLimit { fuel, is_guess: false });
        if let Some(given) = order.fuel_limit {
            return known(given.rounded_up());
        }
        let (bounds, shapes) = (Bounds::of(order, params), shapes_of(order));
        let (is_card_too_low, same) =
            self.with(order, |history| (history.is_card_too_low, history.fuel_of(&shapes)));
        if let Some(fuel) = card_limit(order).filter(|_| !is_card_too_low && exhausted.is_none()) {
            return known(bounds.fit(fuel));
        }
        if let Some(trial) = order.trial {
            let may_suffice = |fuel: &Fuel| exhausted.is_none_or(|limit| *fuel > limit);
            // The limit is public, so it must not tell more than the rounded fuel does.
            let run = || trial.fuel(order, params).map(Fuel::rounded_up);
            let used = same.filter(may_suffice).map_or_else(run, Ok)?;
            self.with(order, |history| history.record(shapes.clone(), used));
            if may_suffice(&used) {
                return known(bounds.with_margin(used));
            }
        }
        match exhausted {
            Some(limit) => known(bounds.after(limit)),
            None => Ok(self.with(order, |history| history.estimate(&shapes, bounds))),
        }
    }

    /// Learns from the proven end of an order's job.
    pub(super) fn learn(&self, order: &JobOrder<'_>, job: &ProvenJob) {
        if let Some(run) = job.statement().run.as_ref().filter(|_| job.has_outputs()) {
            self.with(order, |history| history.record(shapes_of(order), run.fuel));
        } else if let Some(limit) = job.exhausted_limit()
            && card_limit(order).is_some_and(|of_card| of_card <= limit)
        {
            self.with(order, |history| history.is_card_too_low = true);
        }
    }

    fn with<T>(&self, order: &JobOrder<'_>, action: impl FnOnce(&mut History) -> T) -> T {
        let key = (order.model.root(), order.outputs.to_vec());
        let mut models = lock(&self.0);
        let position = models.iter().position(|(other, _)| *other == key).unwrap_or_else(|| {
            models.truncate(MODELS_MAX - 1);
            models.push_front((key, History::default()));
            0
        });
        action(&mut models[position].1)
    }
}

impl History {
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

    fn estimate(&self, shapes: &Shapes, bounds: Bounds) -> FuelLimit {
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
        let are_far = |smaller: u128, larger: u128| 4 * larger > 5 * smaller;
        let (fuel, is_guess) = match (below, above) {
            (Some((low, low_fuel)), Some((high, high_fuel))) if low < high => {
                ((low_fuel * (high - size) + high_fuel * (size - low)) / (high - low), false)
            }
            (_, Some((high, fuel))) => (fuel, are_far(size, high)),
            (Some((low, fuel)), None) => {
                ((fuel * size / low).saturating_mul(size.min(2 * low)) / low, are_far(low, size))
            }
            (None, None) => return None,
        };
        Some(FuelLimit { fuel: Fuel(u64::try_from(fuel).unwrap_or(u64::MAX)), is_guess })
    }
}

impl Bounds {
    fn of(order: &JobOrder<'_>, params: &Params) -> Self {
        let short = params.short_fuel_max(order.input.manifest.bundle.size);
        Self { short: short.unwrap_or(params.short_work_max), max: limit_max(params) }
    }

    fn fit(self, fuel: Fuel) -> Fuel {
        fuel.max(Fuel(1)).min(self.max).rounded_up()
    }

    /// Adds a quarter, but never so much that a short job becomes a long one.
    fn with_margin(self, fuel: Fuel) -> Fuel {
        let limit = fuel.saturating_add(Fuel(fuel.0 / 4));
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

fn card_limit(order: &JobOrder<'_>) -> Option<Fuel> {
    Card::from_bytes(&order.model.manifest.card)?.fuel.limit(&order.input.manifest.inputs)
}

fn shapes_of(order: &JobOrder<'_>) -> Shapes {
    order.input.manifest.inputs.iter().map(|tensor| tensor.dims.clone()).collect()
}

fn elements(shapes: &Shapes) -> u128 {
    let counts = shapes.iter().map(|dims| dims.iter().copied().fold(1, u64::saturating_mul));
    counts.fold(0, u64::saturating_add).max(1).into()
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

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
    fn limits_match_the_vectors_that_python_shares() {
        let Vectors { short, max, first, next } =
            serde_json::from_str(include_str!("../../tests/data/fuel_limits.json")).unwrap();
        let bounds = Bounds { short: Fuel(short), max: Fuel(max) };
        for First { case, known, shapes, limit, is_guess } in first {
            let mut history = History::default();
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
        let bounds = Bounds { short: Fuel(499_000_000), max: Fuel(60_000_000_000) };
        for (start, stride) in [(0, 1), (508, 508), (200, 191)] {
            let (mut history, mut guesses) = (History::default(), 0);
            for tokens in (0..509).map(|step| 4 + (start + step * stride) % 509) {
                let (shapes, needed) = (vec![vec![1, tokens]; 3], needed(tokens));
                let limit = history.estimate(&shapes, bounds);
                if limit.is_guess {
                    guesses += 1;
                    history.record(shapes, Fuel(needed).rounded_up());
                } else {
                    assert!((needed..2 * needed).contains(&limit.fuel.0), "{tokens}: {limit:?}");
                }
            }
            assert!(guesses <= crate::jobs::many::GUESSES_AWAITED_MAX, "{guesses}");
        }
    }
}
