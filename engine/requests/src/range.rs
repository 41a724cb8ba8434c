//! [`Range`]: the numbers that a column takes.
//!
//! A model has an answer for an age of 1994, and a proof of that answer would look like any other.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Number;

use crate::table::list;

/// It has a `min`, a `max` or both, which belong to it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Range {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<Number>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<Number>,
    /// Numbers that the column takes besides, such as -999 for "unknown". The graph gets them as
    /// they are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub codes: Vec<Number>,
}

impl Range {
    /// Whether the number lies between the limits, or is a code.
    #[must_use]
    pub fn contains(&self, number: f64) -> bool {
        let (min, max) = self.limits();
        (min..=max).contains(&number) || self.codes.iter().any(|code| code.as_f64() == Some(number))
    }

    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let (min, max) = self.limits();
        if min > max || (self.min.is_none() && self.max.is_none()) {
            return Err("a range has a min or a max, and its min is not above its max");
        }
        Ok(())
    }

    fn limits(&self) -> (f64, f64) {
        let limit = |number: Option<&Number>| number.and_then(Number::as_f64);
        (
            limit(self.min.as_ref()).unwrap_or(f64::NEG_INFINITY),
            limit(self.max.as_ref()).unwrap_or(f64::INFINITY),
        )
    }
}

/// Such as `a number from 0 to 800, or the code -999`.
impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.min, &self.max) {
            (Some(min), Some(max)) => write!(f, "a number from {min} to {max}"),
            (Some(min), None) => write!(f, "a number of at least {min}"),
            (None, Some(max)) => write!(f, "a number of at most {max}"),
            (None, None) => f.write_str("a number"),
        }?;
        match self.codes.as_slice() {
            [] => Ok(()),
            [code] => write!(f, ", or the code {code}"),
            codes => write!(f, ", or the codes {}", list(codes.iter())),
        }
    }
}
