//! A Palisade node as a library: its configuration and home directory, its HTTP server and
//! explorer, and the composition of actors, storage, network and sandbox into one process.
//!
//! A node lives in a *home*: a folder with its genesis, keys, data and the file `node.toml`.
//! [`run::run`] starts one from its home, and returns when it stops. The other modules serve the
//! commands that prepare or repair a home. For example, this changes a setting, keeps the operator's
//! comment, and loads the result as a node does when it starts:
//!
//! ```
//! use palisade_node::config::edit::edit;
//! use palisade_node::config::load::merge;
//!
//! let text = "[sandbox]\nslots = 2 # one for each core\n";
//! let text = edit(text, |config| config.sandbox.slots = 4)?;
//! assert_eq!(text, "[sandbox]\nslots = 4 # one for each core\n");
//!
//! let environment = [("PALISADE__NODE__MONIKER".to_owned(), "alice".to_owned())];
//! let (config, _origins) = merge(&text, "node.toml", &environment)?;
//! assert_eq!(config.sandbox.slots, 4);
//! assert_eq!(config.node.moniker, "alice");
//! # Ok::<(), palisade_api::Problem>(())
//! ```
//!
//! The parts of a running node:
//! ```text
//! run -> actors, storage, net, sandbox
//!     -> history -> server -> pages        read state, submit transactions
//! ```
//! Reading order: [`config`], [`home`], [`run`], then `server`.
//!
//! Invariants: a secret never appears in a log. An API request cannot end the process.
//!
//! It is not a program: `cli` parses the command line. The crate `ledger` has the rules of the
//! chain, `consensus` the BFT agreement, and `actors` the work of a running validator.
#![forbid(unsafe_code)]

pub mod backup;
pub mod bootstrap;
pub mod certificates;
pub mod config;
pub mod doctor;
pub mod firewall;
mod history;
pub mod home;
pub mod keys;
pub mod known_peers;
pub mod modes;
mod pages;
pub mod panic;
pub mod port_holder;
pub mod problem;
pub mod run;
mod server;
pub mod successor;
pub mod tls;
pub mod upgrade;

pub use server::metric_families;
