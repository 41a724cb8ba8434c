//! Connects a node to `palisade_executor`, which runs its models: either in the execution actor, or on
//! a pool of workers.

pub(crate) mod actor;
mod backend;
pub(crate) mod pool_link;
pub(crate) mod stored_files;

pub use backend::BackendChoice;
