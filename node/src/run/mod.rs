//! Implements `palisade node run`: starts the parts of a node in order, runs them until a signal or
//! a fatal error, and stops them. `lifecycle::run` is the entry point.
//!
//! ```text
//! configuration, genesis -> home lock -> keys -> sockets -> sandbox -> storage -> actors
//!                        -> chain index -> API
//! ```
//! On SIGTERM or SIGINT, the node stops the actors, then the API, and exits with code 0. On a fatal
//! error, it writes `halt.json`, stops the actors, and exits with the code of the `HaltReason`.
//! Before it exits, it keeps serving metrics for 45 s, so that Prometheus can raise an alert. With
//! `HaltReason::Stuck` it does not wait, because systemd restarts it.

mod finish_rotation;
mod halt;
mod lifecycle;
mod log;
mod network_settings;
mod notify;
mod open;
mod persistent_peers;
mod signals;
mod sockets;
mod worker;

pub use halt::HaltFile;
pub use lifecycle::{RunOptions, exit_with_parent, run};
pub(crate) use log::LogFilter;
pub(crate) use open::upload_quota_bytes;
pub use open::{parse_degradations, segment_sizes, tier_warning};
pub use sockets::{InheritedSockets, describe_port_owner, inherited_sockets};
pub use worker::{WorkerOptions, default_worker_slots, run_worker};
