//! The steps that turn a cloned process into a sandboxed job.
//!
//! `child.rs` performs most of them. A run report names the step that failed, and the time at which
//! steps were completed.

use crate::wire::{Decode, Encode};

/// A step of the setup, in order. Steps before `Request` do not depend on the job, so a process can
/// complete them before its job arrives. Status messages to the launcher identify a step by its
/// number, as one byte.
///
/// Some steps have a second part out of this order. For example, a job with scratch detaches the
/// old root (`Pivot`) after `Request`, and the last `Capabilities` are dropped after `Landlock`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Encode, Decode)]
#[repr(u8)]
pub enum SetupStage {
    Clone = 1,
    /// The launcher writes the uid and gid maps of the new user namespace.
    IdMap = 2,
    /// The process switches to its unprivileged user and group.
    Identity = 3,
    /// The process asks the kernel to kill it when the launcher dies.
    ParentDeath = 4,
    /// The process starts a new session, so that it has no controlling terminal.
    Session = 5,
    Hostname = 6,
    /// The process lowers its scheduling priority.
    Priority = 7,
    /// Mount events stop propagating between the host and the job.
    MountPrivate = 8,
    /// The job's root directory is mounted read-only.
    Root = 9,
    /// `pivot_root` makes that mount the root directory of the process.
    Pivot = 10,
    NoNewPrivileges = 11,
    /// Memory-deny-write-execute: writable memory cannot become executable.
    Mdwe = 12,
    Capabilities = 13,
    /// A job of `Profile::Native` forks, and the parent becomes its init process.
    Init = 14,
    /// The process receives the job and prepares its arguments.
    Request = 15,
    /// The writable scratch directory is mounted, if the job has one.
    Scratch = 16,
    Rlimit = 17,
    Landlock = 18,
    /// Streams and inputs are moved to their final descriptor numbers.
    Descriptors = 19,
    Seccomp = 20,
    Exec = 21,
}

/// A failed step with its errno.
pub(crate) type SetupError = (SetupStage, i32);

impl SetupStage {
    /// All stages in order.
    pub const ALL: [SetupStage; 21] = [
        SetupStage::Clone,
        SetupStage::IdMap,
        SetupStage::Identity,
        SetupStage::ParentDeath,
        SetupStage::Session,
        SetupStage::Hostname,
        SetupStage::Priority,
        SetupStage::MountPrivate,
        SetupStage::Root,
        SetupStage::Pivot,
        SetupStage::NoNewPrivileges,
        SetupStage::Mdwe,
        SetupStage::Capabilities,
        SetupStage::Init,
        SetupStage::Request,
        SetupStage::Scratch,
        SetupStage::Rlimit,
        SetupStage::Landlock,
        SetupStage::Descriptors,
        SetupStage::Seccomp,
        SetupStage::Exec,
    ];

    /// The code of this stage in status messages.
    #[must_use]
    pub const fn code(self) -> u8 {
        self as u8
    }

    /// Whether this step creates or uses namespaces. Callers take its failure, whatever the errno,
    /// to mean that the host forbids them.
    #[must_use]
    pub(crate) const fn needs_namespaces(self) -> bool {
        matches!(
            self,
            SetupStage::Clone
                | SetupStage::IdMap
                | SetupStage::Identity
                | SetupStage::Hostname
                | SetupStage::MountPrivate
                | SetupStage::Root
                | SetupStage::Pivot
        )
    }

    /// The stage with this code, if there is one.
    #[must_use]
    pub fn from_code(code: u8) -> Option<SetupStage> {
        SetupStage::ALL.into_iter().find(|stage| stage.code() == code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_consecutive_and_round_trip() {
        for (stage, code) in SetupStage::ALL.into_iter().zip(1..) {
            assert_eq!(stage.code(), code);
            assert_eq!(SetupStage::from_code(code), Some(stage));
        }
        assert_eq!(SetupStage::from_code(0), None);
        assert_eq!(SetupStage::from_code(22), None);
    }
}
