//! Decides which models fit the memory of one lane. Pure.
//!
//! The ledger counts the files of models, and charges no load for those that fit. A loaded model can
//! be much larger than its file, for example if its weights are dequantised. That *expansion* has an
//! allowance of its own. So models that are built to expand can push out each other, but not the
//! ordinary models that the ledger regards as loaded.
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

use palisade_protocol::params::counted_bytes;

use crate::seat::ModelKey;

/// Padding and the graph may add this part of a file's length without counting as expansion.
const OVERHEAD_DIVISOR: u64 = 8;
/// The allowance for expansion is this part of that for files.
const EXPANSION_DIVISOR: u64 = 2;
/// Large models expand little, because the engine limits constant folding.
const EXPANSION_BYTES_MAX: u64 = 1 << 30;

fn expansion_allowance(file_bytes: u64) -> u64 {
    file_bytes.div_ceil(EXPANSION_DIVISOR).min(EXPANSION_BYTES_MAX)
}

/// The most memory that the models take which fit a lane with this memory for files.
pub(crate) fn loaded_bytes_of_lane(file_bytes: u64) -> u64 {
    let overhead = file_bytes.div_ceil(OVERHEAD_DIVISOR);
    file_bytes.saturating_add(overhead).saturating_add(expansion_allowance(file_bytes))
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ModelSize {
    pub(crate) file_bytes: u64,
    /// Zero until the model has been loaded once.
    pub(crate) loaded_bytes: u64,
}

/// Takes models in the order of their importance.
#[derive(Debug)]
pub(crate) struct ModelMemory {
    free_for_files: u64,
    free_for_expansion: u64,
    pub(crate) kept: BTreeSet<ModelKey>,
}

impl ModelMemory {
    /// `file_bytes` is the lane's memory as the ledger counts it.
    pub(crate) fn new(file_bytes: u64) -> Self {
        Self {
            free_for_files: file_bytes,
            free_for_expansion: expansion_allowance(file_bytes),
            kept: BTreeSet::new(),
        }
    }

    /// The bytes that a model takes from the allowances for files and for expansion. The minimum of
    /// [`counted_bytes`] also bounds the descriptors, of which each loaded model holds one.
    fn cost(size: ModelSize) -> (u64, u64) {
        let file = counted_bytes(size.file_bytes);
        let ordinary = file.saturating_add(file.div_ceil(OVERHEAD_DIVISOR));
        (file, size.loaded_bytes.saturating_sub(ordinary))
    }

    /// Keeps a model even if it does not fit.
    pub(crate) fn keep(&mut self, model: ModelKey, size: ModelSize) {
        if self.kept.insert(model) {
            let (file, expansion) = Self::cost(size);
            self.free_for_files = self.free_for_files.saturating_sub(file);
            self.free_for_expansion = self.free_for_expansion.saturating_sub(expansion);
        }
    }

    /// Keeps a model if it fits or is the first.
    pub(crate) fn try_keep(&mut self, model: ModelKey, size: ModelSize) {
        let (file, expansion) = Self::cost(size);
        if self.kept.is_empty()
            || file <= self.free_for_files && expansion <= self.free_for_expansion
        {
            self.keep(model, size);
        }
    }
}
