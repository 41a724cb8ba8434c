//! Keys of the node and of its users: derivation, encrypted files and passwords.
//!
//! Hot keys are the keys that the running node signs with: consensus, session and peer. They
//! are generated on their host and never derived from a mnemonic, so that restoring a backup cannot
//! create a second signer. Wallet keys (for a client's account) and operator keys (for the account
//! that owns a validator) are derived from a mnemonic.
//!
//! A key is derived, encrypted and decrypted like this. [`file`](mod@file) stores the result.
//! ```
//! use palisade_keystore::format::{KeyLabel, Keystore};
//! use palisade_keystore::{KeyRole, dev, mnemonic};
//!
//! let key = mnemonic::derive(dev::MNEMONIC, KeyRole::Wallet, 0)?;
//! // A development key is public, and so gets a cheap encryption.
//! let label = KeyLabel { dev: true, ..KeyLabel::new(KeyRole::Wallet, &key) };
//! let text = Keystore::encrypt(&key, b"password", label)?.to_text();
//!
//! let stored = Keystore::parse(text.as_bytes())?;
//! assert_eq!(stored.decrypt(b"password")?.public(), key.public());
//! assert!(stored.decrypt(b"another").is_err());
//! # Ok::<(), palisade_api::Problem>(())
//! ```
#![forbid(unsafe_code)]

pub mod dev;
mod exposure;
pub mod file;
pub mod format;
pub mod kdf;
pub mod mnemonic;
pub mod password;

use std::fmt;

use serde::{Deserialize, Serialize};

/// The role of a key, which determines what it may sign.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "lowercase")]
pub enum KeyRole {
    Wallet,
    Operator,
    Consensus,
    /// Signs reports about jobs, stake activations, evidence, peer proofs and the
    /// headers of proposed blocks.
    Session,
    /// Authenticates connections to peers, and signs the node's addresses and audit checkpoints.
    Peer,
}

impl KeyRole {
    /// Whether the node itself signs with the key. Hot keys are never derived from a mnemonic.
    pub const fn is_hot(self) -> bool {
        matches!(self, Self::Consensus | Self::Session | Self::Peer)
    }

    /// The name in file names and JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Wallet => "wallet",
            Self::Operator => "operator",
            Self::Consensus => "consensus",
            Self::Session => "session",
            Self::Peer => "peer",
        }
    }
}

impl fmt::Display for KeyRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
