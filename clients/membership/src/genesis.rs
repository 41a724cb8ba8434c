//! The file with the signed registration of a founder, which `chain genesis entry` or `account sign` writes.

use anyhow::Result;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::Tx;
use serde::{Deserialize, Serialize};

pub(super) const SCHEMA: &str = "palisade.genesis-entry/1";

/// The JSON of an entry file.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EntryFile {
    pub(super) schema: String,
    /// Signed registration in hexadecimal digits. Only this field goes into the genesis.
    pub(super) registration: String,
    /// Addresses ending in the peer id from the registration. They need no signature, because the
    /// handshake fails if the node at an address has a different peer id.
    pub(super) peers: Vec<String>,
}

/// The content of an entry file.
pub(super) fn entry_text(registration: &Signed<Tx>, peers: Vec<String>) -> Result<String> {
    let registration = hex::encode(registration.to_bytes());
    let entry = EntryFile { schema: SCHEMA.to_owned(), registration, peers };
    Ok(serde_json::to_string_pretty(&entry)? + "\n")
}
