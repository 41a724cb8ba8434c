//! The task `table`: runs the graph on the numbers of a row, and turns its output into labels or a value. If
//! the card has a policy, it adds the decision and its reasons.

use palisade_onnx::Tensor;
use palisade_requests::cost::{decision_fuel, reasons_fuel, table_fuel};
use palisade_requests::{Policy, Probability, Reason, RequestError, Response, Table, ports};

use crate::context::{RequestContext, RequestFailure};
use crate::encoder::{charge_entry, finite_numbers};
use crate::reasons::{Comparison, Scale};

/// How far outside 0 to 1 a probability may be. Converters compute one class as `1 - p`, and add the votes
/// of many trees in f32.
const ROUNDING_MAX: f32 = 1e-3;

pub(crate) fn respond(
    context: &mut RequestContext<'_>,
    table: &Table,
    policy: Option<&Policy>,
    numbers: &[f64],
) -> Result<Response, RequestFailure> {
    context.charge(table_fuel(table))?;
    let scores = score_row(context, table, numbers)?;
    let mut labels = Vec::new();
    for (label, &score) in table.labels.iter().zip(&scores) {
        charge_entry(context, label)?;
        labels.push(Probability { label: label.clone(), score });
    }
    labels.sort_by(|one, other| other.score.total_cmp(&one.score));
    let value = labels.is_empty().then_some(scores[0]);
    let Some(policy) = policy else {
        return Ok(Response::Table { decision: None, reasons: None, labels, value });
    };

    context.charge(decision_fuel(policy))?;
    // A model without labels has only its value.
    let judged = table.labels.iter().position(|label| Some(label) == policy.label.as_ref());
    let judged = judged.unwrap_or(0);
    // A favourable row needs no reasons, but would be recognised by the fuel that it saves.
    let reasons = find_reasons(context, table, policy, judged, numbers)?;
    let reasons = reasons.filter(|_| !policy.is_most_favourable(scores[judged]));
    Ok(Response::Table { decision: Some(policy.decide(scores[judged])), reasons, labels, value })
}

/// The probability of each label in the order of the card, or else the model's value.
fn score_row(
    context: &mut RequestContext<'_>,
    table: &Table,
    numbers: &[f64],
) -> Result<Vec<f32>, RequestFailure> {
    let outputs = context.run(vec![Tensor::new([1, numbers.len()], numbers.to_vec())?])?;
    if table.labels.is_empty() {
        return Ok(finite_numbers(context, &outputs, ports::VALUE, &[1, 1])?.to_vec());
    }
    let scores = finite_numbers(context, &outputs, ports::SCORES, &[1, table.labels.len()])?;
    if !scores.iter().all(|score| (-ROUNDING_MAX..=1.0 + ROUNDING_MAX).contains(score)) {
        return Err(RequestFailure::new(RequestError::BadOutput, "a score is not a probability"));
    }
    // Adding 0 removes the sign of a zero.
    Ok(scores.iter().map(|score| score.clamp(0.0, 1.0) + 0.0).collect())
}

/// `None` if the card has no baseline. `judged` is the position of the policy's score.
fn find_reasons(
    context: &mut RequestContext<'_>,
    table: &Table,
    policy: &Policy,
    judged: usize,
    row: &[f64],
) -> Result<Option<Vec<Reason>>, RequestFailure> {
    let Some(baseline) = &table.baseline else { return Ok(None) };
    context.charge(reasons_fuel(table))?;
    let scale = if table.labels.is_empty() { Scale::Plain } else { Scale::LogOdds };
    let comparison = Comparison { policy, scale, baseline: &table.encode(baseline)?, row };
    let columns = comparison.reasons(|mixed| match score_row(context, table, mixed) {
        Ok(scores) => Ok(scores[judged]),
        Err(RequestFailure {
            error: RequestError::ModelTrap | RequestError::BadOutput, ..
        }) => Ok(f32::NAN),
        // The sender chooses the limits, and must not get a decision without reasons by a low one.
        Err(failure) => Err(failure),
    })?;
    let reason = |at: usize| {
        let column = table.columns[at].name.clone();
        Reason { baseline: baseline[column.as_str()].clone(), column }
    };
    Ok(Some(columns.into_iter().map(reason).collect()))
}
