//! [`ConstraintBudget`]: the work and memory that one constraint may take.

use std::cell::Cell;

use palisade_requests::cost::FORMAT_FUEL_MAX;

use crate::error::{ConstraintError, Result};

/// A step is a few machine instructions, such as one lookup in a table.
const STEPS_MAX: usize = 100_000_000;
/// The most counted memory of one constraint, whatever its request allows.
const MEMORY_BYTES_MAX: usize = 48 << 20;
/// The fuel for a step. Like the counts in [`crate::prices`], it is an estimate.
const STEP_FUEL: usize = 8;
/// The fuel for allocating and writing a counted byte.
const BYTE_FUEL: usize = 4;
const _: () =
    assert!((STEPS_MAX * STEP_FUEL + MEMORY_BYTES_MAX * BYTE_FUEL) as u64 <= FORMAT_FUEL_MAX);

/// Counts work and memory, against fixed limits and against those of a request.
///
/// Sizes are estimates in plain numbers. With `size_of`, the compiler would decide what is refused.
#[derive(Debug)]
pub struct ConstraintBudget {
    steps: Cell<usize>,
    bytes: Cell<usize>,
    fuel_limit: u64,
    memory_limit: u64,
}

/// Only the fixed limits apply.
impl Default for ConstraintBudget {
    fn default() -> Self {
        Self::new(u64::MAX, u64::MAX)
    }
}

impl ConstraintBudget {
    /// For a request that has this much fuel and memory left.
    #[must_use]
    pub fn new(fuel: u64, memory_bytes: u64) -> Self {
        Self { steps: 0.into(), bytes: 0.into(), fuel_limit: fuel, memory_limit: memory_bytes }
    }

    /// It is above the limit if that was exceeded.
    #[must_use]
    pub fn fuel_used(&self) -> u64 {
        (self.steps.get() * STEP_FUEL + self.bytes.get() * BYTE_FUEL) as u64
    }

    /// It is above the limit if that was exceeded.
    #[must_use]
    pub fn bytes_used(&self) -> u64 {
        self.bytes.get() as u64
    }

    pub(crate) fn work(&self, steps: usize) -> Result<()> {
        self.add(&self.steps, steps, STEPS_MAX, "steps to compile")
    }

    pub(crate) fn allocate(&self, bytes: usize) -> Result<()> {
        self.add(&self.bytes, bytes, MEMORY_BYTES_MAX, "bytes of memory")
    }

    fn add(&self, count: &Cell<usize>, more: usize, max: usize, unit: &'static str) -> Result<()> {
        // The fixed limit comes first, so that the counts stay far from an overflow.
        at_most(count.get().saturating_add(more), max, unit)?;
        count.set(count.get() + more);
        if self.fuel_used() > self.fuel_limit || self.bytes_used() > self.memory_limit {
            return Err(ConstraintError::OverBudget);
        }
        Ok(())
    }
}

pub(crate) fn at_most(count: usize, limit: usize, unit: &'static str) -> Result<()> {
    if count > limit { Err(ConstraintError::TooLarge { limit, unit }) } else { Ok(()) }
}
