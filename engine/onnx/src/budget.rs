//! The limits of a run: fuel for its work, and memory for its live tensors.
//!
//! Fuel measures computation, like gas in a blockchain VM. Operators compute their fuel and memory
//! from tensor shapes before they do the work, so the counts are the same on every host, and no
//! allocation exceeds the budget.

use std::cell::Cell;

use crate::error::{ErrorKind, ModelError, Result};
use crate::{Tensor, TensorData};

/// Millifuel per unit of fuel; all prices are in millifuel. One unit of fuel stands for a
/// nanosecond on the reference host, a 2.4 GHz AMD EPYC core.
pub(crate) const MILLIFUEL: u64 = 1_000;
/// Multiplies every price, because prices were measured on a core twice as fast as the reference.
const REFERENCE_HOST_FACTOR: u64 = 2;
/// Reading the lengths of strings is charged per full group of this many strings. The fixed price
/// of starting a node covers the last, partial group.
const STRINGS_PER_GROUP: usize = 64;
/// Price of reading the lengths of one group of strings.
const STRING_GROUP_MILLIFUEL: u64 = 128_000;
/// Price per byte of memory that the process touches for the first time: the kernel maps and clears it.
const NEW_BYTE_MILLIFUEL: u64 = 125;
/// Allocators return blocks from this size on to the kernel, so their memory is new each time.
const UNPOOLED_BYTES: u64 = 32 << 20;

/// The fuel and memory limits of one run, and the amounts used so far.
#[derive(Debug)]
pub struct Budget {
    millifuel: Cell<u64>,
    millifuel_limit: u64,
    live_bytes: Cell<u64>,
    peak_bytes: Cell<u64>,
    memory_limit: u64,
    threads: usize,
    /// Finished iterations of all loops. Random operators use it to draw different numbers in each iteration.
    iterations: Cell<u64>,
}

impl Budget {
    /// A budget of `fuel` units of work and `memory` bytes of live tensors, on one thread.
    #[must_use]
    pub fn new(fuel: u64, memory: u64) -> Self {
        Self {
            millifuel: Cell::new(0),
            millifuel_limit: fuel.saturating_mul(MILLIFUEL),
            live_bytes: Cell::new(0),
            peak_bytes: Cell::new(0),
            memory_limit: memory,
            threads: 1,
            iterations: Cell::new(0),
        }
    }

    /// Sets the number of threads. Results, fuel and counted memory do not depend on it.
    #[must_use]
    pub fn on_threads(self, threads: usize) -> Self {
        let threads = threads.max(1);
        Self { threads, ..self }
    }

    /// Continues after runs in this process whose [peak](Self::peak_bytes) was `bytes`. The allocator still
    /// has that memory, so only what exceeds it is charged as new.
    #[must_use]
    pub fn after_peak(self, bytes: u64) -> Self {
        Self { peak_bytes: Cell::new(bytes), ..self }
    }

    /// The fuel that was used, rounded up.
    #[must_use]
    pub fn fuel_used(&self) -> u64 {
        self.millifuel.get().div_ceil(MILLIFUEL)
    }

    /// The peak of the counted memory in bytes: live tensors and scratch buffers.
    #[must_use]
    pub fn peak_bytes(&self) -> u64 {
        self.peak_bytes.get()
    }

    pub(crate) fn threads(&self) -> usize {
        self.threads
    }

    /// Charges `count` times the price `millifuel`; fails if the fuel limit is exceeded.
    pub(crate) fn charge(&self, count: u64, millifuel: u64) -> Result<()> {
        let cost = count.saturating_mul(millifuel.saturating_mul(REFERENCE_HOST_FACTOR));
        let used = self.millifuel.get().saturating_add(cost);
        // Work over the limit is not done, but uses up the remaining fuel.
        self.millifuel.set(used.min(self.millifuel_limit));
        if used > self.millifuel_limit {
            let limit = self.millifuel_limit / MILLIFUEL;
            let why = format!("the run needs more than {limit} fuel");
            return Err(ModelError::new(ErrorKind::FuelExhausted, why));
        }
        Ok(())
    }

    /// Charges for reading the lengths of strings.
    pub(crate) fn charge_lengths(&self, texts: &[String]) -> Result<()> {
        let groups = texts.len() / STRINGS_PER_GROUP;
        self.charge(groups as u64, STRING_GROUP_MILLIFUEL)
    }

    /// Bytes of a tensor, as [`Tensor::bytes`] counts them. Charges for reading the lengths of its
    /// strings.
    pub(crate) fn bytes_of(&self, tensor: &Tensor) -> Result<u64> {
        if let TensorData::String(texts) = tensor.data() {
            self.charge_lengths(texts)?;
        }
        Ok(tensor.bytes())
    }

    /// Counts bytes that are about to be allocated; fails if the memory limit is exceeded.
    pub(crate) fn claim(&self, bytes: u64) -> Result<()> {
        let live = self.live_bytes.get().saturating_add(bytes);
        if live > self.memory_limit {
            let limit = self.memory_limit;
            let why = format!("the live tensors would take {live} bytes, {limit} allowed");
            return Err(ModelError::new(ErrorKind::MemoryExceeded, why));
        }
        self.live_bytes.set(live);
        self.peak_bytes.set(self.peak_bytes.get().max(live));
        Ok(())
    }

    /// As [`Budget::claim`], and charges for the memory that is new: what raises the peak, or all of a large block.
    pub(crate) fn allocate(&self, bytes: u64) -> Result<()> {
        let peak = self.peak_bytes();
        self.claim(bytes)?;
        let new = if bytes < UNPOOLED_BYTES { self.peak_bytes() - peak } else { bytes };
        self.charge(new, NEW_BYTE_MILLIFUEL)
    }

    pub(crate) fn iterations(&self) -> u64 {
        self.iterations.get()
    }

    /// Counts an iteration that has ended.
    pub(crate) fn count_iteration(&self) {
        self.iterations.set(self.iterations.get().saturating_add(1));
    }

    pub(crate) fn live_bytes(&self) -> u64 {
        self.live_bytes.get()
    }

    /// Sets the live bytes after a node has run and its scratch memory is freed.
    pub(crate) fn set_live_bytes(&self, bytes: u64) {
        self.live_bytes.set(bytes);
    }
}

/// Collects results into a vector of exact capacity. `collect` into a `Result` does not know the length and can
/// allocate twice as much, which the budget would not count.
pub(crate) fn collect_exact<T>(items: impl ExactSizeIterator<Item = Result<T>>) -> Result<Vec<T>> {
    let mut all = Vec::with_capacity(items.len());
    for item in items {
        all.push(item?);
    }
    Ok(all)
}
