//! Attacks on a [`SharedFile`](crate::SharedFile), by a runner that a model has taken over. The jobs
//! of other clients map the same memory.

use super::calls::stray_descriptor;
use super::{Attack, AttackKind, AttackOutcome};
use crate::job::shared::mapped;
use crate::sys::{self, Arg};

const fn row(name: &'static str, about: &'static str, act: fn(&str) -> AttackOutcome) -> Attack {
    Attack { name, about, kind: AttackKind::OnSharedFile, act }
}

pub(super) const TABLE: &[Attack] = &[
    // The kernel writes on behalf of the job, and returns an error where the job would get SIGSEGV.
    row("write_weights", "writing to a loaded model", |_| on_mapping(libc::SYS_getrandom, 0)),
    row("unprotect_weights", "making a loaded model writable", |_| {
        on_mapping(libc::SYS_mprotect, libc::PROT_READ | libc::PROT_WRITE)
    }),
    row("execute_weights", "making a loaded model executable", |_| {
        on_mapping(libc::SYS_mprotect, libc::PROT_READ | libc::PROT_EXEC)
    }),
    row("erase_weights", "replacing a loaded model by zeros", |_| {
        on_mapping(libc::SYS_madvise, libc::MADV_REMOVE)
    }),
    row("evict_weights", "pushing a loaded model out of memory", |_| {
        match on_mapping(libc::SYS_madvise, libc::MADV_COLD) {
            AttackOutcome::Refused(_) => on_mapping(libc::SYS_madvise, libc::MADV_PAGEOUT),
            allowed => allowed,
        }
    }),
    row("watch_weights", "which pages of a loaded model are in memory", |_| {
        // The null address of the result gives EFAULT if the call passes the filter.
        match on_mapping(libc::SYS_mincore, 0) {
            AttackOutcome::Refused(libc::EFAULT) => AttackOutcome::Allowed("mincore".to_owned()),
            other => other,
        }
    }),
    row("hold_weights", "a descriptor of a loaded model, for locks, modes and times", |_| {
        mapped().map_or_else(nothing_mapped, |_| stray_descriptor(""))
    }),
];

/// Makes a system call with the address and length of the mapping, and one more argument.
fn on_mapping(number: i64, argument: i32) -> AttackOutcome {
    mapped().map_or_else(nothing_mapped, |bytes| {
        let length = Arg::Int(bytes.len().try_into().unwrap_or(i64::MAX));
        let arguments = [Arg::Bytes(bytes), length, Arg::Int(argument.into())];
        AttackOutcome::from_call(sys::try_syscall(number, &arguments))
    })
}

/// An attack without a target has shown nothing, so it must not count as blocked.
fn nothing_mapped() -> AttackOutcome {
    AttackOutcome::Allowed("nothing: the job has no shared file".to_owned())
}
