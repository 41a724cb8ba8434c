//! Finds a fuel limit for a job without computing every answer twice.
//!
//! A job pays for the fuel that it uses, but locks the price of its limit, and fails at a cost if the
//! limit is too low. For a model of text, a few runs on this machine give the fuel as a polynomial of the
//! lengths. Any other model runs here once for each shape of its inputs.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_proof::Task;
use palisade_protocol::params::Params;
use palisade_protocol::result::decode_blob;
use palisade_protocol::units::Fuel;
use palisade_runner::{RunnerResult, Trial};
use palisade_sdk::{Input, Model, Result};

use crate::lock;
use crate::text::{Sampling, TextCodec};

/// What a polynomial's value is multiplied by. Kernels round lengths up to their tiles.
const MARGIN: f64 = 1.15;
/// The most shapes whose fuel is remembered.
const SHAPES_MAX: usize = 1024;

/// The shapes of a job's inputs, and the names of its outputs.
type Shapes = (Vec<Vec<u64>>, Vec<String>);

/// Runs a model on this machine.
pub(crate) struct Meter {
    trial: Trial,
    known: Mutex<BTreeMap<Shapes, Fuel>>,
    depends_on_values: AtomicBool,
}

impl Meter {
    pub(crate) fn new(model: &Model) -> Result<Self> {
        let trial = Trial::load(model.manifest.clone(), model.file.clone())
            .map_err(|error| Problem::new(ErrorCode::CheckModels, error))?;
        Ok(Self { trial, known: Mutex::default(), depends_on_values: AtomicBool::new(false) })
    }

    /// Twice the fuel of a run with these shapes, within the chain's limit.
    ///
    /// # Errors
    /// `input.refused` if that run was made now and has failed.
    pub(crate) fn limit(&self, input: &Input, outputs: &[String], params: &Params) -> Result<Fuel> {
        let dims = input.manifest.inputs.iter().map(|tensor| tensor.dims.clone());
        let shapes = (dims.collect(), outputs.to_vec());
        let known = lock(&self.known).get(&shapes).copied();
        let fuel = match known.filter(|_| !self.depends_on_values.load(Ordering::Relaxed)) {
            Some(fuel) => fuel,
            None => self.run(input, outputs, params)?.0,
        };
        let mut known = lock(&self.known);
        if known.len() >= SHAPES_MAX {
            known.clear();
        }
        known.insert(shapes, fuel);
        Ok(Fuel(fuel.0.saturating_mul(2).max(1)).min(params.job_fuel_max))
    }

    /// Makes every further input run here first, because a paid job has failed although one with its
    /// shapes did not.
    pub(crate) fn distrust_shapes(&self) {
        self.depends_on_values.store(true, Ordering::Relaxed);
    }

    /// The fuel of a run, and the length of the last axis of its first output.
    fn run(&self, input: &Input, outputs: &[String], params: &Params) -> Result<(Fuel, u64)> {
        let report = self.trial.run(&input.manifest, &input.bundle, outputs, params);
        match report.result {
            RunnerResult::Completed { fuel, blob } => {
                let outputs = decode_blob(&blob).unwrap_or_default();
                Ok((
                    fuel,
                    outputs.first().and_then(|first| first.dims.last().copied()).unwrap_or(0),
                ))
            }
            RunnerResult::Failed { outcome, .. } => {
                refuse!(ErrorCode::InputRefused, "{}: {}", outcome.name(), report.remark)
            }
            _ => refuse!(ErrorCode::Internal, "a trial run has failed: {}", report.remark),
        }
    }
}

/// The coefficients of 1, x and x². None is negative, so the value never falls.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Quadratic([f64; 3]);

impl Quadratic {
    /// The parabola through three points, by Newton's divided differences.
    fn through([(x0, y0), (x1, y1), (x2, y2)]: [(f64, f64); 3]) -> Self {
        let (left, right) = ((y1 - y0) / (x1 - x0), (y2 - y1) / (x2 - x1));
        let square = ((right - left) / (x2 - x0)).max(0.0);
        let linear = (left - square * (x0 + x1)).max(0.0);
        Self([(y0 - linear * x0 - square * x0 * x0).max(0.0), linear, square])
    }

    fn at(self, x: f64) -> f64 {
        self.0[0] + (self.0[1] + self.0[2] * x) * x
    }
}

/// The fuel of a model of text.
#[derive(Debug)]
pub(crate) struct TextFuel {
    /// Of a job, whatever its size.
    fixed: f64,
    /// Of one text or prompt, by its tokens.
    row: Quadratic,
    /// Of a further generated token, by the tokens before it.
    token: Quadratic,
    /// The length of an embedding.
    pub(crate) dimensions: u64,
}

impl TextFuel {
    pub(crate) fn measure(meter: &Meter, codec: &TextCodec, params: &Params) -> Result<Self> {
        let unit = (codec.config.tokens_max / 5).clamp(1, 32);
        let lengths = [unit, 2 * unit, 4 * unit];
        let run = |input: Result<Input>| {
            let (fuel, length) = meter.run(&input?, &[], params)?;
            Ok::<_, Problem>((fuel.0 as f64, length))
        };
        let fit =
            |fuel: [f64; 3]| Quadratic::through([0, 1, 2].map(|at| (lengths[at].into(), fuel[at])));
        let ids = |length: u32| vec![0; length as usize];
        if codec.card.task == Task::Embedding {
            let embed = |rows, length| run(codec.embedding_input(&vec![ids(length); rows]));
            let (single, dimensions) = embed(1, unit)?;
            let pairs = [embed(2, lengths[0])?.0, embed(2, lengths[1])?.0, embed(2, lengths[2])?.0];
            let shared = (2.0 * pairs[0] - embed(4, unit)?.0).max(0.0);
            let row = fit(pairs.map(|fuel| (fuel - shared) / 2.0));
            return Ok(Self {
                fixed: single.max(shared),
                row,
                token: Quadratic([0.0; 3]),
                dimensions,
            });
        }
        // A `top_p` below 1 costs more.
        let generate = |length, max_tokens| {
            let sampling = Sampling { max_tokens, temperature: 1.0, top_p: 0.5, seed: 0 };
            run(codec.generation_input(&ids(length), &sampling, &[])).map(|(fuel, _)| fuel)
        };
        let first = [generate(lengths[0], 1)?, generate(lengths[1], 1)?, generate(lengths[2], 1)?];
        let early = generate(lengths[0], 2)? - first[0];
        let slope = (generate(lengths[2], 2)? - first[2] - early).max(0.0) / f64::from(3 * unit);
        let token = Quadratic([early - slope * f64::from(unit), slope, 0.0]);
        Ok(Self { fixed: first[0], row: fit(first), token, dimensions: 0 })
    }

    /// The limit for `rows` texts that are padded to `length` tokens.
    pub(crate) fn of_embedding(&self, rows: usize, length: usize) -> Fuel {
        with_margin(self.fixed + rows as f64 * self.row.at(length as f64))
    }

    pub(crate) fn of_generation(&self, prompt: usize, new_tokens: u32) -> Fuel {
        let (prompt, new) = (prompt as f64, f64::from(new_tokens));
        with_margin(self.fixed + self.row.at(prompt) + new * self.token.at(prompt + new / 2.0))
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
fn with_margin(fuel: f64) -> Fuel {
    Fuel((fuel * MARGIN).ceil() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parabola_is_found_and_never_bends_down() {
        let through = |f: fn(f64) -> f64| Quadratic::through([1.0, 2.0, 4.0].map(|x| (x, f(x))));
        assert_eq!(through(|x| 7.0 + 5.0 * x + 3.0 * x * x), Quadratic([7.0, 5.0, 3.0]));
        let concave = through(f64::sqrt);
        assert!([2.0, 4.0, 1000.0].iter().all(|x| concave.at(*x) >= x.sqrt() - 1e-9));
    }
}
