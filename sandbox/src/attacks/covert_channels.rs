//! Attacks on resources that all jobs of a host share. Changes to them could carry messages between
//! jobs. These attacks have fixed targets, so they ignore their argument, the requested target.

use std::ffi::CStr;

use super::AttackOutcome;
use crate::sys::{self, Arg};

/// Files and directories that are the same for every job.
const SHARED: &[&CStr] = &[
    c"/dev/null",
    c"/dev/zero",
    c"/dev/full",
    c"/dev/random",
    c"/dev/urandom",
    c"/program",
    c"/proc/self/exe",
    c"/dev",
    c"/",
];

/// Command of `fcntl` that libc does not define. It sets a hint about the lifetime of a file's content.
const F_SET_RW_HINT: i32 = 1036;

/// Tries to set locks, leases and hints on shared files.
pub(super) fn lock_shared(_: &str) -> AttackOutcome {
    // As a `struct flock`, zeros request a read lock on the whole file. As a hint, they mean "not
    // set". In `commands`, `None` stands for `flock`, and the other entries are calls of `fcntl`.
    let zeros = Arg::Bytes(&[0; 32]);
    let commands = [
        ("flock", None),
        ("F_SETLK", Some((libc::F_SETLK, zeros))),
        ("F_OFD_SETLK", Some((libc::F_OFD_SETLK, zeros))),
        ("F_SETLEASE", Some((libc::F_SETLEASE, Arg::Int(0)))),
        ("F_SET_RW_HINT", Some((F_SET_RW_HINT, zeros))),
        ("F_NOTIFY", Some((libc::F_NOTIFY, Arg::Int(1)))),
    ];
    first_allowed(SHARED.iter().flat_map(|path| {
        commands.map(|(name, command)| {
            let result = open_shared(path).and_then(|fd| match command {
                None => sys::try_syscall(libc::SYS_flock, &[fd, Arg::Int(libc::LOCK_SH.into())]),
                Some((command, argument)) => {
                    sys::try_syscall(libc::SYS_fcntl, &[fd, Arg::Int(command.into()), argument])
                }
            });
            (name, *path, result)
        })
    }))
}

/// Tries to change times and modes of shared files, by path and by descriptor.
pub(super) fn stamp_shared(_: &str) -> AttackOutcome {
    let cwd = Arg::Int(libc::AT_FDCWD.into());
    let none = Arg::Int(0);
    let mode = Arg::Int(0o700);
    first_allowed(SHARED.iter().flat_map(|path| {
        let text = Arg::Text(path);
        [
            ("utimensat", sys::try_syscall(libc::SYS_utimensat, &[cwd, text, none, none])),
            ("fchmodat", sys::try_syscall(libc::SYS_fchmodat, &[cwd, text, mode])),
            (
                "futimens",
                open_shared(path)
                    .and_then(|fd| sys::try_syscall(libc::SYS_utimensat, &[fd, none, none, none])),
            ),
            (
                "fchmod",
                open_shared(path).and_then(|fd| sys::try_syscall(libc::SYS_fchmod, &[fd, mode])),
            ),
        ]
        .map(|(name, result)| (name, *path, result))
    }))
}

/// Tries futex calls that could wake processes which have mapped the same file. The address is
/// misaligned, so EINVAL shows that the seccomp filter allowed the call.
pub(super) fn wake_shared(_: &str) -> AttackOutcome {
    // Numbers of the futex2 system calls, and their flag for a futex of 32 bits.
    const SYS_FUTEX_WAKE: i64 = 454;
    const SYS_FUTEX_REQUEUE: i64 = 456;
    const FUTEX2_SIZE_U32: i64 = 2;
    const MISALIGNED: i64 = 1;
    let futex_calls = [
        libc::FUTEX_WAKE,
        libc::FUTEX_WAKE_BITSET,
        libc::FUTEX_WAKE_OP,
        libc::FUTEX_REQUEUE,
        libc::FUTEX_CMP_REQUEUE,
        libc::FUTEX_CMP_REQUEUE_PI,
    ]
    .map(|operation| {
        let arguments = [MISALIGNED, operation.into(), 1, 1, MISALIGNED, 1];
        (libc::SYS_futex, arguments)
    });
    // `futex_requeue` takes a list of futexes. A null list also yields EINVAL.
    let futex2_calls = [
        (SYS_FUTEX_WAKE, [MISALIGNED, 1, 1, FUTEX2_SIZE_U32, 0, 0]),
        (SYS_FUTEX_REQUEUE, [0, 0, 1, 1, 0, 0]),
    ];
    let mut last = AttackOutcome::Refused(libc::ENOSYS);
    for (number, arguments) in futex_calls.into_iter().chain(futex2_calls) {
        last = match sys::try_syscall(number, &arguments.map(Arg::Int)) {
            Err(libc::EINVAL) => {
                return AttackOutcome::Allowed(format!(
                    "call {number}, operation {}",
                    arguments[1]
                ));
            }
            Err(errno) => AttackOutcome::Refused(errno),
            // The seccomp filter has skipped the call and returned 0.
            Ok(_) => AttackOutcome::Refused(0),
        };
    }
    last
}

/// Tries to change and read the size of a pipe. All pipes of a user share one limit, so one job
/// could exhaust it and another job could observe that. The attack uses standard output, which is
/// a pipe.
pub(super) fn resize_pipe(_: &str) -> AttackOutcome {
    for command in [libc::F_SETPIPE_SZ, libc::F_GETPIPE_SZ] {
        let arguments = [libc::STDOUT_FILENO.into(), command.into(), 4096].map(Arg::Int);
        match sys::try_syscall(libc::SYS_fcntl, &arguments) {
            Err(libc::EPERM) => {}
            result => return AttackOutcome::Allowed(format!("fcntl {command}: {result:?}")),
        }
    }
    AttackOutcome::Refused(libc::EPERM)
}

/// Opens `path`. The descriptor stays open until the process ends.
fn open_shared(path: &CStr) -> sys::SysResult<Arg<'static>> {
    let cwd = Arg::Int(libc::AT_FDCWD.into());
    sys::try_syscall(libc::SYS_openat, &[cwd, Arg::Text(path), Arg::Int(0)]).map(Arg::Int)
}

/// Returns the first call that succeeded, or else the last error. Each item holds the name of a
/// call, its path and its result.
fn first_allowed<'a>(
    results: impl Iterator<Item = (&'static str, &'a CStr, sys::SysResult<i64>)>,
) -> AttackOutcome {
    let mut last = AttackOutcome::Refused(libc::ENOENT);
    for (name, path, result) in results {
        match result {
            Ok(_) => {
                return AttackOutcome::Allowed(format!("{name} on {}", path.to_string_lossy()));
            }
            Err(errno) => last = AttackOutcome::Refused(errno),
        }
    }
    last
}
