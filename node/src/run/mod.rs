//! Runs one node, from opening its home to its exit code.
//!
//! ```text
//! configuration, chain -> lock -> keys -> sandbox -> storage -> actors -> history -> API
//!
//! SIGTERM or SIGINT: stop the actors, then the API, exit code 0
//! fault: write halt.json, stop the actors, exit code 69 to 78;
//!        from 70 on after serving metrics for 45 s more
//! ```

mod codec;
mod finish_rotation;
mod halt;
mod lifecycle;
mod log;
mod network_settings;
mod notify;
mod open;
mod signals;
mod sockets;

pub(crate) use lifecycle::{RunOptions, run};
pub(crate) use log::LogFilter;
pub(crate) use sockets::{InheritedSockets, describe_port_owner, inherited_sockets};
