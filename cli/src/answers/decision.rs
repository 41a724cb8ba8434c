//! Shows the decision of a model with a policy, in the words that the verifier of its proof uses.

use palisade_api::printable;
use palisade_sdk::proof::report::{Phrase, ReportedDecision};
use palisade_sdk::{Request, Response};

/// Empty unless the response has a decision. Without the request, reasons lack the row's values.
pub(crate) fn lines(request: Option<&Request>, response: &Response) -> Vec<String> {
    let (Response::Classification { decision: Some(decision), .. }
    | Response::Table { decision: Some(decision), .. }) = response
    else {
        return Vec::new();
    };
    let request = request.map(Request::to_bytes);
    let reported = ReportedDecision::unverified(request.as_deref(), &response.to_bytes());
    let grounds = reported.iter().flat_map(ReportedDecision::grounds);
    let mut grounds = grounds.map(|sentence| sentence.iter().map(show).collect::<String>());
    let band = capitalized(&printable(&decision.band));
    let headline =
        grounds.next().map_or_else(|| format!("{band}."), |score| format!("{band}. {score}"));
    std::iter::once(headline).chain(grounds).collect()
}

/// A report has escaped every control character but the line feed.
fn show(phrase: &Phrase) -> String {
    let text = match phrase {
        Phrase::Own(text) | Phrase::Column(text) => text.clone(),
        Phrase::Quoted(pieces) => {
            let text: String = pieces.iter().map(|piece| piece.text.as_str()).collect();
            format!("\"{}\"", text.replace('"', "\\\""))
        }
    };
    text.replace('\n', "\\n")
}

fn capitalized(text: &str) -> String {
    let mut characters = text.chars();
    characters.next().into_iter().flat_map(char::to_uppercase).chain(characters).collect()
}

#[cfg(test)]
mod tests {
    use palisade_sdk::requests::Decision;
    use serde_json::{Value, from_value, json};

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

    fn response(decision: Decision, reasons: Value) -> Response {
        let reasons = from_value(reasons).unwrap();
        Response::Table { decision: Some(decision), reasons, labels: Vec::new(), value: None }
    }

    #[test]
    fn a_score_and_a_limit_look_equal_only_if_they_are() {
        let low = "bad:a=0,b=0.15,c=0.3";
        let high = "a=600,b=500,c=0";
        for (policy, band, score, expected) in [
            (
                low,
                "a",
                0.149_999_99,
                r#"A. The score for "bad" was 14.999999 %, and the limit is 15 %. Lower"#,
            ),
            (
                low,
                "b",
                0.15,
                r#"B. The score for "bad" was 15 %, and the limits are 15 % and 30 %."#,
            ),
            (
                low,
                "c",
                0.437_327_92,
                r#"C. The score for "bad" was 43.73 %, and the limit is 30 %."#,
            ),
            (high, "a", 700.0, "A. The value was 700, and the limit is 600. Higher"),
            (high, "c", 20.5, "C. The value was 20.5, and the limit is 500."),
        ] {
            let lines = lines(None, &response(decision(policy, band, score), Value::Null));
            assert!(matches!(&lines[..], [only] if only.starts_with(expected)), "{lines:?}");
        }
    }

    #[test]
    fn a_reason_has_the_value_of_the_row_and_that_of_the_baseline() {
        let request: Request =
            from_value(json!({"task": "table", "row": {"a\n": 48, "b": "x\"\n"}})).unwrap();
        let response = |reasons| response(decision("yes=600,no=0", "no", 1.0), reasons);
        let explained =
            response(json!([{"column": "a\n", "baseline": 18}, {"column": "b", "baseline": null}]));
        let shown = lines(Some(&request), &explained);
        assert_eq!(shown[2], r"1. a\u{a}: 48, compared with 18");
        assert_eq!(shown[3], r#"2. b: "x\"\n", compared with (missing)"#);
        assert_eq!(lines(None, &explained)[2], r"1. a\u{a}, compared with 18");
        assert_eq!(
            lines(None, &response(json!([])))[1],
            "The model gives no reasons for this decision."
        );
    }
}
