//! The only place where the tests read the clock, so that the lint against `Instant::now` needs
//! only one exception.

use std::time::Instant;

#[expect(clippy::disallowed_methods, reason = "the tests' only clock")]
pub(crate) fn now() -> Instant {
    Instant::now()
}
