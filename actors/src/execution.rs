//! Runs models in the sandbox for the jobs actor: one run for each *seat*, which is this
//! validator's place in the committee of a job.

pub(crate) mod actor;
pub(crate) mod effects;
pub mod workflow;

#[cfg(test)]
mod tests;
