//! [`Policy`]: the limits that turn a model's score into a decision.
//!
//! A lender that declines from a risk of 15 % does not decide by the highest score. The policy is in the
//! model's card and validators apply it, so the decision is proven like the scores, and whoever lists the
//! model approves its limits too.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Json;

/// Maximum number of bands of a policy.
pub const BANDS_MAX: usize = 8;
/// Maximum length of the name of a band.
pub const BAND_NAME_BYTES_MAX: usize = 64;
/// Maximum number of reasons in a response.
pub const REASONS_MAX: usize = 4;

const NOT_IN_ORDER: &str = "the limits of a policy are finite numbers that all rise or all fall, from the \
                            most favourable band to the least";

/// One score, and the bands into which it is divided.
///
/// ```
/// let policy: palisade_requests::Policy = "bad:approved=0,referred=0.15,declined=0.3".parse()?;
/// assert_eq!(policy.decide(0.3).band, "declined");
/// # Ok::<(), &str>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Policy {
    /// The label whose score is judged; `None` for the value of a model without labels.
    pub label: Option<String>,
    /// From the most favourable outcome to the least.
    pub bands: Vec<Band>,
}

/// An outcome, and the scores that lead to it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Band {
    pub name: String,
    /// The lowest score in the band; `None` for the band of the lowest scores. It has the type of a score,
    /// so that a score which is written as 0.7 reaches a limit of 0.7.
    pub from: Option<f32>,
}

// Neither JSON nor `Policy::new` gives a limit that is NaN.
impl Eq for Band {}

/// The end of the scale at which scores are favourable.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    Low,
    High,
}

/// What a policy makes of a score. It repeats the policy, because a verifier has no card.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Decision {
    /// The name of the band in which the score lies.
    pub band: String,
    /// As [`Policy::label`].
    pub label: Option<String>,
    pub score: f32,
    pub favourable: Direction,
    /// As [`Policy::bands`].
    pub bands: Vec<Band>,
}

/// A column whose value has counted against a row. By how much is not told, because that would give away
/// the weights of a scorecard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reason {
    pub column: String,
    /// The value in the [baseline](crate::Table::baseline), with which that of the request was compared.
    pub baseline: Json,
}

/// What the scores of a model are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ScoreRange {
    Probability,
    Unbounded,
}

impl Policy {
    /// Takes the bands from the most favourable to the least, each with its lower limit. The band with the
    /// lowest limit also gets all scores below that.
    ///
    /// # Errors
    /// The rule that the bands break.
    pub fn new(label: Option<String>, bands: Vec<(String, f32)>) -> Result<Self, &'static str> {
        let rises = bands.is_sorted_by(|band, next| band.1 < next.1);
        let falls = bands.is_sorted_by(|band, next| band.1 > next.1);
        if !rises && !falls {
            return Err(NOT_IN_ORDER);
        }
        let mut bands: Vec<Band> =
            bands.into_iter().map(|(name, from)| Band { name, from: Some(from) }).collect();
        let lowest = if rises { bands.first_mut() } else { bands.last_mut() };
        if let Some(lowest) = lowest {
            lowest.from = None;
        }
        let policy = Self { label, bands };
        policy.check_bands()?;
        Ok(policy)
    }

    #[must_use]
    pub fn favourable(&self) -> Direction {
        match self.bands.first() {
            Some(Band { from: Some(_), .. }) => Direction::High,
            _ => Direction::Low,
        }
    }

    /// The decision for a finite score. The policy must have passed [`Card::check`](crate::Card::check).
    #[must_use]
    pub fn decide(&self, score: f32) -> Decision {
        let band = self.bands.get(self.position_of(score));
        Decision {
            band: band.map(|band| band.name.clone()).unwrap_or_default(),
            label: self.label.clone(),
            score,
            favourable: self.favourable(),
            bands: self.bands.clone(),
        }
    }

    /// Whether a finite score lies in the most favourable band.
    #[must_use]
    pub fn is_most_favourable(&self, score: f32) -> bool {
        self.position_of(score) == 0
    }

    fn position_of(&self, score: f32) -> usize {
        let is_reached = |band: &Band| band.from.is_none_or(|from| score >= from);
        let position = match self.favourable() {
            Direction::Low => self.bands.iter().rposition(is_reached),
            Direction::High => self.bands.iter().position(is_reached),
        };
        position.unwrap_or_default()
    }

    /// Checks the policy of a model with these labels.
    pub(crate) fn check(&self, labels: &[String], range: ScoreRange) -> Result<(), &'static str> {
        self.check_bands()?;
        match &self.label {
            Some(label) if !labels.contains(label) => {
                return Err("the policy judges a label that the model does not have");
            }
            None if !labels.is_empty() => {
                return Err("the policy of a classifier names the label whose score it judges");
            }
            _ => {}
        }
        // Such a limit leaves a band empty. Most often, 30 was written for 30 %.
        let is_out_of_reach = |limit: f32| limit <= 0.0 || limit > 1.0;
        if range == ScoreRange::Probability && self.limits().any(is_out_of_reach) {
            return Err("a limit on a probability is above 0 and at most 1, such as 0.3 for 30 %");
        }
        Ok(())
    }

    fn check_bands(&self) -> Result<(), &'static str> {
        if !(2..=BANDS_MAX).contains(&self.bands.len()) {
            return Err("a policy has 2 to 8 bands");
        }
        let names = BTreeSet::from_iter(self.bands.iter().map(|band| &band.name));
        let fits = |name: &&String| (1..=BAND_NAME_BYTES_MAX).contains(&name.len());
        if names.len() != self.bands.len() || !names.iter().all(fits) {
            return Err("the bands of a policy have different names of 1 to 64 bytes");
        }
        let mut rising: Vec<Option<f32>> = self.bands.iter().map(|band| band.from).collect();
        if self.favourable() == Direction::High {
            rising.reverse();
        }
        // `None` is less than any limit, so only the first can lack one.
        let is_in_order =
            rising.first() == Some(&None) && rising.is_sorted_by(|low, high| low < high);
        if !is_in_order || !self.limits().all(f32::is_finite) {
            return Err(NOT_IN_ORDER);
        }
        Ok(())
    }

    fn limits(&self) -> impl Iterator<Item = f32> {
        self.bands.iter().filter_map(|band| band.from)
    }
}

/// A policy with the limit that its author wrote for the lowest band. That limit has no effect, but shows
/// an import whether the author meant the others as lower limits.
#[derive(Clone, PartialEq, Debug)]
pub struct WrittenPolicy {
    pub policy: Policy,
    pub lowest_limit: f32,
}

/// Reads `LABEL:BAND=LIMIT,BAND=LIMIT`, without the label for a model that gives a value. See [`Policy::new`].
impl FromStr for WrittenPolicy {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (label, bands) = match text.rsplit_once(':') {
            Some((label, bands)) => (Some(label.to_owned()), bands),
            None => (None, text),
        };
        let read_band = |band: &str| {
            let (name, limit) = band.rsplit_once('=')?;
            Some((name.trim().to_owned(), limit.trim().parse().ok()?))
        };
        let bands: Vec<(String, f32)> = bands.split(',').map(read_band).collect::<Option<_>>().ok_or(
            "write the label and then each band with its lower limit, the most favourable first, \
             such as toxic:keep=0,remove=0.8",
        )?;
        let lowest_limit = bands.iter().map(|band| band.1).fold(f32::INFINITY, f32::min);
        Ok(Self { policy: Policy::new(label, bands)?, lowest_limit })
    }
}

/// Reads the form of a [`WrittenPolicy`].
impl FromStr for Policy {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(|written: WrittenPolicy| written.policy)
    }
}

/// The form that [`FromStr`] reads.
impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(label) = &self.label {
            write!(f, "{label}:")?;
        }
        let lowest = if self.limits().all(|limit| limit > 0.0) { 0.0 } else { f32::NEG_INFINITY };
        let show = |band: &Band| format!("{}={}", band.name, band.from.unwrap_or(lowest));
        f.write_str(&Vec::from_iter(self.bands.iter().map(show)).join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_band_includes_its_lower_limit_in_either_direction() {
        let risk = "bad:approved=0,referred=0.15,declined=0.7";
        let points = "approved=700,referred=600,declined=300";
        for (policy, score, band) in [
            (risk, 0.0, "approved"),
            (risk, 0.15_f32.next_down(), "approved"),
            (risk, 0.15, "referred"),
            // As a float64, this score is below 0.7.
            (risk, 0.7, "declined"),
            (risk, 1.0, "declined"),
            (points, 900.0, "approved"),
            (points, 700.0, "approved"),
            (points, 700_f32.next_down(), "referred"),
            (points, 600.0, "referred"),
            (points, -5.0, "declined"),
        ] {
            let policy: Policy = policy.parse().unwrap();
            assert_eq!(policy.decide(score).band, band, "{score}");
            assert_eq!(policy.is_most_favourable(score), band == "approved");
        }
    }

    #[test]
    fn a_policy_is_written_as_it_is_read() {
        for text in ["a:b:keep=0,remove=0.8", "approved=600,declined=0", "gain=0,loss=-inf"] {
            assert_eq!(text.parse::<Policy>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn a_wrong_policy_gets_the_rule_that_it_breaks() {
        let labels = ["good".to_owned(), "bad".to_owned()];
        for (text, rule) in [
            ("bad:yes", "write the label"),
            ("bad:yes=0", "2 to 8 bands"),
            ("bad:a=0,b=.1,c=.2,d=.3,e=.4,f=.5,g=.6,h=.7,i=.8", "2 to 8 bands"),
            ("bad:yes=0,yes=0.5", "different names"),
            ("bad:=0,no=0.5", "different names"),
            ("bad:a=0,b=0.5,c=0.2", "all rise or all fall"),
            ("bad:a=0,b=0", "all rise or all fall"),
            ("bad:a=0,b=NaN", "all rise or all fall"),
            ("bad:a=0,b=inf", "finite"),
            ("bad:yes=0,no=30", "0.3 for 30 %"),
            ("bad:yes=-1,no=0", "0.3 for 30 %"),
            ("risky:yes=0,no=0.3", "does not have"),
            ("yes=0,no=0.3", "names the label"),
        ] {
            let policy = text.parse::<Policy>();
            let checked = policy.and_then(|it| it.check(&labels, ScoreRange::Probability));
            assert!(checked.unwrap_err().contains(rule), "{text}");
        }
    }

    #[test]
    fn a_card_leaves_exactly_the_lowest_band_open() {
        let policy = |limits: [Option<f32>; 3]| {
            let band = |(name, from): (&str, _)| Band { name: name.to_owned(), from };
            Policy {
                label: None,
                bands: ["a", "b", "c"].into_iter().zip(limits).map(band).collect(),
            }
        };
        for limits in [
            [Some(1.0), Some(2.0), Some(3.0)],
            [Some(3.0), Some(2.0), Some(1.0)],
            [None, None, Some(1.0)],
            [Some(1.0), None, Some(2.0)],
            [None, Some(1.0), None],
        ] {
            assert_eq!(policy(limits).check_bands(), Err(NOT_IN_ORDER), "{limits:?}");
        }
    }
}
