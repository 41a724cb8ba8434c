//! The entry of a founder, and the genesis that the entries of all founders give.
//!
//! An entry holds the signed registration of a founder (a genesis validator) and the addresses of its node. The
//! signature covers the chain's name, but not the rest of the rules file (start time and parameters), so an entry
//! stays valid if those change. A founder approves them by comparing the hash of the genesis.

use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_keystore::file::{read_genesis_file, read_user_file};
use palisade_membership::genesis::{EntryFile, SCHEMA};
use palisade_node::config::check::parse_peer;
use palisade_node::config::values::parse_multiaddr;
use palisade_protocol::genesis::{Genesis, GenesisValidator, founding};
use palisade_protocol::limits::SIGNED_TX_BYTES_MAX;

use crate::address;

/// Maximum size of an entry file: a transaction in hexadecimal digits and some addresses.
const ENTRY_BYTES_MAX: u64 = 2 * SIGNED_TX_BYTES_MAX as u64 + 4_096;

/// An entry file whose signature was verified.
#[derive(Debug)]
pub struct Founder {
    pub validator: GenesisValidator,
    /// Addresses of its node, each ending in `/p2p/<peer id>`.
    pub peers: Vec<String>,
}

impl Founder {
    /// Reads an entry file and verifies that it was signed for the chain `chain_name`.
    pub fn read(path: &Path, chain_name: &str) -> Result<Self, Problem> {
        let refused = |error: &dyn std::fmt::Display| {
            Problem::new(ErrorCode::GenesisEntry, format!("{}: {error}", path.display()))
        };
        let bytes = read_user_file(path, ENTRY_BYTES_MAX, ErrorCode::GenesisEntry)?;
        let mut entry: EntryFile =
            serde_json::from_slice(&bytes).map_err(|error| refused(&error))?;
        if entry.schema != SCHEMA {
            return Err(refused(&format!("schema {:?}, expected {SCHEMA}", entry.schema)));
        }
        let bytes = hex::decode(&entry.registration).map_err(|error| refused(&error))?;
        let validator =
            founding::verify_entry(chain_name, &bytes).map_err(|error| refused(&error))?;
        let id_suffix = format!("/p2p/{}", validator.peer_id);
        for peer in &entry.peers {
            parse_peer(peer).map_err(|error| refused(&error))?;
            if !peer.ends_with(&id_suffix) {
                return Err(refused(&format!("{peer} does not end in {id_suffix}")));
            }
        }
        entry.peers.sort_unstable();
        entry.peers.dedup();
        Ok(Self { validator, peers: entry.peers })
    }
}

/// The genesis from a file of rules and the entry files of all founders. Their order does not matter.
pub fn build(rules: &Path, entries: &[PathBuf]) -> Result<Genesis> {
    let text = read_genesis_file(rules)?;
    let name =
        founding::read_rules(&text).map_err(|error| invalid_rules(rules, &error))?.chain_name;
    let mut founders: Vec<GenesisValidator> = Vec::new();
    for path in entries {
        let founder = Founder::read(path, &name)?.validator;
        let duplicate = founders.iter().position(|other| other.operator == founder.operator);
        if let Some(index) = duplicate {
            refuse!(
                ErrorCode::GenesisEntry,
                "{} and {} are both from {}: leave one out",
                entries[index].display(),
                path.display(),
                founder.moniker
            );
        }
        founders.push(founder);
    }
    Ok(founding::build_genesis(&text, founders).map_err(|error| invalid_rules(rules, &error))?)
}

pub fn invalid_rules(path: &Path, error: &dyn std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::ConfigInvalid, format!("{}: {error}", path.display()))
        .hint("correct it, then palisade chain genesis build; palisade chain genesis new writes valid rules")
}

/// The addresses for an entry, from those that the founder has given as `HOST:PORT` or as multiaddresses.
pub fn peer_addresses(addresses: &[String], peer_id: &str) -> Result<Vec<String>> {
    let mut peers = Vec::new();
    for address in addresses.iter().flat_map(|it| address::to_multiaddrs(it)) {
        let peer = format!("{address}/p2p/{peer_id}");
        let socket = parse_multiaddr(&address).map(|(socket, _)| socket);
        match parse_peer(&peer) {
            Ok(_) if socket.is_some_and(|socket| socket.ip().is_unspecified()) => {
                refuse!(
                    ErrorCode::ApiBadRequest,
                    "--address {address}: peers cannot connect to an unspecified address"
                )
            }
            Ok(peer) => peers.push(peer),
            Err(error) => refuse!(ErrorCode::ApiBadRequest, "--address {error}"),
        }
    }
    Ok(peers)
}
