//! Fits the [`FuelFormula`] of a text model to a few small runs on this machine.
//!
//! The fuel of a transformer is close to a polynomial in two lengths. Its coefficients are found one
//! after another, from the highest degree down, by finite differences in which the lower terms cancel.
//! All arithmetic is in integers, because the formula is part of the model's root.

use std::collections::BTreeMap;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::manifest::{InputSpec, ModelManifest};
use palisade_requests::cost::{JSON_BYTE_FUEL, PIECE_TOKENS};
use palisade_requests::{
    Card, Dtype, Factor, FuelFormula, FuelTerm, Generation, Logprobs, Prompt, Request, Task,
    Tensor, ports,
};
use palisade_sdk::Result;

use crate::engine::{LoadedModel, answer, inspect};

/// Kernels round lengths up to their tiles, so a job can take more than the polynomial says.
const MARGIN_PERCENT: i128 = 15;

/// The numbers of generated tokens, which an encoder ignores, and of input tokens.
type SampleSize = [u16; 2];
/// Positions in a [`SampleSize`].
const COUNT: usize = 0;
const LENGTH: usize = 1;
const FACTORS: [Factor; 2] = [Factor::Generated, Factor::Input];

/// One coefficient, and how it is measured.
struct FuelCoefficient {
    /// What it multiplies: a sum of products, each of a factor and some members of a [`SampleSize`].
    products: &'static [(i128, &'static [usize])],
    /// Weighted sums of runs. The one that gives the largest coefficient counts.
    differences: Vec<Vec<(i128, SampleSize)>>,
}

impl FuelCoefficient {
    fn at(&self, size: SampleSize) -> i128 {
        let product =
            |axes: &[usize]| axes.iter().map(|at| i128::from(size[*at])).product::<i128>();
        self.products.iter().map(|(factor, axes)| factor * product(axes)).sum()
    }
}

/// The formula for the graph of a model, whose `card` has none yet.
///
/// # Errors
/// If the model fails at one of the sizes, or this machine cannot run it.
pub(super) fn measure(
    manifest: &ModelManifest,
    card: &Card,
    loaded: &dyn LoadedModel,
) -> Result<FuelFormula> {
    // Nothing may end an answer early, and a model with a policy would take no tensors.
    let endless = Card {
        end_tokens: Vec::new(),
        policy: None,
        tokens_max: card.tokens_max.max(8),
        ..card.clone()
    };
    let manifest = &ModelManifest { card: endless.to_bytes(), ..manifest.clone() };
    let facts = inspect(loaded)?;
    let setup = [facts.graph_fuel, facts.text_fuel, manifest.card.len() as u64 * JSON_BYTE_FUEL];
    let run = |request: Request| -> Result<u64> {
        let (_, fuel) = answer(loaded, manifest, request).map_err(|problem| Problem {
            detail: format!("the model fails on a trial text: {}", problem.detail),
            ..problem
        })?;
        Ok(setup.into_iter().fold(fuel, u64::saturating_sub))
    };
    let unknowns = unknowns(card.task, card.tokens_max);
    let mut runs: BTreeMap<SampleSize, i128> = sizes(&unknowns).map(|size| (size, 0)).collect();
    for (size, used) in &mut runs {
        let request = match card.task {
            Task::Generation => generation_of(*size).into(),
            _ => tensors_of(manifest, size[LENGTH]),
        };
        *used = run(request)?.into();
    }
    let mut terms = fit(&unknowns, runs);
    if card.task == Task::Generation {
        let logprobs = Some(Logprobs { alternatives: 0, prompt: true });
        let plain = |length| run(generation_of([1, length]).into());
        let scoring =
            |length| match run(Generation { logprobs, ..generation_of([1, length]) }.into()) {
                // An export that gives only the last logits cannot score, and needs no fuel for it.
                Err(problem) if problem.code == ErrorCode::ModelRefused => Ok(0),
                scored => Ok::<_, Problem>(scored?.saturating_sub(plain(length)?)),
            };
        terms.extend(terms_of_pieces(&terms, plain(2)?));
        terms.extend(terms_of_scoring([scoring(2)?, scoring(4)?]));
    }
    Ok(FuelFormula { setup: facts.graph_fuel, terms })
}

/// The fitted runs read one piece. Each further piece costs at most as much to start as the `smallest`
/// request, and to copy the cache as a new token does.
fn terms_of_pieces(fitted: &[FuelTerm], smallest: u64) -> [FuelTerm; 2] {
    let cached =
        fitted.iter().find(|term| term.factors == FACTORS).map_or(0, |term| term.coefficient);
    [(smallest, 1), (cached / 2, 2)].map(|(fuel, degree)| FuelTerm {
        coefficient: fuel.div_ceil(PIECE_TOKENS.into()),
        factors: vec![Factor::Input; degree],
    })
}

/// From the fuel that 1 and 3 scored tokens add. The first makes the output matrix use another kernel.
/// The others are counted twice, which covers starting that kernel for each piece.
fn terms_of_scoring([one, three]: [u64; 2]) -> [FuelTerm; 2] {
    [
        FuelTerm { coefficient: one, factors: Vec::new() },
        FuelTerm { coefficient: three.saturating_sub(one), factors: vec![Factor::Scored] },
    ]
}

fn unknowns(task: Task, tokens_max: u32) -> Vec<FuelCoefficient> {
    let unit = u16::try_from(tokens_max / 5).unwrap_or(u16::MAX).clamp(1, 32);
    let short = unit;
    let middle = 2 * unit;
    let long = 4 * unit;
    let curvature = vec![(1, [1, long]), (-3, [1, middle]), (2, [1, short])];
    let slope = |from, to| vec![(1, to), (-1, from)];
    let unknown = |products, differences| FuelCoefficient { products, differences };
    let mut unknowns = vec![
        unknown(&[(1, &[LENGTH, LENGTH])], vec![curvature]),
        unknown(&[(1, &[LENGTH])], vec![slope([1, short], [1, long])]),
    ];
    if task == Task::Generation {
        // Each new token attends to the prompt and, on average, to half of the new ones.
        let attention = [slope([1, long], [2, long]), slope([2, short], [1, short])].concat();
        unknowns
            .insert(0, unknown(&[(2, &[COUNT, LENGTH]), (1, &[COUNT, COUNT])], vec![attention]));
        unknowns.push(unknown(&[(1, &[COUNT])], vec![slope([1, short], [2, short])]));
    }
    // The constant covers whatever is left of any run, also of the smallest jobs.
    let smallest = [1, 2, 7, 13].map(|length| [1, unit.min(length)]);
    let each_run = sizes(&unknowns).chain(smallest).map(|size| vec![(1, size)]).collect();
    unknowns.push(unknown(&[(1, &[])], each_run));
    unknowns
}

fn sizes(unknowns: &[FuelCoefficient]) -> impl Iterator<Item = SampleSize> {
    unknowns.iter().flat_map(|unknown| &unknown.differences).flatten().map(|(_, size)| *size)
}

/// `unexplained` begins as the fuel of each run.
fn fit(unknowns: &[FuelCoefficient], mut unexplained: BTreeMap<SampleSize, i128>) -> Vec<FuelTerm> {
    let mut terms = Vec::new();
    for unknown in unknowns {
        let quotients = unknown.differences.iter().map(|runs| {
            let fuel: i128 = runs.iter().map(|(weight, size)| weight * unexplained[size]).sum();
            fuel / runs.iter().map(|(weight, size)| weight * unknown.at(*size)).sum::<i128>()
        });
        let coefficient = quotients.fold(0, i128::max);
        for (size, fuel) in &mut unexplained {
            *fuel -= coefficient * unknown.at(*size);
        }
        let with_margin = coefficient * (100 + MARGIN_PERCENT) / 100 + 1;
        terms.extend(unknown.products.iter().map(|(factor, members)| FuelTerm {
            coefficient: u64::try_from(factor * with_margin).unwrap_or(u64::MAX),
            factors: members.iter().map(|member| FACTORS[*member]).collect(),
        }));
    }
    terms
}

fn generation_of([count, length]: SampleSize) -> Generation {
    Generation::new(Prompt::Tokens(vec![0; length.into()]), count.into())
}

/// Unlike a text, tensors have an exact number of tokens.
fn tensors_of(model: &ModelManifest, length: u16) -> Request {
    let tensor = |InputSpec { name, .. }: &InputSpec| Tensor {
        name: name.clone(),
        dtype: Dtype::I64,
        dims: vec![1, length.into()],
        elements: i64::from(name == ports::ATTENTION_MASK).to_le_bytes().repeat(length.into()),
    };
    model.inputs.iter().map(tensor).collect::<Vec<_>>().into()
}

#[cfg(test)]
mod tests {
    use palisade_requests::TokenCounts;

    use super::*;

    /// Fits a formula to `fuel`, and returns its limits as percentages of that, for small and huge jobs.
    fn percentages(task: Task, tokens_max: u32, fuel: fn(u64, u64) -> u64) -> [u64; 4] {
        let unknowns = unknowns(task, tokens_max);
        let runs = sizes(&unknowns).map(|size| (size, fuel(size[0].into(), size[1].into()).into()));
        let formula = FuelFormula { setup: 0, terms: fit(&unknowns, runs.collect()) };
        [[1, 1], [1, 8_000], [4_000, 1], [300, 300]].map(|[generated, input]| {
            formula.at(TokenCounts { input, generated, scored: 0 }).0 * 100 / fuel(generated, input)
        })
    }

    #[test]
    fn a_polynomial_is_found_from_small_runs() {
        let encoder = |_, length| 20_000_000 + length * (300_000 + 500 * length);
        let decoder = |new, prompt| {
            let tokens: u64 = (0..new).map(|step| 20_000_000 + 8_000 * (prompt + step)).sum();
            5_000_000 + prompt * (3_000_000 + 900 * prompt) + tokens
        };
        for tokens_max in [1, 77, u32::MAX] {
            assert_eq!(percentages(Task::Embedding, tokens_max, encoder), [115; 4]);
            assert_eq!(percentages(Task::Generation, tokens_max, decoder), [115; 4]);
        }
    }

    #[test]
    fn fuel_that_grows_ever_more_slowly_is_still_covered() {
        let found = percentages(Task::Embedding, 512, |_, length| (length << 40).isqrt());
        assert!(found.iter().all(|percent| *percent >= 100), "{found:?}");
    }
}
