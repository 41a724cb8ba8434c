//! BFT consensus with Malachite's core (Tendermint): makes all honest validators commit the same sequence
//! of block ids, never signs two different messages for one height, round and step, and reports every
//! provable equivocation.
//!
//! ```text
//!   driver (an actor or a simulator): network, clock, storage, ledger
//!        | Input                                    ^ Effect
//!        v                                          |
//!   +-----------------------------------------------------------+
//!   | Machine::step                                             |
//!   |   pool, pending blocks, sync  ->  Malachite's core        |
//!   |   timers, write-ahead log     <-  (coroutine of effects)  |
//!   +-----------------------------------------------------------+
//! ```
//! The *core* is Malachite's Tendermint implementation. The *machine* ([`Machine`]) wraps it, and
//! the *driver* is the caller that performs the machine's effects.
//!
//! A driver is a loop. It performs each effect, and feeds the answers back as inputs, together
//! with the messages of peers:
//!
//! ```
//! use palisade_consensus::{BootState, Effect, Halt, Input, Machine};
//!
//! fn drive(
//!     stored: BootState,
//!     mut wait_for_input: impl FnMut() -> Input,
//!     mut perform: impl FnMut(Effect),
//! ) -> Result<(), Halt> {
//!     let (mut machine, mut effects) = Machine::boot(stored)?;
//!     loop {
//!         for effect in effects {
//!             let is_last = matches!(effect, Effect::Halt(_) | Effect::Fork(_));
//!             perform(effect);
//!             if is_last {
//!                 return Ok(());
//!             }
//!         }
//!         effects = machine.step(wait_for_input());
//!     }
//! }
//! ```
//!
//! Reading order: [`input`], [`effect`], [`machine`], then [`message_admission`] (used by the network),
//! then the private parts: `context` (adapters to the core's types), `host` (state) and `core_effects`
//! (handlers of the core's effects), `handle/` (one file per kind of input), `wal_queue`
//! (durability), `signing`, `block_interval`, `patience`, `pending_blocks`, `message_pool`, `sync`.
//!
//! Invariants:
//! * a message is signed, and a block committed, only after the log batch that it depends on
//!   is durable;
//! * for each height, round and step one value is signed, across restarts;
//! * every collection has a bound;
//! * the same inputs at the same times give the same effects: the crate reads no clock, draws no randomness, and
//!   iterates over no hash map.
//!
//! This crate holds no secret key, and does not validate blocks, send messages or write files; its driver does.
//!
//! A branch on `InjectedFault` is a deliberate bug, which the simulator enables to test that its
//! invariant checks detect it. No injected fault is ever active in a node.
#![forbid(unsafe_code)]
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

pub mod effect;
pub mod input;
pub mod machine;
pub mod message_admission;
pub mod sizes;
pub mod timers;
pub mod wal;

mod block_interval;
mod context;
mod core_effects;
mod core_record;
mod doppelganger;
mod handle;
mod host;
mod limits;
mod message_pool;
mod patience;
mod pending_blocks;
mod replay;
mod schedule;
mod signature_cache;
mod signing;
mod sync;
mod verifier;
mod wal_queue;

pub use effect::{BroadcastKind, Effect, Halt, OutgoingMessage, WalSeq};
pub use input::{
    BlockValidity, BootState, CertifiedBlock, ChainLoad, Input, Peer, ReceivedMessage,
};
pub use machine::Machine;
pub use message_admission::AdmissionWindow;
pub use timers::{TimerId, TimerKind, Timing};
pub use wal::ConsensusRecord;
