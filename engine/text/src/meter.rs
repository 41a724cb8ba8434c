//! [`Meter`] counts fuel and memory, and [`Buffer`] is a vector that pays for both.
//!
//! A unit of fuel is about a nanosecond. [`prices`] lists what each step costs.

use crate::prices;
use std::cell::Cell;
use std::ops::{Deref, DerefMut};

/// The most memory of one call, whatever its request allows.
const MEMORY_BYTES_MAX: u64 = 1 << 30;
/// The items that a buffer has room for after its first allocation.
const CAPACITY_MIN: usize = 4;

/// Why a tokenizer or template has stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TextError {
    Fuel,
    Memory,
    Failed,
}

pub(crate) type Result<T, E = TextError> = std::result::Result<T, E>;

/// The fuel and memory that a request's texts may use.
#[derive(Debug)]
pub struct Meter {
    fuel: u64,
    fuel_left: Cell<u64>,
    bytes_left: Cell<u64>,
}

impl Meter {
    #[must_use]
    pub fn new(fuel: u64, memory_bytes: u64) -> Self {
        let bytes_left = memory_bytes.min(MEMORY_BYTES_MAX).into();
        Self { fuel, fuel_left: fuel.into(), bytes_left }
    }

    /// The fuel used so far, which is all of it after a call has run out.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.fuel - self.fuel_left.get()
    }

    #[inline]
    pub(crate) fn charge(&self, fuel: usize) -> Result<()> {
        let left = self.fuel_left.get();
        // Work over the limit is not done, but uses up the remaining fuel.
        self.fuel_left.set(left.saturating_sub(fuel as u64));
        if left < fuel as u64 { Err(TextError::Fuel) } else { Ok(()) }
    }

    /// Pays for an allocation, including the kernel's work for new pages.
    pub(crate) fn allocate(&self, bytes: usize) -> Result<()> {
        let left = self.bytes_left.get().checked_sub(bytes as u64).ok_or(TextError::Memory)?;
        self.charge(prices::ALLOCATION_FUEL + bytes / prices::ALLOCATED_BYTES_PER_FUEL)?;
        self.bytes_left.set(left);
        Ok(())
    }

    #[inline]
    pub(crate) fn free(&self, bytes: usize) {
        self.bytes_left.set(self.bytes_left.get() + bytes as u64);
    }
}

/// A vector whose items count as `BYTES` each. Their real size could change with the compiler.
pub(crate) struct Buffer<'a, T, const BYTES: usize> {
    items: Vec<T>,
    /// The number of items that are paid for.
    capacity: usize,
    pub(crate) meter: &'a Meter,
}

impl<'a, T, const BYTES: usize> Buffer<'a, T, BYTES> {
    #[inline]
    pub(crate) fn new(meter: &'a Meter) -> Self {
        const { assert!(size_of::<T>() <= BYTES) };
        Self { items: Vec::new(), capacity: 0, meter }
    }

    pub(crate) fn with_capacity(meter: &'a Meter, capacity: usize) -> Result<Self> {
        let mut buffer = Self::new(meter);
        buffer.reserve(capacity)?;
        Ok(buffer)
    }

    #[inline]
    pub(crate) fn reserve(&mut self, additional: usize) -> Result<()> {
        let needed = self.items.len() + additional;
        if needed > self.capacity { self.grow(needed) } else { Ok(()) }
    }

    fn grow(&mut self, needed: usize) -> Result<()> {
        // The growth is chosen here, because that of `Vec` could change with the compiler, and the
        // fuel with it.
        let capacity = needed.max(2 * self.capacity).max(CAPACITY_MIN);
        // The old block is freed only afterwards, because both exist while the items move.
        self.meter.allocate(Self::bytes(capacity))?;
        self.items.reserve_exact(capacity - self.items.len());
        self.meter.free(Self::bytes(self.capacity));
        self.capacity = capacity;
        Ok(())
    }

    #[inline]
    fn bytes(capacity: usize) -> usize {
        if capacity == 0 { 0 } else { prices::ALLOCATION_BYTES + capacity * BYTES }
    }

    #[inline]
    pub(crate) fn push(&mut self, item: T) -> Result<()> {
        self.meter.charge(prices::PUSH_FUEL + BYTES / prices::PUSHED_BYTES_PER_FUEL)?;
        self.reserve(1)?;
        self.items.push(item);
        Ok(())
    }

    #[inline]
    pub(crate) fn pop(&mut self) -> Option<T> {
        self.items.pop()
    }

    #[inline]
    pub(crate) fn truncate(&mut self, length: usize) {
        self.items.truncate(length);
    }
}

impl<'a, T: Clone, const BYTES: usize> Buffer<'a, T, BYTES> {
    pub(crate) fn filled(meter: &'a Meter, item: T, length: usize) -> Result<Self> {
        let mut buffer = Self::with_capacity(meter, length)?;
        meter.charge(prices::FILLED_ITEM_FUEL * length)?;
        buffer.items.resize(length, item);
        Ok(buffer)
    }

    pub(crate) fn copy_of(meter: &'a Meter, items: &[T]) -> Result<Self> {
        let mut buffer = Self::new(meter);
        buffer.append(items)?;
        Ok(buffer)
    }

    pub(crate) fn append(&mut self, items: &[T]) -> Result<()> {
        self.meter
            .charge(prices::APPEND_FUEL + items.len() * BYTES / prices::APPENDED_BYTES_PER_FUEL)?;
        self.reserve(items.len())?;
        self.items.extend_from_slice(items);
        Ok(())
    }
}

impl<T, const BYTES: usize> Drop for Buffer<'_, T, BYTES> {
    #[inline]
    fn drop(&mut self) {
        self.meter.free(Self::bytes(self.capacity));
    }
}

impl<T, const BYTES: usize> Deref for Buffer<'_, T, BYTES> {
    type Target = [T];

    #[inline]
    fn deref(&self) -> &[T] {
        &self.items
    }
}

impl<T, const BYTES: usize> DerefMut for Buffer<'_, T, BYTES> {
    #[inline]
    fn deref_mut(&mut self) -> &mut [T] {
        &mut self.items
    }
}
