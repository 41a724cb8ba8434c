//! Decides how a process allocates. A node returns freed memory to the system early. A runner, the sandboxed
//! process that executes a model, keeps it for the next tensors. A client of many rows also uses mimalloc.
//!
//! By default, glibc gives each busy thread its own arena. It also raises its mmap threshold when a
//! large buffer is freed, so later buffers of that size come from an arena, which seldom shrinks.
//! With these defaults, a node holds twice the memory it uses after a burst of full blocks.
//!
//! With another C library, as on macOS, the functions that tune glibc do nothing and return `false`.
//!
//! This crate needs `unsafe` because neither std nor nix wraps `mallopt` and `malloc_trim`, and for [`Allocator`].
#![allow(unsafe_code)]
#![cfg_attr(not(target_env = "gnu"), allow(dead_code))]

mod allocator;

pub use allocator::Allocator;

/// Number of arenas. A node's threads seldom allocate at the same time, and each further arena adds
/// fragmentation.
const ARENAS: i32 = 1;
/// A gateway's listener, jobs and database all allocate for each row, and would wait for one arena's lock.
const GATEWAY_ARENAS: i32 = 4;
/// Minimum size of buffers that get a memory mapping of their own, which is unmapped when freed. The chunks
/// of files, with 256 KiB, stay below it: mapping one would take longer than sending it.
const MAPPED_BYTES_MIN: i32 = 768 << 10;
/// Maximum unused bytes at the top of the heap; more are returned to the system.
const UNUSED_TOP_BYTES_MAX: i32 = 2 << 20;

/// The files of a job of rows stay below this. A gateway copies them several times, and the kernel would take
/// longer to map and clear each copy than the gateway takes to fill it.
const GATEWAY_MAPPED_BYTES_MIN: i32 = 4 << 20;
const GATEWAY_UNUSED_TOP_BYTES_MAX: i32 = 8 << 20;

/// The mmap threshold of a runner: the highest value that glibc accepts.
const RUNNER_MAPPED_BYTES_MIN: i32 = 32 << 20;
/// The trim threshold of a runner: half of the memory that it may use in addition to its tensors.
const RUNNER_UNUSED_TOP_BYTES_MAX: i32 = 64 << 20;

/// Configures the allocator of a server to retain little freed memory. Call it before other threads
/// are started.
///
/// Returns whether the allocator accepted every option.
pub fn keep_small() -> bool {
    keep_small_with(ARENAS, MAPPED_BYTES_MIN, UNUSED_TOP_BYTES_MAX)
}

/// As [`keep_small`], for a gateway or a command that decides rows. Its threads can allocate at the same time, it
/// has room to reuse the buffers of its jobs, and [`Allocator`] takes small blocks from mimalloc.
pub fn tune_for_rows() -> bool {
    allocator::use_mimalloc();
    keep_small_with(GATEWAY_ARENAS, GATEWAY_MAPPED_BYTES_MIN, GATEWAY_UNUSED_TOP_BYTES_MAX)
}

#[cfg_attr(not(target_env = "gnu"), allow(unused_variables))]
fn keep_small_with(arenas: i32, mapped_bytes_min: i32, unused_top_bytes_max: i32) -> bool {
    #[cfg(not(target_env = "gnu"))]
    return false;
    #[cfg(target_env = "gnu")]
    set_options(&[
        (libc::M_ARENA_MAX, arenas),
        (libc::M_MMAP_THRESHOLD, mapped_bytes_min),
        (libc::M_TRIM_THRESHOLD, unused_top_bytes_max),
    ])
}

/// Configures the allocator of a runner to reuse the memory of freed tensors. Otherwise the kernel
/// has to zero each page again, which takes as long as a few thousand additions per page.
///
/// Returns whether the allocator accepted every option.
pub fn keep_for_tensors() -> bool {
    #[cfg(not(target_env = "gnu"))]
    return false;
    #[cfg(target_env = "gnu")]
    set_options(&[
        (libc::M_MMAP_THRESHOLD, RUNNER_MAPPED_BYTES_MIN),
        (libc::M_TRIM_THRESHOLD, RUNNER_UNUSED_TOP_BYTES_MAX),
    ])
}

#[cfg(target_env = "gnu")]
fn set_options(options: &[(i32, i32)]) -> bool {
    options
        .iter()
        // SAFETY: mallopt(3) takes only integers and holds the allocator's lock.
        .all(|(option, value)| unsafe { libc::mallopt(*option, *value) == 1 })
}

/// Returns free pages inside the heap to the system. Other threads cannot allocate meanwhile, for
/// some milliseconds per hundred MiB.
///
/// Returns whether glibc has returned any page.
pub fn trim() -> bool {
    allocator::purge();
    #[cfg(not(target_env = "gnu"))]
    return false;
    #[cfg(target_env = "gnu")]
    // SAFETY: malloc_trim(3) takes only an integer and holds the allocator's lock.
    unsafe {
        libc::malloc_trim(0) == 1
    }
}

#[cfg(test)]
#[cfg(target_env = "gnu")]
mod tests {
    use std::process::Command;

    use super::*;

    const LARGE: usize = 24 << 20;
    const ISOLATED_VAR: &str = "PALISADE_TEST_ALONE";

    /// Runs the test `name` in a process of its own, because it measures the memory of the whole
    /// process.
    fn run_isolated(name: &str, test: fn()) {
        if std::env::var_os(ISOLATED_VAR).is_some() {
            return test();
        }
        let mut process = Command::new(std::env::current_exe().unwrap());
        process.args(["--exact", name]).env(ISOLATED_VAR, "1");
        let output = process.output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("1 passed"), "{text}");
    }

    /// Bytes of buffers with a mapping of their own.
    fn mapped_bytes() -> usize {
        // SAFETY: mallinfo2(3) takes no arguments and returns a plain struct.
        unsafe { libc::mallinfo2() }.hblkhd
    }

    /// Goal: large buffers are returned to the system. Method: freeing a mapped buffer raises
    /// glibc's threshold to its size, so that the next one would come from the heap, unless the
    /// threshold was set.
    #[test]
    fn large_buffers_never_move_into_the_heap() {
        run_isolated("tests::large_buffers_never_move_into_the_heap", || {
            assert!(keep_small());
            drop(Vec::<u8>::with_capacity(LARGE));
            let before = mapped_bytes();
            let buffer = Vec::<u8>::with_capacity(LARGE);
            let mapped = mapped_bytes();
            assert!(mapped >= before + LARGE / 2, "{} bytes", buffer.capacity());
        });
    }

    /// Goal: a runner can reuse the memory of large tensors. Method: a buffer that would get its
    /// own mapping in a node must come from the heap.
    #[test]
    fn runners_reuse_large_buffers() {
        run_isolated("tests::runners_reuse_large_buffers", || {
            assert!(keep_for_tensors());
            let before = mapped_bytes();
            let buffer = Vec::<u8>::with_capacity(LARGE);
            let mapped = mapped_bytes();
            assert!(mapped < before + LARGE / 2, "{} bytes", buffer.capacity());
        });
    }

    fn resident_bytes() -> usize {
        let statm = std::fs::read_to_string("/proc/self/statm").unwrap();
        let pages: usize = statm.split(' ').nth(1).unwrap().parse().unwrap();
        pages * 4096
    }

    /// Goal: free pages between used ones are returned as well. Method: free every other one of
    /// many small buffers, so that nothing at the end of the heap is free.
    #[test]
    fn free_pages_are_returned() {
        const BUFFER_BYTES: usize = 64 << 10;
        run_isolated("tests::free_pages_are_returned", || {
            let mut buffers: Vec<Option<Vec<u8>>> =
                (0..1024).map(|_| Some(vec![1; BUFFER_BYTES])).collect();
            buffers.iter_mut().step_by(2).for_each(|buffer| *buffer = None);
            let before = resident_bytes();
            assert!(trim());
            // 32 MiB were freed; at least half of that must be returned.
            assert!(resident_bytes() + (16 << 20) < before, "{before}");
        });
    }
}
