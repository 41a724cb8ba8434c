//! [`Allocator`]: that of the system, until a process asks for mimalloc, which then makes its small blocks.
//!
//! One binary is node, runner and client. Only a client gains by mimalloc, because it allocates many small values
//! for each row, and frees them on other threads. A node would hold more memory, and a runner may not make its
//! system calls.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::c_long;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use mimalloc::{MiMalloc, sys};

/// For larger blocks, mimalloc would keep megabytes for each thread.
const SMALL_BYTES_MAX: usize = 8 << 10;
/// The first arena. The default of 1 GiB would use up a limit on the address space.
const ARENA_KIB: c_long = 64 << 10;
/// With the default of a second, a busy process would return pages that its next job needs.
const PURGE_DELAY_MS: c_long = 15_000;

/// Zero, or else final. A thread that has got a block of mimalloc from another also sees it set.
static MIMALLOC_BYTES_MAX: AtomicUsize = AtomicUsize::new(0);

/// The `#[global_allocator]` of a program that may call [`tune_for_rows`](crate::tune_for_rows).
#[derive(Clone, Copy, Debug)]
pub struct Allocator;

pub(crate) fn use_mimalloc() {
    // SAFETY: These calls take only integers.
    unsafe {
        sys::mi_option_set(sys::mi_option_arena_reserve, ARENA_KIB);
        sys::mi_option_set(sys::mi_option_purge_delay, PURGE_DELAY_MS);
        // Huge pages would more than double the memory of a gateway.
        sys::mi_option_set(sys::mi_option_allow_thp, 0);
    }
    MIMALLOC_BYTES_MAX.store(SMALL_BYTES_MAX, Relaxed);
}

/// Returns the free pages of mimalloc to the system.
pub(crate) fn purge() {
    if MIMALLOC_BYTES_MAX.load(Relaxed) > 0 {
        // SAFETY: It takes only a flag, and any thread may call it.
        unsafe { sys::mi_collect(true) }
    }
}

/// No block has the size zero.
#[inline]
fn is_for_mimalloc(size: usize) -> bool {
    size <= MIMALLOC_BYTES_MAX.load(Relaxed)
}

/// A small block may be older than the switch.
#[inline]
fn is_of_mimalloc(block: *mut u8, size: usize) -> bool {
    // SAFETY: It takes any address, and does not read from it.
    is_for_mimalloc(size) && unsafe { sys::mi_any_heap_contains(block.cast()) }
}

// SAFETY: Each block goes back to the allocator that has made it, and one of mimalloc never grows beyond the size
// by which it is recognised.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let is_small = is_for_mimalloc(layout.size());
        // SAFETY: As for this function.
        unsafe { if is_small { MiMalloc.alloc(layout) } else { System.alloc(layout) } }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let is_small = is_for_mimalloc(layout.size());
        // SAFETY: As for this function.
        unsafe {
            if is_small { MiMalloc.alloc_zeroed(layout) } else { System.alloc_zeroed(layout) }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        if !is_of_mimalloc(block, layout.size()) {
            // SAFETY: Any other block is one of the system.
            return unsafe { System.realloc(block, layout, size) };
        }
        if is_for_mimalloc(size) {
            // SAFETY: The block is one of mimalloc.
            return unsafe { MiMalloc.realloc(block, layout, size) };
        }
        // SAFETY: The caller vouches for the new size, which is larger than the old one.
        unsafe {
            let grown = System.alloc(Layout::from_size_align_unchecked(size, layout.align()));
            if !grown.is_null() {
                grown.copy_from_nonoverlapping(block, layout.size());
                MiMalloc.dealloc(block, layout);
            }
            grown
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if is_of_mimalloc(block, layout.size()) {
            // SAFETY: The block is one of mimalloc.
            unsafe { MiMalloc.dealloc(block, layout) }
        } else {
            // SAFETY: Any other block is one of the system.
            unsafe { System.dealloc(block, layout) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_of_mimalloc_only_if_it_is_new_and_has_always_been_small() {
        let layout = |size| Layout::from_size_align(size, 8).unwrap();
        let sizes = [8, SMALL_BYTES_MAX, SMALL_BYTES_MAX + 1];
        // SAFETY: Each block is used within its size, and freed once with its layout.
        unsafe {
            let before = sizes.map(|size| (Allocator.alloc_zeroed(layout(size)), size));
            use_mimalloc();
            let after = sizes.map(|size| (Allocator.alloc_zeroed(layout(size)), size));
            let mut owners = Vec::new();
            for (block, size) in before.into_iter().chain(after) {
                let first = sys::mi_any_heap_contains(block.cast());
                assert_eq!(block.add(size - 1).replace(7), 0);
                let grown = Allocator.realloc(block, layout(size), 3 * size);
                assert_eq!(grown.add(size - 1).read(), 7);
                let shrunk = Allocator.realloc(grown, layout(3 * size), 8);
                owners.push((first, sys::mi_any_heap_contains(shrunk.cast())));
                Allocator.dealloc(shrunk, layout(8));
            }
            let system = (false, false);
            assert_eq!(owners, [system, system, system, (true, true), (true, false), system]);
        }
    }
}
