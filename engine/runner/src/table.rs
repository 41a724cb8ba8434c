//! The task `table`: runs the graph on the numbers of a row, and turns its output into labels or a value. If
//! the card has a policy, it adds the decision and its reasons.

use std::iter::once;

use palisade_requests::cost::{decision_fuel, reasons_fuel, table_fuel};
use palisade_requests::{
    Card, CodedRow, Policy, Probability, Reason, RequestError, Response, RowReader, Table, ports,
};

use crate::context::{RequestContext, RequestFailure};
use crate::encoder::{charge_entry, finite_numbers};
use crate::reasons::{Comparison, Scale, mixed_rows};
use crate::row_runs::RowRuns;

/// How far outside 0 to 1 a probability may be. Converters compute one class as `1 - p`, and add the votes
/// of many trees in f32.
const ROUNDING_MAX: f32 = 1e-3;

/// A card with a table, and what follows from it for all rows.
pub(crate) struct TableModel<'a> {
    pub(crate) table: &'a Table,
    pub(crate) reader: RowReader<'a>,
    policy: Option<&'a Policy>,
    /// `None` unless the model gives reasons.
    baseline: Option<Vec<f64>>,
    table_fuel: u64,
    decision_fuel: u64,
    reasons_fuel: u64,
}

impl<'a> TableModel<'a> {
    /// The card must have passed its check, which includes the baseline.
    pub(crate) fn of(card: &'a Card) -> Option<Self> {
        let table = card.table.as_ref()?;
        let policy = card.policy.as_ref();
        let baseline = policy.and(table.baseline.as_ref());
        Some(Self {
            table,
            reader: RowReader::new(table),
            policy,
            baseline: baseline.and_then(|row| table.encode(row).ok()),
            table_fuel: table_fuel(table),
            decision_fuel: policy.map_or(0, decision_fuel),
            reasons_fuel: reasons_fuel(table),
        })
    }

    /// The rows on which [`Self::respond`] runs the graph for a request, in that order.
    pub(crate) fn rows_for<'r>(&'r self, row: &'r CodedRow) -> impl Iterator<Item = Vec<f64>> {
        let mixed = self.baseline.iter().flat_map(|baseline| mixed_rows(baseline, &row.numbers));
        once(row.numbers.clone()).chain(mixed)
    }

    pub(crate) fn respond(
        &self,
        context: &mut RequestContext<'_>,
        runs: &mut RowRuns<'_>,
        numbers: &[f64],
    ) -> Result<Response, RequestFailure> {
        let table = self.table;
        context.charge(self.table_fuel)?;
        let scores = self.score_row(context, runs, numbers)?;
        let mut labels = Vec::with_capacity(table.labels.len());
        for (label, &score) in table.labels.iter().zip(&scores) {
            charge_entry(context, label)?;
            labels.push(Probability { label: label.clone(), score });
        }
        labels.sort_by(|one, other| other.score.total_cmp(&one.score));
        let value = labels.is_empty().then_some(scores[0]);
        let Some(policy) = self.policy else {
            return Ok(Response::Table { decision: None, reasons: None, labels, value });
        };

        context.charge(self.decision_fuel)?;
        // A model without labels has only its value.
        let judged = table.labels.iter().position(|label| Some(label) == policy.label.as_ref());
        let judged = judged.unwrap_or(0);
        // A favourable row needs no reasons, but would be recognised by the fuel that it saves.
        let reasons = self.find_reasons(context, runs, judged, numbers)?;
        let reasons = reasons.filter(|_| !policy.is_most_favourable(scores[judged]));
        let decision = Some(policy.decide(scores[judged]));
        Ok(Response::Table { decision, reasons, labels, value })
    }

    /// The probability of each label in the order of the card, or else the model's value.
    fn score_row(
        &self,
        context: &mut RequestContext<'_>,
        runs: &mut RowRuns<'_>,
        numbers: &[f64],
    ) -> Result<Vec<f32>, RequestFailure> {
        let labels = self.table.labels.len();
        let outputs = runs.run(context, numbers)?;
        if labels == 0 {
            return Ok(finite_numbers(context, &outputs, ports::VALUE, &[1, 1])?.to_vec());
        }
        let scores = finite_numbers(context, &outputs, ports::SCORES, &[1, labels])?;
        if !scores.iter().all(|score| (-ROUNDING_MAX..=1.0 + ROUNDING_MAX).contains(score)) {
            let remark = "a score is not a probability";
            return Err(RequestFailure::new(RequestError::BadOutput, remark));
        }
        // Adding 0 removes the sign of a zero.
        Ok(scores.iter().map(|score| score.clamp(0.0, 1.0) + 0.0).collect())
    }

    /// `None` if the card has no baseline. `judged` is the position of the policy's score.
    fn find_reasons(
        &self,
        context: &mut RequestContext<'_>,
        runs: &mut RowRuns<'_>,
        judged: usize,
        row: &[f64],
    ) -> Result<Option<Vec<Reason>>, RequestFailure> {
        let table = self.table;
        let (Some(policy), Some(baseline), Some(named)) =
            (self.policy, &self.baseline, &table.baseline)
        else {
            return Ok(None);
        };
        context.charge(self.reasons_fuel)?;
        let scale = if table.labels.is_empty() { Scale::Plain } else { Scale::LogOdds };
        let comparison = Comparison { policy, scale, baseline, row };
        let columns = comparison.reasons(|mixed| match self.score_row(context, runs, mixed) {
            Ok(scores) => Ok(scores[judged]),
            Err(RequestFailure {
                error: RequestError::ModelTrap | RequestError::BadOutput,
                ..
            }) => Ok(f32::NAN),
            // The sender chooses the limits, and must not get a decision without reasons by a low one.
            Err(failure) => Err(failure),
        })?;
        let reason = |at: usize| {
            let column = table.columns[at].name.clone();
            Reason { baseline: named[column.as_str()].clone(), column }
        };
        Ok(Some(columns.into_iter().map(reason).collect()))
    }
}
