//! Fits the [`FuelFormula`] of a text model to a few small runs on this machine.
//!
//! The fuel of a transformer is close to a polynomial in two lengths. Its coefficients are found one
//! after another, from the highest degree down, by finite differences in which the lower terms cancel.
//! All arithmetic is in integers, because the formula is part of the model's root.

use std::collections::BTreeMap;

use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_proof::{FuelFormula, FuelTerm, InputAxis, Task, ports};
use palisade_protocol::manifest::{InputSpec, ModelManifest};
use palisade_protocol::params::Params;
use palisade_runner::{RunnerResult, Trial};
use palisade_sdk::npy::Array;
use palisade_sdk::{Input, Model, Progress, Result};

use super::generation::axes::{LIMIT, PROMPT, SCORED};
use super::generation::{PIECE_TOKENS, fuel_of_lists};

/// Kernels round lengths up to their tiles, so a job can take more than the polynomial says.
const MARGIN_PERCENT: i128 = 15;

/// For an embedding, the number of rows and their length. For generation, the token limit and the
/// length of the prompt.
type Size = [u16; 2];
/// Positions in a [`Size`].
const COUNT: usize = 0;
const LENGTH: usize = 1;

/// One coefficient, and how it is measured.
struct Unknown {
    /// What it multiplies: a sum of products, each of a factor and some members of a [`Size`].
    products: &'static [(i128, &'static [usize])],
    /// Weighted sums of runs. The one that gives the largest coefficient counts.
    differences: Vec<Vec<(i128, Size)>>,
}

impl Unknown {
    fn at(&self, size: Size) -> i128 {
        let product =
            |axes: &[usize]| axes.iter().map(|at| i128::from(size[*at])).product::<i128>();
        self.products.iter().map(|(factor, axes)| factor * product(axes)).sum()
    }
}

/// The formula for a model; one without terms if it fails at one of the sizes, as a model with a
/// fixed batch size does.
///
/// # Errors
/// If this machine cannot run the model. Leaving out the formula would give the model another root.
pub(super) fn measure(
    model: &Model,
    task: Task,
    tokens_max: u32,
    progress: &Progress,
) -> Result<FuelFormula> {
    let unknowns = unknowns(task, tokens_max);
    let Some(axes) = axes_of(&model.manifest, task) else { return Ok(FuelFormula::default()) };
    progress("measuring the model's fuel");
    let trial = Trial::load(model.manifest.clone(), model.file.reader())
        .map_err(|error| Problem::new(ErrorCode::CheckModels, error))?;
    let without_formula = |why: &str| {
        progress(&format!("the model gets no fuel formula: {}", printable(why)));
        Ok(FuelFormula::default())
    };
    // The inner error says why the model cannot run this input.
    let run = |size, scored| -> Result<std::result::Result<u64, String>> {
        let input = match input_of(&model.manifest, size, scored) {
            Ok(input) => input,
            Err(problem) => return Ok(Err(problem.detail)),
        };
        let report = trial.run(&input.manifest, &input.bundle, &[], &Params::network());
        match report.result {
            RunnerResult::Completed { fuel, .. } => Ok(Ok(fuel.0)),
            RunnerResult::Failed { .. } => Ok(Err(report.remark)),
            _ => refuse!(ErrorCode::CheckModels, "{}", printable(&report.remark)),
        }
    };
    let mut runs: BTreeMap<Size, i128> = sizes(&unknowns).map(|size| (size, 0)).collect();
    for (size, used) in &mut runs {
        match run(*size, 0)? {
            Ok(fuel) => *used = fuel.into(),
            Err(why) => return without_formula(&why),
        }
    }
    let mut formula = fit(&unknowns, runs, axes);
    if task == Task::Generation {
        // An export that gives only the last logits cannot score, and needs no fuel for it.
        let fuel = |length, scored| run([1, length], scored).map(|fuel| fuel.unwrap_or(0));
        add_pieces(&mut formula, fuel(2, 0)?);
        add_scoring(&mut formula, [fuel(4, 0)?, fuel(4, 1)?, fuel(4, 3)?]);
    }
    Ok(formula)
}

/// The fitted runs read one piece. Each further piece costs at most as much to start as the `smallest`
/// job, and to copy the cache as a new token does.
fn add_pieces(formula: &mut FuelFormula, smallest: u64) {
    let cached = formula.terms.iter().find(|term| term.axes == [LIMIT, PROMPT]);
    let cached = cached.map_or(0, |term| term.coefficient);
    let terms = [(smallest, vec![PROMPT]), (cached / 2, vec![PROMPT, PROMPT])];
    formula.terms.extend(
        terms
            .map(|(fuel, axes)| FuelTerm { coefficient: fuel.div_ceil(PIECE_TOKENS.into()), axes }),
    );
}

/// From the fuel of one job with 0, 1 and 3 scored tokens. The first makes the output matrix use another
/// kernel. The others are counted twice, which covers starting that kernel for each piece.
fn add_scoring(formula: &mut FuelFormula, [none, one, three]: [u64; 3]) {
    formula.terms.extend([
        FuelTerm { coefficient: one.saturating_sub(none), axes: Vec::new() },
        FuelTerm { coefficient: three.saturating_sub(one), axes: vec![SCORED] },
    ]);
    formula.terms.extend(fuel_of_lists());
}

fn unknowns(task: Task, tokens_max: u32) -> Vec<Unknown> {
    let unit = u16::try_from(tokens_max / 5).unwrap_or(u16::MAX).clamp(1, 32);
    let [short, middle, long] = [unit, 2 * unit, 4 * unit];
    let curvature = |count| vec![(1, [count, long]), (-3, [count, middle]), (2, [count, short])];
    let slope = |from, to| vec![(1, to), (-1, from)];
    let unknown = |products, differences| Unknown { products, differences };
    let mut unknowns = match task {
        Task::Embedding | Task::Classification | Task::Reranking | Task::TokenClassification => {
            // Short rows fill their tiles worst.
            let further_rows =
                [1, 3, 9].map(|length| slope([12, unit.min(length)], [24, unit.min(length)]));
            vec![
                unknown(&[(1, &[COUNT, LENGTH, LENGTH])], vec![curvature(3)]),
                unknown(&[(1, &[COUNT, LENGTH])], vec![slope([3, short], [3, long])]),
                unknown(&[(1, &[COUNT])], further_rows.into()),
            ]
        }
        Task::Generation => {
            // Each new token attends to the prompt and, on average, to half of the new ones.
            let attention = [slope([1, long], [2, long]), slope([2, short], [1, short])].concat();
            vec![
                unknown(&[(2, &[COUNT, LENGTH]), (1, &[COUNT, COUNT])], vec![attention]),
                unknown(&[(1, &[LENGTH, LENGTH])], vec![curvature(1)]),
                unknown(&[(1, &[LENGTH])], vec![slope([1, short], [1, long])]),
                unknown(&[(1, &[COUNT])], vec![slope([1, short], [2, short])]),
            ]
        }
    };
    // The constant covers whatever is left of any run, also of the smallest jobs.
    let smallest = [1, 2, 7, 13].map(|length| [1, unit.min(length)]);
    let each_run = sizes(&unknowns).chain(smallest).map(|size| vec![(1, size)]).collect();
    unknowns.push(unknown(&[(1, &[])], each_run));
    unknowns
}

fn sizes(unknowns: &[Unknown]) -> impl Iterator<Item = Size> {
    unknowns.iter().flat_map(|unknown| &unknown.differences).flatten().map(|(_, size)| *size)
}

/// `unexplained` begins as the fuel of each run.
fn fit(
    unknowns: &[Unknown],
    mut unexplained: BTreeMap<Size, i128>,
    axes: [InputAxis; 2],
) -> FuelFormula {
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
            axes: members.iter().map(|member| axes[*member]).collect(),
        }));
    }
    FuelFormula { terms }
}

/// Where the inputs of a job have the members of its [`Size`].
fn axes_of(model: &ModelManifest, task: Task) -> Option<[InputAxis; 2]> {
    let find = |name, axis| {
        let input = model.inputs.iter().position(|input| input.name == name)?;
        Some(InputAxis { input: input.try_into().ok()?, axis })
    };
    Some(match task {
        Task::Embedding | Task::Classification | Task::Reranking | Task::TokenClassification => {
            [find(ports::ATTENTION_MASK, 0)?, find(ports::ATTENTION_MASK, 1)?]
        }
        Task::Generation => [LIMIT, PROMPT],
    })
}

/// The most expensive unconstrained input of a size: no token stops generation, and a `top_p` below 1
/// makes it sort.
fn input_of(model: &ModelManifest, [count, length]: Size, scored: u16) -> Result<Input> {
    let array = |input: &InputSpec| {
        let (dims, element): (&[u16], &[u8]) = match input.name.as_str() {
            ports::PROMPT => (&[1, length], &[0; 8]),
            ports::RANDOM => (&[count], &[0; 4]),
            ports::TEMPERATURE | ports::TOP_P => (&[1], &0.5_f32.to_le_bytes()),
            ports::SCORING => (&[scored, 1], &[0]),
            ports::TOP_K => (&[1], &[0; 8]),
            ports::TOKEN_CLASSES => (&[0], &[]),
            ports::TRANSITIONS => (&[0, 0], &[]),
            ports::STOP => (&[1], &(-1_i64).to_le_bytes()),
            ports::ATTENTION_MASK => (&[count, length], &1_i64.to_le_bytes()),
            _ => (&[count, length], &[0; 8]),
        };
        let elements = element.repeat(dims.iter().copied().map(usize::from).product());
        let dims = dims.iter().copied().map(u64::from).collect();
        (Some(input.name.clone()), Array { dtype: input.dtype, dims, elements })
    };
    Input::new(model, model.inputs.iter().map(array).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fits a formula to `fuel`, and returns its limits as percentages of that, for small and huge jobs.
    fn percentages(task: Task, tokens_max: u32, fuel: fn(u64, u64) -> u64) -> [u64; 4] {
        let unknowns = unknowns(task, tokens_max);
        let runs = sizes(&unknowns).map(|size| (size, fuel(size[0].into(), size[1].into()).into()));
        let formula =
            fit(&unknowns, runs.collect(), [0, 1].map(|axis| InputAxis { input: 0, axis }));
        [[1, 1], [1, 8_000], [4_000, 1], [300, 300]].map(|size| {
            let limit = formula.limit_with(|at| Some(size[usize::from(at.axis)])).unwrap();
            limit.0 * 100 / fuel(size[0], size[1])
        })
    }

    #[test]
    fn a_polynomial_is_found_from_small_runs() {
        let encoder =
            |rows, length| 20_000_000 + rows * (9_000 + length * (300_000 + 500 * length));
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
        let found =
            percentages(Task::Embedding, 512, |rows, length| ((rows * length) << 40).isqrt());
        assert!(found.iter().all(|percent| *percent >= 100), "{found:?}");
    }
}
