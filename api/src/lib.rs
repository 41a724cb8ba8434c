//! The HTTP API of a Palisade node as types: requests, responses, errors and request signatures.
//!
//! The server, the explorer, the SDK and the testnet all use these types, so that they cannot
//! disagree about a field.
//!
//! It is not a client or a server: it does no I/O.
#![forbid(unsafe_code)]

pub mod amount;
pub mod auth;
mod error_code;
mod exit;
pub mod id_prefix;
mod printable;
mod problem;
pub mod receipt;

pub use error_code::{ErrorCode, ErrorInfo, UnknownCode};
pub use exit::Exit;
pub use printable::printable;
pub use problem::Problem;
