//! Follows a job that a command waits for, and describes it.

pub(crate) mod node_watch;
pub(crate) mod progress;
pub(crate) mod recorded;
pub(crate) mod summary;
pub(crate) mod text;
