//! The state machine of Palisade: `(State, Block) -> (State, Events)`, pure and the same on every
//! validator.
//!
//! ```text
//!             admission (mempool, API)      selection (proposer)
//!                            \              /
//!   header, transactions ->  transaction: check, fee, effect in its domain  -> events, money movements
//!                              account  staking  registry  jobs  evidence  governance  members
//!                            end of block: reward, proposals, jobs, slashes, matured stake, next set
//!                            statements of decided jobs -> history
//!                            changed rows -> state root
//! ```
//!
//! The state consists of typed tables. Each row is one key-value pair and one leaf of the Merkle
//! tree whose root is the state root.
//!
//! A proposer selects transactions and signs a header. Every validator then verifies the body and
//! applies the block, which leaves the old state untouched:
//!
//! ```
//! use palisade_ledger::{BlockInvalid, BuilderKeys, State, select, verify_body};
//! use palisade_protocol::block::{BODY_BYTES_MAX, Body};
//! use palisade_protocol::codec::Canonical;
//! use palisade_protocol::signed::Verified;
//! use palisade_protocol::tx::Tx;
//! use palisade_protocol::units::{Round, TimeMs};
//!
//! fn build_and_apply(
//!     state: &State,
//!     proposer: BuilderKeys<'_>,
//!     mempool: &[&Verified<Tx>],
//!     now: TimeMs,
//! ) -> Result<State, BlockInvalid> {
//!     let time = state.clamp_time(now);
//!     let selection = select(state, proposer.id, time, mempool, BODY_BYTES_MAX)?;
//!     let body = Body(selection.taken.iter().map(|&index| mempool[index].to_bytes()).collect());
//!     let txs = verify_body(state, &body)?;
//!     let header = state.header_for(&body, &txs, (proposer, Round::ZERO), time);
//!
//!     let applied = state.apply(&header, &txs)?;
//!     Ok(applied.state)
//! }
//! ```
//!
//! Reading order: `state`, `block`, `transaction`, then the domains `account`, [`staking`],
//! [`registry`], `escrow`, [`jobs`], `evidence`, [`governance`], [`members`]. [`money`] and `invariants` keep
//! the supply constant; [`root`], `layout` and [`state_proof`] let others verify the state, and `history` the past.
//!
//! Invariants: I1–I10 (`invariants`). A state depends only on genesis and the blocks, and its root
//! only on its rows.
//!
//! This crate does not store anything or verify commit certificates, and uses no clock or file.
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

mod account;
mod admission;
mod authorization;
mod block;
mod chain;
mod chain_time;
mod context;
mod deadline;
mod earnings;
mod error;
mod escrow;
mod evidence;
mod fees;
pub mod governance;
mod history;
mod invariants;
pub mod jobs;
mod layout;
pub mod members;
pub mod money;
pub mod registry;
#[cfg(feature = "rehearsal")]
mod rehearsal;
pub mod root;
mod selection;
pub mod staking;
mod state;
pub mod state_proof;
mod successor;
mod table;
mod transaction;

pub use account::Account;
pub use admission::{AdmittedTx, TxClass};
pub use authorization::TxSender;
pub use block::{AppliedBlock, BuilderKeys, verify_body};
pub use context::BlockContext;
pub use deadline::Deadline;
pub use error::{BlockInvalid, TxError};
pub use money::InvariantBroken;
pub use selection::{TxSelection, select};
pub use state::{LoadError, State};
pub use table::LeafChange;
pub use transaction::TxOutcome;

/// The newest version of the rules that this release implements. It executes the blocks of all earlier
/// versions too: a rule that changes depends on [`State::protocol`].
pub const PROTOCOL_VERSION: u32 = if cfg!(feature = "rehearsal") { 3 } else { 2 };
