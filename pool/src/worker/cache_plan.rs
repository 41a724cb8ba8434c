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

use palisade_protocol::digest::Digest;

use crate::messages::CatalogEntry;

#[derive(Clone, Copy, Debug)]
pub(super) struct CacheLimits {
    /// The most bytes of all model files together.
    pub(super) total_bytes: u64,
    /// A longer model would not fit the worker's memory.
    pub(super) model_bytes: u64,
}

/// Why a model of the node's catalog is not in the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UncachedReason {
    Downloading,
    /// The disk is too full, or cannot be written.
    Disk,
    CacheSize,
    Memory,
}

impl UncachedReason {
    pub(super) const ALL: [Self; 4] =
        [Self::Downloading, Self::Disk, Self::CacheSize, Self::Memory];

    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Downloading => "downloading",
            Self::Disk => "disk",
            Self::CacheSize => "cache_size",
            Self::Memory => "memory",
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct CachePlan {
    /// The most used models that fit together, in the order of the catalog. All others are deleted.
    pub(super) wanted: Vec<CatalogEntry>,
    /// The reason for each model that does not fit.
    pub(super) left_out: Vec<UncachedReason>,
}

impl CachePlan {
    /// `disk_bytes` is the space that the disk would have for an empty cache.
    pub(super) fn new(catalog: &[CatalogEntry], limits: CacheLimits, disk_bytes: u64) -> Self {
        let mut plan = Self::default();
        let mut used_bytes = 0_u64;
        for &model in catalog {
            let needed_bytes = used_bytes.saturating_add(model.file_bytes);
            if model.file_bytes > limits.model_bytes {
                plan.left_out.push(UncachedReason::Memory);
            } else if needed_bytes > limits.total_bytes {
                plan.left_out.push(UncachedReason::CacheSize);
            } else if needed_bytes > disk_bytes {
                plan.left_out.push(UncachedReason::Disk);
            } else {
                plan.wanted.push(model);
                used_bytes = needed_bytes;
            }
        }
        plan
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
    fn plan(catalog: &[u8], disk_bytes: u64) -> CachePlan {
        let model = |it: &u8| CatalogEntry { root: Digest([*it; 32]), file_bytes: (*it).into() };
        let limits = CacheLimits { total_bytes: 100, model_bytes: 60 };
        CachePlan::new(&Vec::from_iter(catalog.iter().map(model)), limits, disk_bytes)
    }

    fn names(roots: impl IntoIterator<Item = Digest>) -> Vec<u8> {
        roots.into_iter().map(|root| root.0[0]).collect()
    }

    #[test]
    fn the_most_used_models_are_kept_as_far_as_memory_size_and_disk_allow() {
        use UncachedReason::{CacheSize, Disk, Memory};
        for (disk_bytes, wanted, left_out) in [
            (1_000, vec![50, 30, 10], vec![Memory, CacheSize]),
            (60, vec![50, 10], vec![Memory, CacheSize, Disk]),
        ] {
            let plan = plan(&[70, 50, 60, 30, 10], disk_bytes);
            assert_eq!(names(plan.wanted.iter().map(|model| model.root)), wanted);
            assert_eq!(plan.left_out, left_out);
        }
    }

    #[test]
    fn a_small_model_is_downloaded_beside_the_most_used() {
        let plan = plan(&[50, 30, 10], 100);
        assert_eq!(names(plan.downloads(|_| true)), [50, 10]);
        assert_eq!(names(plan.downloads(|root| root.0[0] == 30)), [30]);
    }
}
