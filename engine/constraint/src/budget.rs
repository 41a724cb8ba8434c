//! [`Budget`]: the work and memory that one constraint may take.

use std::cell::Cell;

use crate::error::{ConstraintError, Result};

/// A step is a few machine instructions, such as one lookup in a table.
const STEPS_MAX: usize = 400_000_000;
const MEMORY_BYTES_MAX: usize = 48 << 20;

/// Sizes are estimates in plain numbers. With `size_of`, the compiler would decide what is refused.
#[derive(Default)]
pub(crate) struct Budget {
    steps: Cell<usize>,
    bytes: Cell<usize>,
}

impl Budget {
    pub(crate) fn work(&self, steps: usize) -> Result<()> {
        self.steps.set(self.steps.get().saturating_add(steps));
        at_most(self.steps.get(), STEPS_MAX, "steps to compile")
    }

    pub(crate) fn allocate(&self, bytes: usize) -> Result<()> {
        self.bytes.set(self.bytes.get().saturating_add(bytes));
        at_most(self.bytes.get(), MEMORY_BYTES_MAX, "bytes of memory")
    }
}

pub(crate) fn at_most(count: usize, limit: usize, unit: &'static str) -> Result<()> {
    if count > limit { Err(ConstraintError::TooLarge { limit, unit }) } else { Ok(()) }
}
