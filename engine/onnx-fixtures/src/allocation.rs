//! A global allocator that tracks the peak memory of each thread. Tests and fuzz targets use it to
//! check that the engine stays within its memory limits.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    static LIVE_BYTES: Cell<usize> = const { Cell::new(0) };
    static PEAK_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// A program that calls [`measured`] must declare this as its `#[global_allocator]`.
#[derive(Debug)]
pub struct CountingAllocator;

/// Bytes that glibc's allocator uses for an allocation: with an 8-byte header, rounded up to 16,
/// and at least 32.
fn chunk_size(bytes: usize) -> usize {
    (bytes + 8).next_multiple_of(16).max(32)
}

fn count(layout: Layout) {
    let live = LIVE_BYTES.get().wrapping_add(chunk_size(layout.size()));
    LIVE_BYTES.set(live);
    PEAK_BYTES.set(PEAK_BYTES.get().max(live));
}

#[expect(unsafe_code, reason = "an allocator cannot be written without")]
// SAFETY: every call is forwarded to the system's allocator unchanged.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout);
        // SAFETY: the caller upholds the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    /// The default would touch every page, unlike the allocator that it stands for.
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout);
        // SAFETY: the caller upholds the contract of `alloc_zeroed`.
        unsafe { System.alloc_zeroed(layout) }
    }

    /// A block that grows counts twice for a moment, because it may move. One that shrinks stays in place.
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let both = LIVE_BYTES.get().wrapping_add(chunk_size(size));
        if size > layout.size() {
            PEAK_BYTES.set(PEAK_BYTES.get().max(both));
        }
        LIVE_BYTES.set(both.saturating_sub(chunk_size(layout.size())));
        // SAFETY: the caller upholds the contract of `realloc`.
        unsafe { System.realloc(pointer, layout, size) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        LIVE_BYTES.set(LIVE_BYTES.get().saturating_sub(chunk_size(layout.size())));
        // SAFETY: the caller upholds the contract of `dealloc`.
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// Runs `f`, and returns its result and the peak number of bytes that it had allocated on this
/// thread.
pub fn measured<R>(f: impl FnOnce() -> R) -> (R, usize) {
    let before = LIVE_BYTES.get();
    PEAK_BYTES.set(before);
    let result = f();
    (result, PEAK_BYTES.get() - before)
}
