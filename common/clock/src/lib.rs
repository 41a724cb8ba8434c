//! # clock: the system's clocks
//!
//! Clippy forbids other crates to read the time from the standard library, so every dependency on
//! time is a call into this crate.
//!
//! [`wall`] gives the time of day. It can jump, so durations come from the monotonic clock instead:
//! [`now`], [`Stopwatch`] and [`Deadline`].
//!
//! ```
//! use std::time::Duration;
//!
//! use palisade_clock::{Deadline, timestamp};
//!
//! let deadline = Deadline::after(Duration::from_secs(60));
//! assert!(deadline.remaining() <= Duration::from_secs(60));
//! assert_eq!(timestamp::rfc3339(0), "1970-01-01T00:00:00Z");
//! ```
#![forbid(unsafe_code)]
#![expect(clippy::disallowed_methods, reason = "this crate is the clock")]

mod monotonic;
mod time_of_day;
pub mod timestamp;

pub use self::monotonic::{Deadline, Stopwatch, now, poll};
pub use self::time_of_day::{OFFSET_FILE_VARIABLE, file_time, steady_wall, unix_seconds, wall};
