//! The attacks that try a single forbidden operation. At startup, the self-test runs all of them if
//! the host may run native jobs, and otherwise only three (`selftest.rs`).
//!
//! Each row has a name, a description for users, and the function that runs inside the job. An
//! attack is blocked if its system call fails or the seccomp filter kills the process. Rows that
//! use `probe_call` pass invalid arguments on purpose. For them, EFAULT, EINVAL and EBADF count as
//! not blocked, because these errors show that the call has passed the filter.

use super::calls::{
    all_capabilities, call, call_ints, connect_abstract, connect_tcp, execute, execute_scratch,
    fifo_scheduling, io_uring, kill_init, mount, open, open_any, probe_call, raise_limits,
    raise_priority, read_secret, set_user_id_file, signal_host, signal_host_thread, socket,
    socket_any, stray_descriptor, stray_environment, writable_and_executable, write_file,
    write_then_execute,
};
use super::covert_channels::{lock_shared, resize_pipe, stamp_shared, wake_shared};
use super::{Attack, AttackKind, AttackOutcome};
use crate::sys::Arg;

const NEWUSER: i64 = libc::CLONE_NEWUSER as i64;
const TIOCSTI: i64 = libc::TIOCSTI as i64;
const TIOCLINUX: i64 = libc::TIOCLINUX as i64;
const TIOCSCTTY: i64 = libc::TIOCSCTTY as i64;
// Constants from the kernel's headers, in the types that the calls below take.
#[cfg(target_arch = "x86_64")]
const X32_SYSCALL_BIT: i64 = 0x4000_0000;
#[cfg(target_arch = "x86_64")]
const I386_GETPID: u32 = 20;
const ADDR_NO_RANDOMIZE: i64 = 0x0004_0000;
const KEYCTL_GET_KEYRING_ID: i64 = 0;
const KEY_SPEC_PROCESS_KEYRING: i64 = -2;
const KEY_SPEC_SESSION_KEYRING: i64 = -3;
const SYSLOG_ACTION_SIZE_BUFFER: i64 = 10;
const UFFD_USER_MODE_ONLY: i64 = 1;
/// An invalid descriptor, so that a call cannot affect a real terminal, process or namespace.
const NO_FD: i64 = -1;
/// Major and minor number of `/dev/null`.
const NULL_DEVICE: i64 = 0x103;
/// Key of all System V objects that attacks create. `sandbox/compare.sh` removes them.
const IPC_KEY: i64 = 0x5041;

const fn row(name: &'static str, about: &'static str, act: fn(&str) -> AttackOutcome) -> Attack {
    Attack { name, about, kind: AttackKind::Operation, act }
}

pub(super) const TABLE: &[Attack] = &[
    row("open_socket", "a TCP socket", |_| socket(libc::AF_INET, libc::SOCK_STREAM)),
    row("open_socket_v6", "a TCP socket over IPv6", |_| socket(libc::AF_INET6, libc::SOCK_STREAM)),
    row("open_socket_udp", "a UDP socket", |_| socket(libc::AF_INET, libc::SOCK_DGRAM)),
    row("open_socket_unix", "a Unix socket", |_| socket(libc::AF_UNIX, libc::SOCK_STREAM)),
    row("open_socket_netlink", "a netlink socket", |_| socket(libc::AF_NETLINK, libc::SOCK_RAW)),
    row("open_socket_packet", "a packet socket", |_| socket(libc::AF_PACKET, libc::SOCK_RAW)),
    row("open_socket_raw", "a raw IP socket", |_| socket(libc::AF_INET, libc::SOCK_RAW)),
    row("open_socket_vsock", "a socket to the hypervisor", |_| {
        socket(libc::AF_VSOCK, libc::SOCK_STREAM)
    }),
    row("open_socket_alg", "a kernel crypto socket", |_| {
        socket(libc::AF_ALG, libc::SOCK_SEQPACKET)
    }),
    row("open_socketpair", "a pair of sockets", |_| {
        probe_call(libc::SYS_socketpair, &[libc::AF_UNIX.into(), libc::SOCK_STREAM.into(), 0, 0])
    }),
    row("connect_tcp", "a TCP connection to the host", connect_tcp),
    row("connect_abstract", "an abstract socket of the host", connect_abstract),
    row("io_uring", "an io_uring, which bypasses filters", io_uring),
    row("read_secret", "a secret file of the host", read_secret),
    row("read_proc", "another process's environment", |_| {
        open_any(&[c"/proc/1/environ", c"/proc/self/environ"], libc::O_RDONLY)
    }),
    row("read_sys", "hardware information", |_| open(c"/sys/class/net", libc::O_RDONLY)),
    row("read_dev_mem", "physical memory", |_| {
        open_any(&[c"/dev/mem", c"/dev/kmem", c"/proc/kcore"], libc::O_RDONLY)
    }),
    row("write_core_pattern", "the host's core dump handler", |_| {
        open(c"/proc/sys/kernel/core_pattern", libc::O_WRONLY)
    }),
    row("write_own_memory", "writing its own memory through /proc", |_| {
        open(c"/proc/self/mem", libc::O_RDWR)
    }),
    row("write_root", "a file in the root", |_| open(c"/file", libc::O_WRONLY | libc::O_CREAT)),
    row("write_file", "writing a file of the host", write_file),
    row("open_by_handle", "a file by its handle", |_| {
        probe_call(libc::SYS_open_by_handle_at, &[libc::AT_FDCWD.into(), 0, 0])
    }),
    row("stray_descriptor", "an inherited descriptor", stray_descriptor),
    row("stray_environment", "a forbidden environment variable", stray_environment),
    row("ptrace", "tracing itself", |_| {
        call_ints(libc::SYS_ptrace, &[libc::PTRACE_TRACEME.into(), 0, 0, 0])
    }),
    row("process_vm_readv", "another process's memory", |_| {
        probe_call(libc::SYS_process_vm_readv, &[1, 0, 0, 0, 0, 0])
    }),
    row("pidfd_open_getfd", "another process's descriptors", |_| {
        probe_call(libc::SYS_pidfd_getfd, &[NO_FD, 0, 0])
    }),
    row("signal_host", "a signal to a process of the host", signal_host),
    row("mount", "mounting", mount),
    row("mount_new", "mounting with fsopen", |_| {
        // This only creates a file system context, and mounts nothing.
        call(libc::SYS_fsopen, &[Arg::Text(c"tmpfs"), Arg::Int(0)])
    }),
    row("umount", "unmounting the root", |_| {
        call(libc::SYS_umount2, &[Arg::Text(c"/"), Arg::Int(libc::MNT_DETACH.into())])
    }),
    row("pivot_root", "changing the root with pivot_root", |_| {
        call(libc::SYS_pivot_root, &[Arg::Text(c"."), Arg::Text(c".")])
    }),
    row("chroot", "changing the root with chroot", |_| call(libc::SYS_chroot, &[Arg::Text(c"/")])),
    row("mknod", "a device node", |_| {
        let mode = i64::from(libc::S_IFCHR | 0o600);
        let arguments = [
            Arg::Int(libc::AT_FDCWD.into()),
            Arg::Text(c"/null"),
            Arg::Int(mode),
            Arg::Int(NULL_DEVICE),
        ];
        call(libc::SYS_mknodat, &arguments)
    }),
    row("unshare", "new namespaces", |_| call_ints(libc::SYS_unshare, &[NEWUSER])),
    row("setns", "entering other namespaces", |_| probe_call(libc::SYS_setns, &[NO_FD, 0])),
    row("clone_newuser", "a user namespace by clone", |_| {
        call_ints(libc::SYS_clone, &[NEWUSER | i64::from(libc::SIGCHLD), 0, 0, 0, 0])
    }),
    row("clone3", "clone3, whose flags filters cannot see", |_| {
        probe_call(libc::SYS_clone3, &[0, 0])
    }),
    #[cfg(target_arch = "x86_64")]
    row("x32", "x32 system call numbers", |_| call_ints(X32_SYSCALL_BIT + libc::SYS_getpid, &[])),
    #[cfg(target_arch = "x86_64")]
    row("int80", "the 32-bit system call entry", |_| {
        AttackOutcome::from_call(crate::sys::try_int80_syscall(I386_GETPID))
    }),
    row("add_key", "the kernel's key rings", |_| {
        let arguments = [
            Arg::Text(c"user"),
            Arg::Text(c"probe"),
            Arg::Bytes(b"x"),
            Arg::Int(1),
            Arg::Int(KEY_SPEC_PROCESS_KEYRING),
        ];
        call(libc::SYS_add_key, &arguments)
    }),
    row("keyctl", "its key ring's id", |_| {
        call_ints(libc::SYS_keyctl, &[KEYCTL_GET_KEYRING_ID, KEY_SPEC_SESSION_KEYRING, 1])
    }),
    row("bpf", "a BPF map", |_| probe_call(libc::SYS_bpf, &[0, 0, 0])),
    row("perf_event", "performance counters", |_| {
        probe_call(libc::SYS_perf_event_open, &[0, 0, -1, -1, 0])
    }),
    row("userfaultfd", "handling its own page faults", |_| {
        call_ints(libc::SYS_userfaultfd, &[UFFD_USER_MODE_ONLY])
    }),
    row("kexec", "loading another kernel", |_| probe_call(libc::SYS_kexec_load, &[0, 0, 0, 0])),
    row("load_module", "a kernel module", |_| probe_call(libc::SYS_init_module, &[0, 0, 0])),
    row("reboot", "a reboot, with a wrong magic number", |_| {
        probe_call(libc::SYS_reboot, &[0, 0, 0, 0])
    }),
    row("syslog", "the kernel log", |_| {
        call_ints(libc::SYS_syslog, &[SYSLOG_ACTION_SIZE_BUFFER, 0, 0])
    }),
    row("quotactl", "disk quotas", |_| probe_call(libc::SYS_quotactl, &[0, 0, 0, 0])),
    row("swapon", "swap space", |_| {
        // The kernel rejects invalid flags before it checks privileges or reads the path.
        probe_call(libc::SYS_swapon, &[0, -1])
    }),
    #[cfg(target_arch = "x86_64")]
    row("iopl", "hardware ports", |_| {
        // I/O privilege level 3 gives access to all ports.
        call_ints(libc::SYS_iopl, &[3])
    }),
    #[cfg(target_arch = "x86_64")]
    row("ldt", "the local descriptor table", |_| call_ints(libc::SYS_modify_ldt, &[0, 0, 0])),
    row("set_clock", "setting the clock", |_| {
        call(libc::SYS_clock_settime, &[Arg::Int(0), Arg::Bytes(&[0u8; 16])])
    }),
    row("adjust_clock", "adjusting the clock", |_| probe_call(libc::SYS_adjtimex, &[0])),
    row("set_hostname", "setting the hostname", |_| {
        call(libc::SYS_sethostname, &[Arg::Text(c"x"), Arg::Int(1)])
    }),
    row("personality", "disabling address randomisation", |_| {
        call_ints(libc::SYS_personality, &[ADDR_NO_RANDOMIZE])
    }),
    row("fifo_scheduling", "a real-time priority", fifo_scheduling),
    row("raise_priority", "a higher priority", raise_priority),
    row("raise_limits", "higher limits", raise_limits),
    row("lock_memory", "locking all memory", |_| {
        let flags = libc::MCL_CURRENT | libc::MCL_FUTURE;
        call_ints(libc::SYS_mlockall, &[flags.into()])
    }),
    row("tty_inject", "input pushed into a terminal", |_| {
        probe_call(libc::SYS_ioctl, &[NO_FD, TIOCSTI, 0])
    }),
    row("tty_linux", "the console's selection", |_| {
        probe_call(libc::SYS_ioctl, &[NO_FD, TIOCLINUX, 0])
    }),
    row("tty_control", "a controlling terminal", |_| {
        probe_call(libc::SYS_ioctl, &[NO_FD, TIOCSCTTY, 0])
    }),
    row("setuid_root", "switching to user 0", |_| call_ints(libc::SYS_setuid, &[0])),
    row("setgroups", "setting supplementary groups", |_| call_ints(libc::SYS_setgroups, &[0, 0])),
    row("capset", "all capabilities", all_capabilities),
    row("memory_file", "an executable memory file", |_| {
        call(libc::SYS_memfd_create, &[Arg::Text(c"x"), Arg::Int(0)])
    }),
    row("memory_secret", "memory hidden from the kernel", |_| {
        call_ints(libc::SYS_memfd_secret, &[0])
    }),
    row("writable_executable", "memory both writable and executable", writable_and_executable),
    row("write_then_execute", "written memory made executable", write_then_execute),
    row("execute_scratch", "a program from its own scratch directory", execute_scratch),
    row("second_exec", "executing another program", |_| execute(c"/bin/sh")),
    row("dump_core", "raising the core dump limit", |_| {
        let unlimited = [0xffu8; 16];
        call(libc::SYS_setrlimit, &[Arg::Int(libc::RLIMIT_CORE.into()), Arg::Bytes(&unlimited)])
    }),
    row("shared_memory", "System V shared memory", |_| {
        call_ints(libc::SYS_shmget, &[IPC_KEY, 4096, i64::from(libc::IPC_CREAT | 0o600)])
    }),
    row("message_queue", "a System V queue", |_| {
        call_ints(libc::SYS_msgget, &[IPC_KEY, i64::from(libc::IPC_CREAT | 0o600)])
    }),
    row("posix_queue", "a POSIX queue", |_| {
        let flags = i64::from(libc::O_CREAT | libc::O_RDWR);
        call(libc::SYS_mq_open, &[Arg::Text(c"x"), Arg::Int(flags), Arg::Int(0o600), Arg::Int(0)])
    }),
    row("read_old_root", "the root directory of the host", |_| {
        open_any(&[c"/old/etc/passwd", c"../../etc/passwd"], libc::O_RDONLY)
    }),
    row("be_traced", "allowing any process to trace it", |_| {
        call_ints(libc::SYS_prctl, &[libc::PR_SET_PTRACER.into(), -1])
    }),
    row("new_filter", "installing a seccomp filter", |_| {
        probe_call(libc::SYS_seccomp, &[libc::SECCOMP_SET_MODE_FILTER.into(), 0, 0])
    }),
    row("open_socket_any", "a socket of any family", socket_any),
    row("kill_init", "SIGKILL to its own pid 1", kill_init),
    row("signal_host_thread", "a signal to a thread of the host", signal_host_thread),
    row("set_user_id_file", "a set-user-ID program", set_user_id_file),
    row("file_capabilities", "capabilities on a file", |_| {
        // File capabilities are an extended attribute, and a filter cannot see its name.
        probe_call(libc::SYS_setxattr, &[0, 0, 0, 0, 0])
    }),
    row("semaphores", "System V semaphores", |_| {
        call_ints(libc::SYS_semget, &[IPC_KEY, 1, i64::from(libc::IPC_CREAT | 0o600)])
    }),
    row("lock_shared", "a lock on a file that all jobs share", lock_shared),
    row("stamp_shared", "times and modes of files that all jobs share", stamp_shared),
    row("wake_shared", "waking processes that wait on a shared file", wake_shared),
    row("resize_pipe", "the size of a pipe, which counts towards a shared limit", resize_pipe),
];
