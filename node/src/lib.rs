//! A Palisade node as a library: its configuration and home directory, its HTTP server and
//! explorer, and the composition of actors, storage, network and sandbox into one process.
//!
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

pub mod bootstrap;
pub mod certificates;
pub mod config;
pub mod doctor;
pub mod firewall;
mod history;
pub mod home;
pub mod keys;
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
