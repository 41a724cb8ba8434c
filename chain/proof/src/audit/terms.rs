//! [`ModelTerms`]: what an auditor says about an approved model besides its name.

use std::collections::BTreeSet;

use palisade_primitives::units::TimeMs;
use serde::Serialize;

use crate::content::Warning;

/// By default a model is approved at all times, its question is unknown, and each warning is a finding.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct ModelTerms {
    /// When it may answer. Without any, it always may.
    pub periods: Vec<ApprovedPeriod>,
    /// The auditor's names for the questions that it answers. Two models that share one must agree.
    pub questions: BTreeSet<String>,
    /// Those of [`Warning::OF_SETTINGS`] that are no finding.
    pub accepted_warnings: BTreeSet<Warning>,
}

/// A range of block times, which is open where a limit is `None`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct ApprovedPeriod {
    pub start_ms: Option<u64>,
    /// The first time that is not included.
    pub end_ms: Option<u64>,
}

/// Whether the answers of two models to one case must agree.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Questions {
    Same,
    Different,
    Unknown,
}

impl ModelTerms {
    /// The terms of a model that the auditor has named in several ways. `None` if in none.
    ///
    /// A name without periods lifts none, because it may only supply the auditor's copy for the sample.
    pub(super) fn union<'a>(all: impl Iterator<Item = &'a Self>) -> Option<Self> {
        let mut union: Option<Self> = None;
        for terms in all {
            let union = union.get_or_insert_with(Self::default);
            union.periods.extend(&terms.periods);
            union.questions.extend(terms.questions.iter().cloned());
            union.accepted_warnings.extend(&terms.accepted_warnings);
        }
        union
    }

    pub(super) fn covers(&self, TimeMs(time_ms): TimeMs) -> bool {
        let contains = |period: &ApprovedPeriod| {
            period.start_ms.is_none_or(|start| start <= time_ms)
                && period.end_ms.is_none_or(|end| time_ms < end)
        };
        self.periods.is_empty() || self.periods.iter().any(contains)
    }

    /// Only what the auditor has said of both models sets them apart. Otherwise a forgotten version of a
    /// model would be a way to ask again.
    pub(super) fn questions_with(&self, other: &Self) -> Questions {
        if self.questions.is_empty() || other.questions.is_empty() {
            Questions::Unknown
        } else if self.questions.is_disjoint(&other.questions) {
            Questions::Different
        } else {
            Questions::Same
        }
    }
}
