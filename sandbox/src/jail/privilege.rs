//! Drops all privileges of a job's process, and prevents it from regaining any.
//!
//! This code runs in the cloned process, so like `child.rs` it must not allocate or take locks. If
//! a call fails, `require` reports the setup stage to the launcher and ends the process.
#![allow(unsafe_code)]

use std::ffi::{c_long, c_ulong};
use std::os::fd::RawFd;

use super::child::{ChildContext, fail, last_errno, require};
use super::stage::SetupStage;

const PR_MDWE_REFUSE_EXEC_GAIN: c_ulong = 1;
/// `_LINUX_CAPABILITY_VERSION_3`, the layout of the sets that `capset` reads.
pub(crate) const CAPABILITY_VERSION_3: u32 = 0x2008_0522;
/// Every supported kernel has the capabilities up to this number. For a higher number, EINVAL
/// means that the kernel has no further capabilities.
const CAP_AUDIT_READ: i32 = 37;
/// The number of capabilities for which a set of version 3 has room.
const CAPABILITY_BITS: i32 = 64;
/// NOROOT, NO_SETUID_FIXUP and NO_CAP_AMBIENT_RAISE, each with its lock, and the lock of KEEP_CAPS: user
/// ids no longer affect capabilities.
const SECUREBITS: c_ulong = 0b1110_1111;

/// Sets NO_NEW_PRIVS, so that `execve` grants no privileges, and memory-deny-write-execute (MDWE),
/// so that writable memory cannot become executable.
pub(crate) fn forbid_privilege_gain(context: &ChildContext<'_>) {
    // SAFETY: only integers are passed, and no memory is accessed.
    unsafe {
        let no_new_privs = libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
        require(context.status, SetupStage::NoNewPrivileges, c_long::from(no_new_privs));
        let mdwe = libc::prctl(libc::PR_SET_MDWE, PR_MDWE_REFUSE_EXEC_GAIN, 0, 0, 0);
        require(context.status, SetupStage::Mdwe, c_long::from(mdwe));
    }
}

/// Clears the ambient and bounding sets and sets [`SECUREBITS`], so that no capability can be
/// regained. Without a user namespace, an unprivileged process can change only the ambient set,
/// so the rest is skipped. NO_NEW_PRIVS still keeps `execve` from granting capabilities.
pub(crate) fn forbid_capability_gain(context: &ChildContext<'_>) {
    let status = context.status;
    // SAFETY: only integers are passed, and no memory is accessed.
    unsafe {
        let ambient = libc::prctl(libc::PR_CAP_AMBIENT, libc::PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0);
        require(status, SetupStage::Capabilities, c_long::from(ambient));
        if !context.layers.namespaces {
            return;
        }
        let locked = libc::prctl(libc::PR_SET_SECUREBITS, SECUREBITS, 0, 0, 0);
        require(status, SetupStage::Capabilities, c_long::from(locked));
        for capability in 0..CAPABILITY_BITS {
            if libc::prctl(libc::PR_CAPBSET_DROP, capability, 0, 0, 0) < 0 {
                if last_errno() == libc::EINVAL && capability > CAP_AUDIT_READ {
                    break;
                }
                fail(status, SetupStage::Capabilities);
            }
        }
    }
}

/// Clears the effective, permitted and inheritable capability sets.
pub(crate) fn drop_capabilities(status: RawFd) {
    // Pid 0 selects the calling thread. Each of the three sets has two 32-bit words.
    let header: [u32; 2] = [CAPABILITY_VERSION_3, 0];
    let sets = [0u32; 6];
    // SAFETY: `header` and `sets` have the layouts of version 3.
    let emptied = unsafe { libc::syscall(libc::SYS_capset, header.as_ptr(), sets.as_ptr()) };
    require(status, SetupStage::Capabilities, emptied);
}
