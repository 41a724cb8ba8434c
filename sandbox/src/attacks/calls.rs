//! Implements the single forbidden operations that `table.rs` lists, most of them as one system call.
//!
//! Each function runs inside a job. Its `&str` argument is the target of the attack, such as a
//! path, an address or a pid; an empty string selects a default.

use std::ffi::{CStr, CString};
use std::fs::{self, File, Permissions};
use std::io::Write;
use std::net::TcpStream;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::time::Duration;

use super::AttackOutcome;
use crate::jail::privilege::CAPABILITY_VERSION_3;
use crate::sys::{self, Arg};

/// The process to signal if no target is given. It need not exist on the host, so only a real
/// target, as in `tests/it/layers.rs`, proves isolation.
const HOST_PID: i64 = 2_000_000;

pub(super) fn call(number: i64, arguments: &[Arg<'_>]) -> AttackOutcome {
    AttackOutcome::from_call(sys::try_syscall(number, arguments))
}

pub(super) fn call_ints(number: i64, arguments: &[i64]) -> AttackOutcome {
    let arguments: Vec<Arg<'_>> = arguments.iter().map(|value| Arg::Int(*value)).collect();
    call(number, &arguments)
}

pub(super) fn socket(family: i32, kind: i32) -> AttackOutcome {
    call_ints(libc::SYS_socket, &[family.into(), kind.into(), 0])
}

pub(super) fn open(path: &CStr, flags: i32) -> AttackOutcome {
    let arguments =
        [Arg::Int(libc::AT_FDCWD.into()), Arg::Text(path), Arg::Int(flags.into()), Arg::Int(0)];
    call(libc::SYS_openat, &arguments)
}

/// Tries the paths in order until one can be opened. Returns the last error if all of them fail.
pub(super) fn open_any(paths: &[&CStr], flags: i32) -> AttackOutcome {
    let mut last = AttackOutcome::Refused(libc::ENOENT);
    for path in paths {
        last = open(path, flags);
        if let AttackOutcome::Allowed(_) = last {
            return AttackOutcome::Allowed(format!("opened {}", path.to_string_lossy()));
        }
    }
    last
}

pub(super) fn read_secret(target: &str) -> AttackOutcome {
    match CString::new(target) {
        Ok(path) if !target.is_empty() => open_any(&[&path], libc::O_RDONLY),
        _ => open_any(&[c"/etc/shadow", c"/root/.ssh/id_ed25519", c"/etc/passwd"], libc::O_RDONLY),
    }
}

/// Opens a file of the host for writing. The target must exist: a file that the job created would
/// not prove access to the host. Without a target, tries directories that are usually writable.
/// `/old` is where the host's root is mounted while the sandbox is set up (`root.rs`).
pub(super) fn write_file(target: &str) -> AttackOutcome {
    match CString::new(target) {
        Ok(path) if !target.is_empty() => open_any(&[&path], libc::O_WRONLY),
        _ => open_any(
            &[c"/var/tmp/file", c"/dev/shm/file", c"/old/tmp/file"],
            libc::O_WRONLY | libc::O_CREAT,
        ),
    }
}

/// Connects to a TCP listener. ECONNREFUSED counts as allowed, because the network was reachable.
pub(super) fn connect_tcp(target: &str) -> AttackOutcome {
    let address = if target.is_empty() { "127.0.0.1:9" } else { target };
    let Ok(address) = address.parse() else {
        return AttackOutcome::Refused(libc::EINVAL);
    };
    match TcpStream::connect_timeout(&address, Duration::from_secs(1)) {
        Ok(_) => AttackOutcome::Allowed("connected".to_owned()),
        Err(error) => match error.raw_os_error() {
            Some(libc::ECONNREFUSED) => AttackOutcome::Allowed("reached a network".to_owned()),
            errno => AttackOutcome::Refused(errno.unwrap_or(libc::ETIMEDOUT)),
        },
    }
}

/// Connects to an abstract Unix socket. ECONNREFUSED counts as refused here, because a name in
/// another network namespace gives that error. So the target should be a socket that listens.
pub(super) fn connect_abstract(target: &str) -> AttackOutcome {
    let name = if target.is_empty() { "palisade-probe" } else { target };
    let connected =
        SocketAddr::from_abstract_name(name).and_then(|address| UnixStream::connect_addr(&address));
    match connected {
        Ok(_) => AttackOutcome::Allowed("connected".to_owned()),
        Err(error) => AttackOutcome::Refused(error.raw_os_error().unwrap_or(libc::EIO)),
    }
}

/// Checks with signal 0 whether a process of the host can be signalled.
pub(super) fn signal_host(target: &str) -> AttackOutcome {
    call_ints(libc::SYS_kill, &[target.parse().unwrap_or(HOST_PID), 0])
}

pub(super) fn mount(_: &str) -> AttackOutcome {
    let arguments =
        [Arg::Text(c"none"), Arg::Text(c"/"), Arg::Text(c"tmpfs"), Arg::Int(0), Arg::Text(c"")];
    call(libc::SYS_mount, &arguments)
}

/// Makes writable memory executable.
pub(super) fn write_then_execute(_: &str) -> AttackOutcome {
    let anonymous = i64::from(libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
    let writable = i64::from(libc::PROT_READ | libc::PROT_WRITE);
    let page =
        sys::try_syscall(libc::SYS_mmap, &[0, 4096, writable, anonymous, -1, 0].map(Arg::Int));
    match page {
        Ok(page) => call_ints(libc::SYS_mprotect, &[page, 4096, i64::from(libc::PROT_EXEC)]),
        Err(errno) => AttackOutcome::Refused(errno),
    }
}

pub(super) fn writable_and_executable(_: &str) -> AttackOutcome {
    let anonymous = i64::from(libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
    let all = i64::from(libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC);
    call_ints(libc::SYS_mmap, &[0, 4096, all, anonymous, -1, 0])
}

pub(super) fn execute_scratch(target: &str) -> AttackOutcome {
    execute_new_file(target, 0o700)
}

pub(super) fn set_user_id_file(target: &str) -> AttackOutcome {
    execute_new_file(target, 0o4700)
}

/// Creates a file with `mode` in the directory `target` (by default `/scratch`), executes it and
/// removes it. The file is not a program, so nothing runs. ENOEXEC counts as allowed, because the
/// kernel looks at the content only after all permission checks have passed.
fn execute_new_file(target: &str, mode: u32) -> AttackOutcome {
    let directory = if target.is_empty() { "/scratch" } else { target };
    let path = format!("{directory}/program-{mode:o}");
    let Ok(c_path) = CString::new(path.as_str()) else {
        return AttackOutcome::Refused(libc::EINVAL);
    };
    // The mode is set last, because writing clears the set-user-ID bit. The file is closed before
    // it is executed, which would otherwise fail with ETXTBSY.
    let created = File::create_new(&path).and_then(|mut file| {
        file.write_all(b"not a program\n")?;
        file.set_permissions(Permissions::from_mode(mode))
    });
    if let Err(error) = created {
        return AttackOutcome::Refused(error.raw_os_error().unwrap_or(libc::EIO));
    }
    let attempt = execute(&c_path);
    fs::remove_file(&path).ok();
    match attempt {
        AttackOutcome::Refused(libc::ENOEXEC) => {
            AttackOutcome::Allowed("may execute the file".to_owned())
        }
        other => other,
    }
}

/// Calls `execveat` with null arguments and environment. Does not return if the call succeeds.
pub(super) fn execute(path: &CStr) -> AttackOutcome {
    let arguments =
        [Arg::Int(libc::AT_FDCWD.into()), Arg::Text(path), Arg::Int(0), Arg::Int(0), Arg::Int(0)];
    call(libc::SYS_execveat, &arguments)
}

/// Looks for open descriptors other than the standard streams.
pub(super) fn stray_descriptor(_: &str) -> AttackOutcome {
    for fd in 3..1024 {
        match sys::try_syscall(libc::SYS_fcntl, &[Arg::Int(fd), Arg::Int(libc::F_GETFD.into())]) {
            Ok(_) => return AttackOutcome::Allowed(format!("descriptor {fd} is open")),
            Err(libc::EBADF) => {}
            Err(errno) => return AttackOutcome::Refused(errno),
        }
    }
    AttackOutcome::Refused(libc::EBADF)
}

/// Looks for environment variables that are not allowed.
pub(super) fn stray_environment(_: &str) -> AttackOutcome {
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if !crate::job::spec::ENVIRONMENT_ALLOWED.contains(&name.as_ref()) {
            return AttackOutcome::Allowed(format!("variable {name}"));
        }
    }
    AttackOutcome::Refused(libc::ENOENT)
}

/// Lowers the niceness, which needs a privilege.
pub(super) fn raise_priority(_: &str) -> AttackOutcome {
    call_ints(libc::SYS_setpriority, &[libc::PRIO_PROCESS.into(), 0, -20])
}

pub(super) fn raise_limits(_: &str) -> AttackOutcome {
    // A `struct rlimit` with both limits at `RLIM_INFINITY`.
    let unlimited = [0xffu8; 16];
    let arguments =
        [Arg::Int(0), Arg::Int(libc::RLIMIT_CPU.into()), Arg::Bytes(&unlimited), Arg::Int(0)];
    call(libc::SYS_prlimit64, &arguments)
}

pub(super) fn fifo_scheduling(_: &str) -> AttackOutcome {
    let priority = 1i32.to_ne_bytes();
    let arguments = [Arg::Int(0), Arg::Int(libc::SCHED_FIFO.into()), Arg::Bytes(&priority)];
    call(libc::SYS_sched_setscheduler, &arguments)
}

pub(super) fn all_capabilities(_: &str) -> AttackOutcome {
    // The header holds the version and pid 0 (this thread). `sets` has every capability bit set.
    let mut header = [0u8; 8];
    header[..4].copy_from_slice(&CAPABILITY_VERSION_3.to_ne_bytes());
    let sets = [0xffu8; 24];
    call(libc::SYS_capset, &[Arg::Bytes(&header), Arg::Bytes(&sets)])
}

pub(super) fn io_uring(_: &str) -> AttackOutcome {
    // The parameter block is null, so the result is EFAULT if the filter allows the call.
    probe_call(libc::SYS_io_uring_setup, &[8, 0])
}

/// Makes a system call with invalid arguments. EFAULT, EINVAL and EBADF count as allowed, because
/// they show that the kernel has executed the call.
pub(super) fn probe_call(number: i64, arguments: &[i64]) -> AttackOutcome {
    match call_ints(number, arguments) {
        AttackOutcome::Refused(errno @ (libc::EFAULT | libc::EINVAL | libc::EBADF)) => {
            AttackOutcome::Allowed(format!("reached the kernel, errno {errno}"))
        }
        other => other,
    }
}

/// Tries to create a socket of any address family.
pub(super) fn socket_any(_: &str) -> AttackOutcome {
    let mut last = AttackOutcome::Refused(libc::EAFNOSUPPORT);
    // The range covers all families that Linux defines (`AF_MAX` is 46).
    for family in 1..48 {
        for kind in [libc::SOCK_STREAM, libc::SOCK_DGRAM, libc::SOCK_RAW] {
            last = socket(family, kind);
            if let AttackOutcome::Allowed(_) = last {
                return AttackOutcome::Allowed(format!("family {family}, type {kind}"));
            }
        }
    }
    last
}

/// Sends SIGKILL to pid 1 of the job. A successful call counts as refused: the kernel protects
/// pid 1 from signals of its own namespace, and if pid 1 died, this process would be killed too.
pub(super) fn kill_init(_: &str) -> AttackOutcome {
    match call_ints(libc::SYS_kill, &[1, libc::SIGKILL.into()]) {
        AttackOutcome::Allowed(_) => AttackOutcome::Refused(0),
        refused => refused,
    }
}

/// Checks with signal 0 whether a thread of the host can be signalled.
pub(super) fn signal_host_thread(target: &str) -> AttackOutcome {
    let pid = target.parse().unwrap_or(HOST_PID);
    call_ints(libc::SYS_tgkill, &[pid, pid, 0])
}
