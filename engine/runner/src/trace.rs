//! [`RunningTrace`]: collects the samples of a job, a request or a run.
//!
//! A *flat* trace hashes all samples of the job in their order, so one thing must run after the other. From protocol 2
//! on, that of a model with a tokenizer is *nested*: each request, and each run for a text, has a trace of its own,
//! without an output. That takes the place of its samples, and so they can run in any order.

use palisade_protocol::attestation::{Trace, TraceHasher};

const NESTING_PROTOCOL: u32 = 2;

#[derive(Clone)]
pub(crate) struct RunningTrace {
    hasher: TraceHasher,
    /// With what each part begins; `None` if the trace is flat.
    start: Option<TraceHasher>,
}

impl RunningTrace {
    pub(crate) fn flat(hasher: TraceHasher) -> Self {
        Self { hasher, start: None }
    }

    /// For a model with a tokenizer.
    pub(crate) fn of_texts(hasher: TraceHasher, protocol: u32) -> Self {
        Self { start: (protocol >= NESTING_PROTOCOL).then(|| hasher.clone()), hasher }
    }

    /// Whether several parts may be open at once.
    pub(crate) fn is_nested(&self) -> bool {
        self.start.is_some()
    }

    pub(crate) fn update(&mut self, samples: &[u8]) {
        self.hasher.update(samples);
    }

    /// Opens a part, which counts only if it is [added](Self::add).
    pub(crate) fn part(&self) -> Self {
        let hasher = self.start.as_ref().unwrap_or(&self.hasher).clone();
        Self { hasher, start: self.start.clone() }
    }

    pub(crate) fn add(&mut self, part: Self) {
        match self.is_nested() {
            true => self.update(part.finish(&[]).0.as_ref()),
            false => self.hasher = part.hasher,
        }
    }

    pub(crate) fn finish(self, output: &[u8]) -> Trace {
        self.hasher.finish(output)
    }
}
