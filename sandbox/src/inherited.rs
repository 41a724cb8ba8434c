//! Takes ownership of the descriptors that this process has inherited from its parent.
//!
//! A program inside the sandbox gets its input files this way. The node also uses it for the
//! listening sockets that systemd passes.

use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::job::limits::INPUTS_MAX;
use crate::sys;

/// The first descriptor after standard input, output and error.
const FIRST_FD: i32 = 3;

static TAKEN: AtomicBool = AtomicBool::new(false);

/// Returns the inherited descriptors after the standard streams, at most [`INPUTS_MAX`]. A second
/// call returns none, so that each descriptor has a single owner.
///
/// Call this before the process opens any file: it takes every open descriptor in that range,
/// whether inherited or not.
#[must_use]
pub fn inherited() -> Vec<OwnedFd> {
    if TAKEN.swap(true, Ordering::SeqCst) {
        Vec::new()
    } else {
        sys::take_inherited(FIRST_FD, INPUTS_MAX)
    }
}
