//! `palisade chain genesis entry`: writes the [entry](palisade_operating::founding::entry) of this home's validator.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use palisade_api::amount::{format_pal, parse_amount};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_keystore::KeyRole;
use palisade_membership::genesis::{SCHEMA, entry_text};
use palisade_node::config::check::parse_moniker;
use palisade_operating::founding::entry::{invalid_rules, peer_addresses};
use palisade_operating::registration::{RegistrationKeys, check_self_bond, open_key};
use palisade_protocol::digest::Address;
use palisade_protocol::genesis::founding;
use palisade_protocol::limits::MONIKER_BYTES_MAX;
use palisade_protocol::names::{MemberName, NameError};
use palisade_protocol::params::Access;
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::Height;
use serde::Serialize;

use crate::context::Context;
use crate::output::write_new;
use crate::transactions::unsigned::UnsignedFile;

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
        args.unsigned.is_none().then(|| open_key(context.host(), KeyRole::Operator)).transpose()?;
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
    let keys = RegistrationKeys::open(context.host(), registrant.chain)?;
    let peers = peer_addresses(&args.address, &keys.peer_id)?;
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
