//! Safe wrappers for the raw system calls of this crate, including those of the attack suite
//! (`attacks/`, the hostile jobs that test the sandbox).
//!
//! The setup steps between `clone3` and `execveat` (see `child.rs`) call libc directly.
#![allow(unsafe_code)]

use std::ffi::CString;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::ptr;

use crate::wire::{Decode, Encode};

/// Result of a system call; the error is an errno.
pub(crate) type SysResult<T> = Result<T, i32>;

pub(crate) fn errno() -> i32 {
    io::Error::last_os_error().raw_os_error().unwrap_or(libc::EIO)
}

/// Converts the return value of a libc function that sets errno to a `Result`.
pub(crate) fn check_result(result: libc::c_long) -> SysResult<libc::c_long> {
    if result < 0 { Err(errno()) } else { Ok(result) }
}

/// Converts a return value that always fits an `int`, such as a descriptor or a pid.
fn to_i32(result: libc::c_long) -> SysResult<i32> {
    i32::try_from(result).map_err(|_| libc::EOVERFLOW)
}

/// Takes ownership of a descriptor that a system call has just returned.
pub(crate) fn own_fd(fd: RawFd) -> OwnedFd {
    // SAFETY: every caller passes a descriptor the kernel has just handed to this process, owned
    // by nobody else. std and nix have no wrapper for the calls that produce these.
    unsafe { OwnedFd::from_raw_fd(fd) }
}

/// Opens a pidfd, which becomes readable when the process has ended.
pub(crate) fn pidfd_open(pid: nix::unistd::Pid) -> SysResult<OwnedFd> {
    // SAFETY: the arguments are integers. nix 0.31 lacks this call.
    let fd = check_result(unsafe { libc::syscall(libc::SYS_pidfd_open, pid.as_raw(), 0) })?;
    to_i32(fd).map(own_fd)
}

/// Sends `signal` to the process behind a pidfd. A process that has ended is not an error.
pub(crate) fn pidfd_send_signal(pidfd: BorrowedFd<'_>, signal: i32) -> SysResult<()> {
    // SAFETY: the arguments are integers, and the siginfo may be null. nix 0.31 lacks this call.
    let result = unsafe {
        libc::syscall(
            libc::SYS_pidfd_send_signal,
            pidfd.as_raw_fd(),
            signal,
            ptr::null::<libc::siginfo_t>(),
            0,
        )
    };
    match check_result(result) {
        Ok(_) | Err(libc::ESRCH) => Ok(()),
        Err(errno) => Err(errno),
    }
}

/// How a child process ended, and its resource usage.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ChildExit {
    /// `si_code`, such as `CLD_EXITED`.
    pub(crate) code: i32,
    /// `si_status`: the exit code or signal.
    pub(crate) status: i32,
    pub(crate) usage: RawUsage,
}

/// The fields of `struct rusage` that a run report contains.
#[derive(Debug, Clone, Copy, Default, Encode, Decode)]
pub(crate) struct RawUsage {
    pub(crate) user_us: u64,
    pub(crate) system_us: u64,
    pub(crate) peak_kib: u64,
    pub(crate) minor_faults: u64,
    pub(crate) major_faults: u64,
    pub(crate) voluntary_switches: u64,
    pub(crate) involuntary_switches: u64,
}

fn non_negative(value: libc::c_long) -> u64 {
    u64::try_from(value).unwrap_or(0)
}

fn microseconds(time: libc::timeval) -> u64 {
    non_negative(time.tv_sec).saturating_mul(1_000_000).saturating_add(non_negative(time.tv_usec))
}

impl RawUsage {
    fn from_rusage(usage: &libc::rusage) -> Self {
        RawUsage {
            user_us: microseconds(usage.ru_utime),
            system_us: microseconds(usage.ru_stime),
            peak_kib: non_negative(usage.ru_maxrss),
            minor_faults: non_negative(usage.ru_minflt),
            major_faults: non_negative(usage.ru_majflt),
            voluntary_switches: non_negative(usage.ru_nvcsw),
            involuntary_switches: non_negative(usage.ru_nivcsw),
        }
    }
}

/// Waits for the child behind `pidfd` and reaps it. Unlike libc's function, the system call also returns
/// `rusage`.
pub(crate) fn wait_pidfd(pidfd: BorrowedFd<'_>) -> SysResult<ChildExit> {
    let mut info = MaybeUninit::<libc::siginfo_t>::zeroed();
    let mut usage = MaybeUninit::<libc::rusage>::zeroed();
    loop {
        // SAFETY: both pointers are to live buffers of the right type, and all-zero bytes are
        // valid for both, so reading them afterwards is sound whatever the kernel wrote.
        let result = unsafe {
            libc::syscall(
                libc::SYS_waitid,
                libc::P_PIDFD,
                pidfd.as_raw_fd(),
                info.as_mut_ptr(),
                libc::WEXITED,
                usage.as_mut_ptr(),
            )
        };
        match check_result(result) {
            Ok(_) => break,
            Err(libc::EINTR) => continue,
            Err(errno) => return Err(errno),
        }
    }
    // SAFETY: both buffers were zeroed and then filled by a successful `waitid`. For a child
    // event, `si_status` is the active union member.
    let (info, status, usage) = unsafe {
        let info = info.assume_init();
        (info, info.si_status(), usage.assume_init())
    };
    Ok(ChildExit { code: info.si_code, status, usage: RawUsage::from_rusage(&usage) })
}

/// The CPU time, in microseconds, that the kernel compares with `RLIMIT_CPU`. It can be read until the
/// process is reaped.
///
/// The kernel samples this time at its ticks. On a busy host it can exceed the exact time of
/// `rusage` by half.
pub(crate) fn sampled_cpu_us(pid: libc::pid_t) -> SysResult<u64> {
    const CPUCLOCK_PROF: libc::clockid_t = 0;
    read_cpu_clock(pid, CPUCLOCK_PROF)
}

/// The exact CPU time of all threads of a process, in microseconds.
pub(crate) fn cpu_us(pid: libc::pid_t) -> SysResult<u64> {
    const CPUCLOCK_SCHED: libc::clockid_t = 2;
    read_cpu_clock(pid, CPUCLOCK_SCHED)
}

fn read_cpu_clock(pid: libc::pid_t, kind: libc::clockid_t) -> SysResult<u64> {
    // `MAKE_PROCESS_CPUCLOCK` of Linux's `posix-timers_types.h`.
    let clock = !pid << 3 | kind;
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is to a live `timespec`. std cannot read the clock of another process.
    check_result(unsafe { libc::clock_gettime(clock, &raw mut time) }.into())?;
    Ok(microseconds(libc::timeval { tv_sec: time.tv_sec, tv_usec: time.tv_nsec / 1000 }))
}

/// Closes all descriptors whose number is `first` or higher.
pub(crate) fn close_from(first: u32) -> SysResult<()> {
    // SAFETY: the arguments are integers. Callers are at the very start of a process that has
    // opened nothing yet, so no `OwnedFd` refers to a closed descriptor.
    check_result(unsafe { libc::syscall(libc::SYS_close_range, first, u32::MAX, 0) }).map(|_| ())
}

/// The Landlock ABI version of this kernel; 0 if Landlock is not available.
pub(crate) fn landlock_abi() -> u32 {
    const LANDLOCK_CREATE_RULESET_VERSION: u32 = 1;
    // SAFETY: a null attribute with the version flag only asks for the version.
    let result = unsafe {
        libc::syscall(
            libc::SYS_landlock_create_ruleset,
            ptr::null::<u8>(),
            0usize,
            LANDLOCK_CREATE_RULESET_VERSION,
        )
    };
    u32::try_from(result).unwrap_or(0)
}

/// Whether the kernel supports the seccomp action `KILL_PROCESS`.
pub(crate) fn seccomp_kill_process_available() -> bool {
    let action: u32 = libc::SECCOMP_RET_KILL_PROCESS;
    // SAFETY: the kernel reads one u32 behind a valid pointer.
    let result = unsafe {
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_GET_ACTION_AVAIL, 0u32, &raw const action)
    };
    result == 0
}

/// `prctl` with integer arguments only.
pub(crate) fn prctl(option: i32, value: libc::c_ulong) -> SysResult<i32> {
    // SAFETY: callers pass options whose arguments are integers; nothing is dereferenced.
    to_i32(check_result(libc::c_long::from(unsafe { libc::prctl(option, value, 0, 0, 0) }))?)
}

/// Creates an anonymous memory file, which is not executable if the kernel supports that.
pub(crate) fn memfd(name: &str) -> SysResult<OwnedFd> {
    const MFD_NOEXEC_SEAL: libc::c_uint = 8;
    let name = CString::new(name).map_err(|_| libc::EINVAL)?;
    let base = libc::MFD_CLOEXEC | libc::MFD_ALLOW_SEALING;
    // Kernels before 6.3 reject MFD_NOEXEC_SEAL with EINVAL, so retry without it.
    for flags in [base | MFD_NOEXEC_SEAL, base] {
        // SAFETY: `name` is a valid C string, and the flags are an integer.
        let result = unsafe { libc::memfd_create(name.as_ptr(), flags) };
        match check_result(libc::c_long::from(result)) {
            Ok(_) => return Ok(own_fd(result)),
            Err(libc::EINVAL) => continue,
            Err(errno) => return Err(errno),
        }
    }
    Err(libc::EINVAL)
}

/// Duplicates a descriptor to a number that is at least `first`.
pub(crate) fn duplicate_above(fd: BorrowedFd<'_>, first: i32) -> SysResult<OwnedFd> {
    // SAFETY: the descriptor is open, and this command takes an integer.
    let result = unsafe { libc::fcntl(fd.as_raw_fd(), libc::F_DUPFD_CLOEXEC, first) };
    check_result(libc::c_long::from(result)).map(|_| own_fd(result))
}

/// Changes the working directory, which the next child inherits.
pub(crate) fn change_directory(fd: BorrowedFd<'_>) -> SysResult<()> {
    // SAFETY: the descriptor is borrowed, so it is open.
    check_result(libc::c_long::from(unsafe { libc::fchdir(fd.as_raw_fd()) })).map(|_| ())
}

/// Replaces standard input, output or error with another descriptor.
pub(crate) fn replace_stdio(source: BorrowedFd<'_>, number: i32) -> SysResult<()> {
    assert!((0..=2).contains(&number), "only standard streams are replaced");
    // SAFETY: std never owns 0, 1 or 2 through an `OwnedFd`, so no owned descriptor is replaced.
    check_result(libc::c_long::from(unsafe { libc::dup2(source.as_raw_fd(), number) })).map(|_| ())
}

/// Switches all user and group ids to `id`, and drops supplementary groups. Needs root.
pub(crate) fn become_user(id: u32) -> SysResult<()> {
    // SAFETY: the arguments are integers and an empty group list, so no memory is accessed.
    unsafe {
        check_result(libc::c_long::from(libc::setgroups(0, ptr::null())))?;
        check_result(libc::c_long::from(libc::setresgid(id, id, id)))?;
        check_result(libc::c_long::from(libc::setresuid(id, id, id)))?;
    }
    Ok(())
}

/// Takes ownership of each open descriptor in the range `first..first + count`.
///
/// Each number must be taken at most once per process, which [`crate::inherited()`] ensures.
pub(crate) fn take_inherited(first: i32, count: usize) -> Vec<OwnedFd> {
    (first..)
        .take(count)
        .filter(|fd| {
            let mut stat = MaybeUninit::<libc::stat>::uninit();
            // SAFETY: `stat` is valid for writes and is never read. The call is made directly,
            // because libc implements `fstat` with `newfstatat`, for which the runner's seccomp
            // filter returns ENOSYS.
            unsafe { libc::syscall(libc::SYS_fstat, *fd, stat.as_mut_ptr()) == 0 }
        })
        .map(own_fd)
        .collect()
}

/// Effective user id of this process.
pub(crate) fn effective_uid() -> u32 {
    // SAFETY: `geteuid` cannot fail and accesses no memory.
    unsafe { libc::geteuid() }
}

/// Seals a memory file, so that its content and size can no longer change.
pub(crate) fn seal_memfd(fd: &impl AsFd) -> SysResult<()> {
    let seals = libc::F_SEAL_WRITE | libc::F_SEAL_GROW | libc::F_SEAL_SHRINK | libc::F_SEAL_SEAL;
    // SAFETY: the descriptor is open, and this command takes an integer.
    let result = unsafe { libc::fcntl(fd.as_fd().as_raw_fd(), libc::F_ADD_SEALS, seals) };
    check_result(libc::c_long::from(result)).map(|_| ())
}

const HUGE_PAGE_BYTES: usize = 2 << 20;

/// Maps a part of a file read-only, at an address at which the kernel can use huge pages. Returns that
/// address, and the start and length of the reservation that contains the mapping.
fn map_aligned(
    fd: BorrowedFd<'_>,
    offset: i64,
    length: usize,
) -> SysResult<(*mut libc::c_void, (*mut libc::c_void, usize))> {
    let reserved = length.checked_add(HUGE_PAGE_BYTES).ok_or(libc::EOVERFLOW)?;
    let anonymous = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
    let fixed = libc::MAP_SHARED | libc::MAP_FIXED;
    // SAFETY: the first call reserves fresh addresses, and the second replaces only a part of those.
    // std cannot map a file.
    unsafe {
        let start = libc::mmap(ptr::null_mut(), reserved, libc::PROT_NONE, anonymous, -1, 0);
        if start == libc::MAP_FAILED {
            return Err(errno());
        }
        let aligned = start.map_addr(|address| address.next_multiple_of(HUGE_PAGE_BYTES));
        if libc::mmap(aligned, length, libc::PROT_READ, fixed, fd.as_raw_fd(), offset) != aligned {
            let errno = errno();
            libc::munmap(start, reserved);
            return Err(errno);
        }
        Ok((aligned, (start, reserved)))
    }
}

/// Maps a whole memory file for ever. Fails unless its seals forbid writing and shrinking.
pub(crate) fn map_sealed(fd: BorrowedFd<'_>) -> SysResult<&'static [u8]> {
    let needed = libc::F_SEAL_WRITE | libc::F_SEAL_SHRINK;
    let seals = nix::fcntl::fcntl(fd, nix::fcntl::FcntlArg::F_GET_SEALS).map_err(|e| e as i32)?;
    if seals & needed != needed {
        return Err(libc::EPERM);
    }
    let end = nix::unistd::lseek(fd, 0, nix::unistd::Whence::SeekEnd).map_err(|e| e as i32)?;
    let length = usize::try_from(end).map_err(|_| libc::EOVERFLOW)?;
    let (start, _) = map_aligned(fd, 0, length)?;
    // SAFETY: the mapping has this length and is never removed, and seals cannot be taken off, so no
    // process can change or remove these bytes.
    Ok(unsafe { std::slice::from_raw_parts(start.cast(), length) })
}

/// Forks this process, which must have one thread. Returns `None` in the child.
pub(crate) fn fork() -> SysResult<Option<nix::unistd::Pid>> {
    // SAFETY: with one thread, the child has no lock that it cannot release.
    let pid = unsafe { libc::fork() };
    check_result(pid.into())?;
    Ok((pid > 0).then(|| nix::unistd::Pid::from_raw(pid)))
}

/// Whether a dynamic loader has started this process.
pub(crate) fn is_linked_dynamically() -> bool {
    // SAFETY: takes and returns an integer.
    unsafe { libc::getauxval(libc::AT_BASE) != 0 }
}

/// Removes all environment variables. The process must have one thread.
pub(crate) fn clear_environment() {
    // SAFETY: no other thread reads the environment, and Rust keeps no pointer into it.
    unsafe { libc::clearenv() };
}

/// Overwrites the command line that `ps` shows, as far as the one that this process started with
/// reaches. The process must have one thread, and must not use `std::env::args` afterwards.
pub(crate) fn set_process_title(arguments: &[Vec<u8>]) {
    unsafe extern "C" {
        /// `argv[0]`, see program_invocation_name(3).
        static program_invocation_name: *mut u8;
    }
    let length: usize = std::env::args_os().map(|argument| argument.len() + 1).sum();
    let mut title = arguments.join(&0);
    title.truncate(length.saturating_sub(1));
    title.resize(length, 0);
    // SAFETY: the kernel has put the arguments one after another into `length` writable bytes, each
    // followed by a NUL. Rust holds no reference to them. Linux has no call that sets them without privileges.
    unsafe { program_invocation_name.copy_from_nonoverlapping(title.as_ptr(), length) };
}

/// Asks the kernel to keep a memory file in huge pages, which a process maps ten times as fast. It
/// can refuse. One page is mapped at a time, so that the file does not count as memory of this process.
pub(crate) fn collapse_to_huge_pages(fd: BorrowedFd<'_>, bytes: u64) {
    let whole_pages = bytes - bytes % HUGE_PAGE_BYTES as u64;
    for offset in (0..whole_pages.cast_signed()).step_by(HUGE_PAGE_BYTES) {
        let Ok((page, (start, reserved))) = map_aligned(fd, offset, HUGE_PAGE_BYTES) else {
            return;
        };
        // SAFETY: the advice changes no content, and nothing else refers to the reservation.
        unsafe {
            libc::madvise(page, HUGE_PAGE_BYTES, libc::MADV_COLLAPSE);
            libc::munmap(start, reserved);
        }
    }
}

/// Argument of a system call in [`try_syscall`].
#[derive(Debug, Clone, Copy)]
pub(crate) enum Arg<'a> {
    /// An integer, or a deliberately invalid address.
    Int(i64),
    Text(&'a std::ffi::CStr),
    /// Bytes that the kernel only reads.
    Bytes(&'a [u8]),
}

/// Makes any system call, for the attack suite.
///
/// Only the attacks use this, and none of them unmaps, remaps or writes memory of this process.
pub(crate) fn try_syscall(number: i64, arguments: &[Arg<'_>]) -> SysResult<i64> {
    let mut raw = [0i64; 6];
    for (register, argument) in raw.iter_mut().zip(arguments) {
        *register = match argument {
            Arg::Int(value) => *value,
            Arg::Text(text) => text.as_ptr().expose_provenance().cast_signed() as i64,
            Arg::Bytes(bytes) => bytes.as_ptr().expose_provenance().cast_signed() as i64,
        };
    }
    // SAFETY: the arguments are integers or live buffers, and the attacks make no call that writes
    // to these buffers.
    let result = unsafe { libc::syscall(number, raw[0], raw[1], raw[2], raw[3], raw[4], raw[5]) };
    check_result(result)
}

/// Makes a system call through the 32-bit entry (`int 0x80`), which seccomp filters must refuse.
/// `number` is an i386 call that takes no arguments, such as `getpid`.
#[cfg(target_arch = "x86_64")]
pub(crate) fn try_int80_syscall(number: u32) -> SysResult<i64> {
    let result: u64;
    // SAFETY: the call takes no arguments; rbx is not touched, and the registers the
    // 32-bit entry clobbers are declared.
    unsafe {
        std::arch::asm!(
            "int 0x80",
            inlateout("rax") u64::from(number) => result,
            out("r8") _, out("r9") _, out("r10") _, out("r11") _,
        );
    }
    let result = result.cast_signed();
    if result < 0 { Err(i32::try_from(-result).unwrap_or(libc::EIO)) } else { Ok(result) }
}

/// Ignores all signals that can be ignored, for the attack suite.
pub(crate) fn ignore_signals() {
    for signal in 1..=64 {
        // SAFETY: no handler is installed, so no code of ours runs at a signal. For
        // SIGKILL and SIGSTOP the call fails, because they cannot be ignored.
        unsafe { libc::signal(signal, libc::SIG_IGN) };
    }
}

/// CPU time that this process has used.
pub(crate) fn process_cpu_time() -> std::time::Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is valid for writes.
    unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &raw mut time) };
    std::time::Duration::from_secs(non_negative(time.tv_sec))
        + std::time::Duration::from_nanos(non_negative(time.tv_nsec))
}

/// Runs `work` in a forked child and returns its pid at once. The caller must be single-threaded.
pub(crate) fn run_in_fork(work: impl FnOnce() -> u8) -> SysResult<i32> {
    let Some(pid) = fork()? else {
        let code = work();
        // SAFETY: `_exit` ends the child without running exit handlers.
        unsafe { libc::_exit(i32::from(code)) }
    };
    Ok(pid.as_raw())
}

/// Runs `work` in a forked child and returns its wait status. The caller must be single-threaded.
pub(crate) fn run_in_fork_and_wait(work: impl FnOnce() -> u8) -> SysResult<i32> {
    let pid = run_in_fork(work)?;
    let mut status = 0;
    loop {
        // SAFETY: `status` is a live int.
        let result = unsafe { libc::waitpid(pid, &raw mut status, 0) };
        match check_result(libc::c_long::from(result)) {
            Ok(_) => return Ok(status),
            Err(libc::EINTR) => continue,
            Err(errno) => return Err(errno),
        }
    }
}

/// Forks a child that sleeps until it is killed, and returns its pid. The caller must be
/// single-threaded.
pub(crate) fn fork_sleeping_child() -> SysResult<i32> {
    // SAFETY: the caller has one thread, and the child only calls `pause`.
    let pid = unsafe { libc::fork() };
    check_result(libc::c_long::from(pid))?;
    if pid == 0 {
        loop {
            // SAFETY: `pause` only waits for a signal and accesses no memory.
            unsafe { libc::pause() };
        }
    }
    Ok(pid)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use nix::sys::wait::{Id, WaitPidFlag, waitid};
    use nix::unistd::Pid;

    use super::*;

    #[test]
    fn a_process_that_its_cpu_limit_killed_has_reached_it_by_the_sampled_time() {
        let spin = "ulimit -t 1; while :; do :; done";
        let mut child = Command::new("sh").args(["-c", spin]).spawn().unwrap();
        let pid = libc::pid_t::try_from(child.id()).unwrap();
        waitid(Id::Pid(Pid::from_raw(pid)), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT).unwrap();
        let sampled = sampled_cpu_us(pid).unwrap();
        assert!((1_000_000..2_000_000).contains(&sampled), "{sampled}");
        child.wait().unwrap();
    }
}
