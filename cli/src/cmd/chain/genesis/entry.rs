//! `palisade chain genesis entry` and the entry file that it writes.
//!
//! An entry holds the signed registration of a founder (a genesis validator) and the addresses of
//! its node. `palisade chain genesis build` reads the registration, and `palisade init` the addresses.
//! The signature covers the chain's name, but not the rest of the rules file (start time and
//! parameters), so an entry stays valid if those change. A founder approves them by comparing the
//! hash of the genesis.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use palisade_api::amount::{format_pal, parse_amount};
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_keystore::KeyRole;
use palisade_keystore::file::read_user_file;
use palisade_node::config::check::{parse_moniker, parse_peer};
use palisade_node::config::values::parse_multiaddr;
use palisade_protocol::digest::Address;
use palisade_protocol::genesis::{GenesisValidator, founding};
use palisade_protocol::limits::{MONIKER_BYTES_MAX, SIGNED_TX_BYTES_MAX};
use palisade_protocol::names::{MemberName, NameError};
use palisade_protocol::params::Access;
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::Height;
use serde::Serialize;

use super::{Context, invalid_rules, write_new};
use crate::cmd::entry_file::{EntryFile, SCHEMA, entry_text};
use crate::cmd::net_address;
use crate::cmd::registration::{RegistrationKeys, check_self_bond, open_key};
use crate::transactions::unsigned::UnsignedFile;

/// Maximum size of an entry file: a transaction in hexadecimal digits and some addresses.
const ENTRY_BYTES_MAX: u64 = 2 * SIGNED_TX_BYTES_MAX as u64 + 4_096;

#[derive(clap::Args, Debug)]
pub(crate) struct EntryArgs {
    /// File with the rules, from `palisade chain genesis new`.
    rules: PathBuf,
    /// Initial stake of this validator, such as 1000PAL.
    #[arg(long, value_parser = parse_amount)]
    self_bond: u64,
    /// Name of this validator. One like audit.example makes the founder a member of that name, which a chain
    /// for members requires.
    #[arg(long, default_value = "palisade", value_parser = parse_moniker)]
    moniker: String,
    /// Public address of this validator's node, such as 203.0.113.7:8640, or a multiaddress.
    #[arg(long, value_name = "HOST:PORT")]
    address: Vec<String>,
    /// File to write the entry to.
    #[arg(long, value_name = "FILE", default_value = "entry.json")]
    to: PathBuf,
    /// Write the entry without a signature to this file, for `palisade account sign` on the machine that
    /// has the operator's key.
    #[arg(long, value_name = "FILE", requires = "from", conflicts_with = "to")]
    unsigned: Option<PathBuf>,
    /// With --unsigned: the operator's address.
    #[arg(long, value_name = "ADDRESS", requires = "unsigned")]
    from: Option<Address>,
}

/// An entry file whose signature was verified.
#[derive(Debug)]
pub(crate) struct Founder {
    pub(crate) validator: GenesisValidator,
    /// Addresses of its node, each ending in `/p2p/<peer id>`.
    pub(crate) peers: Vec<String>,
}

impl Founder {
    /// Reads an entry file and verifies that it was signed for the chain `chain_name`.
    pub(crate) fn read(path: &Path, chain_name: &str) -> Result<Self, Problem> {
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

#[derive(Serialize)]
struct EntryWritten<'a> {
    schema: &'static str,
    file: &'a str,
    chain_name: &'a str,
    moniker: &'a str,
    operator: String,
    self_bond: String,
    peers: &'a [String],
}

/// Creates and writes the entry of this home's validator.
pub(super) fn run(context: &Context, args: &EntryArgs) -> Result<Exit> {
    let rules = founding::read_rules(&palisade_keystore::file::read_genesis_file(&args.rules)?)
        .map_err(|error| invalid_rules(&args.rules, &error))?;
    let name = &rules.chain_name;
    let command = format!("palisade chain genesis entry {}", args.rules.display());
    check_self_bond(args.self_bond, &rules.params, &command)?;
    let operator =
        args.unsigned.is_none().then(|| open_key(context, KeyRole::Operator)).transpose()?;
    let address = operator.as_ref().map(|key| key.public().address()).or(args.from);
    let registrant = founding::registrant(name, address.context("no operator")?);
    let is_named = rules.member_with_account(&registrant.operator).is_some()
        || args.moniker.parse::<MemberName>().is_ok();
    if rules.params.access == Access::Members && !is_named {
        let detail = format!("only members may validate on {name}, and {}", NameError::Member);
        let hint = format!(
            "Give your organisation's domain: {command} --moniker NAME. One of more than \
             {MONIKER_BYTES_MAX} characters needs a [[member]] in the rules instead."
        );
        return Err(Problem::new(ErrorCode::Usage, detail).hint(hint).into());
    }
    let keys = RegistrationKeys::open(context, registrant.chain)?;
    let mut peers = Vec::new();
    for address in args.address.iter().flat_map(|it| net_address::to_multiaddrs(it)) {
        let peer = format!("{address}/p2p/{}", keys.peer_id);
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
    let body = keys.register(&registrant, &args.moniker, args.self_bond)?;
    let Some(operator) = operator else {
        let unsigned =
            UnsignedFile::new(name, &registrant, Height::ZERO, &[TxBody::RegisterValidator(body)]);
        return unsigned
            .with_peers(peers)
            .write(context, args.unsigned.as_ref().unwrap_or(&args.to));
    };
    let text = entry_text(&founding::sign_entry(name, body, &operator), peers.clone())?;
    write_new(&args.to, text.as_bytes())?;
    let to = args.to.display().to_string();
    let document = EntryWritten {
        schema: SCHEMA,
        file: &to,
        chain_name: name,
        moniker: &args.moniker,
        operator: registrant.operator.to_string(),
        self_bond: args.self_bond.to_string(),
        peers: &peers,
    };
    let warning = match peers.is_empty() {
        true => {
            "\nthe entry has no address of the node: add --address, unless it only connects to others"
        }
        false => "",
    };
    context.output.document(&document, || {
        format!(
            "{to} registers {} for {name} with {}{warning}\nnext: send it to all founders; once they have all entries, \
             each runs palisade chain genesis build",
            args.moniker,
            format_pal(args.self_bond)
        )
    });
    Ok(Exit::Ok)
}
