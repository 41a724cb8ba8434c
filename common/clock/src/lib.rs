//! # clock: the system's clocks
//!
//! Clippy forbids other crates to read the time from the standard library, so every dependency on
//! time is a call into this crate.
//!
//! [`wall`] gives the time of day. It can jump, so durations come from the monotonic clock instead:
//! [`now`], [`Stopwatch`] and [`Deadline`].
#![forbid(unsafe_code)]
#![expect(clippy::disallowed_methods, reason = "this crate is the clock")]

mod monotonic;
mod time_of_day;
pub mod timestamp;

pub use self::monotonic::{Deadline, Stopwatch, now, poll};
pub use self::time_of_day::{OFFSET_FILE_VARIABLE, file_time, steady_wall, unix_seconds, wall};
