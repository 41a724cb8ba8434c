//! `palisade chain genesis …`: lets the founders (the first validators) of a chain create its genesis.
//!
//! 1. `new` writes a rules file with the chain's name, start time and parameters.
//! 2. Each founder runs `entry` to sign its registration, and sends the entry file to the others.
//! 3. Each founder runs `build` on the rules and all entries, and gets the same genesis file.
//! 4. The founders compare the results with `check`. The hash is the chain id.
//!
//! `export` and `adopt` continue a chain that has stopped for good.

mod entry;
mod successor;
mod summary;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::{Subcommand, ValueEnum};
use palisade_api::Exit;
use palisade_api::amount::parse_amount;
use palisade_home::ChainGenesis;
use palisade_operating::founding::entry::{build, invalid_rules};
use palisade_operating::founding::{rules, takeover};
use palisade_protocol::digest::ChainId;
use palisade_protocol::genesis::{GenesisAccount, founding};
use palisade_protocol::params::{Access, Params};
use palisade_protocol::units::Amount;
use serde::Serialize;

use self::summary::print_summary;
use crate::context::Context;
use crate::operator::options::PaceArgs;
use crate::output::write_new;
use crate::shared_options::{CONFIG, DeclareOptions as _, HOME, KEY};

/// Parameters that a new rules file starts with.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Preset {
    /// Parameters for organisations that do not trust each other.
    Network,
    /// Short times and small bonds, for tests on one machine.
    Local,
}

/// Who may validate, submit jobs and get the weights of models.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum AccessArg {
    /// Only the organisations that the validators have admitted. All validators have equal power.
    Members,
    /// Anybody who has the money. Voting power follows stake.
    Open,
}

#[derive(Subcommand, Debug)]
pub(crate) enum GenesisCommand {
    /// Write a commented file of rules on which the founders have to agree.
    #[command(uses = &[])]
    New {
        /// Name of the chain: a-z, 0-9 and -.
        #[arg(long)]
        name: String,
        /// Parameters to start from.
        #[arg(long, value_enum, default_value = "network")]
        preset: Preset,
        /// Who may use the chain, for its whole life; by default members, or open with the preset local.
        #[arg(long, value_enum)]
        access: Option<AccessArg>,
        #[command(flatten)]
        pace: PaceArgs,
        /// Initial balance of an account, such as pal1...=5000PAL; can be repeated.
        #[arg(long, value_name = "ADDRESS=AMOUNT", value_parser = parse_account)]
        fund: Vec<GenesisAccount>,
        /// The amount set aside for block rewards; by default ten minimum bonds.
        #[arg(long, value_name = "AMOUNT", value_parser = parse_amount)]
        reward_pool: Option<u64>,
        /// File to write the rules to.
        #[arg(long, value_name = "FILE", default_value = "rules.toml")]
        to: PathBuf,
    },
    /// Write a signed entry that makes this home's validator a founder of the chain.
    #[command(uses = &[CONFIG, KEY])]
    Entry(entry::EntryArgs),
    /// Combine rules and entries into a genesis file. Every founder gets the same file.
    #[command(uses = &[HOME])]
    Build {
        /// File with the rules, from `palisade chain genesis new`.
        rules: PathBuf,
        /// Entry files of all founders, from `palisade chain genesis entry`.
        #[arg(required = true, value_name = "ENTRY")]
        entries: Vec<PathBuf>,
        /// File to write the genesis to.
        #[arg(long, value_name = "FILE", default_value = "genesis.toml")]
        to: PathBuf,
        /// Build an open chain even if one account has the money to bond a third of the voting power.
        #[arg(long)]
        force: bool,
    },
    /// Summarise a genesis, and show whether this home's validator is one of its founders.
    #[command(uses = &[HOME])]
    Check {
        /// Genesis file to check.
        file: PathBuf,
        /// Print only its hash, which must be the same for all founders.
        #[arg(long)]
        hash: bool,
    },
    /// Write the genesis of a successor to this home's chain, which has stopped for good.
    ///
    /// Balances, the treasury, members, deposits and listings carry over, and open jobs are refunded. The node
    /// must be stopped. All nodes at the same height write the same file.
    Export(successor::ExportArgs),
    /// Check the genesis of a successor against this node's own state, and move the home to it.
    ///
    /// The node must be stopped. It keeps its keys; the data of the old chain is set aside.
    Adopt {
        /// Genesis file from `palisade chain genesis export`.
        file: PathBuf,
        /// The hash on which the operators have agreed.
        #[arg(long, value_name = "HEX")]
        genesis_hash: ChainId,
    },
}

#[derive(Serialize)]
struct GenesisHash {
    schema: &'static str,
    chain_id: String,
}

#[derive(Serialize)]
struct RulesWritten<'a> {
    schema: &'static str,
    file: &'a str,
    chain_name: &'a str,
}

pub(crate) fn run(context: &Context, command: &GenesisCommand) -> Result<Exit> {
    match command {
        GenesisCommand::New { name, preset, access, pace, fund, reward_pool, to } => write_rules(
            context,
            name,
            &rules::with_interval(params_of(*preset, *access), pace.block_interval)?,
            fund,
            reward_pool.map(Amount),
            to,
        ),
        GenesisCommand::Entry(args) => entry::run(context, args),
        GenesisCommand::Build { rules, entries, to, force } => {
            let genesis = build(rules, entries)?;
            if !force {
                takeover::check(&genesis)?;
            }
            write_new(to, genesis.to_toml().as_bytes())?;
            print_summary(context, &genesis, to, &summary::init_step(&genesis, to, entries))
        }
        GenesisCommand::Check { file, hash: false } => {
            let chain = ChainGenesis::from_user_file(file)?;
            print_summary(
                context,
                &chain.genesis,
                file,
                &summary::init_step(&chain.genesis, file, &[]),
            )
        }
        GenesisCommand::Export(args) => successor::export(context, args),
        GenesisCommand::Adopt { file, genesis_hash } => {
            successor::adopt(context, file, genesis_hash)
        }
        GenesisCommand::Check { file, hash: true } => {
            let id = ChainGenesis::from_user_file(file)?.id;
            let document =
                GenesisHash { schema: "palisade.genesis-hash/1", chain_id: id.to_string() };
            context.output.document(&document, || id.to_string());
            Ok(Exit::Ok)
        }
    }
}

fn parse_account(text: &str) -> Result<GenesisAccount> {
    let (address, amount) = text.split_once('=').context("expected ADDRESS=AMOUNT")?;
    let balance = Amount(parse_amount(amount).map_err(anyhow::Error::msg)?);
    Ok(GenesisAccount { address: address.parse()?, balance })
}

fn params_of(preset: Preset, access: Option<AccessArg>) -> Params {
    let (params, default) = match preset {
        Preset::Network => (Params::network(), AccessArg::Members),
        Preset::Local => (Params::local(), AccessArg::Open),
    };
    let access = match access.unwrap_or(default) {
        AccessArg::Members => Access::Members,
        AccessArg::Open => Access::Open,
    };
    Params { access, ..params }
}

fn write_rules(
    context: &Context,
    name: &str,
    params: &Params,
    accounts: &[GenesisAccount],
    reward_pool: Option<Amount>,
    to: &Path,
) -> Result<Exit> {
    let mut text = rules::template(name, params, reward_pool);
    for GenesisAccount { address, balance } in accounts {
        text += &format!("\n[[account]]\naddress = \"{address}\"\nbalance = {}\n", balance.0);
    }
    // Parsing the template validates the chain name before anything is written.
    founding::read_rules(text.as_bytes()).map_err(|error| invalid_rules(to, &error))?;
    write_new(to, text.as_bytes())?;
    let to = to.display().to_string();
    let document = RulesWritten { schema: "palisade.genesis-rules/1", file: &to, chain_name: name };
    context.output.document(&document, || {
        format!(
            "{to} holds the rules of {name}: edit them as the founders agree, and send the file to all of them\n\
             next: each founder runs palisade chain genesis entry {to} --moniker NAME --self-bond AMOUNT"
        )
    });
    Ok(Exit::Ok)
}
