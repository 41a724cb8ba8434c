//! Shows the decision of a model with a policy, and its reasons.
//!
//! A number has the fewest digits that tell it from every other `f32`. So a score and a limit look
//! equal only if they are.

use palisade_api::printable;
use palisade_sdk::requests::{Decision, Direction, Reason, RequestBody, Row};
use palisade_sdk::{Request, Response};

/// Empty unless the response has a decision. Without the request, reasons lack the row's values.
pub(crate) fn lines(request: Option<&Request>, response: &Response) -> Vec<String> {
    let (decision, reasons) = match response {
        Response::Classification { decision: Some(decision), .. } => (decision, None),
        Response::Table { decision: Some(decision), reasons, .. } => (decision, reasons.as_deref()),
        _ => return Vec::new(),
    };
    let row = match request.map(|request| &request.body) {
        Some(RequestBody::Table { row }) => Some(row),
        _ => None,
    };
    let mut lines = vec![headline(decision)];
    match reasons {
        None => {}
        Some([]) => lines.push("the model can give no reasons for this row".to_owned()),
        Some(reasons) => {
            lines.push("what counted most against it:".to_owned());
            lines.extend(reasons.iter().enumerate().map(|(at, one)| reason(at + 1, one, row)));
        }
    }
    lines.iter().map(|line| printable(line)).collect()
}

fn headline(decision: &Decision) -> String {
    let Decision { band, label, score, .. } = decision;
    let subject = label
        .as_ref()
        .map_or_else(|| "the value".to_owned(), |label| format!("the score for \"{label}\""));
    let limit = limit(decision).map(|limit| format!(", and the limit is {limit}"));
    format!("{band}: {subject} is {score}{}", limit.unwrap_or_default())
}

/// The limit to the next more favourable band. For the most favourable band it is its only limit.
fn limit(decision: &Decision) -> Option<f32> {
    let worse = decision.bands.iter().position(|band| band.name == decision.band)?.max(1);
    // Of two neighbours, the band with the higher scores has the limit between them.
    let higher = match decision.favourable {
        Direction::Low => worse,
        Direction::High => worse - 1,
    };
    decision.bands.get(higher)?.from
}

fn reason(rank: usize, Reason { column, baseline }: &Reason, row: Option<&Row>) -> String {
    let value = row.and_then(|row| row.get(column)).map(|value| format!(": {value}"));
    format!("{rank}. {column}{}, compared with {baseline}", value.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn decision(policy: &str, band: &str, score: f32) -> Decision {
        let policy: palisade_sdk::requests::Policy = policy.parse().unwrap();
        let favourable = policy.favourable();
        Decision {
            band: band.to_owned(),
            label: policy.label,
            score,
            favourable,
            bands: policy.bands,
        }
    }

    #[test]
    fn the_limit_is_the_one_that_the_score_has_missed() {
        let low = "bad:a=0,b=0.15,c=0.3";
        let high = "a=600,b=500,c=0";
        for (policy, band, score, expected) in [
            (
                low,
                "a",
                0.149_999_99,
                r#"a: the score for "bad" is 0.14999999, and the limit is 0.15"#,
            ),
            (low, "b", 0.15, r#"b: the score for "bad" is 0.15, and the limit is 0.15"#),
            (low, "c", 0.31, r#"c: the score for "bad" is 0.31, and the limit is 0.3"#),
            (high, "a", 700.0, "a: the value is 700, and the limit is 600"),
            (high, "b", 550.0, "b: the value is 550, and the limit is 600"),
            (high, "c", 20.5, "c: the value is 20.5, and the limit is 500"),
        ] {
            assert_eq!(headline(&decision(policy, band, score)), expected);
        }
    }

    #[test]
    fn a_reason_has_the_value_of_the_row_and_that_of_the_baseline() {
        let request: Request = from_value(json!({"task": "table", "row": {"a\n": 48}})).unwrap();
        let response = |reasons| Response::Table {
            decision: Some(decision("yes=600,no=0", "no", 1.0)),
            reasons: from_value(reasons).unwrap(),
            labels: Vec::new(),
            value: Some(1.0),
        };
        let explained = response(json!([{"column": "a\n", "baseline": 18}]));
        assert_eq!(lines(Some(&request), &explained)[2], r"1. a\n: 48, compared with 18");
        assert_eq!(lines(None, &explained)[2], r"1. a\n, compared with 18");
        let unexplained = lines(None, &response(json!([])));
        assert_eq!(unexplained[1], "the model can give no reasons for this row");
        assert_eq!(lines(None, &response(json!(null))).len(), 1);
    }
}
