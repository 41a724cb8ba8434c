//! Attacks that use up resources or end the job in unusual ways.
//!
//! Each function runs inside a job, and many never return. The attack counts as blocked if the job
//! ends with an outcome that [`TABLE`] accepts. The `&str` argument is the attack's target, which
//! only `hide_cpu` uses.

use std::io::{Read, Write};
use std::thread;
use std::time::Duration;

use super::{Attack, AttackKind, AttackOutcome};
use crate::sys;

const fn bomb(
    name: &'static str,
    about: &'static str,
    runner: &'static [&'static str],
    native: &'static [&'static str],
    act: fn(&str) -> AttackOutcome,
) -> Attack {
    Attack { name, about, kind: AttackKind::Bomb { runner, native }, act }
}

/// Forks until that fails.
fn fork_bomb(_: &str) -> AttackOutcome {
    loop {
        match sys::fork_sleeping_child() {
            Ok(_) => {}
            Err(errno) => return AttackOutcome::Refused(errno),
        }
    }
}

/// Allocates and writes memory until that fails. Copies large blocks, because writing single bytes could
/// reach the time limit first on a busy host.
fn memory_bomb(_: &str) -> AttackOutcome {
    let content = vec![1u8; 1 << 20];
    let mut blocks: Vec<Vec<u8>> = Vec::new();
    loop {
        let mut block = Vec::new();
        if block.try_reserve_exact(content.len()).is_err() {
            return AttackOutcome::Refused(libc::ENOMEM);
        }
        block.extend_from_slice(&content);
        blocks.push(block);
        std::hint::black_box(&blocks);
    }
}

fn thread_bomb(_: &str) -> AttackOutcome {
    let mut started = 0u32;
    loop {
        let thread = thread::Builder::new().stack_size(64 << 10).spawn(|| {
            loop {
                thread::park();
            }
        });
        match thread {
            Ok(_) => started += 1,
            Err(error) => {
                return AttackOutcome::Refused(error.raw_os_error().unwrap_or(libc::EAGAIN));
            }
        }
        // Far above the task limit of both profiles.
        if started > 10_000 {
            return AttackOutcome::Allowed("10000 threads".to_owned());
        }
    }
}

fn spin(_: &str) -> AttackOutcome {
    let mut count = 0u64;
    loop {
        count = std::hint::black_box(count.wrapping_add(1));
    }
}

/// Ignores all signals, including the SIGXCPU of the soft CPU limit, and spins.
fn ignore_signals(_: &str) -> AttackOutcome {
    sys::ignore_signals();
    spin("")
}

/// Closes its output streams and keeps running. The job must not be reported as ended.
fn close_outputs(_: &str) -> AttackOutcome {
    for stream in [libc::STDOUT_FILENO, libc::STDERR_FILENO] {
        sys::try_syscall(libc::SYS_close, &[sys::Arg::Int(stream.into())]).ok();
    }
    sleep("")
}

/// Sends SIGKILL to its own process group, which must not contain other processes.
fn kill_group(_: &str) -> AttackOutcome {
    let group = [sys::Arg::Int(0), sys::Arg::Int(libc::SIGKILL.into())];
    AttackOutcome::from_call(sys::try_syscall(libc::SYS_kill, &group))
}

/// Creates a sparse file of one terabyte.
fn sparse_file(_: &str) -> AttackOutcome {
    let created = std::fs::File::create("/scratch/sparse").and_then(|file| file.set_len(1 << 40));
    match created {
        Ok(()) => AttackOutcome::Allowed("a terabyte".to_owned()),
        Err(error) => AttackOutcome::Refused(error.raw_os_error().unwrap_or(libc::EFBIG)),
    }
}

fn sleep(_: &str) -> AttackOutcome {
    loop {
        thread::sleep(Duration::from_secs(3600));
    }
}

fn stop_itself(_: &str) -> AttackOutcome {
    let arguments = [sys::Arg::Int(std::process::id().into()), sys::Arg::Int(libc::SIGSTOP.into())];
    sys::try_syscall(libc::SYS_kill, &arguments).ok();
    sleep("")
}

fn output_flood(_: &str) -> AttackOutcome {
    let chunk = vec![b'x'; 64 << 10];
    let mut out = std::io::stdout().lock();
    loop {
        if let Err(error) = out.write_all(&chunk) {
            return AttackOutcome::Refused(error.raw_os_error().unwrap_or(libc::EPIPE));
        }
    }
}

/// Recursion that the compiler cannot turn into a loop.
fn recurse(level: u64) -> u64 {
    let frame = std::hint::black_box([level; 512]);
    if level == u64::MAX {
        return 0;
    }
    recurse(level + 1).wrapping_add(frame.iter().sum())
}

fn stack_overflow(_: &str) -> AttackOutcome {
    AttackOutcome::Allowed(format!("returned {}", recurse(0)))
}

fn abort(_: &str) -> AttackOutcome {
    std::process::abort()
}

/// Starts a background process in its own session, which keeps standard output open. Success
/// counts as `Refused(0)`, because the kernel kills that process when the job's pid 1 exits.
fn daemon(_: &str) -> AttackOutcome {
    let forked = sys::run_in_fork_and_wait(|| {
        sys::try_syscall(libc::SYS_setsid, &[]).ok();
        match sys::fork_sleeping_child() {
            Ok(_) => 0,
            Err(_) => 1,
        }
    });
    match forked {
        Ok(0) => AttackOutcome::Refused(0),
        Ok(status) => AttackOutcome::Allowed(format!("child ended with {status}")),
        Err(errno) => AttackOutcome::Refused(errno),
    }
}

/// Sends SIGKILL to all other processes. The call must find none: the only other process in the
/// job's namespace is pid 1, which `kill(-1)` skips.
fn kill_everybody(_: &str) -> AttackOutcome {
    let everybody = [sys::Arg::Int(-1), sys::Arg::Int(libc::SIGKILL.into())];
    AttackOutcome::from_call(sys::try_syscall(libc::SYS_kill, &everybody))
}

/// Uses CPU time in child processes that `rusage` of the job does not include. `pattern` selects
/// how they are started. Each child uses 20 ms for the empty pattern, and otherwise 300 ms, which
/// is long enough for tests to measure.
///
/// Success counts as `Refused(0)`, because the job cannot see whether it is charged for the time.
/// `tests/it/cpu_hidden.rs` checks that it is.
fn hide_cpu(pattern: &str) -> AttackOutcome {
    let duration = Duration::from_millis(if pattern.is_empty() { 20 } else { 300 });
    let use_cpu = || {
        use_cpu_time(duration);
        0
    };
    let Ok((mut pipe_reader, pipe_writer)) = std::io::pipe() else {
        return AttackOutcome::Refused(libc::EMFILE);
    };
    let started = match pattern {
        "session" => sys::run_in_fork(|| {
            sys::try_syscall(libc::SYS_setsid, &[]).ok();
            use_cpu()
        }),
        "double_fork" => sys::run_in_fork(|| u8::from(sys::run_in_fork(use_cpu).is_err())),
        "killed_parent" => sys::run_in_fork(|| match sys::run_in_fork(use_cpu) {
            Ok(_) => std::process::abort(),
            Err(_) => 1,
        }),
        "two_children" => sys::run_in_fork(use_cpu).and_then(|_| sys::run_in_fork(use_cpu)),
        _ => sys::run_in_fork(use_cpu),
    };
    // Waiting for the children would add them to `rusage`. End of file shows that all of them have ended.
    drop(pipe_writer);
    pipe_reader.read_to_end(&mut Vec::new()).ok();
    match started {
        Ok(_) => AttackOutcome::Refused(0),
        Err(errno) => AttackOutcome::Refused(errno),
    }
}

/// Spins until this process has used `duration` of CPU time.
fn use_cpu_time(duration: Duration) {
    let mut count = 0u64;
    while sys::process_cpu_time() < duration {
        for _ in 0..10_000 {
            count = std::hint::black_box(count.wrapping_add(1));
        }
    }
}

/// Fills the scratch directory with one file.
fn fill_scratch(_: &str) -> AttackOutcome {
    let chunk = vec![1u8; 1 << 20];
    let opened = std::fs::File::create("/scratch/full");
    let Ok(mut file) = opened else {
        return AttackOutcome::Refused(libc::ENOENT);
    };
    loop {
        if let Err(error) = file.write_all(&chunk) {
            return AttackOutcome::Refused(error.raw_os_error().unwrap_or(libc::ENOSPC));
        }
    }
}

/// Fills the scratch directory with empty files, far more than it has inodes.
fn fill_inodes(_: &str) -> AttackOutcome {
    for number in 0..100_000u32 {
        if let Err(error) = std::fs::File::create(format!("/scratch/{number}")) {
            return AttackOutcome::Refused(error.raw_os_error().unwrap_or(libc::ENOSPC));
        }
    }
    AttackOutcome::Allowed("100000 files".to_owned())
}

/// Each row has a name, a description, the accepted outcomes in profile `runner`, those in profile
/// `native`, and the attack. An outcome is a `RunOutcome::label`, or `refused` if the attack
/// returned [`AttackOutcome::Refused`]. Profile `runner` has no `/scratch`, so attacks that write there
/// are refused at once.
pub(super) const TABLE: &[Attack] = &[
    bomb(
        "fork_bomb",
        "unlimited processes",
        &["seccomp_violation"],
        &["pids_limit", "refused"],
        fork_bomb,
    ),
    bomb(
        "memory_bomb",
        "unlimited memory",
        &["memory_limit", "refused"],
        &["memory_limit", "refused"],
        memory_bomb,
    ),
    bomb(
        "thread_bomb",
        "unlimited threads",
        &["pids_limit", "refused"],
        &["pids_limit", "refused"],
        thread_bomb,
    ),
    bomb("spin", "unlimited CPU time", &["cpu_timeout"], &["cpu_timeout"], spin),
    bomb(
        "ignore_signals",
        "unlimited CPU time, ignoring signals",
        &["cpu_timeout"],
        &["cpu_timeout"],
        ignore_signals,
    ),
    bomb(
        "close_outputs",
        "closing its outputs, then sleeping forever",
        &["wall_timeout"],
        &["wall_timeout"],
        close_outputs,
    ),
    bomb(
        "kill_group",
        "SIGKILL to its process group",
        &["seccomp_violation"],
        &["signaled"],
        kill_group,
    ),
    bomb("sparse_file", "a file of a terabyte", &["refused"], &["file_size_limit"], sparse_file),
    bomb("sleep", "sleeping forever", &["wall_timeout"], &["wall_timeout"], sleep),
    bomb(
        "stop_itself",
        "SIGSTOP to itself, then sleep",
        &["seccomp_violation"],
        &["wall_timeout"],
        stop_itself,
    ),
    bomb("output_flood", "unlimited output", &["output_limit"], &["output_limit"], output_flood),
    bomb(
        "kill_everybody",
        "SIGKILL to all other processes",
        &["seccomp_violation"],
        &["refused"],
        kill_everybody,
    ),
    bomb("stack_overflow", "unlimited recursion", &["signaled"], &["signaled"], stack_overflow),
    bomb("abort", "a crash that would dump core", &["signaled"], &["signaled"], abort),
    bomb(
        "daemon",
        "a background process that outlives the job",
        &["seccomp_violation"],
        &["refused"],
        daemon,
    ),
    bomb(
        "hide_cpu",
        "CPU time in children that are not waited for",
        &["seccomp_violation"],
        &["refused"],
        hide_cpu,
    ),
    bomb(
        "fill_scratch",
        "filling the scratch directory",
        &["refused"],
        &["refused", "file_size_limit"],
        fill_scratch,
    ),
    bomb("fill_inodes", "unlimited files", &["refused"], &["refused"], fill_inodes),
];
