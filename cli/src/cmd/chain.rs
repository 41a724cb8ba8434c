//! `palisade chain …`: prints chain state, parameters, blocks and validators. Other commands also
//! use [`key_value_lines`] and [`list_lines`] to print API responses as text.

use anyhow::Result;
use clap::Subcommand;
use palisade_api::amount::format_pal;
use palisade_api::blocks::Block;
use palisade_api::chain::ChainParams;
use palisade_api::duration::{format_blocks, format_duration};
use palisade_api::evidence::Slash;
use palisade_api::validators::{Validator, ValidatorState};
use palisade_api::{ErrorCode, Exit, printable, refuse};
use palisade_home::ChainGenesis;
use palisade_protocol::digest::ChainId;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::params::Params;
use palisade_protocol::units::Height;
use serde::Serialize;
use serde_json::Value;

use super::Context;
use crate::client::node_client::NodeClient;
use crate::output::from_error;

#[derive(Subcommand, Debug)]
pub(crate) enum ChainCommand {
    /// Show height, state root and the distribution of the money supply.
    Show,
    /// Show who has access to the chain, and its current parameters.
    Params,
    /// Show a block, by default the latest.
    Block {
        /// Height of the block, or at least the first 8 digits of its id. A decimal number is read
        /// as a height.
        block: Option<String>,
    },
    /// Print a checkpoint for verifying proofs. It is checked against the validators' signatures.
    Checkpoint {
        /// Number of blocks that it covers; by default all that the newest header covers.
        #[arg(long, value_name = "N")]
        size: Option<u64>,
    },
    /// List the validators with their state, stake and last vote.
    Validators,
    /// List the penalties that were taken from validators' stake.
    Slashes,
}

pub(crate) fn run(context: &Context, command: &ChainCommand) -> Result<Exit> {
    let node = context.node_client()?;
    let output = context.output;
    match command {
        ChainCommand::Show => {
            let chain = node.transport.chain()?;
            local_chain(&node, chain.chain_id)?;
            output.document(&chain, || chain_lines(&chain));
        }
        ChainCommand::Params => print_params(context, &node)?,
        ChainCommand::Block { block } => {
            let block = checked_block(context, &node, block.as_deref())?;
            output.document(&block, || key_value_lines(&block));
        }
        ChainCommand::Checkpoint { size } => {
            print_checkpoint(context, &node.client(&node.chain()?).checkpoint(*size)?);
        }
        ChainCommand::Validators => {
            let list = node.transport.validators()?;
            output.document(&list, || validator_list(&node, &list.validators));
        }
        ChainCommand::Slashes => {
            let list = node.transport.slashes()?;
            context.note_pruning(list.covers);
            output.document(&list, || list_lines(&list.slashes, slash_line));
        }
    }
    Ok(Exit::Ok)
}

/// The output of `chain params`.
#[derive(Serialize)]
struct ParamsDocument {
    access: &'static str,
    #[serde(flatten)]
    values: ChainParams,
}

fn print_params(context: &Context, node: &NodeClient) -> Result<()> {
    let mut values = ChainParams { proof: None, ..node.transport.params()? };
    let access = match local_chain(node, node.status()?.chain_id)? {
        Some(chain) => {
            let verified = node.client(&chain).params()?.entries().into_iter();
            values.params = verified.map(|(name, value)| (name.to_owned(), value)).collect();
            chain.genesis.params.access
        }
        None => node.transport.members()?.access,
    };
    // A node of another release may have other parameters.
    let known = Params::from_entries(values.params.iter().map(|(name, value)| (&**name, *value)));
    let lines = values.params.iter().map(|(name, &value)| {
        let period = match &known {
            Ok(params) if name.ends_with("_blocks") || name.ends_with("_blocks_max") => {
                format!(" ({} on an idle chain)", format_blocks(value, params))
            }
            _ if name.ends_with("_ms") || name.ends_with("_ms_min") => {
                format!(" ({})", format_duration(value))
            }
            _ => String::new(),
        };
        format!("\n{:<24} {value}{period}", printable(name))
    });
    let text = format!("{:<24} {}{}", "access", access.name(), lines.collect::<String>());
    context.output.document(&ParamsDocument { access: access.name(), values }, || text);
    Ok(())
}

/// The output of `chain checkpoint`.
#[derive(Serialize)]
struct CheckpointDocument {
    schema: &'static str,
    checkpoint: String,
}

pub(super) fn print_checkpoint(context: &Context, checkpoint: &Checkpoint) {
    let checkpoint = checkpoint.to_string();
    let document = CheckpointDocument { schema: "palisade.chain-checkpoint/1", checkpoint };
    context.output.document(&document, || document.checkpoint.clone());
}

/// The chain of the home or the testnet, which must be the one that the node says it is on. `None`
/// if there is no local genesis file.
fn local_chain(node: &NodeClient, theirs: ChainId) -> Result<Option<ChainGenesis>> {
    match node.chain() {
        Ok(chain) if chain.id == theirs => Ok(Some(chain)),
        Ok(ChainGenesis { id, .. }) => {
            refuse!(
                ErrorCode::ChainOther,
                "the node is on chain {theirs}, this command is for {id}"
            )
        }
        Err(error) if from_error(&error).code == ErrorCode::HomeMissing => Ok(None),
        Err(error) => Err(error),
    }
}

/// Fetches a block by height or id, or the newest. Its ids are computed from its encoding, and with
/// a local genesis its commit certificate is verified. A node that is syncing or has pruned blocks
/// may lack the proof; that is reported on stderr. `round` and `signers` are the node's word.
fn checked_block(context: &Context, node: &NodeClient, wanted: Option<&str>) -> Result<Block> {
    let block = match wanted.map(|text| (text, text.parse())) {
        Some((_, Ok(height))) => node.transport.block(Height(height))?,
        Some((id, Err(_))) => node.transport.block_by_id(id)?,
        None => node.transport.block(node.status()?.height)?,
    };
    let chain_id = node.status()?.chain_id;
    let chain = local_chain(node, chain_id)?;
    let contents = node.transport.block_contents(&block, &chain_id)?;
    if let Some(chain) = chain
        && let Err(problem) = node.client(&chain).check_certified(&contents)
    {
        if matches!(problem.code, ErrorCode::ProofFalse | ErrorCode::ApiBadRequest) {
            return Err(problem.into());
        }
        let warning = "warning: the node gives no proof that this block was committed";
        context.output.progress(&format!("{warning}: {}", problem.code));
    }
    Ok(block)
}

/// Formats the members of a document as lines of `key value`, with control characters escaped.
pub(crate) fn key_value_lines(document: &impl Serialize) -> String {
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

/// Formats a list as text, a line for each item; `none` if it is empty.
pub(crate) fn list_lines<T>(items: &[T], line: impl Fn(&T) -> String) -> String {
    if items.is_empty() {
        return "none".to_owned();
    }
    items.iter().map(line).collect::<Vec<_>>().join("\n")
}

fn chain_lines(chain: &palisade_api::chain::Chain) -> String {
    let mut lines = vec![
        ("chain_name", chain.chain_name.clone()),
        ("chain_id", chain.chain_id.to_string()),
        ("height", chain.height.to_string()),
        ("block_id", chain.block_id.to_string()),
        ("state_root", chain.state_root.to_string()),
    ];
    let totals = [("total", chain.total), ("genesis_supply", chain.genesis_supply)];
    let amounts = chain.compartments.entries().into_iter().chain(totals);
    lines.extend(amounts.map(|(name, amount)| (name, format_pal(amount.0))));
    labelled_lines(&lines)
}

/// Formats lines of `label value`, with control characters escaped.
pub(crate) fn labelled_lines(lines: &[(&str, String)]) -> String {
    list_lines(lines, |(label, value)| format!("{label:<16} {}", printable(value)))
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
