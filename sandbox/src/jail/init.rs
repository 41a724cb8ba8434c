//! The init process of a job with `Profile::Native`, pid 1 in the job's namespace.
//!
//! Init forks the process of the program, reaps all processes, and reports to the launcher how the
//! program ended. When init exits, the kernel kills all remaining processes of the namespace.
//!
//! This code runs in the cloned process, so like `child.rs` it must not allocate or take locks.
#![allow(unsafe_code)]

use std::ffi::{c_int, c_long};
use std::os::fd::RawFd;
use std::ptr;

use seccompiler::sock_filter;

use super::child::{self, EXIT_UNREPORTED, STATUS_INIT};
use super::privilege;
use super::stage::SetupStage;

/// Exit code of init if `wait4` fails before it has returned the program's status.
const EXIT_PROGRAM_LOST: c_int = 124;

/// Forks this process. The parent becomes init, confined by the seccomp `filter`, and never
/// returns. The child returns and will execute the program. It first waits until init has finished
/// its setup, so that the program never runs if that setup fails. `status` is the socket on which
/// both report to the launcher.
///
/// A native program does not run as pid 1 itself, because the kernel drops signals for which pid 1
/// has no handler. `abort`, for example, would end the program with SIGSEGV instead of SIGABRT.
pub(crate) fn fork_program(filter: &[sock_filter], status: RawFd) {
    let mut ready_pipe: [RawFd; 2] = [-1; 2];
    // SAFETY: `ready_pipe` has space for two descriptors. With only SIGCHLD as flags and no new
    // stack, `clone` is a plain fork.
    let program_pid = unsafe {
        let piped = libc::pipe2(ready_pipe.as_mut_ptr(), libc::O_CLOEXEC);
        child::require(status, SetupStage::Init, c_long::from(piped));
        libc::syscall(libc::SYS_clone, libc::SIGCHLD, 0, 0, 0, 0)
    };
    child::require(status, SetupStage::Init, program_pid);
    let [ready_read, ready_write] = ready_pipe;
    if program_pid > 0 {
        run_init(filter, status, ready_write, program_pid);
    }
    let mut byte = 0u8;
    // SAFETY: this process owns both descriptors, and `byte` is valid for a write of one byte.
    let init_is_ready = unsafe {
        // With its own copy open, the read would never end if init died.
        libc::close(ready_write);
        let count = libc::read(ready_read, (&raw mut byte).cast(), 1);
        libc::close(ready_read);
        count == 1
    };
    if !init_is_ready {
        child::exit_now(EXIT_UNREPORTED);
    }
}

/// Confines init, tells the child to continue, and reaps processes until the program has ended.
fn run_init(filter: &[sock_filter], status: RawFd, ready_write: RawFd, program_pid: c_long) -> ! {
    // Init stays beside the untrusted program, so it gives up all that it can before that starts.
    close_all_except(status, ready_write);
    privilege::drop_capabilities(status);
    child::install_filter(filter, status);
    // SAFETY: the buffer holds one byte. Init's filter allows `write`.
    unsafe { libc::write(ready_write, [1u8].as_ptr().cast(), 1) };
    loop {
        let mut wait_status: c_int = 0;
        // SAFETY: `wait_status` is valid for writes, and the `rusage` pointer may be null.
        let pid = unsafe {
            libc::syscall(
                libc::SYS_wait4,
                -1,
                &raw mut wait_status,
                libc::__WALL,
                ptr::null_mut::<libc::rusage>(),
            )
        };
        if pid == program_pid {
            child::report(status, STATUS_INIT, 0, wait_status);
            child::exit_now(0);
        }
        // After `clone3`, init has no signal handlers, so the error is ECHILD: no child is left.
        if pid < 0 {
            child::exit_now(EXIT_PROGRAM_LOST);
        }
    }
}

/// Closes all but two descriptors. If init kept a copy of a pipe or socket, the other end would see
/// end of file only when init exits.
fn close_all_except(a: RawFd, b: RawFd) {
    let low = a.min(b);
    let high = a.max(b);
    let ranges = [(0, low - 1), (low + 1, high - 1), (high + 1, c_int::MAX)];
    for (from, to) in ranges {
        if from <= to {
            // SAFETY: the arguments are integers, and init uses no closed descriptor again.
            unsafe { libc::syscall(libc::SYS_close_range, from, to, 0) };
        }
    }
}
