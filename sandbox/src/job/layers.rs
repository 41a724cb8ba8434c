//! Selects which of the three isolation layers confine a job: namespaces, Landlock and seccomp.

use crate::wire::{Decode, Encode};

/// The active isolation layers. Production uses all of them, except on hosts without user
/// namespaces. Tests turn off one layer at a time to show that the other two are sufficient.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Layers {
    pub(crate) namespaces: bool,
    pub(crate) landlock: bool,
    pub(crate) seccomp: bool,
}

impl Layers {
    pub const ALL: Layers = Layers { namespaces: true, landlock: true, seccomp: true };

    /// For hosts without user namespaces, if `sandbox.allow_degraded` contains `namespaces`.
    pub(crate) const WITHOUT_NAMESPACES: Layers =
        Layers { namespaces: false, landlock: true, seccomp: true };

    /// Any combination of layers. Only for tests.
    #[cfg(feature = "test-hooks")]
    #[must_use]
    pub const fn only(namespaces: bool, landlock: bool, seccomp: bool) -> Layers {
        Layers { namespaces, landlock, seccomp }
    }
}
