//! The state machine of Palisade: `(State, Block) -> (State, Events)`, pure and the same on every
//! validator.
//!
//! ```text
//!             admission (mempool, API)      selection (proposer)
//!                            \              /
//!   header, transactions ->  transaction: check, fee, effect in its domain  -> events, money movements
//!                              account  staking  jobs  evidence
//!                            end of block: jobs, slashes, matured stake, next validator set
//!                            changed rows -> state root
//! ```
//!
//! The state consists of typed tables. Each row is one key-value pair and one leaf of the Merkle
//! tree whose root is the state root.
//!
//! Reading order: `state`, `block`, `transaction`, then the domains `account`, [`staking`],
//! `escrow`, [`jobs`], `evidence`. [`money`] and `invariants` keep the supply
//! constant; [`root`], `layout` and [`receipt`] let others verify the state.
//!
//! Invariants: I1–I9 (`invariants`). A state depends only on genesis and the blocks, and its root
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
mod context;
mod error;
mod escrow;
mod evidence;
mod fees;
mod invariants;
pub mod jobs;
mod layout;
pub mod money;
pub mod receipt;
pub mod root;
mod selection;
pub mod staking;
mod state;
mod successor;
mod table;
mod transaction;

pub use admission::{AdmittedTx, TxClass};
pub use authorization::TxSender;
pub use block::{AppliedBlock, BuilderKeys, verify_body};
pub use context::BlockContext;
pub use error::{BlockInvalid, TxError};
pub use money::InvariantBroken;
pub use selection::{Selection, select};
pub use state::{LoadError, State};
pub use table::LeafChange;
pub use transaction::TxOutcome;
