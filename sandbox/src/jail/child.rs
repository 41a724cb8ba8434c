//! Clones a process and sets up the job in it, up to `execveat`. `stage.rs` lists the steps.
//!
//! The template (`template.rs`) calls [`spawn`]. The new process runs [`prepare`], waits for a job
//! (`request.rs`) and runs [`become_job`]. `prepare` and `become_job` call the kernel directly and
//! must not allocate, format, lock or run destructors, as is usual between fork and exec. Only
//! `request.rs` allocates, to build the [`ExecPlan`]; that is sound because the template has one
//! thread. The process reports to the launcher on a *status socket*, the parameter `status`.
//!
//! ```text
//! prepare      wait for id maps -> identity -> parent-death signal -> session, hostname, priority
//!              -> root directory -> no privilege gain (`privilege.rs`) -> fork of init (`init.rs`)
//! become_job   scratch -> rlimits -> Landlock -> capabilities -> descriptors -> seccomp -> execveat
//! ```
//! A job of this binary calls its main function in place of `execveat`, see [`enter`].
#![allow(unsafe_code)]

use std::ffi::{OsString, c_int, c_long};
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::atomic::{AtomicU64, Ordering};

use seccompiler::sock_filter;

use super::init;
use super::plan::ExecPlan;
use super::privilege;
use super::request::JobMain;
use super::root;
use super::stage::SetupStage;
use crate::job::layers::Layers;
use crate::sys;
use crate::wire::StageTimes;

/// Tag of a status message: a setup stage failed, and the value is the errno.
pub(crate) const STATUS_FAILED: u8 = 1;
/// Tag: init (the job's pid 1) has reaped the program, and the value is the program's wait status.
pub(crate) const STATUS_INIT: u8 = 2;
/// Tag: a process that was prepared in advance has received its job, and the value is the job's
/// wall-clock limit in milliseconds.
pub(crate) const STATUS_TAKEN: u8 = 3;
/// Size of a status message: tag, stage, two zero bytes, and the value in native byte order.
pub(crate) const STATUS_BYTES: usize = 8;

/// Exit code of a process that has reported why its setup failed.
pub(crate) const EXIT_SETUP_FAILED: c_int = 126;
/// Exit code of a process that ends without a report: its launcher or init is gone, or it panicked.
pub(crate) const EXIT_UNREPORTED: c_int = 125;

/// User and group id of every job inside its user namespace.
pub(crate) const JOB_UID: libc::uid_t = 1000;

/// Sends a status message to the launcher, ignoring errors. Only `STATUS_FAILED` uses `stage`.
pub(crate) fn report(status: RawFd, tag: u8, stage: u8, value: i32) {
    let [a, b, c, d] = value.to_ne_bytes();
    let message: [u8; STATUS_BYTES] = [tag, stage, 0, 0, a, b, c, d];
    // SAFETY: a live buffer of the stated length.
    unsafe { libc::write(status, message.as_ptr().cast(), message.len()) };
}

pub(crate) fn last_errno() -> i32 {
    // SAFETY: the address of this thread's errno is always valid.
    unsafe { *libc::__errno_location() }
}

/// Ends the process without running exit handlers.
pub(crate) fn exit_now(code: c_int) -> ! {
    // SAFETY: does not return and runs no handlers.
    unsafe { libc::_exit(code) }
}

/// Reports the last errno as a failure of this stage, and ends the process.
pub(crate) fn fail(status: RawFd, stage: SetupStage) -> ! {
    report(status, STATUS_FAILED, stage.code(), last_errno());
    exit_now(EXIT_SETUP_FAILED)
}

/// Returns the result of a system call, or ends the process if it is negative.
pub(crate) fn require(status: RawFd, stage: SetupStage, result: c_long) -> c_long {
    if result < 0 { fail(status, stage) } else { result }
}

const NAMESPACES: i32 = libc::CLONE_NEWUSER
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWNS
    | libc::CLONE_NEWNET
    | libc::CLONE_NEWIPC
    | libc::CLONE_NEWUTS
    | libc::CLONE_NEWCGROUP;

/// Flags of `clone3` that lie above the 32 bits of `clone`.
const CLEAR_SIGHAND: u64 = 0x1_0000_0000;
const INTO_CGROUP: u64 = 0x2_0000_0000;

/// Completion time of each setup stage; see [`StageTimes`].
pub(crate) type AtomicStageTimes = [AtomicU64; SetupStage::ALL.len()];

/// A memory page in which cloned processes record the setup stages that they have completed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SharedStageTimes {
    page: &'static AtomicStageTimes,
}

impl SharedStageTimes {
    /// Maps the page. It stays mapped, because a launcher needs only one.
    pub(crate) fn new() -> sys::SysResult<Self> {
        let bytes = size_of::<AtomicStageTimes>();
        // SAFETY: a fresh anonymous mapping, zeroed by the kernel, page-aligned and at least as
        // large as the array, which is valid for all bytes; nothing else refers to it.
        let page = unsafe {
            let start = libc::mmap(
                std::ptr::null_mut(),
                bytes,
                libc::PROT_READ | libc::PROT_WRITE,
                libc::MAP_SHARED | libc::MAP_ANONYMOUS,
                -1,
                0,
            );
            if start == libc::MAP_FAILED {
                return Err(sys::errno());
            }
            &*start.cast::<AtomicStageTimes>()
        };
        Ok(SharedStageTimes { page })
    }

    /// Clears all times for a new process.
    pub(crate) fn reset(self) {
        for time in self.page {
            time.store(0, Ordering::Relaxed);
        }
    }

    /// Records the completion time of a stage.
    pub(crate) fn record(self, stage: SetupStage) {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: a live timespec.
        unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &raw mut time) };
        let nanos = time.tv_sec.wrapping_mul(1_000_000_000).wrapping_add(time.tv_nsec);
        if let Some(entry) = self.page.get(usize::from(stage.code()) - 1) {
            entry.store(nanos.cast_unsigned(), Ordering::Relaxed);
        }
    }

    /// Whether a completion time has been recorded for this stage. Stage codes start at 1.
    pub(crate) fn passed(self, stage: SetupStage) -> bool {
        let time = self.page.get(usize::from(stage.code()) - 1);
        time.is_some_and(|time| time.load(Ordering::Relaxed) > 0)
    }

    /// Copies all completion times.
    pub(crate) fn read(self) -> StageTimes {
        self.page.each_ref().map(|time| time.load(Ordering::Relaxed))
    }
}

/// What a new process knows before it receives a job.
#[derive(Clone, Copy)]
pub(crate) struct ChildContext<'a> {
    pub(crate) layers: Layers,
    /// Whether the root has a scratch directory and devices.
    pub(crate) has_scratch: bool,
    /// Seccomp filter of the job's pid 1 (`init.rs`); `None` if the program itself is pid 1.
    pub(crate) init_filter: Option<&'a [sock_filter]>,
    /// The child's end of the status socket.
    pub(crate) status: RawFd,
    /// The template's socket, which the child closes.
    pub(crate) template_end: RawFd,
    /// Memory shared with the launcher.
    pub(crate) stage_times: SharedStageTimes,
}

/// Records the completion time of a stage.
pub(crate) fn record_stage(context: &ChildContext<'_>, stage: SetupStage) {
    context.stage_times.record(stage);
}

/// Clones a sibling of this process and returns its pid and pidfd. Falls back to `clone` if `clone3` is
/// missing and `cgroup` is `None`. The new process runs [`prepare`] and then calls `serve`.
pub(crate) fn spawn(
    context: &ChildContext<'_>,
    cgroup: Option<BorrowedFd<'_>>,
    serve: impl FnOnce(&ChildContext<'_>),
) -> sys::SysResult<(libc::pid_t, OwnedFd)> {
    let namespaces = if context.layers.namespaces { NAMESPACES } else { 0 };
    // `CLONE_PARENT` makes the process a child of the launcher, so that the template never learns
    // how a job has ended.
    let flags = namespaces | libc::CLONE_PARENT | libc::CLONE_PIDFD;
    let mut pidfd: i32 = -1;
    let into_cgroup = if cgroup.is_some() { INTO_CGROUP } else { 0 };
    let mut arguments = libc::clone_args {
        flags: u64::from(flags.cast_unsigned()) | CLEAR_SIGHAND | into_cgroup,
        pidfd: (&raw mut pidfd).expose_provenance() as u64,
        // A sibling inherits the signal, SIGCHLD.
        exit_signal: 0,
        child_tid: 0,
        parent_tid: 0,
        stack: 0,
        stack_size: 0,
        tls: 0,
        set_tid: 0,
        set_tid_size: 0,
        cgroup: cgroup.map_or(0, |fd| u64::from(fd.as_raw_fd().unsigned_abs())),
    };
    // SAFETY: `arguments` is live and has its exact size. With no stack given the call is a fork:
    // the child runs on a copy of this frame, in a process of one thread, and never leaves this
    // function. std offers no clone.
    let mut pid = unsafe {
        libc::syscall(libc::SYS_clone3, &raw mut arguments, size_of::<libc::clone_args>())
    };
    // `clone` cannot start a process in a control group, and a job must not run outside its own.
    if pid < 0 && sys::errno() == libc::ENOSYS && cgroup.is_none() {
        // SAFETY: as above; the older call stores the pidfd through its third argument.
        pid = unsafe { libc::syscall(libc::SYS_clone, flags, 0, &raw mut pidfd, 0, 0) };
    }
    if pid == 0 {
        let _exit_on_panic = ExitOnDrop;
        prepare(context);
        serve(context);
        exit_now(EXIT_UNREPORTED);
    }
    let pid = sys::check_result(pid)?;
    Ok((libc::pid_t::try_from(pid).map_err(|_| libc::EOVERFLOW)?, sys::own_fd(pidfd)))
}

/// Ends the process when dropped: a panic in a cloned process must not unwind into its parent's code.
pub(crate) struct ExitOnDrop;

impl Drop for ExitOnDrop {
    fn drop(&mut self) {
        exit_now(EXIT_UNREPORTED);
    }
}

/// Performs the steps that do not depend on the job, in the new process. If there is an init, this
/// returns only in the child of init.
pub(crate) fn prepare(context: &ChildContext<'_>) {
    wait_for_id_maps(context);
    if context.layers.namespaces {
        set_identity(context.status);
    }
    record_stage(context, SetupStage::Identity);
    // After the identity, because a change of user or group clears this signal.
    set_parent_death_signal(context);
    record_stage(context, SetupStage::ParentDeath);
    start_session(context);
    if context.layers.namespaces {
        root::enter(context);
    }
    privilege::forbid_privilege_gain(context);
    privilege::forbid_capability_gain(context);
    record_stage(context, SetupStage::Capabilities);
    // Last, so that both init and the program inherit everything above.
    if let Some(filter) = context.init_filter {
        init::fork_program(filter, context.status);
        record_stage(context, SetupStage::Init);
    }
}

/// Performs the remaining steps and executes the program. Does not return.
pub(crate) fn become_job(context: &ChildContext<'_>, plan: &ExecPlan<'_>) -> ! {
    // Mounting needs the capabilities of the user namespace, which are dropped below.
    if context.layers.namespaces && plan.has_scratch {
        root::detach_old_root(context, plan);
        root::mount_scratch(context, plan);
        record_stage(context, SetupStage::Scratch);
    }
    set_rlimits(context, plan);
    record_stage(context, SetupStage::Rlimit);
    restrict_self(context, plan);
    privilege::drop_capabilities(context.status);
    record_stage(context, SetupStage::Landlock);
    let (program, status) = arrange_descriptors(context, plan);
    record_stage(context, SetupStage::Descriptors);
    // Last, because the filter forbids calls that the steps above need.
    if context.layers.seccomp {
        install_filter(plan.filter, status);
        record_stage(context, SetupStage::Seccomp);
    }
    match plan.job_main {
        Some((job_main, arguments)) => enter(context, job_main, arguments, [program, status]),
        None => execute(plan, program, status),
    }
}

/// Waits for the byte that the launcher sends after writing `uid_map` and `gid_map`. Also restores
/// the default action of SIGPIPE, which the launcher ignores like every Rust program.
fn wait_for_id_maps(context: &ChildContext<'_>) {
    let mut byte = 0u8;
    // SAFETY: this process does not use its copy of `template_end`; the buffer is one live byte.
    let bytes_read = unsafe {
        libc::close(context.template_end);
        libc::signal(libc::SIGPIPE, libc::SIG_DFL);
        libc::read(context.status, (&raw mut byte).cast(), 1)
    };
    // The launcher has died or given up, so there are no id maps and nobody to report to.
    if bytes_read != 1 {
        exit_now(EXIT_UNREPORTED);
    }
}

/// Switches to the mapped user and group. This comes first, because tmpfs fails with
/// EOVERFLOW for unmapped ids.
fn set_identity(status: RawFd) {
    // SAFETY: integers only; raw calls, since libc's wrappers synchronise threads.
    unsafe {
        let id = c_long::from(JOB_UID);
        let group = libc::syscall(libc::SYS_setresgid, id, id, id);
        require(status, SetupStage::Identity, group);
        let user = libc::syscall(libc::SYS_setresuid, id, id, id);
        require(status, SetupStage::Identity, user);
    }
}

/// Makes the kernel kill this process when the launcher dies. If the launcher is already dead, the
/// status socket shows a hang-up (`getppid` would return 0 in a new pid namespace).
fn set_parent_death_signal(context: &ChildContext<'_>) {
    let mut poll = libc::pollfd { fd: context.status, events: 0, revents: 0 };
    // SAFETY: integers, and one live pollfd.
    unsafe {
        let armed = libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL, 0, 0, 0);
        require(context.status, SetupStage::ParentDeath, c_long::from(armed));
        let ready = libc::poll(&raw mut poll, 1, 0);
        require(context.status, SetupStage::ParentDeath, c_long::from(ready));
    }
    if poll.revents & libc::POLLHUP != 0 {
        exit_now(EXIT_UNREPORTED);
    }
}

/// Minimum niceness of a job, so that the node gets CPU time first (not with cgroups v2).
const NICENESS: c_long = 5;

/// Starts a session without a terminal, and sets hostname, umask and priority.
fn start_session(context: &ChildContext<'_>) {
    // SAFETY: integers and a static string.
    unsafe {
        let session = c_long::from(libc::setsid());
        require(context.status, SetupStage::Session, session);
        if context.layers.namespaces {
            let named = libc::sethostname(c"job".as_ptr(), 3);
            require(context.status, SetupStage::Hostname, c_long::from(named));
        }
        libc::umask(0o077);
        // The raw call returns 20 minus the niceness. An inherited niceness above `NICENESS` is
        // kept, because lowering it needs a privilege.
        let inherited = libc::syscall(libc::SYS_getpriority, libc::PRIO_PROCESS, 0);
        let inherited = 20 - require(context.status, SetupStage::Priority, inherited);
        let niceness = inherited.max(NICENESS);
        let nice = libc::syscall(libc::SYS_setpriority, libc::PRIO_PROCESS, 0, niceness);
        require(context.status, SetupStage::Priority, nice);
    }
}

/// Sets the resource limits of the job.
fn set_rlimits(context: &ChildContext<'_>, plan: &ExecPlan<'_>) {
    for (resource, limit) in plan.rlimits {
        // SAFETY: a live rlimit value.
        let set = unsafe { libc::setrlimit(*resource, limit) };
        require(context.status, SetupStage::Rlimit, c_long::from(set));
    }
}

/// Enables Landlock. All mounts must exist already, because Landlock forbids changing them.
fn restrict_self(context: &ChildContext<'_>, plan: &ExecPlan<'_>) {
    if !context.layers.landlock {
        return;
    }
    // SAFETY: a descriptor and flags.
    let restricted = unsafe { libc::syscall(libc::SYS_landlock_restrict_self, plan.ruleset, 0) };
    require(context.status, SetupStage::Landlock, restricted);
}

/// Moves streams and inputs to descriptors 0 and up, followed by the program and the status socket,
/// and closes all others. Returns the last two, which are closed on exec. No move overwrites the
/// source of another move, because all sources are at or above `request::FD_FLOOR`.
fn arrange_descriptors(context: &ChildContext<'_>, plan: &ExecPlan<'_>) -> (RawFd, RawFd) {
    let mut next: RawFd = 0;
    // SAFETY: the child owns its whole descriptor table and nothing here is used again by number.
    unsafe {
        for (from, to) in plan.moves {
            require(context.status, SetupStage::Descriptors, c_long::from(libc::dup2(*from, *to)));
            next = *to + 1;
        }
        let program = libc::dup3(plan.program, next, libc::O_CLOEXEC);
        require(context.status, SetupStage::Descriptors, c_long::from(program));
        let status = libc::dup3(context.status, next + 1, libc::O_CLOEXEC);
        require(context.status, SetupStage::Descriptors, c_long::from(status));
        // Closing on exec is not enough: a job of this binary executes nothing, and would keep
        // the socket on which the slot sends the next jobs.
        let closed = libc::syscall(libc::SYS_close_range, status + 1, c_int::MAX, 0);
        require(status, SetupStage::Descriptors, closed);
        (program, status)
    }
}

/// Installs a seccomp filter for this thread.
pub(crate) fn install_filter(filter: &[sock_filter], status: RawFd) {
    let program = libc::sock_fprog {
        // The kernel refuses an empty filter, so one that is too long fails the setup.
        len: u16::try_from(filter.len()).unwrap_or(0),
        filter: filter.as_ptr().cast::<libc::sock_filter>().cast_mut(),
    };
    // SAFETY: the kernel copies `len` instructions from live memory of identical layout.
    let installed = unsafe {
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, 0, &raw const program)
    };
    require(status, SetupStage::Seccomp, installed);
}

/// Executes the program by its descriptor, so it needs no path in the job's root.
fn execute(plan: &ExecPlan<'_>, program: RawFd, status: RawFd) -> ! {
    // SAFETY: both vectors are null-terminated arrays of strings that live in `plan`.
    unsafe {
        libc::syscall(
            libc::SYS_execveat,
            program,
            c"".as_ptr(),
            plan.argv.as_ptr(),
            plan.envp.as_ptr(),
            libc::AT_EMPTY_PATH,
        );
    }
    fail(status, SetupStage::Exec)
}

/// Runs a job of this binary without executing it. First gives up what `execveat` would take away
/// and is not the template's private memory: the descriptors in `setup_fds`, and the page of stage times.
fn enter(
    context: &ChildContext<'_>,
    job_main: JobMain,
    arguments: &[OsString],
    setup_fds: [RawFd; 2],
) -> ! {
    let [program, status] = setup_fds;
    let page = std::ptr::from_ref(context.stage_times.page).cast_mut();
    // SAFETY: this function does not return, so nothing uses the page or the descriptors again.
    unsafe {
        let unmapped = libc::munmap(page.cast(), size_of::<AtomicStageTimes>());
        require(status, SetupStage::Exec, c_long::from(unmapped));
        libc::close(program);
        libc::close(status);
    }
    std::process::exit(i32::from(job_main(arguments)))
}
