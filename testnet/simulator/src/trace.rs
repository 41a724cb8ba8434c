//! The trace of a run: a digest of all events and, optionally, a readable event log.
//!
//! Two runs of the same seed and setup must have the same digest, which is how tests check that the
//! simulation is deterministic.

pub(crate) mod effect;

use std::collections::VecDeque;

use palisade_protocol::digest::Digest;

use super::rng::mix;
use super::time::Micros;

/// Number of lines that the event log keeps. Older lines are dropped.
const LINES_MAX: usize = 4_000;

/// Whether a run keeps an event log. The digest does not depend on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tracing {
    On,
    Off,
}

#[derive(Debug)]
pub(crate) struct EventTrace {
    digest: u64,
    lines: Option<VecDeque<String>>,
}

impl EventTrace {
    pub(crate) fn new(seed: u64, tracing: Tracing) -> Self {
        Self { digest: mix(seed), lines: (tracing == Tracing::On).then(VecDeque::new) }
    }

    /// Adds a number to the digest.
    pub(crate) const fn update_digest(&mut self, value: u64) {
        self.digest = mix(self.digest.rotate_left(17) ^ value).wrapping_add(value);
    }

    /// Adds the first eight bytes of a hash to the digest.
    pub(crate) fn update_digest_with(&mut self, digest: &Digest) {
        let head = digest.as_bytes().first_chunk::<8>();
        self.update_digest(head.map_or(0, |head| u64::from_be_bytes(*head)));
    }

    pub(crate) const fn digest(&self) -> u64 {
        self.digest
    }

    /// Logs an event; `describe` is called only if there is a log.
    pub(crate) fn log(&mut self, now: Micros, node: usize, describe: impl FnOnce() -> String) {
        if let Some(lines) = &mut self.lines {
            if lines.len() >= LINES_MAX {
                lines.pop_front();
            }
            let ms = now.0 / 1_000;
            let us = now.0 % 1_000;
            lines.push_back(format!("{ms:>7}.{us:03} n{node:<3} {}", describe()));
        }
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = &str> {
        self.lines.iter().flatten().map(String::as_str)
    }
}
