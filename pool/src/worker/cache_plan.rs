//! Decides which models belong into a worker's cache. Pure.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use std::collections::BTreeSet;

use palisade_protocol::digest::Digest;

use super::cache::Models;
use crate::messages::{CatalogEntry, MODELS_MAX};

#[derive(Clone, Copy, Debug)]
pub(super) struct CacheLimits {
    /// The most bytes of all model files together.
    pub(super) total_bytes: u64,
    /// A longer model would not fit the worker's memory.
    pub(super) model_bytes: u64,
}

#[derive(Debug)]
pub(super) struct CachePlan {
    /// The most used models that fit together, in the order of the catalog.
    pub(super) wanted: Vec<CatalogEntry>,
    pub(super) evicted: Vec<Digest>,
}

impl CachePlan {
    /// `stored` includes unfinished downloads. A model is evicted only for space, because a node that has
    /// just started may list fewer models than it soon will.
    pub(super) fn new(catalog: &[CatalogEntry], stored: &Models, limits: CacheLimits) -> Self {
        let mut free = (limits.total_bytes, MODELS_MAX);
        let mut take = |bytes: u64| {
            let rest = free.0.checked_sub(bytes).zip(free.1.checked_sub(1));
            rest.filter(|_| bytes <= limits.model_bytes).map(|rest| free = rest).is_some()
        };
        let wanted = Vec::from_iter(catalog.iter().copied().filter(|model| take(model.file_bytes)));
        let roots = BTreeSet::from_iter(wanted.iter().map(|model| model.root));
        let others = stored.iter().filter(|(root, _)| !roots.contains(root));
        let evicted = others.filter(|(_, bytes)| !take(**bytes)).map(|(root, _)| *root).collect();
        Self { wanted, evicted }
    }

    /// The downloads to continue: the most used model, and the smallest, so that a new model does not
    /// wait for gigabytes of others.
    pub(super) fn downloads(&self, is_due: impl Fn(&Digest) -> bool) -> Vec<Digest> {
        let due = || self.wanted.iter().filter(|model| is_due(&model.root));
        let first = due().next();
        let smallest = due().min_by_key(|model| model.file_bytes).filter(|it| Some(*it) != first);
        first.into_iter().chain(smallest).map(|model| model.root).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each model is named after its length.
    fn plan(catalog: &[u8], stored: &[u8]) -> CachePlan {
        let model = |it: &u8| CatalogEntry { root: Digest([*it; 32]), file_bytes: (*it).into() };
        let stored = stored.iter().map(model).map(|it| (it.root, it.file_bytes)).collect();
        let limits = CacheLimits { total_bytes: 100, model_bytes: 60 };
        CachePlan::new(&Vec::from_iter(catalog.iter().map(model)), &stored, limits)
    }

    fn names(roots: impl IntoIterator<Item = Digest>) -> Vec<u8> {
        roots.into_iter().map(|root| root.0[0]).collect()
    }

    #[test]
    fn the_most_used_models_that_fit_are_kept_and_others_only_make_space() {
        let full = plan(&[70, 50, 60, 30, 10], &[60, 30, 5]);
        assert_eq!(names(full.wanted.iter().map(|model| model.root)), [50, 30, 10]);
        assert_eq!(names(full.evicted), [60]);
        assert!(plan(&[], &[60, 30, 5]).evicted.is_empty());
    }

    #[test]
    fn a_small_model_is_downloaded_beside_the_most_used() {
        let plan = plan(&[50, 30, 10], &[]);
        assert_eq!(names(plan.downloads(|_| true)), [50, 10]);
        assert_eq!(names(plan.downloads(|root| root.0[0] == 30)), [30]);
    }
}
