//! Runs models in the sandbox for a node or a worker, and decides which run gets the next free slot.

pub(crate) mod actor;
pub mod capacity;
pub mod executor;
pub mod metrics;
mod model_memory;
mod reservations;
pub(crate) mod stored_files;
pub mod workflow;

#[cfg(test)]
mod tests;
