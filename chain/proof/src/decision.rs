//! [`ReportedDecision`]: the band that a model's policy gave to a score, with its limits and reasons.
//!
//! The names of bands, labels and columns are a stranger's words. They are members of their own, and in a
//! sentence [phrases](Phrase) of their own, so that a verifier can set them apart.

use serde::Serialize;

use crate::exchange::DisclosedExchange;
use crate::json::RawJson;
use crate::marks::{Marker, TextPiece, escape};
use crate::rows::{MISSING_VALUE, NUMBER, ScoreScale, cell};

/// No runner gives more.
const REASONS_MAX: usize = 4;
/// Enough to tell apart any two `f32` that are at least 0.01 %.
const PERCENT_DECIMALS_MAX: usize = 10;

/// What a model's policy has decided.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ReportedDecision {
    pub band: Vec<TextPiece>,
    /// The label whose score decided. `None` for the value of a regressor.
    pub label: Option<Vec<TextPiece>>,
    /// Such as `31 %`, with enough digits to see on which side of each limit it is.
    pub score: String,
    /// The band's lower limit, which is included, and its upper one. The outer bands have only one.
    pub limits: Vec<String>,
    /// The rest of a sentence that begins with "The score", such as `was 31 %, and the limit is 30 %.`,
    /// and a sentence on the favourable direction.
    pub explanation: String,
    /// The strongest first. `None` if none are due, and empty if the model could give none.
    pub reasons: Option<Vec<DecisionReason>>,
}

/// A column that counted against the request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct DecisionReason {
    pub column: String,
    /// `None` if the request is withheld.
    pub value: Option<ReportedCell>,
    /// The value with which the model's card compares it.
    pub baseline: ReportedCell,
}

/// A value in a table's row.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ReportedCell {
    /// `Number`, `Value` or `Missing value`.
    pub label: &'static str,
    pub text: Vec<TextPiece>,
}

impl ReportedCell {
    fn of(value: RawJson<'_>) -> Self {
        let (label, text) = cell(value);
        Self { label, text: pieces(&text) }
    }
}

fn pieces(text: &str) -> Vec<TextPiece> {
    Marker::default().pieces(text, &[])
}

/// A part of a sentence about a decision. Whoever shows it decides how to set a stranger's words apart.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Phrase {
    /// Our own words, and numbers.
    Own(String),
    /// The name of a column.
    Column(String),
    /// A label, or a text in a row.
    Quoted(Vec<TextPiece>),
}

impl Phrase {
    fn own(text: &str) -> Self {
        Self::Own(text.to_owned())
    }

    fn of_cell(cell: &ReportedCell) -> Self {
        match cell.label {
            MISSING_VALUE => Self::own("(missing)"),
            NUMBER => Self::Own(cell.text.iter().map(|piece| piece.text.as_str()).collect()),
            _ => Self::Quoted(cell.text.clone()),
        }
    }
}

impl DecisionReason {
    fn sentence(&self, rank: u32) -> Vec<Phrase> {
        let mut phrases =
            vec![Phrase::Own(format!("{rank}. ")), Phrase::Column(self.column.clone())];
        if let Some(value) = &self.value {
            phrases.extend([Phrase::own(": "), Phrase::of_cell(value)]);
        }
        phrases.extend([Phrase::own(", compared with "), Phrase::of_cell(&self.baseline)]);
        phrases
    }
}

/// The score of an encoded response's decision as a report would show it, such as `31 %`. This verifies
/// nothing.
#[must_use]
pub fn score_text(response: &[u8]) -> Option<String> {
    ReportedDecision::unverified(None, response).map(|decision| decision.score)
}

impl ReportedDecision {
    /// The decision in an encoded response, if it has one. Without the request, its reasons lack the row's
    /// values. This verifies nothing.
    #[must_use]
    pub fn unverified(request: Option<&[u8]>, response: &[u8]) -> Option<Self> {
        Self::of(&DisclosedExchange::without_tensors(request, response))
    }

    /// What has led to the band, a line for each sentence: the score with its limits, and then the reasons.
    #[must_use]
    pub fn grounds(&self) -> Vec<Vec<Phrase>> {
        let mut score = match &self.label {
            Some(label) => vec![Phrase::own("The score for "), Phrase::Quoted(label.clone())],
            None => vec![Phrase::own("The value")],
        };
        score.push(Phrase::Own(format!(" {}", self.explanation)));
        let mut lines = vec![score];
        match self.reasons.as_deref() {
            None => {}
            Some([]) => {
                lines.push(vec![Phrase::own("The model gives no reasons for this decision.")])
            }
            Some(reasons) => {
                lines.push(vec![Phrase::own("What counted most against it:")]);
                lines.extend(reasons.iter().zip(1..).map(|(reason, rank)| reason.sentence(rank)));
            }
        }
        lines
    }

    /// `None` unless the answer has a decision in the known form.
    pub(crate) fn of(
        &DisclosedExchange { request, answer, .. }: &DisclosedExchange<'_>,
    ) -> Option<Self> {
        let decision = answer.get("decision");
        let band = decision.get("band").string()?;
        let bands = decision.get("bands").list()?;
        let position = bands.iter().position(|one| one.get("name").is(&band))?;
        // Bands run from the most favourable to the least, and each ends where a higher one begins.
        let (higher, direction) = match decision.get("favourable").string()?.as_str() {
            "low" => (position.checked_add(1), "Lower"),
            "high" => (position.checked_sub(1), "Higher"),
            _ => return None,
        };
        let limits = [Some(position), higher]
            .into_iter()
            .filter_map(|at| Some(bands.get(at?)?.get("from")))
            .filter(|limit| !limit.is_empty());
        let numbers = Vec::from_iter([decision.get("score")].into_iter().chain(limits));
        let label = decision.get("label").string();
        let is_probability = label.is_some() && ScoreScale::of(answer) == ScoreScale::Probability;
        let plain: Vec<String> = numbers.iter().copied().map(plain).collect::<Option<_>>()?;
        let shown = is_probability.then(|| percentages(&numbers)).flatten().unwrap_or(plain);
        let (score, limits) = shown.split_first()?;
        let clause = match limits {
            [limit] => format!("the limit is {limit}"),
            [lower, upper] => format!("the limits are {lower} and {upper}"),
            _ => return None,
        };
        let reasons = answer.get("reasons");
        Some(Self {
            band: pieces(&band),
            label: label.as_deref().map(pieces),
            score: score.clone(),
            limits: limits.to_vec(),
            explanation: format!("was {score}, and {clause}. {direction} is more favourable."),
            reasons: match reasons.0 {
                "" | "null" => None,
                _ => Some(read_reasons(reasons, request)?),
            },
        })
    }
}

fn read_reasons(reasons: RawJson<'_>, request: RawJson<'_>) -> Option<Vec<DecisionReason>> {
    let row = request.get("row").object();
    let read = |reason: RawJson<'_>| {
        let column = reason.get("column").string()?;
        // Not `RawJson::get`, because the name of a column may have a slash.
        let value = row.as_ref().map(|row| {
            let own = row.iter().find(|(name, _)| *name == column);
            ReportedCell::of(own.map(|(_, value)| *value).unwrap_or_default())
        });
        Some(DecisionReason {
            column: escape(&column),
            value,
            baseline: ReportedCell::of(reason.get("baseline")),
        })
    };
    reasons.list().filter(|list| list.len() <= REASONS_MAX)?.into_iter().map(read).collect()
}

/// A number with all its digits, which are the fewest that identify it.
fn plain(number: RawJson<'_>) -> Option<String> {
    let shown = ScoreScale::Raw.show(number)?;
    Some(shown.strip_suffix(".0").unwrap_or(&shown).to_owned())
}

/// The numbers with two decimals, or as many more as keep them apart from each other, and from 0 and 100 %.
#[expect(clippy::float_arithmetic, reason = "only for display")]
fn percentages(numbers: &[RawJson<'_>]) -> Option<Vec<String>> {
    let read = |number: &RawJson<'_>| number.0.parse().ok().filter(|it| (0.0..=1.0).contains(it));
    let numbers: Vec<f64> = numbers.iter().map(read).collect::<Option<_>>()?;
    let mut steps_in_percent = 100.0;
    for decimals in 2..=PERCENT_DECIMALS_MAX {
        let round = |number: f64| (number * (100.0 * steps_in_percent) + 0.5).floor();
        let stay_apart = |one: f64| {
            let mut others = numbers.iter().copied().chain([0.0, 1.0]);
            others.all(|other| one.partial_cmp(&other) == round(one).partial_cmp(&round(other)))
        };
        if numbers.iter().copied().all(stay_apart) {
            let show = |number: &f64| {
                let digits = format!("{:.decimals$}", round(*number) / steps_in_percent);
                let digits = digits.trim_end_matches('0').trim_end_matches('.');
                Some(format!("{} %", ScoreScale::Raw.show(RawJson(digits))?))
            };
            return numbers.iter().map(show).collect();
        }
        steps_in_percent *= 10.0;
    }
    None
}
