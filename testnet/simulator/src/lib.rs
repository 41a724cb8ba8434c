//! Deterministic simulation of validator clusters, under injected faults.
//!
//! ```text
//!   seed -> plan -> world -+- node: consensus machine + app + disk (read back by storage's recovery)
//!                          +- links: delay, loss, duplicates, partitions
//!                          +- byzantine: validators that break the rules
//!                          +- invariants: checked after every event
//! ```
//! A run has one thread and a virtual clock; everything random is drawn from its seed, so a seed gives
//! the same events in every build and on every machine. Layer 1 runs consensus under a small app
//! (`agreement_app`); layer 2 runs the ledger, the mempool and the workflows of the actors as well
//! (`ledger_app`). [`economics`] is separate: it plays strategies against the ledger and measures what
//! they earn, and how many jobs a second the rules allow.
//!
//! Reading order: `rng`, `time`, `plan`, `app`, `disk`, `node`, `world`, `invariants`, `byzantine`,
//! `run`, then `ledger_app`.
//!
//! Invariants: nothing here depends on the wall clock, memory addresses, the order of a hash map or the
//! width of `usize`.
//!
//! The nodes run the production consensus state machine, not a model of it. Disks and networks are
//! modelled only as far as the faults in `plan` require. No crate depends on this one.
#![forbid(unsafe_code)]

mod agreement_app;
mod app;
mod byzantine;
mod disk;
pub mod economics;
mod genesis;
mod invariants;
mod keys;
mod ledger_app;
mod node;
mod plan;
mod results;
mod rng;
mod run;
mod time;
mod trace;
mod world;

pub use app::Violation;
pub use keys::Signatures;
pub use ledger_app::consortium::Milestone;
pub use plan::{Collusion, FaultProfile, SimulationSetup};
pub use rng::mix;
pub use run::{SimulationOutcome, run_consensus_layer, run_consortium, run_ledger_layer};
pub use time::Micros;
pub use trace::Tracing;
pub use world::SimulationCounts;
