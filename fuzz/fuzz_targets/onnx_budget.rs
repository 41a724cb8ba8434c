//! The property that both ONNX targets check: a model ends with outputs or an error, within its budget.

#[path = "../../onnx/tests/it/allocation.rs"]
mod allocation;

use onnx::{Budget, Limits, Model, Tensor};

/// Ten milliseconds of work, so the fuzzer's timeout finds work that is not charged for.
const FUEL: u64 = 10_000_000;
const MEMORY_BYTES: u64 = 16 << 20;
/// Allocations that the engine does not count: buffers for parts of a product, lists of dimensions and the like.
const UNCOUNTED_BYTES: u64 = 1 << 20;

/// Loads and runs a model. Panics if the run allocates more than it counts.
pub fn run_within_budget(file: Vec<u8>, inputs: Vec<Tensor>) {
    let limits = Limits {
        memory: MEMORY_BYTES,
        ..Limits::default()
    };
    let Ok(model) = Model::load(file, &limits) else {
        return;
    };
    let mut budget = Budget::new(FUEL, MEMORY_BYTES);
    let (_, allocated) = allocation::measured(|| model.run(inputs, &mut budget));
    let counted = budget.peak_bytes();
    assert!(
        allocated as u64 <= counted + UNCOUNTED_BYTES,
        "{allocated} bytes were allocated, {counted} counted"
    );
}
