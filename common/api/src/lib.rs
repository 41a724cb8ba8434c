//! The HTTP API of a Palisade node as types: requests, responses, errors and request signatures.
//!
//! The server, the explorer, the SDK and the testnet all use these types, so that they cannot
//! disagree about a field.
//!
//! Every error is a [`Problem`] with a stable code, by which a client tells its cause:
//! ```
//! use palisade_api::{ErrorCode, Problem};
//!
//! let body = Problem::new(ErrorCode::TxExpired, "its last height was 120").to_json_line();
//! let received: Problem = serde_json::from_str(&body)?;
//! assert_eq!(received.code, ErrorCode::TxExpired);
//! assert_eq!(received.code.as_str(), "tx.expired");
//! # Ok::<(), serde_json::Error>(())
//! ```
//!
//! [`endpoints`] lists the public routes with their response types, from which [`openapi`] is
//! generated. The types have a module for each subject. Reading one fails if a member is missing or
//! an id is malformed; members that this release does not know are ignored in responses.
//!
//! It is not a client or a server: it does no I/O.
#![forbid(unsafe_code)]

pub mod accounts;
pub mod admin;
pub mod amount;
pub mod audit;
pub mod auth;
pub mod blocks;
pub mod chain;
pub mod delivery;
pub mod duration;
pub mod earnings;
pub mod endpoints;
mod error_code;
pub mod events;
pub mod evidence;
mod exit;
pub mod governance;
pub mod history;
pub mod id_prefix;
pub mod jobs;
pub mod members;
pub mod models;
mod named;
pub mod network;
pub mod openapi;
pub mod phases;
pub mod pool;
mod printable;
mod problem;
pub mod registry;
pub mod sandbox;
pub mod search;
pub mod stake_preview;
pub mod status;
pub mod txs;
pub mod validators;
mod wire;

pub use error_code::{ErrorCode, ErrorInfo, UnknownCode};
pub use exit::Exit;
pub use printable::printable;
pub use problem::{Problem, ProblemResponse, StorageFault};
