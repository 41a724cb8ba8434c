//! `Einsum`: products of tensors in Einstein notation.
//!
//! An equation such as `ij,jk->ik` has one term (a list of axis labels) per input and, optionally,
//! one for the output. The inputs are contracted pairwise from left to right by [`product`]; a
//! label is summed over as soon as no later term uses it.

use std::collections::BTreeMap;

use crate::call::Call;
use crate::dtype::NUMBERS;
use crate::error::{Result, bad_model, trap};
use crate::operator::{Kind, Operator, VARIADIC, attribute, operator};
use crate::shape::strides;
use crate::{Dtype, Tensor};

use super::contraction::{Axis, View, product};

pub(crate) const OPERATORS: &[Operator] = &[operator("Einsum", |call| call.run_widened(einsum))
    .since(12)
    .types(NUMBERS)
    .inputs(1, VARIADIC)
    .attributes(&[attribute("equation", Kind::String)])];

/// Price of parsing a term.
const TERM_MILLIFUEL: u64 = 1_500_000;
/// Price of reading a character of the equation.
const CHARACTER_MILLIFUEL: u64 = 10_000;
/// Upper bound on the memory per character of the equation: its copy, and a term or label.
const CHARACTER_BYTES: usize = 64;
/// Upper bound on the memory per input: its labels and its view.
const INPUT_BYTES: usize = 512;

/// The label of an axis: a letter, or a number for an axis covered by `...`. The last such axis of
/// a term is always `UNNAMED_END - 1`, which aligns terms from the right, as broadcasting requires.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Label {
    Unnamed(usize),
    Letter(char),
}

/// Larger than the number of any unnamed axis.
const UNNAMED_END: usize = usize::MAX;

/// The labels of a term, in which `...` stands for `unnamed` axes.
fn labels_of(term: &str, unnamed: usize) -> Result<Vec<Label>> {
    let (before, after) = term.split_once("...").unwrap_or((term, ""));
    let letter = |letter: char| match letter.is_ascii_alphabetic() {
        true => Ok(Label::Letter(letter)),
        false => Err(bad_model(format!("invalid character {letter:?} in equation"))),
    };
    let ellipsis = (UNNAMED_END - unnamed..UNNAMED_END).map(|at| Ok(Label::Unnamed(at)));
    let labels = before.chars().map(letter).chain(ellipsis);
    labels.chain(after.chars().map(letter)).collect()
}

/// Splits an equation into its input terms and, if it has `->`, its output term.
fn terms_of(equation: &str) -> (Vec<&str>, Option<&str>) {
    let (inputs, output) = match equation.split_once("->") {
        Some((inputs, output)) => (inputs, Some(output)),
        None => (equation, None),
    };
    (inputs.split(',').collect(), output)
}

fn einsum(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let equation = call.text("equation").ok_or_else(|| bad_model("equation is missing"))?;
    call.charge(equation.len(), CHARACTER_MILLIFUEL)?;
    call.reserve_scratch(equation.len().saturating_mul(CHARACTER_BYTES), Dtype::U8)?;
    call.reserve_scratch(call.inputs.len().saturating_mul(INPUT_BYTES), Dtype::U8)?;
    let equation = equation.replace(' ', "");
    let (terms, output) = terms_of(&equation);
    if terms.len() != call.inputs.len() {
        let terms = terms.len();
        let inputs = call.inputs.len();
        return Err(trap(format!("the equation has {terms} terms for {inputs} inputs")));
    }
    let mut labels = Vec::new();
    let mut max_unnamed = 0;
    for (at, term) in terms.iter().enumerate() {
        let rank = call.input(at)?.rank();
        let named = term.chars().filter(|letter| *letter != '.').count();
        let unnamed = match term.contains("...") {
            true => rank.checked_sub(named),
            false => Some(0).filter(|_| rank == named),
        };
        let unnamed = unnamed.ok_or_else(|| {
            trap(format!("the term {term:?} does not match an input of rank {rank}"))
        })?;
        max_unnamed = max_unnamed.max(unnamed);
        labels.push(labels_of(term, unnamed)?);
    }
    let output = match output {
        Some(output) if output.contains("...") => labels_of(output, max_unnamed)?,
        Some(output) => labels_of(output, 0)?,
        None => implicit_output(&labels),
    };
    call.charge(terms.len(), TERM_MILLIFUEL)?;
    let mut views = views(call, &labels)?.into_iter();
    let mut result = views.next().ok_or_else(|| bad_model("the inputs are missing"))?;
    // The index of the last term that uses each label. The output counts as the final term.
    let mut last_terms = BTreeMap::new();
    for (at, term) in labels.iter().chain([&output]).enumerate() {
        last_terms.extend(term.iter().map(|label| (*label, at)));
    }
    for (at, view) in (1_usize..).zip(views) {
        let keep = |label: Label| last_terms.get(&label).is_some_and(|last| *last > at);
        result = product(call, result, view, keep)?;
    }
    let result = result.summed(call, |label| output.contains(&label))?;
    let repeated = (1..output.len()).any(|at| output[..at].contains(&output[at]));
    if repeated || result.axes.len() != output.len() {
        return Err(trap(format!("the output of {equation:?} has a repeated or unknown label")));
    }
    let result = result.in_order(call, &output)?.tensor;
    if labels == [output] {
        // For an identity such as `ij->ij`, `in_order` may return the input itself and reserve no
        // memory for the output.
        call.reserve_output(result.dims(), result.dtype())?;
    }
    Ok(vec![result])
}

/// The labels of an implicit output: unnamed axes, then letters that occur once, in ASCII order.
fn implicit_output(terms: &[Vec<Label>]) -> Vec<Label> {
    let mut counts = BTreeMap::new();
    for label in terms.iter().flatten() {
        *counts.entry(*label).or_insert(0) += 1;
    }
    let kept = |(label, count): &(Label, i32)| *count == 1 || matches!(label, Label::Unnamed(_));
    counts.into_iter().filter(kept).map(|(label, _)| label).collect()
}

/// The inputs as views with their labels. Axes of length 1 are broadcast; a tensor with a repeated label is
/// viewed along the diagonal.
fn views(call: &Call<'_>, labels: &[Vec<Label>]) -> Result<Vec<View<Label>>> {
    let mut lengths = BTreeMap::new();
    for (at, labels) in labels.iter().enumerate() {
        for (label, length) in labels.iter().zip(call.input(at)?.dims()) {
            let common_length = lengths.entry(*label).or_insert(*length);
            if *common_length == 1 {
                *common_length = *length;
            } else if *length != 1 && length != common_length {
                return Err(trap(format!(
                    "axes with the same label have different sizes: {common_length} and {length}"
                )));
            }
        }
    }
    let view = |(at, labels): (usize, &Vec<Label>)| {
        let tensor = call.input(at)?.clone();
        let mut axes: Vec<Axis<Label>> = Vec::new();
        for ((label, length), step) in labels.iter().zip(tensor.dims()).zip(strides(tensor.dims()))
        {
            let step = if *length == 1 { 0 } else { step };
            match axes.iter_mut().find(|axis| axis.label == *label) {
                // The sum can overflow only for an empty tensor, whose strides are never used.
                Some(axis) => axis.step = axis.step.wrapping_add(step),
                None => axes.push(Axis { label: *label, length: lengths[label], step }),
            }
        }
        Ok(View { tensor, axes })
    };
    labels.iter().enumerate().map(view).collect()
}

#[cfg(test)]
mod tests {
    use crate::Tensor;
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    fn iota(dims: &[usize]) -> Tensor {
        let count = dims.iter().product();
        tensor(dims, (1..).take(count).collect::<Vec<i64>>())
    }

    #[test]
    fn equations_of_every_kind() {
        let square = iota(&[2, 2]);
        let long = iota(&[2, 3]);
        let cases: [(&str, Vec<Tensor>, Tensor); 10] = [
            ("->", vec![iota(&[])], tensor(&[], [1_i64])),
            ("ii", vec![square.clone()], tensor(&[], [5_i64])),
            ("i i -> i", vec![square.clone()], tensor(&[2], [1_i64, 4])),
            ("ba", vec![long.clone()], tensor(&[3, 2], [1_i64, 4, 2, 5, 3, 6])),
            ("ij,i->", vec![long.clone(), iota(&[2])], tensor(&[], [36_i64])),
            ("...i,...i->...", vec![long.clone(), iota(&[1, 3])], tensor(&[2], [14_i64, 32])),
            ("ij,jk,kl", vec![square.clone(); 3], tensor(&[2, 2], [37_i64, 54, 81, 118])),
            ("bij,bj->ib", vec![iota(&[2, 2, 2]), square], tensor(&[2, 2], [5_i64, 39, 11, 53])),
            ("aB,cB->ac", vec![long.clone(), long], tensor(&[2, 2], [14_i64, 32, 32, 77])),
            ("i,j->ji", vec![iota(&[2]), iota(&[2])], tensor(&[2, 2], [1_i64, 2, 2, 4])),
        ];
        for (equation, inputs, expected) in cases {
            let output = node("Einsum").text("equation", equation).output(&inputs);
            assert_eq!(output, expected, "{equation}");
        }
    }

    #[test]
    fn invalid_equations_are_rejected() {
        for equation in
            ["ij,jk", "i", "ijk", "ij->iji", "ij->k", "ij->ii", "i?->i", "i...j...->i", ""]
        {
            let node = node("Einsum").text("equation", equation);
            let kind = node.run(vec![Some(iota(&[2, 2]))]).unwrap_err().kind;
            assert!(matches!(kind, ErrorKind::Trap | ErrorKind::BadModel), "{equation}");
        }
    }
}
