//! Runs the jobs that the chain assigns to this node's validator. One such assignment is a *seat*.
//!
//! For each seat, the node fetches the model and its input, runs the model, stores the result, and
//! attests it. [`view`] reads the seats from the chain's state, and [`workflow`] decides what to do.
//!
//! The same reports tell the chain about the host and its models, and confirm that depositors have the files
//! of their models (`claims`).

pub(crate) mod actor;
mod assignment;
mod claims;
mod disagreements;
pub(crate) mod effects;
pub(crate) mod fetches;
pub(crate) mod host;
mod interface;
pub(crate) mod metrics;
pub mod timing;
pub mod view;
pub mod workflow;

#[cfg(test)]
pub(crate) mod tests;
