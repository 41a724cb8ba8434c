//! Local testnets of real node processes, with fault injection and checks.
//!
//! ```text
//!   cli ─ cmd/…            palisade testnet up|down|status|list|env|wait|byzantine|fault|…
//!   demo/…                 palisade demo: ten checks
//!        │
//!   net_lock               lock for creating, starting and removing a testnet
//!   net ─ view ─ expect    access to a testnet; its state; expressions about the state
//!        │
//!   supervisor             parent process of nodes, gateway, brokers and workers; injects link faults
//!   setup ─ manifest       files that are written before the nodes start
//!   byzantine/…, flooder   faulty nodes and peers
//! ```
//! Reading order: [`manifest`], [`setup`], [`supervisor`], [`net`], [`expect`], [`demo`].
//!
//! When a testnet stops, all its processes end.
//!
//! Do not run a network for other people with this crate: the default keys are public.
#![forbid(unsafe_code)]

pub mod address_slot;
mod admin;
pub mod byzantine;
pub mod cli;
mod cmd;
#[cfg(feature = "byzantine")]
pub mod demo;
#[cfg(not(feature = "byzantine"))]
mod demo_unavailable;
mod error;
pub mod example;
pub mod expect;
pub mod files;
#[cfg(feature = "byzantine")]
mod flooder;
mod histogram;
pub mod home;
mod lock;
mod log_line;
pub mod manifest;
mod members;
mod monitoring;
pub mod net;
mod net_lock;
pub mod net_namespace;
pub mod palisade;
pub mod plan;
mod pool;
mod relocation;
mod sandbox;
pub mod setup;
pub mod supervisor;
mod terminal;
pub mod view;
