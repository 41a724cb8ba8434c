//! Runs models in the sandbox for the jobs actor, and decides which run gets the next free slot.

pub(crate) mod actor;
pub mod capacity;
pub(crate) mod effects;
mod model_memory;
pub mod workflow;

#[cfg(test)]
mod tests;
