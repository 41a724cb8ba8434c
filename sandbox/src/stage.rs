//! The steps in which a job is set up.

use crate::wire::{Decode, Encode};

/// A step of the setup, in order. Steps before `Request` do not depend on the job, so a spare process can complete
/// them in advance. Status messages to the launcher identify a step by its number, as one byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Encode, Decode)]
#[repr(u8)]
pub enum SetupStage {
    Clone = 1,
    IdMap = 2,
    Identity = 3,
    ParentDeath = 4,
    Session = 5,
    Hostname = 6,
    Priority = 7,
    MountPrivate = 8,
    Root = 9,
    Pivot = 10,
    NoNewPrivileges = 11,
    /// Memory-deny-write-execute: writable memory cannot become executable.
    Mdwe = 12,
    Capabilities = 13,
    Init = 14,
    Request = 15,
    Scratch = 16,
    Rlimit = 17,
    Landlock = 18,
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

    /// Whether a failure of this step means that the host forbids namespaces.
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
        SetupStage::ALL
            .into_iter()
            .find(|stage| stage.code() == code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_the_order_and_round_trip() {
        for (stage, code) in SetupStage::ALL.into_iter().zip(1..) {
            assert_eq!(stage.code(), code);
            assert_eq!(SetupStage::from_code(code), Some(stage));
        }
        assert_eq!(SetupStage::from_code(0), None);
        assert_eq!(SetupStage::from_code(22), None);
    }
}
