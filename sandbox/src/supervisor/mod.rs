//! The node's side of a job: it hands the job to a launcher, watches it and collects its output.

pub(crate) mod cancel;
pub(crate) mod output;
pub(crate) mod slot;
pub(crate) mod supervise;
