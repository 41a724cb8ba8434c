//! Sets what glibc's allocator keeps of freed memory (ADR 17): little in a node, much in a runner.
//!
//! By default each busy thread gets a heap of its own, and after a large buffer was freed, further
//! ones of that size are allocated on a heap, which seldom shrinks. After a burst of full blocks a
//! node therefore held twice the memory it used. Neither std nor nix wraps these calls.
#![allow(unsafe_code)]

/// Number of heaps. Our threads seldom allocate at the same time, and each further heap adds
/// fragmentation.
const ARENAS: i32 = 1;
/// Minimum size of buffers that get a memory mapping of their own, which is unmapped when freed.
const MAPPED_BYTES_MIN: i32 = 128 << 10;
/// Maximum unused bytes at the top of the heap; more are returned to the system.
const UNUSED_TOP_BYTES_MAX: i32 = 256 << 10;

/// The same two thresholds for a runner. The mapping threshold is the highest that glibc accepts; the trim
/// threshold is half of the memory that the sandbox allows a runner in addition to its tensors.
const RUNNER_MAPPED_BYTES_MIN: i32 = 32 << 20;
const RUNNER_UNUSED_TOP_BYTES_MAX: i32 = 64 << 20;

/// Bounds the freed memory that the allocator keeps. Call it before other threads are started.
///
/// Returns whether the allocator took every option.
pub(crate) fn keep_small() -> bool {
    set_options(&[
        (libc::M_ARENA_MAX, ARENAS),
        (libc::M_MMAP_THRESHOLD, MAPPED_BYTES_MIN),
        (libc::M_TRIM_THRESHOLD, UNUSED_TOP_BYTES_MAX),
    ])
}

/// Keeps the memory of freed tensors for the next ones. Otherwise the kernel has to zero each page again, which
/// takes as long as a few thousand additions.
///
/// Returns whether the allocator took every option.
pub(crate) fn keep_for_tensors() -> bool {
    set_options(&[
        (libc::M_MMAP_THRESHOLD, RUNNER_MAPPED_BYTES_MIN),
        (libc::M_TRIM_THRESHOLD, RUNNER_UNUSED_TOP_BYTES_MAX),
    ])
}

fn set_options(options: &[(i32, i32)]) -> bool {
    options
        .iter()
        // SAFETY: plain integers; mallopt(3) takes the allocator's own lock.
        .all(|(option, value)| unsafe { libc::mallopt(*option, *value) == 1 })
}

/// Returns free pages inside the heap to the system. Other threads cannot allocate meanwhile, for
/// some milliseconds per hundred MiB.
///
/// Returns whether any page was returned.
pub(crate) fn trim() -> bool {
    // SAFETY: a plain integer; malloc_trim(3) takes the allocator's own lock.
    unsafe { libc::malloc_trim(0) == 1 }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    const LARGE: usize = 24 << 20;
    const ALONE: &str = "PALISADE_TEST_ALONE";

    /// Runs the test `name` in a process of its own, because it measures the memory of the whole
    /// process.
    fn alone(name: &str, test: fn()) {
        if std::env::var_os(ALONE).is_some() {
            return test();
        }
        let mut process = Command::new(std::env::current_exe().unwrap());
        process.args(["--exact", name]).env(ALONE, "1");
        let done = process.output().unwrap();
        let text = String::from_utf8_lossy(&done.stdout);
        assert!(text.contains("1 passed"), "{text}");
    }

    /// Bytes of buffers with a mapping of their own.
    fn mapped_bytes() -> usize {
        // SAFETY: no arguments; mallinfo2(3) fills a plain structure.
        unsafe { libc::mallinfo2() }.hblkhd
    }

    /// Goal: large buffers are returned to the system. Method: freeing a mapped buffer raises
    /// glibc's threshold to its size, so that the next one would come from the heap, unless the
    /// threshold was set.
    #[test]
    fn large_buffers_never_move_into_the_heap() {
        alone(
            "heap::tests::large_buffers_never_move_into_the_heap",
            || {
                assert!(keep_small());
                drop(Vec::<u8>::with_capacity(LARGE));
                let before = mapped_bytes();
                let buffer = Vec::<u8>::with_capacity(LARGE);
                let mapped = mapped_bytes();
                assert!(mapped >= before + LARGE / 2, "{} bytes", buffer.capacity());
            },
        );
    }

    /// Goal: a tensor takes the place of a freed one. Method: a node would map a buffer of this size
    /// by itself.
    #[test]
    fn runners_reuse_large_buffers() {
        alone("heap::tests::runners_reuse_large_buffers", || {
            assert!(keep_for_tensors());
            let before = mapped_bytes();
            let buffer = Vec::<u8>::with_capacity(LARGE);
            let mapped = mapped_bytes();
            assert!(mapped < before + LARGE / 2, "{} bytes", buffer.capacity());
        });
    }

    fn resident() -> usize {
        let statm = std::fs::read_to_string("/proc/self/statm").unwrap();
        let pages: usize = statm.split(' ').nth(1).unwrap().parse().unwrap();
        pages * 4096
    }

    /// Goal: free pages between used ones are returned as well. Method: free every other one of
    /// many small buffers, so that nothing at the end of the heap is free.
    #[test]
    fn free_pages_are_returned() {
        const EACH: usize = 64 << 10;
        alone("heap::tests::free_pages_are_returned", || {
            let mut buffers: Vec<Option<Vec<u8>>> =
                (0..1024).map(|_| Some(vec![1; EACH])).collect();
            buffers
                .iter_mut()
                .step_by(2)
                .for_each(|buffer| *buffer = None);
            let before = resident();
            assert!(trim());
            // 32 MiB were freed; at least half of that must be returned.
            assert!(resident() + (16 << 20) < before, "{before}");
        });
    }
}
