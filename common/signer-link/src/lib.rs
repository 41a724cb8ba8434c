//! How a node gets the signatures of its consensus key, which is in its own memory or at a remote signer.
//!
//! ```text
//! ConsensusKey -> RemoteSigner (a thread) -> SignerClient == TLS 1.3 ==> palisade-signer
//! ```
//! [`wire`] and [`tls`] are shared with the signer. No failure of a signer blocks or stops a node, and the
//! node verifies every signature that it gets.
#![forbid(unsafe_code)]

mod client;
mod consensus_key;
mod remote;
pub mod tls;
pub mod wire;

pub use client::{SignerClient, SignerEndpoint};
pub use consensus_key::ConsensusKey;
pub use remote::{LinkMetrics, RemoteSigner};
