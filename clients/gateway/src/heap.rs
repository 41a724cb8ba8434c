//! Makes glibc's allocator return freed memory. By default each of its many arenas keeps its own peak, so
//! the process would grow to a multiple of what requests have reserved at any one time. With another
//! C library, these functions do nothing.
#![allow(unsafe_code)]

/// Call this before other threads start.
pub(crate) fn keep_small() {
    #[cfg(target_env = "gnu")]
    for (option, value) in [(libc::M_ARENA_MAX, 1), (libc::M_MMAP_THRESHOLD, 256 << 10)] {
        // SAFETY: mallopt(3) takes only integers and holds the allocator's lock.
        unsafe { libc::mallopt(option, value) };
    }
}

/// Returns the free pages inside the heap to the system.
pub(crate) fn trim() {
    #[cfg(target_env = "gnu")]
    // SAFETY: malloc_trim(3) takes only an integer and holds the allocator's lock.
    unsafe {
        libc::malloc_trim(0)
    };
}
