//! Exit codes for failures of the store.

/// Why the process must end after a failure of the store.
///
/// This crate never ends the process itself. Most errors have a method `exit()` that tells the node
/// which code to exit with, or returns `None` if only the request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ExitKind {
    /// The state database has failed. A restart replays blocks, and rebuilds it if it is unusable.
    Rebuild,
    /// A newer release wrote the directory.
    NewerLayout,
    /// There is a risk of double signing: the sign-state (`crate::sign`) is missing, belongs to
    /// another key or refuses a signature, or another process uses the directory.
    SignState,
    /// The disk is full, a file cannot be read or written, or acknowledged bytes are damaged.
    Durability,
    /// The directory belongs to another chain, or the configured segment size is too small.
    Configuration,
}

impl ExitKind {
    /// The exit code of the process, as listed in docs/reference/errors.md.
    #[must_use]
    pub const fn code(self) -> u8 {
        match self {
            Self::Rebuild => 69,
            Self::NewerLayout => 74,
            Self::SignState => 75,
            Self::Durability => 76,
            Self::Configuration => 78,
        }
    }
}
