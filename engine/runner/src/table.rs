//! The task `table`: turns one row into numbers, and the graph's output into labels or a value.

use palisade_onnx::Tensor;
use palisade_requests::cost::table_fuel;
use palisade_requests::{Probability, RequestError, Response, Row, Table, ports};

use crate::context::{Context, Failure};
use crate::encoder::{charge_entry, finite_numbers};

/// How far outside 0 to 1 a probability may be. Converters compute one class as `1 - p`, and add the votes
/// of many trees in f32.
const ROUNDING_MAX: f32 = 1e-3;

pub(crate) fn respond(
    context: &mut Context<'_>,
    table: &Table,
    row: &Row,
) -> Result<Response, Failure> {
    context.charge(table_fuel(table))?;
    let numbers = table.encode(row)?;
    let outputs = context.run(vec![Tensor::new([1, numbers.len()], numbers)?])?;
    if table.labels.is_empty() {
        let value = finite_numbers(context, &outputs, ports::VALUE, &[1, 1])?[0];
        return Ok(Response::Table { labels: Vec::new(), value: Some(value) });
    }
    let scores = finite_numbers(context, &outputs, ports::SCORES, &[1, table.labels.len()])?;
    let mut labels = Vec::new();
    for (label, score) in table.labels.iter().zip(scores) {
        charge_entry(context, label)?;
        if !(-ROUNDING_MAX..=1.0 + ROUNDING_MAX).contains(score) {
            return Err(Failure::new(RequestError::BadOutput, "a score is not a probability"));
        }
        // Adding 0 removes the sign of a zero.
        labels.push(Probability { label: label.clone(), score: score.clamp(0.0, 1.0) + 0.0 });
    }
    labels.sort_by(|one, other| other.score.total_cmp(&one.score));
    Ok(Response::Table { labels, value: None })
}
