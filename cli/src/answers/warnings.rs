//! Tells the sender what the recipients of its proofs will be warned of.

use std::collections::BTreeMap;

use palisade_sdk::proof::report::Warning;
use palisade_sdk::{Request, Response};

use super::row_name::RowName;
use crate::output::Output;

/// The warnings of an answer's proof. That a proof lacks its request is reported where it is saved.
pub(crate) fn of(request: Option<&Request>, response: &Response) -> Vec<Warning> {
    let request = request.map(Request::to_bytes);
    let mut warnings = Warning::of_exchange(request.as_deref(), &response.to_bytes());
    warnings.retain(|warning| *warning != Warning::RequestWithheld);
    warnings
}

/// For each warning, the first row that has it and the number of all that do.
#[derive(Default)]
pub(crate) struct WarningCounts(BTreeMap<Warning, (String, usize)>);

impl WarningCounts {
    pub(crate) fn add(&mut self, warnings: &[Warning], row: &RowName<'_>) {
        for warning in warnings {
            self.0.entry(*warning).or_insert_with(|| (row.to_text(), 0)).1 += 1;
        }
    }

    pub(crate) fn merge(&mut self, later: Self) {
        for (warning, (first, count)) in later.0 {
            self.0.entry(warning).or_insert((first, 0)).1 += count;
        }
    }

    /// Prints one line for each kind of warning, however many of the `rows` have it.
    pub(crate) fn print(&self, output: Output, rows: usize) {
        for (warning, (first, count)) in &self.0 {
            let subject = match (rows, count) {
                (1, _) => "the proof is".to_owned(),
                (_, 1) => format!("the proof of {first} is"),
                _ => format!("the proofs of {first} and {} more are", count - 1),
            };
            output.notice(&format!("warning: {subject} inconclusive. {}", warning.text()));
        }
    }
}
