//! Serves the committee seats of this node's validator.
//!
//! A *seat* is a validator's place in the committee that is drawn to run a job. For each seat, the
//! node fetches the model and its input, runs the model, commits to a hash of the result, and then
//! reveals the result. [`workflow`] describes these stages.

pub(crate) mod actor;
mod assignment;
pub mod commit_opening;
pub(crate) mod effects;
pub(crate) mod fetches;
mod interface;
pub mod orders;
pub mod prefetch;
pub mod workflow;

#[cfg(test)]
mod tests;
