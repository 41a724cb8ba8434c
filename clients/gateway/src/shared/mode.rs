//! [`Mode`]: whom a gateway serves.

/// Whom a gateway serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Every caller with a token, within the owner's limits.
    #[default]
    Shared,
    /// Only the program that has started it, which can use the user's files and wallet anyway.
    Private,
}
