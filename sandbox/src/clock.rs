//! The monotonic clock of this crate. A Clippy rule forbids `Instant::now` elsewhere. The modules
//! `child` and `sys` need raw clock values and call `clock_gettime` directly.

use std::time::Instant;

/// The current time, for deadlines and durations.
#[expect(clippy::disallowed_methods, reason = "the crate's only clock")]
pub(crate) fn now() -> Instant {
    Instant::now()
}
