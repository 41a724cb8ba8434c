//! The decision of a model with a policy, and its reasons, as the routes return them.

use palisade_requests::{Decision, Direction, Json, Reason, Row};
use serde::Serialize;
use utoipa::ToSchema;

/// What the model's policy makes of its score. It is part of the proof.
#[derive(Serialize, ToSchema)]
pub(crate) struct PolicyDecision {
    /// The outcome: the name of the band that the score is in.
    band: String,
    /// The label whose probability is the score. Null if the score is a regressor's value.
    label: Option<String>,
    score: f32,
    /// Which scores are favourable: `low` or `high`.
    favourable: &'static str,
    /// All bands, from the most favourable to the least.
    bands: Vec<PolicyBand>,
}

#[derive(Serialize, ToSchema)]
struct PolicyBand {
    name: String,
    /// The lower limit, which the band includes. Null for the band of the lowest scores.
    from: Option<f32>,
}

/// A column that has moved the score in the unfavourable direction.
#[derive(Serialize, ToSchema)]
pub(crate) struct RowReason<'a> {
    column: &'a str,
    /// The row's value.
    #[schema(value_type = Value)]
    value: Option<&'a Json>,
    /// The value in the model's baseline, with which the row was compared.
    #[schema(value_type = Value)]
    baseline: &'a Json,
}

impl From<&Decision> for PolicyDecision {
    fn from(decision: &Decision) -> Self {
        let bands = decision.bands.iter();
        Self {
            band: decision.band.clone(),
            label: decision.label.clone(),
            score: decision.score,
            favourable: match decision.favourable {
                Direction::Low => "low",
                Direction::High => "high",
            },
            bands: bands
                .map(|band| PolicyBand { name: band.name.clone(), from: band.from })
                .collect(),
        }
    }
}

impl<'a> RowReason<'a> {
    pub(crate) fn new(reason: &'a Reason, row: &'a Row) -> Self {
        Self { column: &reason.column, value: row.get(&reason.column), baseline: &reason.baseline }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json, to_value};

    use super::*;

    #[test]
    fn a_decision_has_the_form_that_it_has_in_the_proof() {
        let bands =
            json!([{"name": "approved", "from": 600.0}, {"name": "declined", "from": null}]);
        let proven = json!({
            "band": "declined", "label": "good", "score": 0.5, "favourable": "high", "bands": bands,
        });
        let decision: Decision = from_value(proven.clone()).unwrap();
        assert_eq!(to_value(PolicyDecision::from(&decision)).unwrap(), proven);
    }
}
