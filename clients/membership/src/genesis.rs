//! The files that a chain's first members exchange: the signed entry of each founder, and the genesis, which
//! everybody checks against a hash.

use std::path::Path;

use palisade_api::{ErrorCode, Problem, printable};
use palisade_home::ChainGenesis;
use palisade_protocol::digest::ChainId;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::Tx;
use palisade_sdk::Result;
use serde::{Deserialize, Serialize};

pub const SCHEMA: &str = "palisade.genesis-entry/1";

/// The JSON of an entry file.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EntryFile {
    pub schema: String,
    /// Signed registration in hexadecimal digits. Only this field goes into the genesis.
    pub registration: String,
    /// Addresses ending in the peer id from the registration. They need no signature, because the
    /// handshake fails if the node at an address has a different peer id.
    pub peers: Vec<String>,
}

/// The content of an entry file.
pub fn entry_text(registration: &Signed<Tx>, peers: Vec<String>) -> serde_json::Result<String> {
    let registration = hex::encode(registration.to_bytes());
    let entry = EntryFile { schema: SCHEMA.to_owned(), registration, peers };
    Ok(serde_json::to_string_pretty(&entry)? + "\n")
}

pub fn parse_genesis(bytes: Vec<u8>) -> Result<ChainGenesis> {
    let genesis = Genesis::parse(&bytes)
        .map_err(|error| Problem::new(ErrorCode::ConfigChain, printable(&error.to_string())))?;
    Ok(ChainGenesis { id: genesis.chain_id, genesis, bytes })
}

/// Reads a genesis file, which must have this hash.
pub fn read_genesis(file: &Path, hash: &ChainId) -> Result<ChainGenesis> {
    check_hash(ChainGenesis::from_user_file(file)?, hash)
}

pub fn check_hash(chain: ChainGenesis, hash: &ChainId) -> Result<ChainGenesis> {
    if chain.id != *hash {
        let text = format!("--genesis-hash is {hash}, but the file has the hash {}", chain.id);
        let hint =
            "Get the file and its hash again; palisade chain genesis check FILE shows its content.";
        return Err(Problem::new(ErrorCode::ConfigChain, text).hint(hint));
    }
    Ok(chain)
}
