//! `palisade chain …`: shows the chain, publishes its history, and creates its genesis.

#[cfg(node)]
mod genesis;
mod show;
mod site;

use anyhow::Result;
use clap::Subcommand;
use palisade_api::amount::format_pal;
use palisade_api::evidence::{Evidence, Slash, SlashList};
use palisade_api::validators::{Validator, ValidatorState};
use palisade_api::{Exit, printable};
use palisade_protocol::history::Checkpoint;
use serde::Serialize;
use serde_json::Value;

use crate::client::node_client::NodeClient;
use crate::context::Context;
#[cfg(node)]
use crate::shared_options::CONFIG;
use crate::shared_options::{CHECKPOINT, DATABASE, DeclareOptions as _, NODE};
use crate::text::list_lines;

#[derive(Subcommand, Debug)]
pub(crate) enum ChainCommand {
    /// Show the state of the chain, its parameters, a block or a transaction.
    ///
    /// Without arguments it shows height, state root and the distribution of the money supply. The status of a
    /// transaction is what the node reports.
    #[command(uses = &[NODE, DATABASE, CHECKPOINT])]
    Show(show::ShowArgs),
    /// Print a checkpoint for verifying proofs or starting a node. It is checked against the validators' signatures.
    #[command(uses = &[NODE, CHECKPOINT])]
    Checkpoint {
        /// Number of blocks that it covers; by default all that the newest header covers.
        #[arg(long, value_name = "N")]
        size: Option<u64>,
        /// Read the newest checkpoint from the files of this home's node, which need not run. No signature is
        /// checked.
        #[arg(long, conflicts_with = "size")]
        #[cfg(node)]
        offline: bool,
    },
    /// List the validators with their state, stake and last vote.
    Validators,
    /// List the penalties that were taken from validators' stake, and the evidence of double signing.
    Slashes {
        /// Show only this piece of evidence, given by its id or at least the first 8 digits.
        evidence: Option<String>,
    },
    /// Write the static web site at which recipients check proofs.
    ///
    /// The folder gets the verifier page, the verified hashes of the history, and a signed checkpoint. It has
    /// no data of clients. It also keeps proofs verifiable when no node is left: see `verify --history`.
    #[command(uses = &[NODE, CHECKPOINT])]
    Site(site::SiteArgs),
    /// Create the genesis file of a new or a restarted chain.
    #[cfg(node)]
    #[command(subcommand, uses = &[CONFIG])]
    Genesis(genesis::GenesisCommand),
}

pub(crate) fn run(context: &Context, command: &ChainCommand) -> Result<Exit> {
    let output = context.output;
    match command {
        ChainCommand::Show(args) => return show::run(context, args),
        #[cfg(node)]
        ChainCommand::Checkpoint { offline: true, .. } => {
            print_checkpoint(context, &stored_checkpoint(context)?);
        }
        ChainCommand::Checkpoint { size, .. } => {
            let node = context.node_client()?;
            print_checkpoint(context, &node.client(&node.chain()?).checkpoint(*size)?);
        }
        ChainCommand::Validators => {
            let node = context.node_client()?;
            let list = node.transport.validators()?;
            output.document(&list, || validator_list(&node, &list.validators));
        }
        ChainCommand::Slashes { evidence: None } => print_slashes(context)?,
        ChainCommand::Slashes { evidence: Some(id) } => {
            let item = context.node_client()?.transport.evidence(id)?;
            output.document(&item, || key_value_lines(&item));
        }
        ChainCommand::Site(args) => return site::run(context, args),
        #[cfg(node)]
        ChainCommand::Genesis(command) => return genesis::run(context, command),
    }
    Ok(Exit::Ok)
}

/// The output of `chain slashes`.
#[derive(Serialize)]
struct SlashesDocument {
    #[serde(flatten)]
    list: SlashList,
    evidence: Vec<Evidence>,
}

fn print_slashes(context: &Context) -> Result<()> {
    let node = context.node_client()?;
    let list = node.transport.slashes()?;
    let evidence = node.transport.evidence_list()?.evidence;
    context.note_pruning(list.covers);
    let document = SlashesDocument { list, evidence };
    context.output.document(&document, || {
        let slashes = list_lines(&document.list.slashes, slash_line);
        if document.evidence.is_empty() {
            return slashes;
        }
        let evidence = list_lines(&document.evidence, evidence_line);
        format!("{slashes}\n\nevidence of double signing:\n{evidence}")
    });
    Ok(())
}

/// The newest checkpoint in the files of this home's node.
#[cfg(node)]
fn stored_checkpoint(context: &Context) -> Result<Checkpoint> {
    use palisade_api::{ErrorCode, Problem};
    use palisade_storage::history;
    use palisade_storage::paths::HISTORY;

    // This fails for a directory that is no home.
    context.home.chain()?;
    let tiles = context.home.data_dir().join(HISTORY);
    let checkpoint = history::checkpoint_in(&tiles).ok_or_else(|| {
        Problem::new(ErrorCode::HistoryMissing, "this home has no tiles, or they have gaps")
            .hint("Ask the running node: palisade status.")
    })?;
    Ok(checkpoint)
}

/// The output of `chain checkpoint`.
#[derive(Serialize)]
struct CheckpointDocument {
    schema: &'static str,
    checkpoint: String,
}

fn print_checkpoint(context: &Context, checkpoint: &Checkpoint) {
    let checkpoint = checkpoint.to_string();
    let document = CheckpointDocument { schema: "palisade.chain-checkpoint/1", checkpoint };
    context.output.document(&document, || document.checkpoint.clone());
}

/// Formats the members of a document as lines of `key value`, with control characters escaped.
fn key_value_lines(document: &impl Serialize) -> String {
    fn lines(value: &Value) -> Vec<String> {
        let members = value.as_object().into_iter().flatten().filter(|(key, _)| *key != "schema");
        let member_lines = |(key, value): (&String, &Value)| {
            let key = printable(key);
            match value {
                Value::String(text) => vec![format!("{key:<16} {}", printable(text))],
                Value::Object(_) => {
                    let inner = lines(value).into_iter().map(|line| format!("  {line}"));
                    std::iter::once(key).chain(inner).collect()
                }
                other => vec![format!("{key:<16} {}", printable(&other.to_string()))],
            }
        };
        members.flat_map(member_lines).collect()
    }
    match serde_json::to_value(document) {
        Ok(value) => lines(&value).join("\n"),
        Err(error) => format!("cannot print: {error}"),
    }
}

/// Lists the validators, and ends with the node's warning about those that are missing. Their last votes do
/// not show that: on a chain that has stopped, they differ by one height.
fn validator_list(node: &NodeClient, rows: &[Validator]) -> String {
    let list = list_lines(rows, validator_lines);
    // The list is worth showing without the warning.
    let checks = node.status().map(|status| status.checks).unwrap_or_default();
    match checks.iter().find(|check| check.check == "validators" && !check.ok) {
        Some(check) => format!("{list}\nwarning: {}", printable(&check.detail)),
        None => list,
    }
}

fn validator_lines(row: &Validator) -> String {
    let held = row.held_slashes.iter();
    let held = held.map(|slash| format!(", with a held slash of {}", format_pal(slash.amount.0)));
    let vote =
        row.last_vote.map_or_else(|| "no recent vote".to_owned(), |at| format!("voted at {at}"));
    let jobs = match row.state {
        ValidatorState::Active => format!("; for jobs: {}", row.availability.state),
        _ => String::new(),
    };
    format!(
        "{} {}\n  the validator is {}{}\n  stake {}, voting power {}\n  \
         {vote}; {}{jobs}",
        row.label(),
        row.id.to_text(),
        row.state,
        held.collect::<String>(),
        format_pal(row.stake.0),
        format_pal(row.power.0),
        row.describe_turns()
    )
}

fn slash_line(row: &Slash) -> String {
    let amount = format_pal(row.amount.0);
    let validator = row.validator.to_text();
    format!("{:>8} {:<16} {amount:>14} {validator}", row.height.0, row.offence)
}

fn evidence_line(row: &Evidence) -> String {
    format!("{:>8} {:<16} {} {}", row.height.0, row.kind, row.validator.to_text(), row.id)
}
