//! The state of this node: its health checks, whether it is in sync, and whether it takes new jobs.

mod certificates;
pub(super) mod checks;
pub(super) mod job_capacity;
mod model_files;
mod new_jobs;
pub(super) mod peer_heights;
pub(super) mod presence;
pub(super) mod shortage;
mod summary;
pub(super) mod sync_state;
